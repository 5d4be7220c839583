//! Prepares the instances of owned groups, which have no flavor plugin. Their flavor's properties hold what a flavor would add.

use model::objects::owned::{ENTRY_TAG, NO_FLAVOR};
use model::{Part, Slot, Template};
use serde_json::{Value, json};
use spi::{Attachment, Error, InstanceSpec};

use crate::spec_template;

pub(super) fn is_none(flavor: &Part) -> bool {
    flavor.plugin.as_str() == NO_FLAVOR
}

fn parsed(json: &model::Opaque) -> Value {
    serde_json::from_str(json.as_json()).unwrap_or_default()
}

/// The template for one slot. Only the instances of a pool differ by slot.
pub(super) fn for_slot(template: &Template, slot: &Slot) -> Result<Template, Error> {
    let mut extras =
        if is_none(&template.flavor) { parsed(&template.flavor.properties) } else { Value::Null };
    let (Some(pool), Slot::Ordinal(ordinal)) = (extras["Pool"].as_str(), slot) else {
        return Ok(template.clone());
    };
    let key = format!("{pool}_{ordinal:04}");
    extras["Tags"][ENTRY_TAG] = key.clone().into();
    let rendered = |part: &Part, value: &Value| {
        let properties = spec_template::render_all(value, &json!({"Key": key, "Ordinal": ordinal}))
            .map_err(Error::invalid)?;
        Ok::<_, Error>(Part { plugin: part.plugin.clone(), properties })
    };
    Ok(Template {
        instance: rendered(&template.instance, &parsed(&template.instance.properties))?,
        flavor: rendered(&template.flavor, &extras)?,
    })
}

/// `resolved` gives the properties of a part with the values of their references.
pub(super) fn prepare(
    resolved: impl Fn(&Part) -> Result<model::Opaque, Error>,
    template: &Template,
    slot: &Slot,
    base: InstanceSpec,
) -> Result<InstanceSpec, Error> {
    let template = for_slot(template, slot)?;
    let extras = parsed(&resolved(&template.flavor)?);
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
        tags: tags.collect(),
        init: text(&extras["Init"]),
        attachments: extras["Attachments"].as_array().into_iter().flatten().map(attachment).collect(),
        ..base
    })
}
