//! `infrakit cluster delete`. The managers cannot finish their own deletion, so the command stops them and works from the provider's listings.

use std::time::{Duration, Instant};

use api::Client;
use clap::Args;
use futures_util::future::join_all;
use model::Description;
use model::objects::cluster::BackupLocation;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::account::{Account, Asset, summary};
use super::session::{self, Session};
use super::source::Source;
use super::teardown;
use crate::commands::cluster_access::home::{self, Phase, Record};
use crate::commands::cluster_spec::file::ClusterFile;
use crate::commands::cluster_spec::update::stored;
use crate::commands::{confirm, duration};
use crate::global::Global;
use crate::output;
use crate::progress::Steps;
use crate::report::{self, Failure};

/// A booting machine must not start its manager afterwards, so the boot's scripts are ended too.
const STOP_MANAGER: &str = "systemctl -q disable infrakit-boot; systemctl kill -s KILL infrakit-boot\n\
    for it in infrakit-plugins infrakit; do systemctl -q disable --now $it; done; :";
const START_MANAGER: &str = "systemctl -q enable --now --no-block infrakit-boot infrakit-plugins infrakit";
/// A dead cluster must not delay its deletion for long.
pub(super) const CONTACT_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    source: Source,
    /// Also delete the cluster's volumes, with their data
    #[arg(long)]
    delete_data: bool,
    /// Only list what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to keep trying before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "30m", value_name = "TIME")]
    timeout: String,
}

pub(super) async fn run(args: DeleteArgs, global: &Global) -> Result<(), Failure> {
    let (time, file) = (duration(&args.timeout)?, args.source.read().await?);
    let (name, _lock) = (&file.name, home::lock(&file.name)?);
    let (mut account, mut record) = (Account::open(&file).await?, Record::load(name)?);
    let tagged = account.list().await?;
    session::check_account(&file, &record, &tagged).await?;
    // The name may belong to the winner of a concurrent creation, or the credentials to another account.
    let known = record.id.clone();
    let is_at_risk = |it: &Asset| it.owner() != known && (args.delete_data || !it.holds_data);
    let has_namesake = !known.is_empty() && tagged.iter().any(is_at_risk);
    account.owners = tagged.iter().map(|it| it.owner().to_owned()).chain([known.clone()]).collect();
    // A cluster of this name that appears later is not what the operator has confirmed.
    let is_meant = |it: &Asset| {
        it.owner() == known || !has_namesake && (it.owner().is_empty() || account.owners.contains(it.owner()))
    };
    let (mut assets, mut namesake): (Vec<_>, Vec<_>) = account.list().await?.into_iter().partition(is_meant);
    let control_plane = account.control_plane_in(&assets);
    let mut others = check_with_managers(&file, &record, &control_plane).await?;
    let goes = |it: &Asset| is_meant(it) && (args.delete_data || !it.holds_data);
    let row = |it: &Asset| {
        let action = if goes(it) { "delete" } else { "keep (data)" };
        [action, it.plugin.as_str(), it.name(), it.instance.id.as_str()].map(str::to_owned).to_vec()
    };
    let table = output::aligned(&["ACTION", "TYPE", "NAME", "ID"], assets.iter().map(row));
    if args.dry_run {
        if has_namesake {
            report::warn(&format!("another cluster named `{name}` has {}", summary(&namesake)));
        }
        return output::done(global.output, if assets.is_empty() { "nothing to delete" } else { &table });
    }
    // An interrupted command may have requested something that is not listed yet.
    let exists = assets.iter().any(goes) || !matches!(record.phase, Phase::Absent | Phase::Running);
    if exists {
        table.lines().for_each(report::note);
        let doomed = summary(assets.iter().filter(|it| goes(it)));
        confirm(
            args.yes,
            &format!("This deletes cluster `{name}` ({doomed}), with all data on its machines"),
            name,
        )
        .await?;
        if let Some(first) = tagged
            .first()
            .filter(|first| tagged.iter().all(|it| it.owner() == first.owner()) && known.is_empty())
        {
            record.id = first.owner().to_owned();
        }
        record.enter(name, Phase::Deleting)?;
        let remaining = tear_down(&file, &account, &control_plane, goes, Instant::now() + time).await?;
        (assets, namesake) = remaining.into_iter().partition(is_meant);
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
            .exit(report::CONFLICT));
    }
    let kept = assets
        .iter()
        .map(|it| format!("{} {} ({}); --delete-data removes it", it.plugin, it.instance.id, it.name()));
    let remaining = Vec::from_iter(kept.chain(others));
    if output::object(
        global.output,
        "ClusterDeleted",
        json!({"name": name, "existed": exists, "remaining": remaining}),
    )? {
        return Ok(());
    }
    let result = if exists {
        format!("deleted cluster `{name}`")
    } else {
        format!("`{}` lists no cluster named `{name}`", file.kind())
    };
    if exists
        && let Some(BackupLocation::Bucket { name: bucket, .. }) =
            file.cluster.backups.as_ref().map(|it| &it.to)
    {
        report::note(&format!("the backups in the bucket `{bucket}` are kept"));
    }
    match remaining.is_empty() {
        true => output::line(&format!("{result}; nothing of it remains there")),
        false => output::block(&format!("{result}; these remain:\n  {}", remaining.join("\n  "))),
    }
}

