//! `infrakit cluster restore`: checks what it would replace, decides where to begin, and runs the phases of a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use api::last_backup::cluster_in;
use blueprint::Orchestrator;
use cluster_expand::ExistingGroup;
use cluster_expand::resolved::SSH_KEY;
use model::objects::cluster::Cluster;
use model::{GroupId, State, tags};

use super::checks;
use super::phases::RESTORE;
use super::restore_steps::{self, Restore, is_own_seed};
use super::run::Run;
use super::runner::{self, Progress};
use crate::access::home::{self, Record, StoredPhase};
use crate::access::host_keys;
use crate::backups::local_backup::LocalBackup;
use crate::console::{self, confirm};
use crate::control_plane::managers_view::ManagersView;
use crate::control_plane::old_machines::{self, Access, Fate, OldMachine};
use crate::control_plane::{newer_volumes, repair};
use crate::failure::Failure;
use crate::login::session;
use crate::provider::account::{Account, Asset, summary};
use crate::spec::file::ClusterFile;
use crate::spec::update::inherit;
use crate::{exit, wording};

/// The flags of `infrakit cluster restore`.
pub struct Options {
    pub from: Option<String>,
    pub key_file: Option<PathBuf>,
    pub force: bool,
    pub allow_data_loss: bool,
    pub ignore_protection: bool,
    pub dry_run: bool,
    pub hosts_are_off: bool,
    pub yes: bool,
    pub timeout: Duration,
}

pub async fn run(file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let name = file.name.clone();
    let _lock = home::lock(&file.name)?;
    let result = restore(file, options).await;
    if Record::load(&name)?.restores.is_none() {
        LocalBackup::remove(&name)?;
    }
    result
}

async fn restore(mut file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let mut account = Account::open(&file).await?;
    let mut record = Record::load(&file.name)?;
    let assets = account.list().await?;
    let control_plane = account.control_plane_in(&assets);
    let has_seed = control_plane.iter().any(|it| it.id.as_str() == record.seed);
    // A cluster that has run since may have later backups.
    let unfinished = record.restores.as_deref().filter(|_| record.phase != StoredPhase::Running || has_seed);
    let backup = LocalBackup::fetch(
        &file,
        options.from.as_deref().or(unfinished),
        options.key_file.as_deref(),
        &assets,
    )
    .await?;
    let id = backup.managers.head.cluster.to_string();
    let is_moving = match_file(&mut file, &backup.managers.state, &assets)?;
    session::check_account(&file, &record, &assets).await?;
    check_owner(&file, &id, &assets)?;
    newer_volumes::check_pools_are_known(&file, &assets, &backup.managers.state)?;
    let is_same = unfinished == Some(&backup.name) && record.properties == file.properties;
    let start = Start::of(&record, is_same, &assets, &file.control_plane());
    let keys = kubernetes_keys(&file, &backup.managers.state);
    let declared = checks::run(&mut file, &account, keys).await?;
    let allows_data_loss = options.allow_data_loss || file.cluster.control_plane.discards_data;
    let mut restore = Restore::new(backup, is_moving, allows_data_loss, options.ignore_protection);
    let mut managers = None;
    if start != Start::HandedOver {
        let is_old = |it: &&Asset| it.tag(tags::GROUP) == account.control_plane && !is_own_seed(&record, it);
        let old = Vec::from_iter(assets.iter().filter(is_old).map(|it| it.instance.clone()));
        (restore.old, managers) = restore.inspect(&file, &record, &old).await;
    }
    let running = managers.as_ref().and_then(|it| it.applied.as_ref()).map(|it| it.cluster.clone());
    let backed_up = cluster_in(&restore.backup.managers.state).map(|(_, it)| it);
    let earlier = Vec::from_iter(running.into_iter().chain(backed_up));
    if earlier.iter().any(Cluster::is_hardened) && !file.cluster.is_hardened() {
        let failure = file.invalid("Hardened: the cluster is hardened, and this backup is from before that");
        return Err(failure.remedy("add `Hardened: true` to the file; nothing was changed"));
    }
    if restore.is_in_place(&file) {
        check_version_has_run(&file, &earlier)?;
    }
    let plan = file.account_line().await + &plan(&file, &restore, &assets, &earlier);
    if options.dry_run {
        if start == Start::Fresh {
            record.phase = StoredPhase::Fencing;
        }
        return Ok(runner::dry_run(RESTORE, &Progress::new(&file, &record, Some(&restore)), &plan));
    }
    // A control plane that still runs has newer data than when an earlier run was confirmed.
    if start == Start::Fresh || restore.active(&record).next().is_some() {
        plan.lines().for_each(console::note);
        old_machines::check_are_replaceable(&file, &restore.old)?;
        check_may_replace(&file, &account, &record, &restore, managers.as_ref(), options).await?;
        old_machines::check(&restore.old, restore.consent(), &assets)?;
        let effect = format!("This restores cluster `{}`; every change since the backup is lost", file.name);
        confirm(options.yes, &effect, &file.name).await?;
        let reachable = restore.old.iter().filter(|it| it.access == Access::Reachable);
        let reachable = Vec::from_iter(reachable.map(|it| it.instance.clone()));
        repair::try_snapshot(&file, &reachable, &restore.backup).await?;
    }
    if start == Start::Fresh {
        file.prepare().await?;
        begin_record(&file, &mut record, &restore, &assets)?;
        account.owners.insert(id);
    } else {
        console::note(&format!("continuing the restore of {}", restore.backup.name));
    }
    let run = Run::new(file, account, record, options.timeout);
    Run { declared: Some(declared), restore: Some(restore), ..run }.build(RESTORE).await
}

