//! `infrakit cluster delete`. The managers cannot finish their own deletion, so the command stops them and works from the provider's listings.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::objects::cluster::BackupLocation;
use model::{Description, tags};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use crate::access::home::{self, Record, StoredPhase};
use crate::console::{self, confirm};
use crate::control_plane::managers_view::ManagersView;
use crate::control_plane::protection::{self, Scope, Verdict};
use crate::failure::Failure;
use crate::interrupt::interrupted;
use crate::login::session;
use crate::provider::account::{Account, Asset, summary};
use crate::provider::fencing;
use crate::spec::file::ClusterFile;
use crate::{exit, wording};

/// The flags of `infrakit cluster delete`.
pub struct Options {
    pub delete_data: bool,
    pub ignore_protection: bool,
    /// The adopted and released machines that may be destroyed.
    pub destroy: Vec<String>,
    pub dry_run: bool,
    pub yes: bool,
    pub timeout: Duration,
}

pub enum Outcome {
    /// The plan of a dry run.
    Planned(String),
    Deleted(Deleted),
}

pub struct Deleted {
    pub name: String,
    pub existed: bool,
    /// A description of each thing that the cluster leaves behind.
    pub remaining: Vec<String>,
    /// The bucket that still has the cluster's backups.
    pub bucket: Option<String>,
    pub summary: String,
}

/// `read` reads the cluster's file, which a signal may also interrupt.
pub async fn run(
    read: impl Future<Output = Result<ClusterFile, Failure>>,
    options: &Options,
) -> Result<Outcome, Failure> {
    let interrupt = interrupted()?;
    let mut terminate = signal(SignalKind::terminate())
        .map_err(|it| Failure::new("cannot install the handler of SIGTERM").cause(it.to_string()))?;
    let file = OnceCell::new();
    let stopped = OnceCell::new();
    let work = async {
        let read = read.await?;
        delete(options, file.get_or_init(|| read), &stopped).await
    };
    tokio::select! {
        biased;
        result = work => return result,
        () = interrupt => {}
        _ = terminate.recv() => {}
    }
    let failure = Failure::new("interrupted").exit(exit::INTERRUPTED);
    let Some((file, stopped)) = file.get().zip(stopped.get()) else {
        return Err(failure.remedy("nothing was changed"));
    };
    fencing::resume_managers(file, stopped).await;
    Err(failure.remedy(format!(
        "run the command again to finish the deletion; `infrakit cluster delete {} --dry-run` lists what remains",
        file.argument()
    )))
}

/// Sets `stopped` to the control plane before it stops the managers.
async fn delete(
    options: &Options,
    file: &ClusterFile,
    stopped: &OnceCell<Vec<Description>>,
) -> Result<Outcome, Failure> {
    let name = &file.name;
    let _lock = home::lock(&file.name)?;
    let mut account = Account::open(file).await?;
    let mut record = Record::load(name)?;
    let tagged = account.list().await?;
    session::check_account(file, &record, &tagged).await?;
    // The name may belong to the winner of a concurrent creation, or the credentials to another account.
    let known = record.id.clone();
    let own = BTreeSet::from_iter(record.abandoned.iter().chain([&known]).cloned());
    let is_at_risk = |it: &Asset| !own.contains(it.owner()) && (options.delete_data || !it.holds_data);
    let has_namesake = !known.is_empty() && tagged.iter().any(is_at_risk);
    account.owners = tagged.iter().map(|it| it.owner().to_owned()).chain(own.clone()).collect();
    // A cluster of this name that appears later is not what the operator has confirmed.
    let is_meant = |it: &Asset| {
        own.contains(it.owner())
            || !has_namesake && (it.owner().is_empty() || account.owners.contains(it.owner()))
    };
    let (mut assets, mut namesake): (Vec<_>, Vec<_>) = account.list().await?.into_iter().partition(is_meant);
    check_origins(file, &assets, &options.destroy)?;
    let control_plane = account.control_plane_in(&assets);
    let managers = ManagersView::ask(file, &record, &control_plane).await;
    let verdict = protection::judge(file, &account, managers.as_ref(), Scope::Everything, is_meant).await?;
    if verdict != Verdict::Unknown || record.may_be_protected() {
        verdict.enforce(file, options.ignore_protection)?;
    }
    let mut others = managers.as_ref().map_or(Ok(Vec::new()), |it| check_with_managers(file, it))?;
    let goes = |it: &Asset| is_meant(it) && (options.delete_data || !it.holds_data);
    fencing::check_unlocked(assets.iter().filter(|it| goes(it)))?;
    let account_line = file.account_line().await;
    let table = account_line.clone() + &plan(file, &assets, goes, managers.as_ref());
    if options.dry_run {
        if has_namesake {
            console::warn(&format!("another cluster named `{name}` has {}", summary(&namesake)));
        }
        let nothing = format!("{account_line}nothing to delete");
        return Ok(Outcome::Planned(if assets.is_empty() { nothing } else { table }));
    }

    let exists = assets.iter().any(goes) || record.phase.is_unfinished();
    if exists {
        table.lines().for_each(console::note);
        let doomed = summary(assets.iter().filter(|it| goes(it)));
        let data = match assets.iter().any(is_reset) {
            true => "and resets its hosts, which keep their volumes",
            false => "with all data on its machines",
        };
        let is_local = file.cluster.backups.is_some() && file.cluster.backup_storage().is_none();
        let backups = if is_local { "; its backups are on its machines, and are deleted too" } else { "" };
        confirm(options.yes, &format!("This deletes cluster `{name}` ({doomed}), {data}{backups}"), name)
            .await?;
        if let Some(first) = tagged
            .first()
            .filter(|first| tagged.iter().all(|it| it.owner() == first.owner()) && known.is_empty())
        {
            record.id = first.owner().to_owned();
        }
        record.enter(name, StoredPhase::Deleting)?;
        let control_plane = stopped.get_or_init(|| control_plane);
        let until = Instant::now() + options.timeout;
        let remaining =
            fencing::tear_down(file, &account, control_plane, goes, until, &mut console::steps()).await?;
        (assets, namesake) = remaining.into_iter().partition(is_meant);
    }
    if !exists {
        account_line.lines().for_each(console::note);
        // The credentials may be those of another account.
        if record.phase == StoredPhase::Running {
            let effect = format!(
                "This account has nothing of cluster `{name}`, so this only removes your login to it"
            );
            confirm(options.yes, &effect, name).await?;
        }
    }
    // No listing has a member that the managers abandoned while its host was unreachable.
    if file.blueprint.features().hosts {
        others.extend(
            account
                .problems()
                .await?
                .into_iter()
                .map(|it| format!("a host whose reset is not confirmed ({})", it.what)),
        );
    }
    session::forget(name, &mut record)?;
    if has_namesake || !namesake.is_empty() {
        return Err(Failure::new(format!("another cluster named `{name}` exists, and was not touched"))
            .cause(format!(
                "that cluster has {}; its ID differs from the cluster saved on this machine, which is gone from this account",
                summary(&namesake)
            ))
            .remedy("check the credentials; to delete that cluster too, run the command again")
            .exit(exit::CONFLICT));
    }
    let kept = assets
        .iter()
        .map(|it| format!("{} {} ({}); --delete-data removes it", it.plugin, it.instance.id, it.name()));
    let remaining = Vec::from_iter(kept.chain(others));

    let result = if exists {
        format!("deleted cluster `{name}`")
    } else {
        format!("`{}` lists no cluster named `{name}`", file.kind())
    };
    let bucket = match file.cluster.backups.as_ref().map(|it| &it.to) {
        Some(BackupLocation::Bucket { name, .. }) if exists => Some(name.clone()),
        _ => None,
    };
    let summary = match remaining.is_empty() {
        true if exists && file.blueprint.features().hosts => {
            format!("{result}; its hosts are free, and keep their volumes")
        }
        true => format!("{result}; nothing of it remains there"),
        false => format!("{result}; these remain:\n  {}", remaining.join("\n  ")),
    };
    Ok(Outcome::Deleted(Deleted { name: name.clone(), existed: exists, remaining, bucket, summary }))
}

