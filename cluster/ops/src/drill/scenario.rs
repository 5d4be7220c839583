//! The steps of a drill. Each first proves that its fault has taken effect, and then that the cluster has recovered.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use agent::boot::manager::SOCKET;
use api::proto as pb;
use blueprint::{NodePool, Orchestrator, group_name};
use model::Description;
use template::shell_quote;
use tokio::time::{sleep, timeout};

use super::volume::{APPEND_ROWS, LocalVolume, Rows};
use super::workload::Workload;
use super::{child, copy};
use crate::failure::Failure;
use crate::lifecycle::growth;
use crate::login::session::Session;
use crate::managers::contexts;
use crate::managers::growth::Growth;
use crate::provider::account::{Account, Asset};
use crate::provider::teardown;
use crate::spec::file::ClusterFile;
use crate::{backups, console, exit, wording};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// For what has a timeout of its own. That of the step ends it first.
const LONG: (&str, Duration) = ("--timeout=24h", Duration::from_secs(24 * 3600));
const CONSENT: &str = "--allow-data-loss";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Create,
    NetworkPolicy,
    KillWorker,
    KillLeader,
    BadChange,
    Roll,
    DestroyControlPlane,
    Restore,
}

impl Step {
    pub(crate) const ALL: [Self; 8] = [
        Self::Create,
        Self::NetworkPolicy,
        Self::KillWorker,
        Self::KillLeader,
        Self::BadChange,
        Self::Roll,
        Self::DestroyControlPlane,
        Self::Restore,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::NetworkPolicy => "network-policy",
            Self::KillWorker => "kill-worker",
            Self::KillLeader => "kill-leader",
            Self::BadChange => "bad-change",
            Self::Roll => "roll",
            Self::DestroyControlPlane => "destroy-control-plane",
            Self::Restore => "restore",
        }
    }
}

pub(crate) struct Scenario<'a> {
    file: &'a ClusterFile,
    account: &'a Account,
    workload: &'a Workload<'a>,
    session: Option<Session>,
    /// `None` without workers, and if their pool discards its data.
    volume: Option<LocalVolume>,
    /// What the step is waiting for, and why.
    waiting: String,
}

fn slots(groups: &[pb::Group]) -> impl Iterator<Item = &pb::Slot> {
    groups.iter().flat_map(|it| &it.slots).filter(|it| !it.instance.is_empty())
}

fn is_ready(groups: &[pb::Group], machine: &Description) -> bool {
    slots(groups).any(|it| it.instance == machine.id.as_str() && it.state == "Ready")
}

