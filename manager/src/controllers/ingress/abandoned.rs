//! The load balancers that have left the spec without answering. They hold no members, and delay neither convergence nor deletion.
//! Their records stay, so their routes and backends are removed if they answer again.
//!
//! Since feature level 5, each has a record whose name is the JSON list `["abandoned", BALANCER]`.

use std::collections::BTreeSet;

use model::objects::change::ReportedChanges;
use model::state::ObjectState;
use model::{PluginName, State};
use serde_json::json;

use super::handover::Heir;
use super::record::Records;

const RECORD_KIND: &str = "abandoned";

fn record_name(balancer: &PluginName) -> String {
    json!([RECORD_KIND, balancer.as_str()]).to_string()
}

pub(super) fn is_recorded(object: &ObjectState, balancer: &PluginName) -> bool {
    object.records.contains_key(&record_name(balancer))
}

/// Whether a load balancer that the spec no longer names may be given up. A route that moves to another ingress is still wanted.
/// For a deletion, the operator decides with `--orphan`.
pub(super) fn is_allowed(
    state: &State,
    object: &ObjectState,
    balancer: &PluginName,
    records: &Records,
) -> bool {
    let has_heir = |port: &u32| Heir::of(state, &object.spec.key, balancer, *port).is_some();
    state.level >= 5 && !object.deleting && !records.routes.keys().any(has_heir)
}

/// The report that records exactly these load balancers.
pub(super) fn changes(object: &ObjectState, abandoned: &BTreeSet<&PluginName>) -> ReportedChanges {
    let mut changes = ReportedChanges::default();
    let wanted = BTreeSet::from_iter(abandoned.iter().map(|it| record_name(it)));
    let prefix = format!("[\"{RECORD_KIND}\",\"");
    let ended = object.records.keys().filter(|it| it.starts_with(&prefix) && !wanted.contains(*it));
    changes.records.extend(ended.map(|it| (it.clone(), None)));
    for name in abandoned.iter().filter(|it| !is_recorded(object, it)) {
        changes.records.push((record_name(name), Some("true".to_owned())));
        changes.events.push(format!("gave up {name}, which has left the spec and does not answer"));
    }
    changes
}
