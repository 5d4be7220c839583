//! What a restore starts from, and how it ends the old control plane.

use std::time::{Duration, Instant};

use api::proto as pb;
use api::proto::member_request::Order;
use model::state::ProtectionTag;
use model::{Description, GroupId, tags};
use tokio::time::{sleep, timeout};

use crate::access::home::Record;
use crate::backups::local_backup::{self, LocalBackup};
use crate::backups::{self, catalog};
use crate::console::{self, Steps};
use crate::control_plane::managers_view::{ManagersView, recorded_volumes};
use crate::control_plane::old_machines::{self, Access, Fate, OldMachine};
use crate::control_plane::protection::{self, Scope, Verdict};
use crate::control_plane::{newer_volumes, repair};
use crate::exit;
use crate::failure::Failure;
use crate::login::session::Session;
use crate::managers::requests::request_id;
use crate::provider::account::{Account, Asset, POLL_INTERVAL};
use crate::spec::file::ClusterFile;

/// The storage may be the reason for the restore, and must not hold it up for long.
const LAST_BACKUP_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) struct Restore {
    pub(crate) backup: LocalBackup,
    /// The machines of the old control plane, as the plan has shown them.
    pub(crate) old: Vec<OldMachine>,
    /// The cluster is restored in another location than the backup's.
    pub(crate) is_moving: bool,
    allows_data_loss: bool,
    ignores_protection: bool,
}

/// Whether this machine's unfinished restore has created the seed, and no manager has run on it.
pub(crate) fn is_own_seed(record: &Record, machine: &Asset) -> bool {
    record.restores.is_some()
        && record.phase.is_before_hand_over()
        && record.lineage != 0
        && machine.lineage() == Some(record.lineage)
}

/// Whether an earlier run has begun to destroy the machine, which therefore no longer answers.
fn is_going(record: &Record, machine: &OldMachine) -> bool {
    record.restores.is_some()
        && record.destroys.iter().flatten().any(|it| it == machine.instance.id.as_str())
        && machine.access != Access::Reachable
}

pub(crate) fn foreign_machine(id: &str) -> Failure {
    Failure::new(format!(
        "the control plane has a machine, {id}, that this restore has neither created nor planned for"
    ))
    .cause("another operator may have restored the cluster, or its managers may still be running")
    .remedy("check the cluster with `infrakit cluster login`; that machine was not touched")
    .exit(exit::CONFLICT)
}