/// Turns the record into that of a new restore. The first phase stores it.
fn begin_record(
    file: &ClusterFile,
    record: &mut Record,
    restore: &Restore,
    assets: &[Asset],
) -> Result<(), Failure> {
    let id = restore.backup.managers.head.cluster.to_string();
    if record.id != id {
        // The operator may have confirmed the keys of the old machines for this restore.
        host_keys::keep_through(&home::directory(&file.name)?, || session::forget(&file.name, record))?;
    }
    record.id = id;
    if record.restores.is_none() || restore.active(record).next().is_some() {
        record.destroys = None;
    }
    // This run may have another backup, and the old managers may be gone.
    record.has_newer_volumes.retain(|_, has_some| *has_some);
    record.restores = Some(restore.backup.name.clone());
    record.properties = file.properties.clone();
    record.replaces = restore.old.iter().map(|machine| machine.instance.id.to_string()).collect();
    restore_steps::note_protection(file, assets, record);
    // A manager may have run on the earlier seed, which then counts as an old machine.
    if !record.phase.is_before_hand_over() {
        record.lineage = 0;
    }
    record.seed.clear();
    record.phase = StoredPhase::Fencing;
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Fresh,
    /// The seed may exist, and has not got the state.
    Continue,
    /// The old control plane is gone, and every control-plane machine is the restore's own.
    HandedOver,
}

impl Start {
    /// `is_same` says that the record is of a restore with this backup and this file.
    fn of(record: &Record, is_same: bool, assets: &[Asset], control_plane: &str) -> Self {
        let machines = || assets.iter().filter(|it| it.tag(tags::GROUP) == control_plane);
        let has_seed = machines().any(|it| it.instance.id.as_str() == record.seed);
        // Another operator may have restored the cluster since, or the old managers may have healed it.
        let is_foreign =
            |it: &Asset| !is_own_seed(record, it) && !record.replaces.contains(&it.instance.id.to_string());
        match record.phase {
            _ if !is_same => Self::Fresh,
            StoredPhase::HandingOver | StoredPhase::Running if has_seed => Self::HandedOver,
            _ if machines().any(is_foreign) => Self::Fresh,
            StoredPhase::Creating => Self::Continue,
            StoredPhase::Seeded if has_seed => Self::Continue,
            _ => Self::Fresh,
        }
    }
}

