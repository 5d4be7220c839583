//! The steps of a drill. Each first proves that its fault has taken effect, and then that the cluster has recovered.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::proto as pb;
use blueprint::{NodePool, group_name};
use model::Description;
use template::shell_quote;
use tokio::time::{sleep, timeout};

use super::workload::Workload;
use super::{child, copy};
use crate::commands::boot::manager::SOCKET;
use crate::commands::bootstrap::Growth;
use crate::commands::cluster::account::{Account, Asset};
use crate::commands::cluster::session::Session;
use crate::commands::cluster::{backups, growth, teardown};
use crate::commands::cluster_spec::file::ClusterFile;
use crate::contexts;
use crate::progress::Steps;
use crate::report::{self, Failure};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// For what has a timeout of its own. That of the step ends it first.
const LONG: (&str, Duration) = ("--timeout=24h", Duration::from_secs(24 * 3600));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Create,
    KillWorker,
    KillLeader,
    BadChange,
    Roll,
    DestroyControlPlane,
    Restore,
}

impl Step {
    pub(super) const ALL: [Self; 7] = [
        Self::Create,
        Self::KillWorker,
        Self::KillLeader,
        Self::BadChange,
        Self::Roll,
        Self::DestroyControlPlane,
        Self::Restore,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::KillWorker => "kill-worker",
            Self::KillLeader => "kill-leader",
            Self::BadChange => "bad-change",
            Self::Roll => "roll",
            Self::DestroyControlPlane => "destroy-control-plane",
            Self::Restore => "restore",
        }
    }
}

pub(super) struct Scenario<'a> {
    file: &'a ClusterFile,
    account: &'a Account,
    workload: &'a Workload<'a>,
    session: Option<Session>,
    /// What the step is waiting for, and why.
    waiting: String,
}

fn slots(groups: &[pb::Group]) -> impl Iterator<Item = &pb::Slot> {
    groups.iter().flat_map(|it| &it.slots).filter(|it| !it.instance.is_empty())
}

fn is_ready(groups: &[pb::Group], machine: &Description) -> bool {
    slots(groups).any(|it| it.instance == machine.id.as_str() && it.state == "Ready")
}

fn has_stopped(group: &pb::Group) -> bool {
    ["Paused", "Failed", "RollingBack", "RolledBack"].contains(&group.phase.as_str())
}

fn stopped_rollout(groups: &[pb::Group]) -> Failure {
    let group = groups.iter().find(|it| has_stopped(it)).cloned().unwrap_or_default();
    let why = Vec::from_iter(group.waits.into_iter().map(|it| it.message)).join(" ");
    Failure::new(format!("the rollout of {} has stopped unexpectedly", group.id)).cause(why)
}

impl<'a> Scenario<'a> {
    pub(super) fn new(file: &'a ClusterFile, account: &'a Account, workload: &'a Workload<'a>) -> Self {
        Self { file, account, workload, session: None, waiting: String::new() }
    }

