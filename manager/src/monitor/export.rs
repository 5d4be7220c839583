//! The metrics of a manager, each with its name and its help text.

use std::sync::atomic::AtomicU64;

use api::last_backup::{LastBackup, cluster_in};
use model::status::{GroupStatus, SlotState, status};
use model::{LogIndex, State, Timestamp};
use prometheus_client::encoding::text;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use raft::{Replica, Role};

use crate::controllers::Assessments;
use crate::controllers::status::{Progress, state_of};
use crate::controllers::workload_view::name_of;
use crate::observability::metrics::{Labels, Metrics};
use crate::reachability::is_fresh;

/// What the metrics of a manager are read from.
pub(crate) struct Export<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) assessments: &'a Assessments,
    pub(crate) now: Timestamp,
    pub(crate) metrics: &'a Metrics,
    pub(crate) is_ready: bool,
}

impl Export<'_> {
    /// All metrics, in the text format of OpenMetrics.
    pub(crate) fn text(&self) -> String {
        let mut registry = Registry::with_prefix("infrakit");
        self.counted(&mut registry);
        let published = self.replica.published();
        self.raft(&mut registry, published.index.0);
        if let Role::Leader { .. } = self.replica.metrics().role {
            // Followers know the specs, and not the observed state.
            self.groups(&mut registry, &published.state);
            self.objects(&mut registry, &published.state);
            self.cluster(&mut registry, &published.state);
        }
        let mut text = String::new();
        text::encode(&mut text, &registry).expect("writing to a string cannot fail");
        text
    }

    fn counted(&self, registry: &mut Registry) {
        let Metrics { calls, provisions, throttled, events, leader_changes, .. } = self.metrics.clone();
        registry.register("provider_calls", "Plugin calls made by this manager", calls);
        registry.register(
            "provision_seconds",
            "Duration of plugin calls that create an instance, in seconds",
            provisions,
        );
        registry.register(
            "provider_throttled",
            "Plugin calls that the provider rejected because of rate limiting",
            throttled,
        );
        registry.register("events", "Cluster events seen by this manager, by type", events);
        registry.register("raft_leader_changes", "Leader changes seen by this manager", leader_changes);
        registry.register(
            "raft_fsync_seconds",
            "Duration of syncing the Raft log to disk, in seconds",
            self.replica.sync_seconds(),
        );
        let build = Gauges::default();
        let version = env!("CARGO_PKG_VERSION").to_owned();
        build.get_or_create(&vec![("version", version)]).set(1.0);
        registry.register("build_info", "Always 1; the label gives this manager's version", build);
        if let Some(left) = self.metrics.certificate_left() {
            set(
                registry,
                "cert_expiry_seconds",
                "Seconds until the certificate of this manager expires",
                left as f64,
            );
        }
        if let Some(age) = self.metrics.backup_age() {
            set(
                registry,
                "backup_age_seconds",
                "Seconds since this manager last wrote a backup or found its newest backup up to date",
                age as f64,
            );
        }
    }

    fn raft(&self, registry: &mut Registry, applied: u64) {
        let metrics = self.replica.metrics();
        let (leads, term) = match metrics.role {
            Role::Leader { term } => (1.0, term),
            Role::Other { term, .. } => (0.0, term),
        };
        let ready = if self.is_ready { 1.0 } else { 0.0 };
        set(registry, "ready", "1 if this manager is ready (as reported by /readyz), otherwise 0", ready);
        set(registry, "raft_is_leader", "1 if this manager is the leader, otherwise 0", leads);
        set(registry, "raft_term", "Latest Raft term known to this manager", term.0 as f64);
        set(
            registry,
            "raft_applied_index",
            "Index of the last Raft log entry that this manager applied",
            applied as f64,
        );
        let lag = metrics.last.saturating_sub(applied) as f64;
        set(
            registry,
            "raft_commit_lag",
            "Raft log entries that this manager has stored but not applied yet",
            lag,
        );
        set(
            registry,
            "raft_snapshot_index",
            "Index of the last Raft log entry in this manager's snapshot",
            metrics.snapshot as f64,
        );
        set(registry, "raft_voters", "Number of voting managers", metrics.voters as f64);
        set(registry, "raft_learners", "Number of non-voting managers (learners)", metrics.learners as f64);
        if leads > 0.0 {
            self.clocks(registry);
            set(
                registry,
                "raft_voters_reached",
                "Number of voting managers that the leader can reach",
                metrics.reached as f64,
            );
        }
    }

    /// How far the clocks of the others are off.
    fn clocks(&self, registry: &mut Registry) {
        let ahead = Gauges::default();
        let state = self.replica.published().state;
        for member in self.replica.members() {
            let name = state.managers.get(&member.node).map(|it| it.name.clone());
            if let (Some(name), Some(ms)) = (name, member.clock_ahead_ms.filter(|_| is_fresh(&member))) {
                ahead.get_or_create(&vec![("manager", name)]).set(ms as f64 / 1000.0);
            }
        }
        registry.register(
            "manager_clock_ahead_seconds",
            "Seconds by which a manager's clock is ahead of the leader's (negative if behind)",
            ahead,
        );
    }

    fn objects(&self, registry: &mut Registry, state: &State) {
        let (converged, stalled, revision) = (Gauges::default(), Gauges::default(), Gauges::default());
        for (key, object) in &state.objects {
            let labels = vec![("kind", key.kind.as_str().to_owned()), ("name", key.name.to_string())];
            let status = self.assessments.current_status(object).filter(|_| object.paused.is_none());
            converged
                .get_or_create(&labels)
                .set(f64::from(state_of(object, status.as_deref()) == "Converged"));
            stalled
                .get_or_create(&labels)
                .set(f64::from(status.is_some_and(|it| it.progress() == Progress::Stalled)));
            revision.get_or_create(&labels).set(object.revision.0 as f64);
        }
        registry.register(
            "object_converged",
            "1 if an object other than a group matches its spec, otherwise 0",
            converged,
        );
        registry.register(
            "object_stalled",
            "1 if an object other than a group needs attention, otherwise 0",
            stalled,
        );
        registry.register(
            "object_revision",
            "Current revision of the spec of an object other than a group",
            revision,
        );
        set(
            registry,
            "prunes_pending",
            "Number of prunes that wait for the applied specs to serve",
            state.prunes.len() as f64,
        );
    }

    fn cluster(&self, registry: &mut Registry, state: &State) {
        let Some((object, _)) = cluster_in(state) else { return };
        let conditions = Gauges::default();
        for (name, _) in self.assessments.current_status(object).iter().flat_map(|it| &it.troubles) {
            conditions.get_or_create(&vec![("type", (*name).to_owned())]).set(1.0);
        }
        registry.register(
            "cluster_condition",
            "1 for each condition of a cluster, such as BackupLate or ServicesShort",
            conditions,
        );
        if let Some(last) = LastBackup::of(state) {
            let age = self.now.since(Timestamp(last.at_ms)).0 as f64 / 1000.0;
            set(
                registry,
                "cluster_backup_age_seconds",
                "Seconds since a cluster's last verified backup",
                age,
            );
        }
        let Some(view) = self.assessments.workloads() else { return };
        let age = self.now.since(view.read_at).0 as f64 / 1000.0;
        set(
            registry,
            "cluster_workloads_age_seconds",
            "Seconds since the leader last read a cluster's nodes and services",
            age,
        );
        let [desired, running, disks] = std::array::from_fn(|_| Gauges::default());
        for service in &view.services {
            let labels = vec![("service", service.name.clone()), ("kind", service.kind.clone())];
            desired.get_or_create(&labels).set(service.desired.into());
            running.get_or_create(&labels).set(service.running.into());
        }
        for (node, disk) in view.nodes.iter().filter_map(|it| Some((it, view.disk_of(it)?))) {
            disks
                .get_or_create(&vec![("node", name_of(node).to_owned())])
                .set(f64::from(disk.used_percent) / 100.0);
        }
        registry.register("service_desired", "Desired number of replicas of a cluster's service", desired);
        registry.register("service_running", "Number of running replicas of a cluster's service", running);
        registry.register(
            "node_disk_used_ratio",
            "Used fraction of the fullest file system of a cluster's node",
            disks,
        );
    }

    fn groups(&self, registry: &mut Registry, state: &State) {
        let now = self.now.max(state.time);
        let of = |name: &'static str, help: &'static str, registry: &mut Registry| {
            let family = Gauges::default();
            registry.register(name, help, family.clone());
            family
        };
        let desired = of("group_desired", "Desired number of members of a group", registry);
        let instances = of("group_instances", "Number of slots in a group, by state", registry);
        let converged = of(
            "group_converged",
            "1 if a group matches its spec and no changes are in progress, otherwise 0",
            registry,
        );
        let revision = of("group_revision", "Current revision of a group's spec", registry);
        let progress = of(
            "rollout_progress_ratio",
            "Members with a group's current template, as a fraction of its desired size",
            registry,
        );
        let orphans = of(
            "orphans",
            "Number of strays: instances that have a group's tag but are not members",
            registry,
        );
        let open = of(
            "group_intents_open",
            "Number of a group's plugin calls that are in progress or have an unknown outcome",
            registry,
        );
        let conditions = of(
            "group_conditions",
            "Number of a group's conditions that need attention; see `infrakit describe`",
            registry,
        );
        let breakers = of(
            "breaker_open",
            "1 if a group's healing is suspended because too many members are unhealthy, otherwise 0",
            registry,
        );
        let ages = of(
            "provider_listing_age_seconds",
            "Seconds since a plugin last listed its instances successfully",
            registry,
        );
        let up = of("plugin_up", "1 if a plugin is reachable, otherwise 0", registry);
        for (id, group) in state.groups.iter() {
            let assessment = self.assessments.of(id);
            let seen = assessment.as_ref().map(|it| (&it.observed, &it.plan));
            let status: GroupStatus = status(id, group, seen, self.now);
            let labels = vec![("group", id.to_string())];
            desired.get_or_create(&labels).set(status.desired as f64);
            converged.get_or_create(&labels).set(if status.converged { 1.0 } else { 0.0 });
            revision.get_or_create(&labels).set(status.revision.0 as f64);
            let ratio = if status.desired == 0 { 1.0 } else { status.updated as f64 / status.desired as f64 };
            progress.get_or_create(&labels).set(ratio);
            let is_open = group.breaker(&state.bounds(LogIndex(0), id)).is_some();
            breakers.get_or_create(&labels).set(if is_open { 1.0 } else { 0.0 });
            orphans.get_or_create(&labels).set(status.strays.len() as f64);
            open.get_or_create(&labels).set(group.intents.len() as f64);
            for state in SlotState::ALL {
                let labels = vec![("group", id.to_string()), ("state", state.as_str().to_owned())];
                instances
                    .get_or_create(&labels)
                    .set(status.by_state.get(&state).copied().unwrap_or(0) as f64);
            }
            conditions
                .get_or_create(&labels)
                .set(status.conditions.iter().filter(|it| it.is_trouble()).count() as f64);
            let Some(assessment) = assessment else { continue };
            for (plugin, view) in &assessment.observed.views {
                let age = now.since(view.taken_at).0 as f64 / 1000.0;
                ages.get_or_create(&vec![("plugin", plugin.to_string())]).set(age);
                up.get_or_create(&vec![("plugin", plugin.to_string())]).set(1.0);
            }
            for plugin in assessment.observed.troubles.keys() {
                up.get_or_create(&vec![("plugin", plugin.to_string())]).set(0.0);
            }
        }
    }
}

type Gauges = Family<Labels, Gauge<f64, AtomicU64>>;

fn set(registry: &mut Registry, name: &str, help: &str, value: f64) {
    let gauge = Gauge::<f64, AtomicU64>::default();
    gauge.set(value);
    registry.register(name, help, gauge);
}
