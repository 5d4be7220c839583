//! `infrakit restore`: a data directory from a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use manager::recovery::{self, DataDir};
use raft::Identity;
use serde_json::json;

use super::backup::{NOTHING, read};
use super::confirm;
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::{Failure, REFUSED};

#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// Backup file to restore
    #[arg(value_name = "BACKUP_FILE")]
    pub(crate) file: PathBuf,
    /// File that holds the key with which the backup was encrypted
    ///
    /// By default, the command looks in ~/.config/infrakit/backup-keys, then for backup.key in the same directory as
    /// BACKUP_FILE, and then for cluster-backup.key in --data-dir.
    #[arg(long, value_name = "KEY_FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// Data directory to create for the new manager
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Name of the new manager
    #[arg(long)]
    pub(crate) name: String,
    /// Address that other managers and clients use to reach the new manager
    #[arg(long, default_value = "127.0.0.1:7701", value_name = "HOST:PORT")]
    pub(crate) advertise: String,
    /// If --data-dir already contains a manager's data, move that data aside instead of failing
    #[arg(long)]
    pub(crate) replace: bool,
    /// Restore even if managers of the backed-up cluster are still reachable
    #[arg(long)]
    pub(crate) force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

pub(crate) async fn run(args: RestoreArgs, global: &Global) -> Result<u8, Failure> {
    let backup = read(&args.file, args.key_file.as_deref(), &args.data_dir)?;
    let dir = &args.data_dir;
    let cluster = backup.head.cluster.clone();
    let answering = recovery::answering(&backup.state, None).await;
    if !answering.is_empty() && !args.force {
        return Err(Failure::new(format!(
            "refusing to restore: managers of cluster {} are still reachable",
            cluster.short()
        ))
        .cause(answering.join(", "))
        .remedy(format!(
            "stop those managers, or run `infrakit recover` on one of their data directories, which \
             may be newer than the backup; pass --force if the addresses have been reassigned to other \
             managers; {NOTHING}"
        ))
        .exit(REFUSED));
    }
    check_unused(dir)?;
    let held = match DataDir::read(dir, super::unlock_key(None)?.as_ref()).await {
        // What an earlier restore has begun is finished by this one.
        Ok(DataDir::Empty | DataDir::Unfinished) => None,
        Ok(DataDir::Member(survivor)) => {
            let held = &survivor.holding;
            Some(if held.identity.cluster == cluster {
                format!(
                    "the data is from the same cluster, up to log entry {} of lineage {}; the backup was \
                     taken at log entry {} of lineage {} (each restore or recovery starts a new lineage)",
                    held.last.index, held.identity.lineage, backup.head.last.index, backup.head.lineage
                )
            } else {
                let (theirs, ours) = (held.identity.cluster.short(), cluster.short());
                format!("the data is from cluster {theirs}; the backup is from cluster {ours}")
            })
        }
        Err(error) => Some(error.cause),
    };
    if let Some(held) = held.as_ref().filter(|_| !args.replace) {
        return Err(Failure::new(format!("{} already contains a manager's data", dir.display()))
            .cause(held)
            .remedy(format!("use an empty --data-dir, or pass --replace to move the data aside; {NOTHING}"))
            .exit(REFUSED));
    }
    let head = &backup.head;
    let effect = format!(
        "This restores cluster {} to its state at {}, with a single manager; later changes are lost",
        cluster.short(),
        rfc3339(head.at.0)
    );
    confirm(args.yes, &effect, cluster.short()).await?;
    if held.is_some() {
        let aside = recovery::set_aside(dir).map_err(|error| {
            Failure::new(format!("cannot move the existing data in {} aside", dir.display()))
                .cause(error.to_string())
        })?;
        crate::report::note(&format!("moved the existing data in {} to {}", dir.display(), aside.display()));
    }
    let identity = recovery::restore(backup, dir, &args.name, &args.advertise).await?;
    print_next(&identity, dir, global)
}

/// Prints what to do next, after a recovery.
pub(super) fn print_next(identity: &Identity, dir: &Path, global: &Global) -> Result<u8, Failure> {
    let value = json!({
        "cluster": identity.cluster.as_str(),
        "lineage": identity.lineage,
        "node": identity.node.0,
        "dataDir": dir.display().to_string(),
    });
    if !output::object(global.output, "Recovered", value)? {
        output::line(&format!(
            "manager {} in {} is the only manager of lineage {} of cluster {}",
            identity.node,
            dir.display(),
            identity.lineage,
            identity.cluster.short()
        ))?;
        output::line("start this manager, then add more managers, each with --join and an empty --data-dir")?;
    }
    Ok(0)
}

/// Fails if the data directory is in use, even with --force.
pub(super) fn check_unused(dir: &Path) -> Result<(), Failure> {
    match recovery::is_taken(dir) {
        None => Ok(()),
        Some(why) => Err(Failure::new(format!("cannot modify data directory {}", dir.display()))
            .cause(why)
            .remedy(format!(
                "stop the manager that uses the directory, and run this command as the directory's owner; \
                 {NOTHING}"
            ))
            .exit(REFUSED)),
    }
}
