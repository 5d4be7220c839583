//! `infrakit cluster restore`: destroys the old control plane, and then continues as a creation that starts from a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use blueprint::Orchestrator;
use clap::Args;
use manager::cluster_backup::cluster_in;
use model::objects::owned;
use model::secret::SecretName;
use model::{Description, GroupId, InstanceRef, ObjectKey, State};

use super::account::{Account, Asset, summary};
use super::create::Creation;
use super::delete::{CONTACT_TIMEOUT, tear_down};
use super::local_backup::LocalBackup;
use super::session::{self, Session};
use super::source::Source;
use super::{checks, repair, seed};
use crate::commands::cluster_access::home::{self, Phase, Record};
use crate::commands::cluster_spec::expand::SSH_KEY;
use crate::commands::cluster_spec::file::{ClusterFile, ExistingGroup};
use crate::commands::cluster_spec::update::inherit;
use crate::commands::{confirm, duration};
use crate::global::Global;
use crate::output;
use crate::progress::Steps;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    /// The backup: a name from `cluster backups`, or the path of a copy [default: the latest]
    #[arg(long, value_name = "BACKUP")]
    from: Option<String>,
    /// The file with the backup key [default: the copy that `cluster create` or `login` has saved]
    #[arg(long, value_name = "KEY_FILE")]
    key_file: Option<PathBuf>,
    /// Restore although control-plane machines still exist, and destroy them
    #[arg(long)]
    force: bool,
    /// Only verify the backup and show the plan
    #[arg(long)]
    dry_run: bool,
    /// With the provider `ssh`: confirm that the unreachable control-plane hosts are switched off
    #[arg(long)]
    hosts_are_off: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "45m", value_name = "TIME")]
    timeout: String,
}

pub(super) async fn run(args: RestoreArgs, global: &Global) -> Result<(), Failure> {
    let file = args.source.read().await?;
    let (name, _lock) = (file.name.clone(), home::lock(&file.name)?);
    let result = restore(file, &args, global).await;
    if Record::load(&name)?.restores.is_none() {
        LocalBackup::remove(&name)?;
    }
    result
}

async fn restore(mut file: ClusterFile, args: &RestoreArgs, global: &Global) -> Result<(), Failure> {
    let time = duration(&args.timeout)?;
    let (mut account, mut record) = (Account::open(&file).await?, Record::load(&file.name)?);
    let assets = account.list().await?;
    let control_plane = account.control_plane_in(&assets);
    let has_seed = control_plane.iter().any(|it| it.id.as_str() == record.seed);
    // A cluster that has run since may have later backups.
    let unfinished = record.restores.as_deref().filter(|_| record.phase != Phase::Running || has_seed);
    let backup =
        LocalBackup::fetch(&file, args.from.as_deref().or(unfinished), args.key_file.as_deref(), &assets)
            .await?;
    let continues = unfinished == Some(&backup.name)
        && record.properties == file.properties
        && (record.phase == Phase::Creating
            || has_seed && matches!(record.phase, Phase::Seeded | Phase::HandingOver | Phase::Running));
    let id = backup.managers.head.cluster.to_string();
    match_file(&mut file, &backup.managers.state)?;
    session::check_account(&file, &record, &assets).await?;
    check_owner(&file, &id, &assets)?;
    let keys = kubernetes_keys(&file, &backup.managers.state);
    let declared = checks::run(&mut file, &account, keys, global).await?;
    let plan = plan(&file, &backup, &assets);
    if args.dry_run {
        return output::done(global.output, &plan);
    }
    if continues {
        report::note(&format!("continuing the restore of {}", backup.name));
    } else {
        plan.lines().for_each(report::note);
        check_may_destroy(&file, &control_plane, args.force).await?;
        repair::check_can_fence(&file, &control_plane, args.hosts_are_off).await?;
        let effect = format!("This restores cluster `{}`; every change since the backup is lost", file.name);
        confirm(args.yes, &effect, &file.name).await?;
        repair::try_snapshot(&file, &control_plane, &backup).await?;
        file.prepare().await?;
        if record.id != id {
            session::forget(&file.name, &mut record)?;
        }
        (record.id, record.restores, record.properties) =
            (id.clone(), Some(backup.name.clone()), file.properties.clone());
        record.enter(&file.name, Phase::Fencing)?;
        account.owners.insert(id.clone());
        let is_fenced =
            |it: &Asset| args.force && it.owner() == id && it.tag(model::tags::GROUP) == file.control_plane();
        let survivors = tear_down(&file, &account, &control_plane, is_fenced, Instant::now() + time).await?;
        // The first listing may have been incomplete.
        check_may_destroy(&file, &account.control_plane_in(&survivors), false).await?;
        write_state(&file, backup.managers.clone(), &survivors).await?;
        record.enter(&file.name, Phase::Creating)?;
    }
    let creation = Creation {
        file,
        account,
        record,
        backup: Some(backup),
        until: Instant::now() + time,
        steps: Steps::new(),
    };
    creation.run(Some(declared), global).await
}

