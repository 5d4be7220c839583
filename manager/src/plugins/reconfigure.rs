//! The plugin calls that change a resource in place, and that find its drift.

use model::objects::owned;
use model::problem::excerpt;
use model::text::{Form, Origin};
use model::{InstanceRef, Opaque, Slot, Template, tags};
use spi::{Call, ChangeMethod, Error, InstanceSpec, Reconfigure, interface};

use super::Plugins;
use crate::lease::Lease;

/// Further differences are counted.
const MAX_DIFFERENCES: usize = 20;

impl Plugins {
    pub(super) async fn change_method(&self, from: &Template, to: &Template) -> Result<ChangeMethod, Error> {
        let plugin = &to.instance.plugin;
        if from.instance.plugin != *plugin {
            return Ok(ChangeMethod::DestroyFirst);
        }
        // The plugin may have been upgraded since its last handshake, and the answer decides whether a resource is destroyed.
        let session = self.greet(plugin, &Call::default()).await?;
        if !session.hello.serves(interface::RECONFIGURE, "") {
            return Ok(ChangeMethod::DestroyFirst);
        }
        let (old, new) = (self.resource_spec(from)?, self.resource_spec(to)?);
        let [old_name, new_name] = [from, to].map(|it| owned::extras_of(it)["LogicalID"].take());
        let is_alike = (&old.init, &old.attachments, &old_name) == (&new.init, &new.attachments, &new_name);
        let competes = !new.attachments.is_empty() || !new_name.is_null() && new_name == old_name;
        Ok(match session.client.plan_change(plugin.subtype(), &old, &new).await? {
            ChangeMethod::InPlace if is_alike => ChangeMethod::InPlace,
            ChangeMethod::CreateFirst if !competes => ChangeMethod::CreateFirst,
            _ => ChangeMethod::DestroyFirst,
        })
    }

    pub(super) async fn change_in_place(
        &self,
        instance: &InstanceRef,
        from: &Template,
        to: &Template,
        lease: &Lease,
    ) -> Result<(), Error> {
        let (old, mut new) = (self.resource_spec(from)?, self.resource_spec(to)?);
        // An orphaned resource is adopted again by this tag.
        new.tags.insert(tags::CONFIG_HASH.to_owned(), to.fingerprint());
        let session = self.plugin(&instance.plugin, interface::INSTANCE).await?;
        let _turn = session.pace.turn().await;
        lease.held().await;
        let call = Call { epoch: Some(lease.epoch()), ..Call::default() };
        session.client.reconfigure(instance.plugin.subtype(), &instance.id, &old, &new, &call).await
    }

    pub(super) async fn find_drift(
        &self,
        instance: &InstanceRef,
        template: &Template,
    ) -> Result<Vec<String>, Error> {
        let session = self.plugin(&instance.plugin, interface::INSTANCE).await?;
        if !session.hello.serves(interface::RECONFIGURE, "") {
            return Ok(Vec::new());
        }
        let all = session
            .client
            .drift(instance.plugin.subtype(), &instance.id, &self.resource_spec(template)?)
            .await?;
        let more = (all.len() > MAX_DIFFERENCES)
            .then(|| format!("{} more differences", all.len() - MAX_DIFFERENCES));
        Ok(all.iter().take(MAX_DIFFERENCES).map(|it| excerpt(&self.redact(it))).chain(more).collect())
    }

    fn resource_spec(&self, template: &Template) -> Result<InstanceSpec, Error> {
        let base = InstanceSpec {
            properties: Opaque::null(),
            tags: Default::default(),
            init: String::new(),
            logical_id: None,
            attachments: Vec::new(),
        };
        let mut spec = self.prepare_owned(template, &Slot::Ordinal(0), base, None)?;
        // At its creation, the managers' own tags took precedence over the spec's.
        spec.tags.retain(|key, _| {
            !key.starts_with("infrakit.") && key != owned::COLLECTION_TAG && key != owned::ENTRY_TAG
        });
        Ok(InstanceSpec {
            properties: self.resolve(&spec.properties, Origin::Controller, Form::Plain, None)?,
            ..spec
        })
    }
}
