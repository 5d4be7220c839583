//! `Maintenance`: installs security updates during a window, and orders the reboots that they need. One machine changes at a time, and
//! the control plane comes first. The state machine decides whether a reboot is safe.

use std::time::Duration;

use model::command::{MemberOrder, Order};
use model::objects::cluster::{Cluster, maintenance_windows};
use model::spec::Windows;
use model::{Actor, Change, Command, GroupId, InstanceRef, Millis, RequestId, Timestamp};

use crate::controllers::background::Background;
use crate::controllers::context::{Context, GroupView};
use crate::controllers::status::Problem;
use crate::world::{Patches, World};

/// The author of the reboots in the events.
const ACTOR: &str = "maintenance";
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const BUSY_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A daily window opens again after this time.
const PATCH_INTERVAL: Millis = Millis::seconds(20 * 3600);
const RETRY_INTERVAL: Millis = Millis::seconds(5 * 60);
/// The agent gives up before this.
const PATCH_TIMEOUT: Millis = Millis::seconds(35 * 60);
/// Workloads that stay down after a reboot, and a reboot that stays refused, are reported after this long.
const REPORT_AFTER: Millis = Millis::seconds(10 * 60);

struct Machine<'a> {
    group: &'a GroupView,
    member: &'a InstanceRef,
    patches: Patches,
}

pub(super) struct Maintenance {
    windows: Windows,
    allows_downtime: bool,
    /// The control plane is first.
    pools: Vec<GroupId>,
    /// The member that is installing updates, and when that was ordered.
    patching: Option<(InstanceRef, Timestamp)>,
    /// The latest reboot after which all workloads have run again.
    verified: Timestamp,
    checking: Option<Background<Result<Timestamp, String>>>,
    stranded: String,
    /// Since when a needed reboot is refused, and why.
    refused: Option<(Timestamp, String)>,
    ordering: Option<Background<Result<(), String>>>,
}

fn problem(message: String, next: String) -> Option<Problem> {
    Some(Problem { message, next })
}

/// The members whose agents can install updates, in the order of their reboots. Leaders are last in their pool, so that each changes once.
fn machines<'a>(groups: &'a [GroupView], world: &impl World) -> Vec<Machine<'a>> {
    let of_group = |group: &'a GroupView| {
        let observed = group.assessment.as_ref().map(|it| &it.observed);
        let leaders = observed.map(|it| [it.leader_on.as_ref(), it.leading_member.as_ref()]);
        let mut members = Vec::from_iter(group.members().map(|it| &it.instance));
        members.retain(|it| group.state.paused.is_none() && !group.state.care.mark(it).is_left_alone());
        members.sort_by_key(|it| leaders.unwrap_or_default().map(|leader| leader == Some(*it)));
        members
            .into_iter()
            .filter_map(move |member| Some(Machine { group, member, patches: world.patches(member)? }))
    };
    groups.iter().flat_map(of_group).collect()
}

impl Maintenance {
    pub(super) fn new(cluster: &Cluster) -> Option<Self> {
        Some(Self {
            windows: maintenance_windows(cluster)?,
            allows_downtime: cluster.maintenance.as_ref()?.allows_downtime,
            pools: cluster.groups.clone(),
            patching: None,
            verified: Timestamp(0),
            checking: None,
            stranded: String::new(),
            refused: None,
            ordering: None,
        })
    }

    pub(super) fn advance<W: World>(&mut self, context: &mut Context<W>) -> Option<Problem> {
        context.wake_in(CHECK_INTERVAL);
        let groups = Vec::from_iter(self.pools.iter().filter_map(|id| context.group(id)));
        let machines = machines(&groups, context.world());
        let is_open = self.windows.open_next(context.now()).is_none();
        let is_quiet = !groups.iter().any(|it| it.state.has_disruption() || it.state.is_rolling());
        let is_working = is_open && is_quiet && self.take_next_step(&groups, &machines, context);
        // An agent's report does not wake this controller. After a reboot or a leader change, some are still to come.
        let awaits_agents = machines.len() < groups.iter().map(|it| it.members().count()).sum();
        if is_working || is_open && awaits_agents {
            context.wake_in(BUSY_CHECK_INTERVAL);
        }
        let problem = self.problem(&groups, &machines, context.now());
        context.set_window_free(is_open && is_quiet && !is_working && problem.is_none());
        problem.or_else(|| context.release_problem())
    }

    fn needs_consent(&self, machine: &Machine<'_>) -> bool {
        !self.allows_downtime && machine.group.state.drain_means_downtime(machine.member)
    }