/// Stops these managers, and destroys the selected assets. Returns the others.
pub(super) async fn tear_down(
    file: &ClusterFile,
    account: &Account,
    control_plane: &[Description],
    goes: impl Fn(&Asset) -> bool,
    until: Instant,
) -> Result<Vec<Asset>, Failure> {
    let (mut steps, logins, machines) = (Steps::new(), file.logins(), account.machines().await?.len());
    // A manager that cannot be stopped ends with its machine.
    let run = async |it: &Description, script: &str| logins.remote(it, None)?.run(script).await;
    let run_on_all = |script: &'static str| {
        join_all(control_plane.iter().map(|it| timeout(CONTACT_TIMEOUT, run(it, script))))
    };
    if !control_plane.is_empty() {
        steps.waits("stopping the managers", "");
    }
    run_on_all(STOP_MANAGER).await;
    let result = teardown::destroy(account, goes, until, &mut steps).await;
    // With read-only credentials, the cluster would otherwise stay without its managers.
    if result.is_err() && machines > 0 && account.machines().await.is_ok_and(|it| it.len() >= machines) {
        steps.done("no machine was deleted; starting the managers again");
        run_on_all(START_MANAGER).await;
    }
    result
}

/// Fails if the managers protect anything. Returns what they have created with other plugins.
async fn check_with_managers(
    file: &ClusterFile,
    record: &Record,
    control_plane: &[Description],
) -> Result<Vec<String>, Failure> {
    if control_plane.is_empty() {
        return Ok(Vec::new());
    }
    let read = async |client: &Client| {
        Some((diagnosis::reads::everything(client).await.ok()?, stored(client, &file.name).await.ok()))
    };
    let answer = timeout(CONTACT_TIMEOUT, async {
        match session::saved_client(record).await {
            Some(client) => read(&client).await,
            None => {
                let session = Session::open(file, control_plane).await.ok()?;
                read(&session.client).await
            }
        }
    });
    let Ok(Some(((groups, objects), applied))) = answer.await else {
        report::warn("no manager answers, so deletion protection cannot be checked");
        return Ok(Vec::new());
    };
    let is_declared = |host: &Value| file.cluster.provider.hosts.iter().any(|it| it["name"] == host["name"]);
    if let Some(host) = applied.iter().flat_map(|it| &it.0.cluster.provider.hosts).find(|it| !is_declared(it))
    {
        return Err(file.invalid(format!(
            "Provider.Hosts lacks the cluster's host {}, which would not be reset; add the host back to the list",
            host["name"]
        )));
    }
    let protected = groups.iter().filter(|it| it.protected).map(|it| format!("group/{}", it.id));
    if let Some(name) =
        objects.into_iter().filter(|it| it.protected).map(|it| it.name).chain(protected).next()
    {
        return Err(Failure::new(format!("{name} is protected from deletion"))
            .remedy(format!("run `infrakit unprotect {name}` first; nothing was changed"))
            .exit(report::REFUSED));
    }
    let is_deleted = |plugin: &str| file.plugin.types.iter().any(|it| it == plugin);
    let others = groups.iter().filter(|it| it.running > 0 && !is_deleted(&it.instance_plugin));
    let others = Vec::from_iter(
        others.map(|it| format!("{} × {} of group `{}`", it.running, it.instance_plugin, it.id)),
    );
    others.iter().for_each(|it| report::warn(&format!("this command does not delete {it}")));
    Ok(others)
}
