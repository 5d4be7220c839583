//! A group or another object in one line.

use api::proto as pb;
use diagnosis::order::waits_in_order;

pub(super) const ATTENTION: &str = "Attention";
pub(super) const CHANGING: &str = "Changing";
pub(super) const HEALTHY: &str = "Healthy";
pub(super) const UNKNOWN: &str = "Unknown";
/// From worst to best.
pub(super) const HEALTHS: [&str; 4] = [ATTENTION, UNKNOWN, CHANGING, HEALTHY];

/// The position in [`HEALTHS`].
pub(super) fn rank(health: &str) -> Option<usize> {
    HEALTHS.iter().position(|it| *it == health)
}

pub(super) fn of_group(group: &pb::Group) -> pb::OverviewRow {
    let wait = waits_in_order(group).first().map(|it| (it.acts == "Operator", &*it.message, &*it.next));
    let trouble = group.conditions.iter().find(|it| it.is_trouble());
    let (health, message, next) = match (trouble, wait) {
        (_, Some((true, message, next))) => (ATTENTION, message, next),
        (Some(it), _) => (ATTENTION, &*it.message, &*it.next),
        _ if ["Stalled", "Paused"].contains(&&*group.state) => (ATTENTION, &*group.summary, ""),
        // A new leader knows only the stored state.
        _ if group.observed_at_ms.is_none() && group.running > 0 => {
            (CHANGING, "waiting for an instance list", "")
        }
        _ if group.state == "Observed" => {
            (if group.ready < group.desired { ATTENTION } else { HEALTHY }, &*group.summary, "")
        }
        _ if group.converged => (HEALTHY, &*group.summary, ""),
        (_, Some((_, message, _))) => (CHANGING, message, ""),
        _ => (CHANGING, &*group.summary, ""),
    };
    pb::OverviewRow {
        kind: "group".to_owned(),
        name: group.id.clone(),
        revision: group.revision,
        state: group.state.clone(),
        health: health.to_owned(),
        message: message.to_owned(),
        next: next.to_owned(),
        phase: group.phase.clone(),
        desired: group.desired,
        ready: group.ready,
        updated: group.updated,
        route: String::new(),
    }
}

pub(super) fn of_object(object: pb::Object) -> pb::OverviewRow {
    let (kind, name) = object.name.split_once('/').unwrap_or_default();
    let trouble = object.conditions.into_iter().find(|it| it.is_trouble());
    let (health, message, next) = match trouble {
        Some(it) => (ATTENTION, it.message, it.next),
        None if object.state == "Converged" => (HEALTHY, object.summary, String::new()),
        None => (CHANGING, object.summary, String::new()),
    };
    pb::OverviewRow {
        kind: kind.to_owned(),
        name: name.to_owned(),
        revision: object.revision,
        state: object.state,
        health: health.to_owned(),
        message,
        next,
        ..Default::default()
    }
}
