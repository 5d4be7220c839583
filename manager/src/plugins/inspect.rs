//! Read-only calls that users make through the API: the plugins, their instances, and logs.

use std::sync::Arc;

use api::literals::{hide_in_message, hide_in_tag};
use api::{Code, proto as pb};
use model::redaction::Redactor;
use model::tags::Tags;
use model::{Description, GroupSpec, InstanceRef, PluginName};
use spi::{Error, Flavors, Instances, Location, LogChunk, Source, interface};

use super::Plugins;

impl Plugins {
    pub(crate) async fn directory_listing(&self) -> Result<Vec<pb::Plugin>, api::Error> {
        let mut plugins = crate::plugin_list::of(&self.directory).await.map_err(|error| {
            api::Error::new(Code::PluginUnavailable, "the manager cannot read its plugin directory")
                .cause(error.to_string())
        })?;
        plugins.iter_mut().for_each(|it| it.error = self.redact(&it.error));
        Ok(plugins)
    }

    /// A new listing. Everything but the properties is redacted.
    pub(crate) async fn describe(&self, plugin: &PluginName, tags: &Tags) -> Result<Vec<Description>, Error> {
        let instances = self.plugin(plugin, interface::INSTANCE).await?.client.instances(plugin.subtype());
        let mut listed = instances.describe(tags, true).await.map_err(|it| self.redact_error(it))?;
        for instance in &mut listed {
            instance.tags = instance
                .tags
                .iter()
                .map(|(key, value)| (self.redact(key), hide_in_tag(key, self.redact(value))))
                .collect();
            instance.state.iter_mut().for_each(|it| it.message = self.redact(&it.message));
        }
        Ok(listed)
    }

    /// The location of an instance, without any part that contains a secret.
    pub(crate) fn location_of(&self, instance: &Description) -> Location {
        let mut location = Location::of(instance);
        location.addresses.retain(|it| self.redact(it) == *it);
        location.zone = self.redact(&location.zone);
        location
    }

    /// The next chunk of a member's log. Its text must go through [`redact_log`](Self::redact_log).
    pub(crate) async fn logs(&self, member: &InstanceRef, cursor: &str) -> Result<LogChunk, Error> {
        let cursor = if cursor.starts_with(super::boot_status::BOOT_CURSOR) { "" } else { cursor };
        let session = self.able(&member.plugin, interface::INSTANCE, interface::LOGS).await?;
        let chunk = session.client.instances(member.plugin.subtype()).logs(&member.id, cursor).await;
        chunk.map_err(|it| self.redact_error(it))
    }

    pub(crate) async fn redact_log(&self, member: &InstanceRef, text: String) -> String {
        self.redact_with(self.redactor_of(member).await, text).await
    }

    /// Searching a full chunk in all its encodings takes too long for a thread that also serves requests.
    pub(crate) async fn redact_with(&self, redactor: Arc<Redactor>, text: String) -> String {
        let permit = self.redacting.clone().acquire_owned().await;
        let redact = move || {
            let _permit = permit;
            hide_in_message(&redactor.redacted(&text))
        };
        tokio::task::spawn_blocking(redact).await.unwrap_or_default()
    }

    /// For each file that a group's boot script is rendered from: its redacted URL, and the tag that a new member would get.
    pub(crate) async fn source_tags(&self, spec: &GroupSpec) -> Result<Vec<(String, String, String)>, Error> {
        let flavor = &spec.template.flavor;
        let plugin =
            self.plugin(&flavor.plugin, interface::FLAVOR).await?.client.flavors(flavor.plugin.subtype());
        let sources = plugin.sources(&self.encoded_properties(flavor)?, &spec.allocation).await?;
        let tags = sources.iter().zip(Source::tags(&sources));
        Ok(tags.map(|(source, (key, hash))| (self.redact(&source.url), key, hash)).collect())
    }
}