/// InfraKit has not created these machines, or has given them up, so each needs its own consent.
fn check_origins(file: &ClusterFile, assets: &[Asset], named: &[String]) -> Result<(), Failure> {
    let foreign = assets.iter().filter(|it| !it.tag(tags::ORIGIN).is_empty());
    // The ID of a host begins with its name.
    let names = Vec::from_iter(foreign.filter_map(|it| it.instance.id.as_str().split('@').next()));
    let unnamed = Vec::from_iter(names.iter().copied().filter(|name| !named.iter().any(|it| it == name)));
    if unnamed.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!("cluster `{}` has machines that were adopted or released: {}", file.name, unnamed.join(", ")))
        .remedy(format!("to remove only InfraKit, run `infrakit cluster release {}`; to destroy them with their data, name each with --destroy; nothing was changed", file.argument()))
        .exit(exit::REFUSED))
}

fn is_reset(asset: &Asset) -> bool {
    asset.tag(tags::KEEPS_VOLUMES) == "true"
}

fn plan(
    file: &ClusterFile,
    assets: &[Asset],
    goes: impl Fn(&Asset) -> bool,
    managers: Option<&ManagersView>,
) -> String {
    let row = |asset: &Asset| {
        let action = match goes(asset) {
            true if is_reset(asset) => "reset",
            true => "delete",
            false => "keep (data)",
        };
        let id = asset.instance.id.as_str();
        let volumes = match managers.and_then(|it| it.volumes.get(id)) {
            _ if asset.plugin.as_str() != file.plugin.types[0] => String::new(),
            None => "unknown".to_owned(),
            Some(names) if names.is_empty() => "none".to_owned(),
            Some(names) => {
                format!("{} ({})", names.join(", "), if is_reset(asset) { "kept" } else { "lost" })
            }
        };
        let created = asset.created_ms().map(wording::ago).unwrap_or_default();
        [action, asset.plugin.as_str(), asset.name(), id, &asset.zone(), &created, &volumes]
            .map(str::to_owned)
            .to_vec()
    };
    console::table(
        &["ACTION", "TYPE", "NAME", "ID", "LOCATION", "CREATED", "LOCAL VOLUMES"],
        assets.iter().map(row),
    )
}

/// Fails if the file lacks one of the cluster's hosts. Returns what the managers have created with other plugins.
fn check_with_managers(file: &ClusterFile, managers: &ManagersView) -> Result<Vec<String>, Failure> {
    let ManagersView { groups, applied, .. } = managers;
    let is_declared = |host: &Value| file.cluster.provider.hosts.iter().any(|it| it["name"] == host["name"]);
    if let Some(host) = applied.iter().flat_map(|it| &it.cluster.provider.hosts).find(|it| !is_declared(it)) {
        return Err(file.invalid(format!(
            "Provider.Hosts lacks the cluster's host {}, which would not be reset; add the host back to the list",
            host["name"]
        )));
    }
    let is_deleted = |plugin: &str| file.plugin.types.iter().any(|it| it == plugin);
    let others = groups.iter().filter(|it| it.running > 0 && !is_deleted(&it.instance_plugin));
    let others = Vec::from_iter(
        others.map(|it| format!("{} × {} of group `{}`", it.running, it.instance_plugin, it.id)),
    );
    others.iter().for_each(|it| console::warn(&format!("this command does not delete {it}")));
    Ok(others)
}