/// Checks that the file describes the cluster in the backup, and gives it the images and zones that the cluster had.
fn match_file(file: &mut ClusterFile, state: &State) -> Result<(), Failure> {
    let (object, _) = cluster_in(state).ok_or_else(|| {
        Failure::new("the backup contains no object of kind `cluster`")
            .remedy("choose another backup with --from")
    })?;
    let old = ClusterFile::new("the backup", &object.spec)?;
    if old.name != file.name {
        return Err(file.invalid(format!(
            "metadata.name: the backup is of cluster `{}`, and the file must use the same name",
            old.name
        )));
    }
    inherit(file, &old)?;
    // A backup is taken at the start of a renewal, whose image no machine has booted yet.
    for group in old.cluster.images.keys().filter_map(|it| state.group(it)) {
        let instance_properties =
            group.templates[&group.fill_template()].template.instance.properties.clone();
        file.existing_groups
            .insert(group.spec.id.to_string(), ExistingGroup { instance_properties, is_proven: true });
    }
    if file.cluster.resolved.get(SSH_KEY) != Some(&file.public_key()?) {
        report::warn("Access.SSHKey differs from the cluster's key, so surviving workers will be replaced");
        file.cluster.resolved.remove(SSH_KEY);
    }
    if let Orchestrator::Kubernetes { version, .. } = &file.cluster.orchestrator {
        let known = versions_of(state, &file.control_plane());
        let minor = |it: &str| it.split('.').nth(1).map(str::to_owned);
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
    Ok(())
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

/// With these, the flavor checks the file as that of an existing cluster.
fn kubernetes_keys(file: &ClusterFile, state: &State) -> BTreeMap<String, String> {
    let prefix = format!("kubernetes.{}.", file.name);
    let keys = state
        .secrets
        .iter()
        .filter(|(name, _)| name.as_str().strip_prefix(&prefix).is_some_and(|it| it != "state"));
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
    .exit(report::CONFLICT))
}

fn plan(file: &ClusterFile, backup: &LocalBackup, assets: &[Asset]) -> String {
    let (fenced, kept): (Vec<_>, Vec<_>) = assets.iter().partition(|it| it.name() == file.control_plane());
    format!(
        "verified {}, taken {}\nto destroy, as the old control plane: {}\nto keep: {}\nto create: a new control plane, and whatever else is missing",
        backup.name,
        output::ago(backup.managers.head.at.0),
        summary(fenced),
        summary(kept)
    )
}

async fn check_may_destroy(
    file: &ClusterFile,
    control_plane: &[Description],
    force: bool,
) -> Result<(), Failure> {
    if !force && !control_plane.is_empty() {
        return Err(Failure::new(
            "the control plane still has machines, whose data may be newer than the backup",
        )
        .remedy(format!(
            "keep that data with `infrakit cluster recover {}`, or pass --force; nothing was changed",
            file.path
        ))
        .exit(report::REFUSED));
    }
    let read = async {
        let session = Session::open(file, control_plane).await.ok()?;
        diagnosis::reads::object(&session.client, &file.apply_set(), true).await.ok()
    };
    match tokio::time::timeout(CONTACT_TIMEOUT, read).await {
        Ok(Some(it)) if it.protected => Err(Failure::new(format!("{} is protected from deletion", it.name))
            .remedy(format!("run `infrakit unprotect {}` first; nothing was changed", it.name))
            .exit(report::REFUSED)),
        _ => Ok(()),
    }
}

/// Creates the temporary manager's data directory.
async fn write_state(
    file: &ClusterFile,
    mut backup: raft::Backup,
    survivors: &[Asset],
) -> Result<(), Failure> {
    let listed =
        BTreeSet::from_iter(survivors.iter().map(|it| InstanceRef::new(&it.plugin, &it.instance.id)));
    let is_gone = |it: &InstanceRef| {
        file.plugin.types.iter().any(|name| name == it.plugin.as_str()) && !listed.contains(it)
    };
    let resources = model::objects::key(&format!("resource/{}", file.name)).map_err(Failure::new)?;
    backup.state.begin_rebuild(&GroupId::new(file.control_plane()), &resources, &is_gone);
    forget_lost_outputs(&mut backup.state, &resources);
    // Without its record, the Kubernetes flavor lets one machine run `kubeadm init` again, with the cluster's keys.
    backup.state.secrets.remove(&SecretName::new(format!("kubernetes.{}.state", file.name)));
    let directory = seed::data_directory(&file.name)?;
    home::remove_directory(&directory)?;
    home::create_directory(&directory)?;
    manager::recovery::restore(backup, &directory, seed::MANAGER_NAME, "127.0.0.1:1").await?;
    Ok(())
}

/// The provider would reject groups whose references still resolve to a deleted network.
fn forget_lost_outputs(state: &mut State, resources: &ObjectKey) {
    let Some(object) = state.objects.get_mut(resources).map(Arc::make_mut) else { return };
    for (name, record) in object.records.clone() {
        if state.groups.get(&owned::group_id(resources, &name)).is_some_and(|it| it.running() == 0) {
            let mut record: serde_json::Value = serde_json::from_str(&record).unwrap_or_default();
            record["Output"].take();
            object.records.insert(name, record.to_string().into());
        }
    }
}
