//! Listings, which can fail, lag behind and be incomplete.

use std::sync::Arc;
use std::time::Duration;

use manager::{Listed, ListingError};
use model::plugin::{Guarantees, PluginClass};
use model::tags::{self, Tags};
use model::{Description, InstanceState, Millis, Opaque, PluginName, RunStatus};
use tokio::time::Instant;

use super::instance::{Behaviour, Instance};
use super::nodes::NODES;
use super::state::Provider;
use super::volumes::VOLUMES;
use super::zones::{ZONES, zone_name, zones_of};

/// How far the listings of `ours/b` lag behind. The plugin declares this.
const LAG: Millis = Millis::seconds(20);
/// The same for `blind/d`, which does not declare it.
const BLIND: Millis = Millis::seconds(60);

/// `foreign` is of class C: tags are set when an instance is created, and a repeated call creates another. `blind` is of
/// class D: it promises nothing about when an instance is listed.
pub(crate) fn class(plugin: &PluginName) -> PluginClass {
    match plugin.lookup() {
        "foreign" => PluginClass::C,
        "blind" => PluginClass::D,
        _ => PluginClass::A,
    }
}

/// How long a new instance may be missing from the plugin's listings.
fn lag(plugin: &PluginName) -> Option<Millis> {
    match plugin.as_str() {
        "ours/b" => Some(LAG),
        "blind/d" => Some(BLIND),
        _ => None,
    }
}

/// Draws when a new instance appears in listings. Its tags arrive one by one, and can be later still.
pub(super) fn delay_listing(instance: &mut Instance) {
    if let Some(longest) = lag(&instance.at.plugin) {
        let listed = raft::between(0, longest.0 - 1000);
        instance.listed_from += Duration::from_millis(listed);
        instance.tagged_from += Duration::from_millis(raft::between(listed, longest.0 - 1000));
    }
    instance.tags_at_first = instance.tags.clone().into_iter().filter(|_| raft::between(0, 1) == 0).collect();
}

impl Provider {
    pub(crate) fn list(&mut self, plugin: &PluginName) -> Result<Listed, ListingError> {
        let (now, zones) = (Instant::now(), zones_of(plugin));
        if !zones.is_empty() && zones.clone().all(|it| self.is_unreachable(Some(it))) {
            return Err("the API does not answer".into());
        }
        if raft::between(1, 100) <= self.trouble / 2 {
            self.count("a listing that failed");
            return Err("simulated: the listing has failed".into());
        }
        let is_listed = |it: &&Instance| {
            it.at.plugin == *plugin
                && it.listed_from <= now
                && !self.is_down(it.zone)
                && self.hidden.get(&it.at).is_none_or(|until| *until <= now)
        };
        let mut items = match plugin.as_str() {
            NODES => self.describe_nodes(),
            _ => self.existing().filter(is_listed).map(|it| self.describe(it)).collect(),
        };
        self.rack_lost.take_if(|it| it.plugin == *plugin);
        if raft::between(1, 100) <= self.trouble / 4 {
            if raft::between(0, 1) == 0 {
                items.clear();
                self.count("an empty listing");
            } else {
                items.truncate(items.len() * raft::between(0, 45) as usize / 100);
                self.count("a truncated listing");
            }
        }
        let class = class(plugin);
        let lists_within = (class != PluginClass::D).then(|| lag(plugin).unwrap_or_default());
        let down = self.outage.filter(|_| zones.len() == ZONES).map(|(zone, _)| zone_name(zone).into());
        Ok(Listed {
            holds_data: plugin.as_str() == VOLUMES,
            items: Description::listed(items),
            guarantees: Guarantees {
                class,
                lists_within,
                resumes: self.has_open_creations,
                restarts: self.local_data.is_some(),
            },
            unreachable: down.into_iter().map(|zone| (zone, "the zone is down".to_owned())).collect(),
            min_interval: Duration::ZERO,
        })
    }

    fn describe(&self, instance: &Instance) -> Arc<Description> {
        let tags = match () {
            () if self.tags_lost => Tags::new(),
            () if Instant::now() < instance.tagged_from => instance.tags_at_first.clone(),
            () => instance.tags.clone(),
        };
        let state = match () {
            () if self.exited.as_ref() == Some(&instance.at) => Some((RunStatus::Stopped, Some(0))),
            () if instance.open_until.is_some() => Some((RunStatus::Starting, None)),
            () if instance.behaviour == Behaviour::NeverRuns => Some((RunStatus::Failed, Some(1))),
            () if instance.is_stopped => Some((RunStatus::Stopped, None)),
            () => instance.zone.map(|_| (RunStatus::Running, None)),
        };
        let number = instance.at.id.as_str().rsplit('-').next().unwrap_or_default();
        let rack = if self.rack_lost.as_ref() == Some(&instance.at) {
            String::new()
        } else {
            instance.rack.to_string()
        };
        let located = |_| Opaque::from_json(format!(r#"{{"Addresses":["fd00::{number}"],"Rack":"{rack}"}}"#));
        let own_name = instance.tags.get(tags::LOGICAL_ID).map(|id| id.as_str().into());
        Arc::new(Description {
            id: instance.at.id.clone(),
            logical_id: own_name.map(|own| self.one_name.clone().unwrap_or(own)),
            tags,
            properties: Some(instance.zone.map_or_else(Opaque::null, located)),
            state: state.map(|(status, exit_code)| InstanceState {
                status,
                ended: exit_code.is_some(),
                exit_code,
                since: None,
                message: String::new(),
            }),
        })
    }
}
