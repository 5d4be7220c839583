//! What the ingresses in front of a group know about its members.

use std::sync::Arc;

use model::{GroupId, InstanceRef, ObjectKey, State};

use super::shared::Assessments;
use super::status::{Status, Traffic};

/// The ingresses that lead to one group, each with its latest status.
pub(super) struct Ingresses(Vec<(ObjectKey, Option<Arc<Status>>)>);

impl Ingresses {
    pub(super) fn of(group: &GroupId, state: &State, assessments: &Assessments) -> Self {
        let target = state.owners.get(group).cloned().unwrap_or_else(|| ObjectKey::group(group)).into();
        let with_status = |key: ObjectKey| {
            let status = state.objects.get(&key).and_then(|it| assessments.current_status(it));
            (key, status)
        };
        Self(
            state
                .declared_users(&target)
                .filter(|it| it.kind.as_str() == "ingress")
                .map(with_status)
                .collect(),
        )
    }

    /// The first ingress that is not known to serve the member.
    pub(super) fn not_serving(&self, member: &InstanceRef) -> Option<&ObjectKey> {
        self.first_without(|it| it.served.contains(member))
    }

    /// The same, without regard to load balancers that do not answer.
    pub(super) fn not_serving_where_reachable(&self, member: &InstanceRef) -> Option<&ObjectKey> {
        self.first_without(|it| it.served.contains(member) || it.unconfirmed.contains(member))
    }

    fn first_without(&self, has: impl Fn(&Traffic) -> bool) -> Option<&ObjectKey> {
        self.0
            .iter()
            .find(|(_, status)| !status.as_ref().is_some_and(|it| has(&it.traffic)))
            .map(|(key, _)| key)
    }
}