    pub(super) fn reason_to_skip(&self, step: Step) -> Option<&'static str> {
        match step {
            Step::KillWorker if self.pool().is_control_plane() => Some("the cluster has no workers"),
            Step::KillLeader if self.file.cluster.control_plane.size.min() == 1 => {
                Some("a control plane of 1 cannot heal itself")
            }
            _ => None,
        }
    }

    pub(super) fn timed_out(&self) -> Failure {
        Failure::new("the step exceeded --step-timeout").cause(&self.waiting)
    }

    /// Returns what has happened.
    pub(super) async fn run(&mut self, step: Step) -> Result<String, Failure> {
        let outcome = match step {
            Step::Create => self.create().await,
            Step::KillWorker => self.kill_worker().await,
            Step::KillLeader => self.kill_leader().await,
            Step::BadChange => self.apply_bad_change().await,
            Step::Roll => self.roll().await,
            Step::DestroyControlPlane => return self.destroy_control_plane().await,
            Step::Restore => self.restore().await,
        }?;
        self.until_groups("every machine is ready", |it, _| it.is_whole).await;
        let since = Instant::now();
        match self.until("the workload runs", async |it| it.workload.lost_writes(since).await).await {
            0 => Ok(outcome),
            lost => Err(Failure::new(format!(
                "the test workload lost {}",
                crate::output::counted(lost, "acknowledged write")
            ))),
        }
    }

    /// The first pool with workers, or else the control plane.
    fn pool(&self) -> &'a NodePool {
        let cluster = &self.file.cluster;
        cluster.workers.iter().find(|it| it.size.min() > 0).unwrap_or(&cluster.control_plane)
    }

    async fn until<T>(&mut self, what: &str, attempt: impl AsyncFn(&mut Self) -> Result<T, Failure>) -> T {
        let (what, mut steps) = (format!("waiting until {what}"), Steps::new());
        loop {
            let why = match attempt(self).await {
                Ok(result) => {
                    self.waiting.clear();
                    return result;
                }
                Err(it) => Vec::from_iter(it.what.lines().chain(it.cause.lines().last())).join(": "),
            };
            steps.explains(&what, &why);
            self.waiting = format!("{what}: {why}");
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn session(&mut self) -> Result<&Session, Failure> {
        let session = match self.session.take() {
            Some(it) => it,
            None => {
                Session::open(self.file, &self.account.control_plane_in(&self.account.machines().await?))
                    .await?
            }
        };
        Ok(self.session.insert(session))
    }

    async fn until_groups(
        &mut self,
        what: &str,
        holds: impl Fn(&Growth, &[pb::Group]) -> bool,
    ) -> Vec<pb::Group> {
        let control_plane = self.file.control_plane();
        let attempt = async |it: &mut Self| {
            let read = timeout(READ_TIMEOUT, growth::read(&it.session().await?.client, &control_plane)).await;
            let Ok(Ok((mut growth, groups))) = read else {
                it.session = None;
                return Err(Failure::new("no leader answers"));
            };
            growth::require_add_ons(&mut growth, &groups);
            if holds(&growth, &groups) {
                Ok(groups)
            } else {
                Err(Failure::new(growth.text).cause(growth.waits))
            }
        };
        self.until(what, attempt).await
    }

    /// The machines of a pool, once the provider lists exactly as many as it should have. This also finds a leaked machine.
    async fn machines(&mut self, pool: &NodePool) -> Vec<Description> {
        let (group, size) = (group_name(&self.file.name, &pool.name), pool.size.min() as usize);
        let attempt = async |it: &mut Self| {
            let all = it.account.machines().await?.into_iter();
            let all = Vec::from_iter(all.filter(|it| it.name() == group).map(|it| it.instance));
            if all.len() == size {
                Ok(all)
            } else {
                Err(Failure::new(format!("the provider lists {} machines", all.len())))
            }
        };
        self.until(&format!("the provider lists {size} machines of {group}"), attempt).await
    }

    async fn destroy(&mut self, selects: impl Fn(&Asset) -> bool) -> Result<(), Failure> {
        let (control_plane, until) = (self.file.control_plane(), Instant::now() + LONG.1);
        self.session = None;
        teardown::destroy(
            self.account,
            |it| it.name() == control_plane && selects(it),
            until,
            &mut Steps::new(),
        )
        .await
        .map(drop)
    }

    /// The session's own address also works where only SSH is reachable.
    async fn apply(&mut self, properties: &serde_json::Value) -> Result<(), Failure> {
        let context = copy::context(self.file);
        contexts::save(&context, &self.session().await?.context)?;
        copy::save(self.file, properties)?;
        child::infrakit(self.file, &["apply", "--yes", "--host", &context]).await
    }

    async fn call_with_image(&mut self, what: &str, function: &str) {
        let image = shell_quote(self.file.cluster.test_image.as_deref().unwrap_or(growth::TEST_IMAGE));
        self.until(what, async |it| it.workload.call(&format!("{function} {image}")).await).await;
    }

    async fn create(&mut self) -> Result<String, Failure> {
        child::infrakit(self.file, &["cluster", "create", "--yes", LONG.0]).await?;
        self.call_with_image("the workload exists", "deploy").await;
        self.workload.start_writing();
        Ok(format!("created cluster `{}`", self.file.name))
    }

    /// The provider keeps listing the machine as running, so only health checks and healing can bring the node back.
    async fn kill_worker(&mut self) -> Result<String, Failure> {
        let file = self.file;
        let (worker, jump) =
            (self.machines(self.pool()).await.remove(0), self.machines(&file.cluster.control_plane).await);
        // A reboot must not help. An existing host has to be usable after its reset.
        let fault = if file.blueprint.features().hosts { "break_host" } else { "break_node" };
        file.logins().remote(&worker, jump.first())?.run(&self.workload.script(fault)).await?;
        let began = Instant::now();
        self.until_groups("the managers notice the dead worker", |_, it| !is_ready(it, &worker)).await;
        let noticed = began.elapsed().as_secs();
        self.until_groups("the worker is replaced", |it, groups| it.is_whole && !is_ready(groups, &worker))
            .await;
        Ok(format!("noticed after {noticed}s, and replaced"))
    }

    async fn kill_leader(&mut self) -> Result<String, Failure> {
        let nodes = self.session().await?.client.status().await?.nodes;
        let leader = nodes.into_iter().find(|it| it.role == "Leader" && !it.instance.is_empty());
        let leader = leader.ok_or_else(|| Failure::new("the managers report no leader"))?.instance;
        self.destroy(|it| it.instance.id.as_str() == leader).await?;
        self.until_groups("another leader notices the loss", |_, it| {
            slots(it).all(|it| it.instance != leader)
        })
        .await;
        Ok("another manager took over, and replaced the machine".to_owned())
    }

    async fn apply_bad_change(&mut self) -> Result<String, Failure> {
        let (file, pool) = (self.file, self.pool());
        let (group, before) = (group_name(&file.name, &pool.name), self.machines(pool).await);
        match self.apply(&copy::with_bad_change(file, pool)).await {
            // Existing hosts are asked beforehand whether they can install the version.
            Err(failure) if failure.exit == report::INVALID_FILE && file.blueprint.features().hosts => {
                self.apply(&file.properties).await?;
                return Ok("the change was refused before it replaced a machine".to_owned());
            }
            applied => applied?,
        }
        let is_stopped = |all: &[pb::Group]| all.iter().any(|it| it.id == group && has_stopped(it));
        let has_failed = |all: &[pb::Group]| slots(all).any(growth::has_failed_boot);
        let groups =
            self.until_groups("a new machine fails its boot", |_, it| has_failed(it) || is_stopped(it)).await;
        if !has_failed(&groups) {
            return Err(stopped_rollout(&groups));
        }
        self.apply(&copy::with_short_deadline(file, pool)).await?;
        let groups = self.until_groups("the rollout stops", |_, it| is_stopped(it)).await;
        let kept = before.iter().filter(|it| is_ready(&groups, it)).count();
        if kept == 0 {
            return Err(Failure::new(format!(
                "the bad change has left pool `{}` without a working machine",
                pool.name
            ))
            .remedy("give the pool a second machine, or room for a surge"));
        }
        self.apply(&file.properties).await?;
        Ok(format!("the rollout stopped, and {kept} of {} machines kept working", before.len()))
    }

    async fn roll(&mut self) -> Result<String, Failure> {
        let before = self.until_groups("the managers answer", |_, _| true).await;
        let old = BTreeSet::from_iter(slots(&before).map(|it| &it.instance));
        for group in &before {
            let restart = format!("/usr/bin/infrakit -H {SOCKET} rollout restart {}", shell_quote(&group.id));
            self.session().await?.remote.run(&restart).await?;
        }
        let has_ended = |growth: &Growth, all: &[pb::Group]| {
            all.iter().any(has_stopped) || growth.is_whole && slots(all).all(|it| !old.contains(&it.instance))
        };
        let groups = self.until_groups("every machine is replaced", has_ended).await;
        if groups.iter().any(has_stopped) {
            return Err(stopped_rollout(&groups));
        }
        self.session = None;
        for pool in self.file.cluster.pools() {
            self.machines(pool).await;
        }
        Ok(format!("replaced {}", crate::output::counted(old.len(), "machine")))
    }

    async fn destroy_control_plane(&mut self) -> Result<String, Failure> {
        let covered = self.workload.acknowledged.borrow().clone();
        let backup = backups::take_on(&self.session().await?.remote).await?;
        self.destroy(|_| true).await?;
        self.workload.acknowledged.replace(covered);
        Ok(format!("after a backup of {}", indicatif::HumanBytes(backup.bytes)))
    }

    async fn restore(&mut self) -> Result<String, Failure> {
        let covered = self.workload.acknowledged.borrow().len();
        child::infrakit(self.file, &["cluster", "restore", "--yes", LONG.0]).await?;
        // The backup says that the workload runs, so only new replicas prove that.
        self.call_with_image("the restored workload is restarted", "redeploy").await;
        Ok(format!("all {covered} writes from before the backup are back"))
    }
}