fn is_member(groups: &[pb::Group], machine: &Description) -> bool {
    slots(groups).any(|it| it.instance == machine.id.as_str())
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
    pub(crate) fn new(file: &'a ClusterFile, account: &'a Account, workload: &'a Workload<'a>) -> Self {
        Self { file, account, workload, session: None, volume: None, waiting: String::new() }
    }

    pub(crate) fn reason_to_skip(&self, step: Step) -> Option<&'static str> {
        let has_built_in_cni =
            matches!(self.file.cluster.orchestrator, Orchestrator::Kubernetes { has_cni: true, .. });
        match step {
            Step::NetworkPolicy if !has_built_in_cni => {
                Some("the cluster does not have Kubernetes' built-in CNI")
            }
            Step::KillWorker if self.pool().is_control_plane() => Some("the cluster has no workers"),
            Step::KillLeader if self.file.cluster.control_plane.size.min() == 1 => {
                Some("a control plane of 1 cannot heal itself")
            }
            _ => None,
        }
    }

    pub(crate) fn timed_out(&self) -> Failure {
        Failure::new("the step exceeded --step-timeout").cause(&self.waiting)
    }

    /// Returns what has happened.
    pub(crate) async fn run(&mut self, step: Step) -> Result<String, Failure> {
        let outcome = match step {
            Step::Create => self.create().await,
            Step::NetworkPolicy => self.check_network_policy().await,
            Step::KillWorker => self.kill_worker().await,
            Step::KillLeader => self.kill_leader().await,
            Step::BadChange => self.apply_bad_change().await,
            Step::Roll => self.roll().await,
            Step::DestroyControlPlane => return self.destroy_control_plane().await,
            Step::Restore => self.restore().await,
        }?;
        let groups = self.until_groups("every machine is ready", |it, _| it.is_whole).await;
        // A creation and a restore have ended with this test.
        if !matches!(step, Step::Create | Step::Restore) {
            self.until("a service answers from another node", async |it| it.workload.test_network().await)
                .await;
        }
        let since = Instant::now();
        match self.until("the workload runs", async |it| it.workload.lost_writes(since).await).await {
            0 => Ok(outcome + &self.check_volume(&groups).await?),
            lost => Err(Failure::new(format!(
                "the test workload lost {}",
                wording::counted(lost, "acknowledged write")
            ))),
        }
    }

    /// Starts the workload with the local volume, and waits until the managers know the volume.
    async fn start_volume(&mut self) {
        let worker = self.machines(self.pool()).await.remove(0);
        let name = format!("infrakit-drill-{:08x}", rand::random::<u32>());
        let node = self.call_on(&worker, "the worker answers", "identify_node").await;
        let arguments = [self.image(), &name, node.trim(), APPEND_ROWS].map(shell_quote).join(" ");
        let deploy = format!("deploy_volume {arguments}");
        self.until("the local volume exists", async |it| it.workload.call(&deploy).await).await;
        let is_reported = |_: &Growth, groups: &[pb::Group]| {
            groups.iter().flat_map(|it| &it.volumes).any(|it| it.name.ends_with(&name))
        };
        self.until_groups("the managers know the local volume", is_reported).await;
        self.volume = Some(LocalVolume { name, worker, rows: Rows::default(), is_expendable: false });
    }

    /// Fails if an acknowledged row is missing. Then waits until the workload appends to that same volume.
    async fn check_volume(&mut self, groups: &[pb::Group]) -> Result<String, Failure> {
        if let Some(gone) = self.volume.take_if(|it| !is_member(groups, &it.worker)) {
            if !gone.is_expendable {
                return Err(Failure::new("the worker with the local volume was replaced without consent"));
            }
            self.start_volume().await;
        }
        let Some(mut volume) = self.volume.take() else { return Ok(String::new()) };
        let read = format!("read_volume {}", volume.name);
        volume.rows.acknowledge(&self.call_on(&volume.worker, "the local volume is read", &read).await)?;
        let before = volume.rows.count();
        let read_more = async |it: &mut Self| match it.workload.call_on(&volume.worker, &read).await? {
            content if content.lines().count() == before => Err(Failure::new("it has no new row")),
            content => Ok(content),
        };
        let content = self.until("the workload appends to its local volume", read_more).await;
        volume.rows.acknowledge(&content)?;
        let rows = wording::counted(volume.rows.count(), "row");
        self.volume = Some(LocalVolume { is_expendable: false, ..volume });
        Ok(format!("; the local volume has {rows}"))
    }

    async fn call_on(&mut self, worker: &Description, what: &str, command: &str) -> String {
        self.until(what, async |it| it.workload.call_on(worker, command).await).await
    }

    /// The first pool with workers, or else the control plane.
    fn pool(&self) -> &'a NodePool {
        let cluster = &self.file.cluster;
        cluster.workers.iter().find(|it| it.size.min() > 0).unwrap_or(&cluster.control_plane)
    }

    async fn until<T>(&mut self, what: &str, attempt: impl AsyncFn(&mut Self) -> Result<T, Failure>) -> T {
        let what = format!("waiting until {what}");
        let mut steps = console::steps();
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
        let group = group_name(&self.file.name, &pool.name);
        let size = pool.size.min() as usize;
        let attempt = async |it: &mut Self| {
            let all = it.account.machines().await?.into_iter();
            let all = Vec::from_iter(all.filter(|asset| asset.name() == group).map(|asset| asset.instance));
            if all.len() == size {
                Ok(all)
            } else {
                Err(Failure::new(format!("the provider lists {} machines", all.len())))
            }
        };
        self.until(&format!("the provider lists {size} machines of {group}"), attempt).await
    }

    async fn destroy(&mut self, selects: impl Fn(&Asset) -> bool) -> Result<(), Failure> {
        let control_plane = self.file.control_plane();
        let until = Instant::now() + LONG.1;
        self.session = None;
        teardown::destroy(
            self.account,
            |it| it.name() == control_plane && selects(it),
            until,
            &mut console::steps(),
        )
        .await
        .map(drop)
    }

    /// The session's own address also works where only SSH is reachable.
    async fn apply(&mut self, properties: &serde_json::Value, options: &[&str]) -> Result<(), Failure> {
        let context = copy::context(self.file);
        contexts::save(&context, &self.session().await?.context)?;
        copy::save(self.file, properties)?;
        child::infrakit(self.file, &[&["apply", "--yes", "--host", &context], options].concat()).await
    }

    fn image(&self) -> &'a str {
        self.file.cluster.test_image.as_deref().unwrap_or(growth::TEST_IMAGE)
    }

    async fn call_with_image(&mut self, what: &str, function: &str) {
        let image = shell_quote(self.image());
        self.until(what, async |it| it.workload.call(&format!("{function} {image}")).await).await;
    }

    async fn create(&mut self) -> Result<String, Failure> {
        child::infrakit(self.file, &["cluster", "create", "--yes", LONG.0]).await?;
        self.call_with_image("the workload exists", "deploy").await;
        self.workload.start_writing();
        if !self.pool().is_control_plane() && !self.pool().discards_data {
            self.start_volume().await;
        }
        Ok(format!("created cluster `{}`", self.file.name))
    }

    /// The server has to answer before and afterwards, so that a broken network cannot pass for a policy.
    async fn check_network_policy(&mut self) -> Result<String, Failure> {
        self.call_with_image("the policy's test server exists", "deploy_server").await;
        for (what, command) in [
            ("a pod reaches the test server", "server_is reachable"),
            ("the NetworkPolicy exists", "isolate_server"),
            ("the NetworkPolicy blocks the test server", "server_is blocked"),
            ("the NetworkPolicy is removed", "remove_policy_test networkpolicy"),
            ("a pod reaches the test server again", "server_is reachable"),
            ("the test server is removed", "remove_policy_test pod"),
        ] {
            self.until(what, async |it| it.workload.call(command).await).await;
        }
        Ok("a NetworkPolicy blocked a pod until it was removed".to_owned())
    }

    /// The provider keeps listing the machine as running, so only health checks and healing can bring the node back.
    async fn kill_worker(&mut self) -> Result<String, Failure> {
        let worker = match &self.volume {
            Some(volume) => volume.worker.clone(),
            None => self.machines(self.pool()).await.remove(0),
        };
        // A reboot should not help. But an existing host has to be usable after its reset, also if the drill is interrupted, and no
        // such fault leaves a node that can return to its volume.
        let fault = match (self.file.blueprint.features().hosts, &self.volume) {
            (false, _) => "break_node",
            (true, None) => "break_host",
            (true, Some(_)) => "stop_node",
        };
        self.call_on(&worker, "the worker's runtime is stopped", fault).await;
        let began = Instant::now();
        self.until_groups("the managers notice the dead worker", |_, it| !is_ready(it, &worker)).await;
        let noticed = began.elapsed().as_secs();
        let has_capacity = |_: &Growth, all: &[pb::Group]| all.iter().all(|it| it.ready >= it.desired);
        let groups = self.until_groups("the worker is replaced or restarted", has_capacity).await;
        if is_ready(&groups, &worker) {
            return Ok(format!("noticed after {noticed}s, and restarted"));
        }
        if self.volume.is_none() {
            return Ok(format!("noticed after {noticed}s, and replaced"));
        }
        self.call_on(&worker, "the worker with the local volume is repaired", "repair_node").await;
        self.until_groups("the repaired worker is taken back", |_, it| is_ready(it, &worker)).await;
        self.machines(self.pool()).await;
        Ok(format!("noticed after {noticed}s, replaced, and taken back after its repair"))
    }

    async fn kill_leader(&mut self) -> Result<String, Failure> {
        let nodes = self.session().await?.client.status().await?.nodes;
        let leader = nodes.into_iter().find(|it| it.role == "Leader" && !it.instance.is_empty());
        let leader = leader.ok_or_else(|| Failure::new("the managers report no leader"))?.instance;
        self.destroy(|it| it.instance.id.as_str() == leader).await?;
        self.until_groups("another leader notices the loss", |_, groups| {
            slots(groups).all(|slot| slot.instance != leader)
        })
        .await;
        Ok("another manager took over, and replaced the machine".to_owned())
    }

    async fn apply_bad_change(&mut self) -> Result<String, Failure> {
        let file = self.file;
        let pool = self.pool();
        let group = group_name(&file.name, &pool.name);
        let before = self.machines(pool).await;
        match self.apply(&copy::with_bad_change(file, pool), &[CONSENT]).await {
            // Existing hosts are asked beforehand whether they can install the version.
            Err(failure) if failure.exit == exit::INVALID_FILE && file.blueprint.features().hosts => {
                self.apply(&file.properties, &[]).await?;
                return Ok("the change was refused before it replaced a machine".to_owned());
            }
            applied => applied?,
        }
        self.volume.iter_mut().for_each(|it| it.is_expendable = true);
        let is_stopped = |all: &[pb::Group]| all.iter().any(|it| it.id == group && has_stopped(it));
        let has_failed = |all: &[pb::Group]| slots(all).any(growth::has_failed_boot);
        let groups =
            self.until_groups("a new machine fails its boot", |_, it| has_failed(it) || is_stopped(it)).await;
        if !has_failed(&groups) {
            return Err(stopped_rollout(&groups));
        }
        self.apply(&copy::with_short_deadline(file, pool), &[CONSENT]).await?;
        let groups = self.until_groups("the rollout stops", |_, it| is_stopped(it)).await;
        let kept = before.iter().filter(|it| is_ready(&groups, it)).count();
        if kept == 0 {
            return Err(Failure::new(format!(
                "the bad change has left pool `{}` without a working machine",
                pool.name
            ))
            .remedy("give the pool a second machine, or room for a surge"));
        }
        self.apply(&file.properties, &[]).await?;
        Ok(format!("the rollout stopped, and {kept} of {} machines kept working", before.len()))
    }

    /// Checks that the managers refuse the command, which would destroy the local volume.
    async fn check_needs_consent(&mut self, command: &str) -> Result<(), Failure> {
        let script = format!("{command} >&2; [ $? = {} ]", exit::REFUSED);
        let what = format!("a rollout that destroys the local volume was not refused without {CONSENT}");
        self.session().await?.remote.run(&script).await.map(drop).map_err(|it| Failure { what, ..it })
    }

    async fn roll(&mut self) -> Result<String, Failure> {
        let before = self.until_groups("the managers answer", |_, _| true).await;
        let old = BTreeSet::from_iter(slots(&before).map(|it| &it.instance));
        for group in &before {
            let restart = format!("/usr/bin/infrakit -H {SOCKET} rollout restart {}", shell_quote(&group.id));
            let groups = std::slice::from_ref(group);
            if let Some(volume) = self.volume.as_mut().filter(|it| is_member(groups, &it.worker)) {
                volume.is_expendable = true;
                self.check_needs_consent(&restart).await?;
            }
            self.session().await?.remote.run(&format!("{restart} {CONSENT}")).await?;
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
        Ok(format!("replaced {}", wording::counted(old.len(), "machine")))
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