/// Checks that the file describes the cluster in the backup, and gives it the images and zones that the cluster had. Returns whether the
/// cluster moves to another location, where those are looked up again.
fn match_file(file: &mut ClusterFile, state: &State, assets: &[Asset]) -> Result<bool, Failure> {
    let (object, _) = cluster_in(state).ok_or_else(|| {
        Failure::new("the backup contains no object of kind `cluster`")
            .remedy("choose another backup with --from")
    })?;
    let mut old = ClusterFile::new("the backup", &object.spec)?;
    if old.name != file.name {
        return Err(file.invalid(format!(
            "metadata.name: the backup is of cluster `{}`, and the file must use the same name",
            old.name
        )));
    }
    let is_moving = old.cluster.provider.location != file.cluster.provider.location;
    if is_moving {
        check_nothing_remains(file, &old, assets)?;
        let prefix = format!("{}.", file.kind());
        old.cluster.provider.location = file.cluster.provider.location.clone();
        old.cluster.resolved.retain(|key, _| !key.starts_with(&prefix));
        old.cluster.images.clear();
    }
    inherit(file, &old)?;
    if let Some(control_plane) = state.group(&GroupId::new(file.control_plane())) {
        file.take_missing_manifests(&control_plane.spec.template.flavor.properties);
    }
    // A backup is taken at the start of a renewal, whose image no machine has booted yet.
    for group in old.cluster.images.keys().filter_map(|it| state.group(it)) {
        let instance_properties =
            group.templates[&group.fill_template()].template.instance.properties.clone();
        file.existing_groups
            .insert(group.spec.id.to_string(), ExistingGroup { instance_properties, is_proven: true });
    }
    if !file.has_keys(file.cluster.resolved.get(SSH_KEY))? {
        console::warn(
            "Access.SSHKey differs from the cluster's key, so surviving workers will get the new key",
        );
        file.cluster.resolved.remove(SSH_KEY);
    }
    if let Orchestrator::Kubernetes { version, .. } = &file.cluster.orchestrator {
        let known = versions_of(state, &file.control_plane());
        let minor = |it: &str| model::versions::numbers(it).get(1).copied();
        if known.iter().all(|it| minor(it) != minor(version)) {
            let failure = file.invalid(format!(
                "Kubernetes.Version: the backup is of {}, but the file has a different minor version",
                Vec::from_iter(known).join(" and ")
            ));
            return Err(
                failure.remedy("restore with that version, and upgrade afterwards; nothing was changed")
            );
        }
    }
    Ok(is_moving)
}

/// A cluster cannot span two locations. What an unfinished restore has created in the new location does not count.
fn check_nothing_remains(file: &ClusterFile, old: &ClusterFile, assets: &[Asset]) -> Result<(), Failure> {
    let location = old.cluster.provider.location.as_deref().unwrap_or_default();
    let has_machine_here = assets.iter().any(|it| {
        it.plugin.as_str() == file.plugin.types[0]
            && file.cluster.provider.location.as_ref().is_some_and(|new| it.zone().starts_with(new.as_str()))
    });
    let record = Record::load(&file.name)?;
    let has_begun = record.restores.is_some()
        && record.properties["Provider"]["Location"] == file.properties["Provider"]["Location"];
    let remains = Vec::from_iter(assets.iter().filter(|it| !it.holds_data));
    if remains.is_empty() || has_begun || has_machine_here {
        return Ok(());
    }
    Err(Failure::new(format!("cluster `{}` cannot move while a part of it remains in {location}", file.name))
        .cause(format!("the provider lists {}", summary(remains)))
        .remedy(format!(
            "restore it in {location}, or first run `infrakit cluster delete` with that location in the file; nothing was changed"
        ))
        .exit(exit::CONFLICT))
}

