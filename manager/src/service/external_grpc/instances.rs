//! The instances of a node group, under the IDs by which cluster-autoscaler matches them with Nodes.
//!
//! The `kubernetes` flavor gives a Node the provider ID `infrakit:///CLUSTER/NODE`, and its instance a tag with `NODE`. A slot
//! without a listed instance gets a placeholder, `infrakit:///CLUSTER/pending/GROUP/SLOT`, which also carries the slot's failure.
//! With the flavor's `CloudProvider`, a Node has that cloud's own ID, and its instance has a tag with the cloud's name.

use api::external_grpc::proto as pb;
use api::{Code, Error};
use model::remediation::Asked;
use model::state::{Incarnation, Occupied, Verdict};
use model::{Description, InstanceRef, Observed, RunStatus, Slot, State};

use super::node_group::NodeGroup;

const NODE_TAG: &str = "infrakit.kubernetes.node";
const CLOUD_TAG: &str = "infrakit.kubernetes.cloud";
const AWS_PREFIX: &str = "aws:///";
const HETZNER_PREFIX: &str = "hcloud://";
/// The label of a Node with the name of its group, without any punctuation at its end.
const GROUP_LABEL: &str = "infrakit.io/group";

/// The autoscaler avoids a failed group for minutes, so an error other than a lack of capacity is reported only when it persists.
const MIN_FAILURES: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Creating,
    Running,
    Deleting,
}

impl Life {
    pub(super) fn of(group: &NodeGroup, member: &Occupied) -> Self {
        let is_ordered_away = group.state.care.mark(&member.instance).asked.is_some_and(Asked::ends);
        match member.health {
            _ if member.terminating.is_some() || is_ordered_away => Life::Deleting,
            Verdict::Booting => Life::Creating,
            Verdict::Ready | Verdict::Unhealthy { .. } => Life::Running,
        }
    }
}

pub(super) struct Instance {
    pub(super) id: String,
    /// `None` while the instance does not exist.
    pub(super) member: Option<InstanceRef>,
    life: Life,
    error: Option<pb::InstanceError>,
}

impl Instance {
    pub(super) fn into_message(self) -> pb::Instance {
        let state = match self.life {
            Life::Creating => pb::InstanceState::Creating,
            Life::Running => pb::InstanceState::Running,
            Life::Deleting => pb::InstanceState::Deleting,
        };
        pb::Instance {
            id: self.id,
            status: Some(pb::InstanceStatus { state: state.into(), error: self.error }),
        }
    }
}

fn id_prefix(group: &NodeGroup) -> String {
    format!("infrakit:///{}/", group.cluster)
}

fn placeholder_prefix(group: &NodeGroup) -> String {
    format!("{}pending/{}/", id_prefix(group), group.id())
}

fn node_name<'a>(observed: &'a Observed, member: &InstanceRef) -> Option<&'a str> {
    observed.seen(member)?.tag(NODE_TAG)
}

fn provider_id(group: &NodeGroup, observed: &Observed, member: &InstanceRef) -> Option<String> {
    let seen = observed.seen(member)?;
    match seen.tag(CLOUD_TAG) {
        Some(cloud) => native_id(cloud, &seen.description.unpack()),
        None => Some(format!("{}{}", id_prefix(group), seen.tag(NODE_TAG)?)),
    }
}

fn native_id(cloud: &str, instance: &Description) -> Option<String> {
    // A selector puts the name of its choice before the ID.
    let id = instance.id.as_str().rsplit("::").next()?;
    match cloud {
        "aws" => {
            let zone = spi::Location::of(instance).zone;
            (!zone.is_empty()).then(|| format!("{AWS_PREFIX}{zone}/{id}"))
        }
        "hetzner" => Some(format!("{HETZNER_PREFIX}{id}")),
        _ => None,
    }
}

/// The leader's observations, once they cover the plugins of all members. Until then the members' IDs are unknown.
pub(super) fn listed<'a>(group: &NodeGroup, observed: Option<&'a Observed>) -> Result<&'a Observed, Error> {
    let state = &group.state;
    let covers =
        |it: &&Observed| state.roster.templates().all(|at| it.views.contains_key(state.plugin_of(at)));
    observed.filter(covers).ok_or_else(|| {
        Error::new(
            Code::Unavailable,
            format!("the instances of group `{}` have not been listed yet", group.id()),
        )
    })
}

/// Whether the Node can belong to the group, judging by the Node alone.
pub(super) fn may_have(group: &NodeGroup, node: &pb::NodeRef) -> bool {
    [id_prefix(group).as_str(), AWS_PREFIX, HETZNER_PREFIX].iter().any(|it| node.provider_id.starts_with(it))
        && node.labels.get(GROUP_LABEL).is_none_or(|it| group.id().as_str().starts_with(it.as_str()))
}

