//! Prepares the instances of owned groups, which have no flavor plugin. Their flavor's properties hold what a flavor would add.

use model::joining::Joining;
use model::objects::owned::ENTRY_TAG;
use model::text::{Form, Origin};
use model::{Opaque, Slot, Template};
use serde_json::{Value, json};
use spi::{Attachment, Error, InstanceSpec};

use super::Plugins;
use super::no_flavor::is_none;
use super::resolve::unresolved;
use crate::spec_template::Renderer;

fn parsed(json: &Opaque) -> Result<Value, Error> {
    serde_json::from_str(json.as_json())
        .map_err(|why| Error::invalid(format!("the spec cannot be read: {why}")))
}

/// The name of a pool's instance, and its number.
fn pool_entry(extras: &Value, slot: &Slot) -> Option<(String, u32)> {
    let Slot::Ordinal(ordinal) = slot else { return None };
    Some((format!("{}_{ordinal:04}", extras["Pool"].as_str()?), *ordinal))
}

impl Plugins {
    /// Renders the templates that were stored: those of a pool, which differ by slot, and those that need secrets.
    pub(super) fn for_slot(&self, template: &Template, slot: &Slot) -> Result<Template, Error> {
        let mut rendered = template.clone();
        let mut extras =
            if is_none(&template.flavor) { parsed(&template.flavor.properties)? } else { Value::Null };
        let context = match pool_entry(&extras, slot) {
            Some((key, ordinal)) => json!({"Key": key, "Ordinal": ordinal}),
            None if extras["Context"].is_null() => return Ok(rendered),
            None => extras["Context"].take(),
        };
        let mut renderer = Renderer::new(&context, Some(self.state()));
        // A resource is stored with the values of its references, and words among them have no mark.
        renderer.has_foreign_text |= extras["Pool"].is_null();
        for part in [&mut rendered.instance, &mut rendered.flavor] {
            let result = renderer.render(part.properties.as_json()).map_err(Error::invalid);
            part.properties = renderer.unresolved().map_or(result, |why| Err(unresolved(why)))?;
        }
        Ok(rendered)
    }

    /// Like a flavor, it leaves the placeholders in the instance's properties.
    pub(super) fn prepare_owned(
        &self,
        template: &Template,
        slot: &Slot,
        base: InstanceSpec,
        joining: Option<&Joining>,
    ) -> Result<InstanceSpec, Error> {
        let template = self.for_slot(template, slot)?;
        let extras =
            parsed(&self.resolve(&template.flavor.properties, Origin::Controller, Form::Plain, joining)?)?;
        // A reference keeps the type of its value.
        let text = |it: &Value| match it {
            Value::String(text) => text.clone(),
            Value::Null => String::new(),
            other => other.to_string(),
        };
        let tags = extras["Tags"].as_object().into_iter().flatten().map(|(key, it)| (key.clone(), text(it)));
        let attachment = |it: &Value| Attachment { id: text(&it["ID"]), kind: text(&it["Type"]) };
        Ok(InstanceSpec {
            properties: template.instance.properties,
            tags: tags.chain(pool_entry(&extras, slot).map(|(key, _)| (ENTRY_TAG.to_owned(), key))).collect(),
            init: text(&extras["Init"]),
            attachments: extras["Attachments"].as_array().into_iter().flatten().map(attachment).collect(),
            ..base
        })
    }
}
