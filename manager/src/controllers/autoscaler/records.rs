//! What an autoscaler stores. Each record is JSON.

use std::collections::BTreeMap;

use autoscale::Memory;
use model::failpoints::{Protection, is_left_out};
use model::objects::change::ReportedChanges;
use model::state::ObjectState;
use model::{GroupId, GroupState, InstanceRef};
use serde::{Deserialize, Serialize};
use spi::workloads::Node;

const TIMERS: &str = "timers";
/// The revision of the spec with which the delays were measured.
const REVISION: &str = "revision";
const TEMPLATES: &str = "templates";
const WARM_POOL: &str = "warm pool";

pub(super) struct Records {
    pub(super) memory: Memory,
    /// By group. They let a group grow from zero by the right amount.
    pub(super) templates: BTreeMap<String, MeasuredTemplate>,
    pub(super) warm: Vec<WarmInstance>,
}

/// The node that the members of a template have turned out to be.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MeasuredTemplate {
    pub(super) fingerprint: String,
    pub(super) node: Node,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct WarmInstance {
    pub(super) group: String,
    pub(super) plugin: String,
    pub(super) id: String,
    pub(super) fingerprint: String,
    /// The template's key in its group, which `rollout restart` changes. Records of 0.4.0 have none.
    #[serde(default)]
    pub(super) template: Option<u64>,
    pub(super) phase: WarmPhase,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum WarmPhase {
    Stopping,
    Stopped,
    /// It is a member again, and must still be started.
    Starting,
}

impl WarmInstance {
    pub(super) fn instance(&self) -> InstanceRef {
        InstanceRef { plugin: self.plugin.as_str().into(), id: self.id.as_str().into() }
    }

    /// Whether a new member of the group would be like this instance.
    pub(super) fn is_current(&self, group: &GroupState) -> bool {
        self.fingerprint == group.template().hash
            && (self.template.is_none_or(|it| it == group.target.0)
                || is_left_out(Protection::WarmPoolRestart))
    }

    pub(super) fn is_of(&self, group: &GroupId) -> bool {
        self.group == group.as_str()
    }
}

impl Records {
    pub(super) fn read(object: &ObjectState) -> Self {
        fn get<T: serde::de::DeserializeOwned + Default>(object: &ObjectState, name: &str) -> T {
            object.records.get(name).and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
        }
        let mut memory: Memory = get(object, TIMERS);
        if get::<u64>(object, REVISION) != object.revision.0 {
            memory.reset_delays();
        }
        let current = |group: &str| object.group_name(group).to_string();
        memory.rename_groups(current);
        let (templates, mut warm): (BTreeMap<String, _>, Vec<WarmInstance>) =
            (get(object, TEMPLATES), get(object, WARM_POOL));
        warm.iter_mut().for_each(|it| it.group = current(&it.group));
        Self {
            memory,
            templates: templates.into_iter().map(|(group, it)| (current(&group), it)).collect(),
            warm,
        }
    }

    /// The records that differ from the stored ones.
    pub(super) fn changes(&self, object: &ObjectState) -> ReportedChanges {
        let all = [
            (TIMERS, serde_json::to_string(&self.memory)),
            (REVISION, serde_json::to_string(&object.revision.0)),
            (TEMPLATES, serde_json::to_string(&self.templates)),
            (WARM_POOL, serde_json::to_string(&self.warm)),
        ];
        let records = all.into_iter().map(|(name, value)| (name.to_owned(), value.ok()));
        let changed =
            records.filter(|(name, value)| object.records.get(name).map(|it| &**it) != value.as_deref());
        ReportedChanges { records: changed.collect(), ..ReportedChanges::default() }
    }
}
