//! The stream of events of an instance plugin.

use futures_util::StreamExt;
use model::{InstanceId, PluginName};
use spi::interface;

use super::Plugins;
use crate::world::InstanceEvent;

/// Reads an event by its kind or the last part of its topic.
fn instance_event(event: &spi::Event) -> InstanceEvent {
    let topic = event.topic.rsplit('/').next().unwrap_or_default();
    let is =
        |word| !event.id.is_empty() && [topic, &event.kind].iter().any(|it| it.eq_ignore_ascii_case(word));
    if is("lost") {
        InstanceEvent::Gone(InstanceId::new(&event.id))
    } else if is("interrupted") {
        InstanceEvent::Interrupted(InstanceId::new(&event.id))
    } else {
        InstanceEvent::Changed
    }
}

impl Plugins {
    pub(super) async fn await_event(&self, plugin: &PluginName) -> Result<InstanceEvent, String> {
        let events = {
            let mut streams = self.streams.lock();
            streams.entry(plugin.clone()).or_default().clone()
        };
        let mut events = events.lock().await;
        if events.is_none() {
            let known = self.plugin(plugin, interface::INSTANCE).await.map_err(|error| error.message)?;
            if !known.hello.has_events() {
                return Err("the plugin does not publish events".into());
            }
            let topic =
                if plugin.subtype().is_empty() { String::new() } else { format!("{}/", plugin.subtype()) };
            let stream = known.client.events(&topic).await.map_err(|error| self.redact(&error.message))?;
            *events = Some(Box::pin(stream));
            // Events before the subscription are covered by another listing.
            return Ok(InstanceEvent::Changed);
        }
        let next = match events.as_mut() {
            Some(stream) => stream.next().await,
            None => None,
        };
        match next {
            Some(event) => Ok(instance_event(&event)),
            None => {
                *events = None;
                Err("the event stream ended".into())
            }
        }
    }
}
