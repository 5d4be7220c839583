//! What the controller of an object reports to users. It is not replicated: a new leader computes it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::observed::Item as Instance;
use model::state::ObjectState;
use model::{GroupId, InstanceRef};

use super::scaling_history::Measurement;

/// What the load balancers of one ingress do with the members that should get requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct Traffic {
    /// They get requests on all their routes.
    pub(super) served: BTreeSet<InstanceRef>,
    /// No load balancer reports a problem with them, but one does not answer, or one of their routes has another owner.
    pub(super) unconfirmed: BTreeSet<InstanceRef>,
    /// A load balancer reports that it does not serve them on a route of the spec.
    pub(super) unserved: BTreeSet<InstanceRef>,
    /// The claims of the routes on which enough backends serve.
    pub(super) carrying: BTreeSet<String>,
}

/// Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Progress {
    #[default]
    Converged,
    Converging,
    /// It probably needs an operator.
    Stalled,
}

impl Progress {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Progress::Converged => "Converged",
            Progress::Converging => "Converging",
            Progress::Stalled => "Stalled",
        }
    }

    pub(super) fn of(self, name: impl Into<String>, message: impl Into<String>) -> Item {
        Item {
            name: name.into(),
            progress: self,
            message: message.into(),
            group: None,
            instance: None,
            is_cleanup: false,
            awaits_consent: false,
            has_drifted: false,
            backend: None,
        }
    }
}

/// A part of an object, such as a route or a resource.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Item {
    pub(crate) name: String,
    pub(crate) progress: Progress,
    pub(crate) message: String,
    /// The owned group that manages its instance.
    pub(crate) group: Option<GroupId>,
    pub(crate) instance: Option<Arc<Instance>>,
    /// It has left the spec, and waits to be destroyed. A prune does not wait for it, because it may be waiting for the prune.
    pub(crate) is_cleanup: bool,
    /// A stored change destroys its data as soon as an operator confirms that.
    pub(crate) awaits_consent: bool,
    /// The provider shows values that differ from the spec.
    pub(crate) has_drifted: bool,
    pub(crate) backend: Option<Box<BackendTarget>>,
}

/// Where a backend of an ingress leads.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BackendTarget {
    pub(crate) address: String,
    pub(crate) member: Option<(GroupId, InstanceRef)>,
}

/// Whether the routes to a group serve its members. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RouteState {
    Serving,
    Pending,
    /// A load balancer does not answer, and may still be serving.
    Unknown,
    /// Only some members are served on all routes.
    Degraded,
    Down,
}

/// By group, each with the reason unless it is serving.
pub(crate) type GroupRoutes = BTreeMap<GroupId, (RouteState, String)>;

#[derive(Debug, Clone, Default)]
pub(crate) struct Status {
    /// The summary while all items have converged.
    pub(crate) totals: String,
    /// Shared, so that a pass that changes one of many items does not copy the others.
    pub(crate) items: Vec<Arc<Item>>,
    /// Empty unless the object is an ingress.
    pub(super) traffic: Traffic,
    /// Empty unless the object is an ingress.
    pub(crate) routes: GroupRoutes,
    /// Set if the object is an autoscaler.
    pub(super) measurement: Option<Measurement>,
    /// Conditions, by their types, that need an operator but do not keep the object from converging.
    pub(crate) troubles: Vec<(&'static str, Problem)>,
}

/// Something that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) message: String,
    /// The command to run.
    pub(crate) next: String,
}

/// What is not known to be healthy, by names such as `group/web`. `None` if it is changing, or has not been observed yet.
pub(crate) type Problems = BTreeMap<String, Option<Problem>>;

impl Status {
    pub(super) fn new(totals: String, items: Vec<Item>) -> Self {
        Self { totals, items: items.into_iter().map(Arc::new).collect(), ..Self::default() }
    }

    /// That of the worst item.
    pub(crate) fn progress(&self) -> Progress {
        self.items.iter().map(|it| it.progress).max().unwrap_or_default()
    }

    pub(crate) fn summary(&self) -> String {
        let worst = self.progress();
        let mut open = self.items.iter().filter(|it| it.progress == worst && worst != Progress::Converged);
        let Some(first) = open.next() else { return self.totals.clone() };
        let more = open.count();
        format!(
            "{}: {}{}",
            first.name,
            first.message,
            if more > 0 { format!(" (and {more} more)") } else { String::new() }
        )
    }
}

/// Such as `1 route` or `2 routes`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The state of an object as the API and the metrics report it.
pub(crate) fn state_of(object: &ObjectState, status: Option<&Status>) -> &'static str {
    match status {
        _ if object.deleting => "Deleting",
        _ if object.paused.is_some() => "Paused",
        status => status.map_or(Progress::Converging, Status::progress).as_str(),
    }
}