/// A backup from the start of an upgrade has two. Once a member runs the new version, the data may be too new for the old one.
fn versions_of(state: &State, control_plane: &str) -> BTreeSet<String> {
    let Some(group) = state.group(&GroupId::new(control_plane)) else { return BTreeSet::new() };
    let usable = [group.roster.templates().max(), Some(group.target)];
    let templates = usable.into_iter().filter_map(|it| group.templates.get(&it?));
    let flavors = templates.flat_map(|it| {
        serde_json::from_str::<Vec<serde_json::Value>>(it.template.flavor.properties.as_json())
            .unwrap_or_default()
    });
    flavors.filter_map(|it| it["Properties"]["Version"].as_str().map(str::to_owned)).collect()
}

/// With these, the flavor checks the file as that of an existing cluster. A manifest from the backup may refer to its literals.
fn kubernetes_keys(file: &ClusterFile, state: &State) -> BTreeMap<String, String> {
    let prefix = format!("kubernetes.{}.", file.name);
    let keys = state.secrets.iter().filter(|(name, _)| {
        name.as_str().starts_with(api::literals::SECRET_PREFIX)
            || name.as_str().strip_prefix(&prefix).is_some_and(|it| it != "state")
    });
    keys.map(|(name, it)| (name.to_string(), String::from_utf8_lossy(it.value.expose()).into_owned()))
        .collect()
}

fn check_owner(file: &ClusterFile, id: &str, assets: &[Asset]) -> Result<(), Failure> {
    let foreign = Vec::from_iter(assets.iter().filter(|it| it.owner() != id && !it.holds_data));
    if foreign.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "another cluster named `{}` exists, and the backup was not taken from it",
        file.name
    ))
    .cause(format!("it has {}", summary(foreign)))
    .remedy("delete that cluster first, or choose one of its backups with --from; nothing was changed")
    .exit(exit::CONFLICT))
}

/// In place, the old hosts are reset before any of them has installed the file's version. `earlier` has the cluster as it runs, and as
/// the backup has it.
fn check_version_has_run(file: &ClusterFile, earlier: &[Cluster]) -> Result<(), Failure> {
    let version = |it: &Cluster| match &it.orchestrator {
        Orchestrator::Kubernetes { version, .. } => Some(version.clone()),
        Orchestrator::Swarm { version, .. } => version.clone(),
    };
    if earlier.iter().any(|it| version(it) == version(&file.cluster)) {
        return Ok(());
    }
    Err(file
        .invalid("without a spare host, a restore needs the Version of the backup or of the running cluster")
        .remedy("restore with that version, and change it afterwards; nothing was changed"))
}

fn plan(file: &ClusterFile, restore: &Restore, assets: &[Asset], earlier: &[Cluster]) -> String {
    let backup = &restore.backup;
    let mut lines =
        vec![format!("verified {}, taken {}", backup.name, wording::ago(backup.managers.head.at.0))];
    lines.extend(restore.old.iter().map(|it| it.describe(restore.consent())));
    if file.cluster.backup_storage().is_none() {
        if earlier.iter().any(|it| it.backup_storage().is_some()) {
            lines.push(
                "to remove: Backups.To, which the file lacks; that storage may have later backups".into(),
            );
        } else if restore.old.iter().any(|it| it.fate(restore.consent()) == Fate::Destroy) {
            lines.push(
                "to lose: the backups on those machines, except those that were copied to this machine"
                    .into(),
            );
        }
    }
    lines.push(format!("to keep: {}", summary(assets.iter().filter(|it| it.name() != file.control_plane()))));
    if file.cluster.is_hardened() && earlier.last().is_some_and(|it| !it.is_hardened()) {
        lines
            .push("to harden again: the backup is from before `Hardened`, so workers may be replaced".into());
    }
    let logins = file.logins();
    let strangers =
        assets.iter().filter(|it| repair::is_worker(file, it) && !logins.knows_host_key(&it.instance));
    let strangers = Vec::from_iter(strangers.map(|it| it.instance.id.as_str()));
    if !strangers.is_empty() {
        lines.push(format!(
            "to confirm with `infrakit cluster trust`, or the restore stops before it connects them: the SSH host keys of the workers {}",
            strangers.join(", ")
        ));
    }
    let place = if restore.is_in_place(file) { " on the hosts of the old one" } else { "" };
    lines.push(format!("to create: a new control plane{place}, and whatever else is missing"));
    lines.join("\n")
}