/// Whether the ID is that of a member, or a placeholder of the group.
pub(super) fn has(group: &NodeGroup, observed: Option<&Observed>, id: &str) -> Result<bool, Error> {
    if id.starts_with(&placeholder_prefix(group)) {
        return Ok(true);
    }
    let observed = listed(group, observed)?;
    // Reading a member's zone is slow, so the last part of the ID is compared first.
    let last = id.rsplit('/').next().unwrap_or_default();
    let mut candidates = group
        .state
        .members()
        .filter(|it| it.id.as_str().ends_with(last) || node_name(observed, it) == Some(last));
    Ok(candidates.any(|it| provider_id(group, observed, it).is_some_and(|it| it == id)))
}

/// All instances, including those that the target size still calls for. A member that has been ready and whose provider ID is
/// unknown is left out: under any other ID, the autoscaler would take it for a machine that never joined.
pub(super) fn list(
    cluster: &State,
    group: &NodeGroup,
    observed: Option<&Observed>,
) -> Result<Vec<Instance>, Error> {
    let (state, observed) = (&group.state, listed(group, observed)?);
    let pending = placeholder_prefix(group);
    let missing = |slot: &Slot| Instance {
        id: format!("{pending}{slot}"),
        member: None,
        life: Life::Creating,
        error: failure(group, observed, slot),
    };
    let mut all = Vec::new();
    for (slot, member) in state.roster.taken(None) {
        if matches!(member.current, Some(Incarnation::Pending(_))) {
            all.push(missing(slot));
        }
        for it in member.instances() {
            let life = Life::of(group, it);
            let id = match provider_id(group, observed, &it.instance) {
                Some(id) => id,
                None if life == Life::Creating && member.incoming.is_none() => format!("{pending}{slot}"),
                None => continue,
            };
            // The autoscaler answers an error with a deletion, which must not be refused.
            let error = boot_failure(observed, &it.instance).filter(|_| {
                life == Life::Creating
                    && member.incoming.is_none()
                    && state.paused.is_none()
                    && !cluster.keeps(group.id(), &it.instance)
            });
            all.push(Instance { id, member: Some(it.instance.clone()), life, error });
        }
    }
    let unfilled = state.desired().saturating_sub(state.staying());
    all.extend(state.roster.free().take(unfilled).map(|slot| missing(&slot)));
    // The autoscaler ends every loop early while it sees a failure, and deleting a placeholder cannot go below `Allocation.Min`.
    let removable = group.size.saturating_sub(group.min) as usize;
    all.iter_mut().filter(|it| it.error.is_some()).skip(removable).for_each(|it| it.error = None);
    Ok(all)
}

/// The failure that the provider reports for a member.
fn boot_failure(observed: &Observed, member: &InstanceRef) -> Option<pb::InstanceError> {
    let state = observed.seen(member)?.description.state.as_ref()?;
    (state.status == RunStatus::Failed).then(|| pb::InstanceError {
        code: "CreationFailed".into(),
        message: format!("instance `{}` {state}", member.id),
        class: pb::ErrorClass::Other.into(),
    })
}

/// Why the slot's instance could not be created.
fn failure(group: &NodeGroup, observed: &Observed, slot: &Slot) -> Option<pb::InstanceError> {
    let backoff = observed.backoff.get(slot).filter(|it| group.state.creates_from(it.template))?;
    let (code, class) = if backoff.capacity_refusals > 0 {
        ("OutOfCapacity", pb::ErrorClass::OutOfCapacity)
    } else if backoff.failures >= MIN_FAILURES {
        ("CreationFailed", pb::ErrorClass::Other)
    } else {
        return None;
    };
    Some(pb::InstanceError { code: code.into(), message: backoff.message.clone(), class: class.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_native_id_is_that_of_the_kubelet_or_unknown() {
        for (cloud, id, zone, expected) in [
            ("hetzner", "42", "nbg1", Some("hcloud://42")),
            ("aws", "spot::i-0a", "eu-west-1a", Some("aws:///eu-west-1a/i-0a")),
            ("aws", "i-0a", "", None),
        ] {
            let properties = Some(model::Opaque::from_json(format!(r#"{{"Addresses":[],"Zone":"{zone}"}}"#)));
            let instance = Description {
                id: id.into(),
                logical_id: None,
                tags: Default::default(),
                properties,
                state: None,
            };
            assert_eq!(native_id(cloud, &instance).as_deref(), expected);
        }
    }
}
