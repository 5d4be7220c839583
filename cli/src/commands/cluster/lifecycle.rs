//! `infrakit cluster create`, `restore`, `recover`, `upgrade`, `rotate` and `delete`.

use std::path::PathBuf;

use clap::Args;
use cluster_ops::lifecycle::{create, delete, recover, restore, rotate, upgrade};
use serde_json::json;

use super::source::Source;
use crate::commands::duration;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    source: Source,
    /// Only run the checks and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "45m", value_name = "TIME")]
    timeout: String,
}

pub(super) async fn create(args: CreateArgs, global: &Global) -> Result<(), Failure> {
    let options = create::Options { dry_run: args.dry_run, yes: args.yes, timeout: duration(&args.timeout)? };
    let file = args.source.read().await?;
    output::done(global.output, &create::run(file, &options).await?)
}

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
    /// Restore although control-plane machines still exist, and replace them
    #[arg(long)]
    force: bool,
    /// Destroy old control-plane machines even if they hold volumes, or may hold some
    #[arg(long)]
    allow_data_loss: bool,
    /// Replace a control plane whose managers do not answer, although it is protected or may be
    #[arg(long)]
    ignore_protection: bool,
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

pub(super) async fn restore(args: RestoreArgs, global: &Global) -> Result<(), Failure> {
    let options = restore::Options {
        from: args.from,
        key_file: args.key_file,
        force: args.force,
        allow_data_loss: args.allow_data_loss,
        ignore_protection: args.ignore_protection,
        dry_run: args.dry_run,
        hosts_are_off: args.hosts_are_off,
        yes: args.yes,
        timeout: duration(&args.timeout)?,
    };
    let file = args.source.read().await?;
    output::done(global.output, &restore::run(file, &options).await?)
}

#[derive(Args)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    source: Source,
    /// The machine whose data is kept, if the provider lists several; the others are destroyed, or retired if they hold volumes
    #[arg(long, value_name = "INSTANCE")]
    survivor: Option<String>,
    /// With the provider `ssh`: confirm that the unreachable control-plane hosts are switched off
    #[arg(long)]
    hosts_are_off: bool,
    /// Destroy the other control-plane machines even if they hold volumes, or may hold some
    #[arg(long)]
    allow_data_loss: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "45m", value_name = "TIME")]
    timeout: String,
}

pub(super) async fn recover(args: RecoverArgs, global: &Global) -> Result<(), Failure> {
    let options = recover::Options {
        survivor: args.survivor,
        hosts_are_off: args.hosts_are_off,
        allow_data_loss: args.allow_data_loss,
        yes: args.yes,
        timeout: duration(&args.timeout)?,
    };
    let file = args.source.read().await?;
    output::done(global.output, &recover::run(file, &options).await?)
}

#[derive(Args)]
pub(crate) struct UpgradeArgs {
    #[command(flatten)]
    source: Source,
    /// Do not take a backup first
    #[arg(long)]
    no_backup: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn upgrade(args: UpgradeArgs, global: &Global) -> Result<(), Failure> {
    let options = upgrade::Options { no_backup: args.no_backup, yes: args.yes };
    let file = args.source.read().await?;
    output::done(global.output, &upgrade::run(file, &options, global.host()).await?)
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Keys {
    /// InfraKit's own CA, and with it every login and token
    Logins,
    /// The key that encrypts the backups
    BackupKey,
    /// The keys of Kubernetes or the Swarm
    Orchestrator,
}

#[derive(Args)]
pub(crate) struct RotateArgs {
    #[command(flatten)]
    source: Source,
    /// Replace only these keys, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "KEYS")]
    only: Vec<Keys>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "6h", value_name = "TIME")]
    timeout: String,
}

pub(super) async fn rotate(args: RotateArgs, global: &Global) -> Result<(), Failure> {
    let part = |keys: &Keys| match keys {
        Keys::Logins => rotate::Part::Logins,
        Keys::BackupKey => rotate::Part::BackupKey,
        Keys::Orchestrator => rotate::Part::Orchestrator,
    };
    let options = rotate::Options {
        only: args.only.iter().map(part).collect(),
        yes: args.yes,
        timeout: duration(&args.timeout)?,
    };
    let file = args.source.read().await?;
    output::done(global.output, &rotate::run(file, &options, global.host()).await?)
}

#[derive(Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    source: Source,
    /// Also delete the cluster's volumes at the provider (block storage), with their data
    #[arg(long)]
    delete_data: bool,
    /// Delete a cluster whose managers do not answer, although it is protected or may be
    #[arg(long)]
    ignore_protection: bool,
    /// The adopted or released machines to destroy, by ID or by the name of the host, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "MACHINE")]
    destroy: Vec<String>,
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

pub(super) async fn delete(args: DeleteArgs, global: &Global) -> Result<(), Failure> {
    let options = delete::Options {
        delete_data: args.delete_data,
        destroy: args.destroy,
        ignore_protection: args.ignore_protection,
        dry_run: args.dry_run,
        yes: args.yes,
        timeout: duration(&args.timeout)?,
    };
    let deleted = match delete::run(args.source.read(), &options).await? {
        delete::Outcome::Planned(plan) => return output::done(global.output, &plan),
        delete::Outcome::Deleted(deleted) => deleted,
    };
    let value = json!({"name": deleted.name, "existed": deleted.existed, "remaining": deleted.remaining});
    if output::object(global.output, "ClusterDeleted", value)? {
        return Ok(());
    }
    if let Some(bucket) = &deleted.bucket {
        report::note(&format!("the backups in the bucket `{bucket}` are kept"));
    }
    output::block(&deleted.summary)
}