/// The temporary manager adopts a machine that another command has created meanwhile.
pub(crate) async fn check_is_own_seed(account: &Account, record: &Record, id: &str) -> Result<(), Failure> {
    let until = Instant::now() + account.lag().await?;
    loop {
        let is_overdue = Instant::now() > until;
        match account.machines().await?.iter().find(|it| it.instance.id.as_str() == id) {
            Some(machine) if is_own_seed(record, machine) => return Ok(()),
            Some(_) if is_overdue => return Err(foreign_machine(id)),
            None if is_overdue => {
                return Err(Failure::new(format!("the provider does not list the first machine, {id}")));
            }
            // A provider may list the tags later than the machine.
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

impl Restore {
    pub(crate) fn new(
        backup: LocalBackup,
        is_moving: bool,
        allows_data_loss: bool,
        ignores_protection: bool,
    ) -> Self {
        Self { backup, old: Vec::new(), is_moving, allows_data_loss, ignores_protection }
    }

    pub(crate) fn consent(&self) -> &[OldMachine] {
        if self.allows_data_loss { &self.old } else { &[] }
    }

    /// The old machines that may still run the cluster.
    pub(crate) fn active<'a>(&'a self, record: &'a Record) -> impl Iterator<Item = &'a OldMachine> {
        self.old.iter().filter(move |it| it.access != Access::Retired && !is_going(record, it))
    }

    /// Whether the seed needs a host of the old control plane, because no other is free.
    pub(crate) fn is_in_place(&self, file: &ClusterFile) -> bool {
        let has_no_spare = |machine: &OldMachine| {
            machine.instance.tags.get(tags::EXCLUSIVE).is_some_and(|value| value == "true")
        };
        file.blueprint.features().hosts && self.old.iter().any(has_no_spare)
    }

    pub(crate) async fn inspect(
        &self,
        file: &ClusterFile,
        record: &Record,
        machines: &[Description],
    ) -> (Vec<OldMachine>, Option<ManagersView>) {
        let managers = ManagersView::ask(file, record, machines).await;
        let current = managers.as_ref().map(|it| it.volumes.clone()).unwrap_or_default();
        let control_plane = self.backup.managers.state.group(&GroupId::new(file.control_plane()));
        let recorded = control_plane.map(|it| recorded_volumes(it)).unwrap_or_default();
        let mut machines = OldMachine::inspect_all(file, machines, &current, &recorded).await;
        for machine in machines.iter_mut().filter(|it| is_going(record, it)) {
            machine.volumes = Some(Vec::new());
        }
        (machines, managers)
    }

    pub(crate) async fn check_protection(
        &self,
        file: &ClusterFile,
        account: &Account,
        record: &Record,
        managers: Option<&ManagersView>,
    ) -> Result<(), Failure> {
        let is_active = |asset: &Asset| self.active(record).any(|it| it.instance.id == asset.instance.id);
        match protection::judge(file, account, managers, Scope::ControlPlane, is_active).await? {
            // An earlier run has passed this check, and has then stopped the managers.
            Verdict::Unknown if record.restores.is_some() && record.destroys.is_some() => Ok(()),
            verdict => verdict.enforce(file, self.ignores_protection),
        }
    }

    /// Ends the old control plane. It has kept running since the plan, so its protection and its volumes are checked again.
    pub(crate) async fn fence(
        &self,
        file: &ClusterFile,
        account: &Account,
        record: &mut Record,
        until: Instant,
        steps: &mut Steps,
    ) -> Result<(), Failure> {
        let mut assets = account.machines().await?;
        assets.retain(|it| it.tag(tags::GROUP) == account.control_plane && !is_own_seed(record, it));
        let listed = account.control_plane_in(&assets);
        if let Some(foreign) = listed.iter().find(|it| !record.replaces.contains(&it.id.to_string())) {
            return Err(foreign_machine(foreign.id.as_str()));
        }
        let (machines, managers) = self.inspect(file, record, &listed).await;
        self.check_protection(file, account, record, managers.as_ref()).await?;
        old_machines::check(&machines, self.consent(), &assets)?;
        if let Some(managers) = &managers {
            record.has_newer_volumes = newer_volumes::compare(&managers.volumes, &self.backup.managers.state);
        }
        if managers.and_then(|view| view.applied).is_some_and(|applied| applied.cluster.backups.is_some()) {
            take_last_backup(file, &machines, steps).await;
        }
        let destroyed = machines.iter().filter(|it| it.fate(self.consent()) == Fate::Destroy);
        record.destroys = Some(destroyed.map(|it| it.instance.id.to_string()).collect());
        record.save(&file.name)?;
        let is_late = |it: &Asset| {
            it.owner() == record.id
                && !is_own_seed(record, it)
                && assets.iter().any(|old| old.lineage() == it.lineage())
        };
        old_machines::remove(file, account, &machines, self.consent(), is_late, until, steps).await.map(drop)
    }
}

/// With this backup, a restore by mistake can be undone.
async fn take_last_backup(file: &ClusterFile, machines: &[OldMachine], steps: &mut Steps) {
    let reachable = machines.iter().filter(|it| it.access == Access::Reachable);
    for remote in reachable.filter_map(|it| file.logins().remote(&it.instance, None).ok()) {
        if remote.run(&repair::script(file, "is_working")).await.is_err() {
            continue;
        }
        steps.waits("taking a last backup of the old control plane", "");
        let take = async {
            let taken = backups::take_on(&remote).await?;
            let Some(directory) = &taken.local_directory else { return Ok(taken.name) };
            let chunks = catalog::read_from_machine(&remote, &format!("{directory}/{}", taken.name))?;
            Ok::<_, Failure>(local_backup::keep_copy(&taken.name, chunks).await?.display().to_string())
        };
        match timeout(LAST_BACKUP_TIMEOUT, take).await {
            Ok(Ok(name)) => steps.done(&format!("the old control plane's last backup is {name}")),
            Ok(Err(failure)) => {
                console::warn(&format!("cannot back up the old control plane: {}", failure.cause))
            }
            Err(_) => console::warn("cannot back up the old control plane: it timed out"),
        }
        return;
    }
}

/// The backup lacks a protection that is newer than it, and the restored managers would clear its tag.
pub(crate) fn note_protection(file: &ClusterFile, assets: &[Asset], record: &mut Record) {
    for machine in assets {
        let group = machine.tag(tags::GROUP);
        match protection::tag_of(machine) {
            Some(ProtectionTag::Cluster) => record.protected_objects.insert(file.apply_set()),
            Some(ProtectionTag::Group) => record.protected_objects.insert(format!("group/{group}")),
            Some(ProtectionTag::Instance) if group != file.control_plane() => {
                record.protected_members.insert(machine.instance.id.to_string())
            }
            _ => false,
        };
    }
}

/// Protects what [`note_protection`] has found. A worker stays in the record until its group has adopted it.
pub(crate) async fn protect_again(
    file: &ClusterFile,
    session: &Session,
    record: &mut Record,
) -> Result<(), Failure> {
    for name in std::mem::take(&mut record.protected_objects) {
        let request = pb::SwitchRequest { request_id: request_id(), name, on: true };
        match session.client.call(async |it| it.objects().set_protected(request.clone()).await).await {
            Err(error) if error.code != api::Code::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    for member in record.protected_members.clone() {
        if session.order(&member, Order::Protect).await.is_ok() {
            record.protected_members.remove(&member);
        }
    }
    record.save(&file.name)
}