    /// Returns whether work is under way.
    fn take_next_step<W: World>(
        &mut self,
        groups: &[GroupView],
        machines: &[Machine<'_>],
        context: &Context<W>,
    ) -> bool {
        let now = context.now();
        let has_ended = |member: &InstanceRef, at: Timestamp| {
            now.since(at) > PATCH_TIMEOUT
                || machines.iter().any(|it| it.member == member && it.patches.ordered >= at)
        };
        self.patching.take_if(|(member, at)| has_ended(member, *at));
        self.ordering.take_if(|it| Background::take(it).is_some());
        if self.patching.is_some() || self.ordering.is_some() {
            return true;
        }
        if !self.have_workloads_returned(groups, context) {
            return self.stranded.is_empty()
                || self.latest_reboot(groups, now).is_some_and(|it| now.since(it.2) < REPORT_AFTER);
        }
        let mut refused = None;
        let is_due = |machine: &Machine<'_>| {
            let Patches { ordered, failure, .. } = &machine.patches;
            let interval = if failure.is_empty() { PATCH_INTERVAL } else { RETRY_INTERVAL };
            // A change of the cluster's file may be the cure of a failure, or may have opened the window.
            *ordered < context.object.committed_at || now.since(*ordered) >= interval
        };
        for machine in machines {
            let Patches { ordered, failure, needs_reboot } = &machine.patches;
            if is_due(machine) {
                context.world().order_patches(machine.member, now);
                if let Some(next) = machines.iter().find(|it| it.member != machine.member && is_due(it)) {
                    context.world().order_download(next.member, now);
                }
                self.patching = Some((machine.member.clone(), now));
                return true;
            }
            if !failure.is_empty() {
                return false;
            }
            // A reboot that has not cleared the need is not repeated before the next update.
            let has_rebooted =
                machine.group.state.care.mark(machine.member).restarted.is_some_and(|at| at > *ordered);
            if *needs_reboot && !has_rebooted && !self.needs_consent(machine) {
                match context.state.check_reboot(&machine.group.state.spec.id, machine.member) {
                    Ok(()) => {
                        self.order_reboot(machine, context);
                        return true;
                    }
                    // The other machines still get the updates that need no reboot.
                    Err(refusal) => {
                        refused = refused.or(Some(format!("{} cannot reboot: {refusal}", machine.member.id)))
                    }
                }
            }
        }
        let since = self.refused.take().map_or(now, |(since, _)| since);
        self.refused = refused.map(|why| (since, why));
        self.refused.is_some() && now.since(since) < REPORT_AFTER
    }

    fn order_reboot<W: World>(&mut self, machine: &Machine<'_>, context: &Context<W>) {
        let (group, instance) = (machine.group.state.spec.id.clone(), machine.member.clone());
        self.refused = None;
        let change = Change::Member(MemberOrder { group, instance, order: Order::Reboot });
        let command =
            Command { id: RequestId(raft::unique()), by: Actor(ACTOR.to_owned()), at: context.now(), change };
        // The next pass tries again if the order is refused or lost.
        self.ordering = Some(context.spawn(|_, lease| async move {
            lease.propose(&command).await.map(drop).map_err(|it| it.to_string())
        }));
    }

    /// The latest reboot of this window whose workloads this leader has not seen running.
    fn latest_reboot<'a>(
        &self,
        groups: &'a [GroupView],
        now: Timestamp,
    ) -> Option<(&'a GroupView, &'a InstanceRef, Timestamp)> {
        let marks = groups.iter().flat_map(|group| group.state.care.marks.iter().map(move |it| (group, it)));
        let heeded = marks.filter(|(_, (_, mark))| !mark.ignored);
        let reboots = heeded.filter_map(|(group, (member, mark))| Some((group, member, mark.restarted?)));
        reboots.filter(|it| it.2 > self.verified && now.since(it.2) < PATCH_INTERVAL).max_by_key(|it| it.2)
    }

    fn have_workloads_returned<W: World>(&mut self, groups: &[GroupView], context: &Context<W>) -> bool {
        if let Some(result) = self.checking.as_mut().and_then(Background::take) {
            self.checking = None;
            match result {
                Ok(at) => (self.verified, self.stranded) = (at, String::new()),
                Err(why) => {
                    self.stranded = why;
                    return false;
                }
            }
        }
        let Some((group, member, at)) = self.latest_reboot(groups, context.now()) else { return true };
        let found =
            group.listed(member).zip(group.state.occupied(member)).filter(|_| self.checking.is_none());
        if let Some((listed, occupied)) = found {
            let (description, known) = (listed.unpack(), group.state.template_of(occupied.template).clone());
            self.checking = Some(context.spawn(|world, _| async move {
                world.check_workloads(&known.template.flavor, &description).await.map(|()| at)
            }));
        }
        false
    }

    fn problem(&self, groups: &[GroupView], machines: &[Machine<'_>], now: Timestamp) -> Option<Problem> {
        if let Some((_, member, at)) = self.latest_reboot(groups, now)
            && !self.stranded.is_empty()
            && now.since(at) >= REPORT_AFTER
        {
            let message =
                format!("the maintenance has stopped after the reboot of {}: {}", member.id, self.stranded);
            return problem(message, format!("infrakit ssh {}", member.id));
        }
        if let Some(it) = machines.iter().find(|it| !it.patches.failure.is_empty()) {
            let message = format!(
                "the maintenance has stopped, because {} cannot install its security updates: {}",
                it.member.id, it.patches.failure
            );
            return problem(message, format!("infrakit ssh {}", it.member.id));
        }
        if let Some((_, why)) = self.refused.as_ref().filter(|(since, _)| now.since(*since) >= REPORT_AFTER)
            && machines.iter().any(|it| it.patches.needs_reboot)
        {
            return problem(
                format!("security updates are waiting, because {why}"),
                "infrakit status".to_owned(),
            );
        }
        let id = &machines.iter().find(|it| it.patches.needs_reboot && self.needs_consent(it))?.member.id;
        let message = format!(
            "{id} needs a reboot for its security updates, which means downtime; restart it, or set Maintenance.AllowDowntime"
        );
        problem(message, format!("infrakit instance restart {id}"))
    }
}