async fn check_may_replace(
    file: &ClusterFile,
    account: &Account,
    record: &Record,
    restore: &Restore,
    managers: Option<&ManagersView>,
    options: &Options,
) -> Result<(), Failure> {
    let active = Vec::from_iter(restore.active(record));
    if active.is_empty() {
        return Ok(());
    }
    if !file.blueprint.features().hosts {
        check_reachable(file, &active)?;
    } else if !options.hosts_are_off {
        old_machines::check_hosts_are_reachable(file, &restore.old)?;
    }
    if !options.force {
        return Err(Failure::new(
            "the control plane still has machines, whose data may be newer than the backup",
        )
        .remedy(format!(
            "keep that data with `infrakit cluster recover {}`, or pass --force; nothing was changed",
            file.argument()
        ))
        .exit(exit::REFUSED));
    }
    restore.check_protection(file, account, record, managers).await
}

/// From outside `Access.From`, a healthy cluster looks like a dead one.
fn check_reachable(file: &ClusterFile, machines: &[&OldMachine]) -> Result<(), Failure> {
    let line = |machine: &&OldMachine| match &machine.access {
        Access::Unreachable(why) => Some(format!("{}: {why}", machine.instance.id)),
        _ => None,
    };
    let lines = Vec::from_iter(machines.iter().filter_map(line));
    if lines.is_empty() {
        return Ok(());
    }
    Err(Failure::new("the provider lists running control-plane machines that cannot be reached, so the cluster may be healthy")
        .cause(lines.join("\n"))
        .remedy(format!(
            "if Access.From lacks your address, add it and run `infrakit cluster login {} --update-firewall`; if those machines are \
             broken, switch them off at the provider; nothing was changed",
            file.argument()
        ))
        .exit(exit::REFUSED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(id: &str, lineage: u32) -> Asset {
        Asset::example(id, &[(tags::GROUP, "control"), (tags::INTENT, &format!("abc-{lineage}-9-0"))])
    }

    #[test]
    fn a_restore_continues_only_while_every_control_plane_machine_is_known_to_it() {
        use Start::{Continue, Fresh, HandedOver};
        let old = || machine("old", 1);
        let seed = || machine("seed", 7);
        let foreign = || machine("foreign", 8);
        for (phase, machines, expected) in [
            (StoredPhase::Creating, vec![], Continue),
            (StoredPhase::Creating, vec![old(), seed()], Continue),
            (StoredPhase::Creating, vec![foreign()], Fresh),
            (StoredPhase::Seeded, vec![old(), seed()], Continue),
            (StoredPhase::Seeded, vec![seed(), foreign()], Fresh),
            (StoredPhase::Seeded, vec![old()], Fresh),
            (StoredPhase::HandingOver, vec![seed(), foreign()], HandedOver),
            (StoredPhase::HandingOver, vec![foreign()], Fresh),
            (StoredPhase::Fencing, vec![old()], Fresh),
        ] {
            let record = Record {
                phase,
                seed: "seed".into(),
                restores: Some("backup".into()),
                lineage: 7,
                replaces: vec!["old".into()],
                ..Record::default()
            };
            assert_eq!(Start::of(&record, true, &machines, "control"), expected, "{phase:?}");
            assert_eq!(Start::of(&record, false, &machines, "control"), Fresh);
        }
    }
}
