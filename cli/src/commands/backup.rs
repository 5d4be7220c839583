//! `infrakit backup`: the whole state of the cluster in a file.

pub(super) mod key;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_backup::managers::fetch_state;
use raft::{Backup, Head, Key};
use serde_json::json;

use super::client;
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::{Failure, INVALID_FILE, REFUSED};

#[derive(Args)]
pub(crate) struct BackupArgs {
    /// Backup file to write; with --check, the existing backup to verify
    #[arg(required_unless_present = "export_key", value_name = "BACKUP_FILE")]
    pub(crate) file: Option<PathBuf>,
    /// File that holds the key with which the backup is encrypted
    ///
    /// If KEY_FILE does not exist, the command creates it and saves the cluster's backup key in it (see
    /// --export-key).
    ///
    /// Without --key-file, the command uses the cluster's backup key, and saves it in
    /// ~/.config/infrakit/backup-keys.
    ///
    /// With --check, the key file is only read.
    #[arg(long, value_name = "KEY_FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// Save the cluster's backup key to KEY_FILE, and take no backup
    ///
    /// The managers store this key and encrypt their periodic backups with it.
    #[arg(long, value_name = "KEY_FILE", conflicts_with_all = ["file", "key_file", "check"])]
    pub(crate) export_key: Option<PathBuf>,
    /// Overwrite an existing backup file, or with --export-key an existing key file
    #[arg(long)]
    pub(crate) force: bool,
    /// Verify an existing backup and print its summary instead of taking a backup
    #[arg(long)]
    pub(crate) check: bool,
}

pub(super) const NOTHING: &str = "nothing was changed";

pub(crate) async fn run(args: BackupArgs, global: &Global) -> Result<u8, Failure> {
    let BackupArgs { file, key_file, export_key, force, check } = args;
    let is_export = export_key.is_some();
    let file = file.or(export_key).expect("clap requires one of them");
    if check {
        let (head, sealed) = read_sealed(&file)?;
        let key = match key::find(&head, &file, key_file.as_deref(), None) {
            Err(failure) if key_file.is_none() => key::of_cluster_for(&head, global).await.ok_or(failure),
            found => found,
        };
        return show(&open(&file, &sealed, &key?)?.head, global);
    }
    if !force && file.symlink_metadata().is_ok() {
        return Err(Failure::new(format!("{} already exists", file.display()))
            .remedy(format!("choose another file name, or pass --force to overwrite the file; {NOTHING}"))
            .exit(REFUSED));
    }
    if is_export {
        let id = key::export(&file, global).await?.id();
        if !output::object(global.output, "BackupKey", json!({ "keyId": id }))? {
            output::line(&format!(
                "wrote backup key {id} to {}; store it away from the backups",
                file.display()
            ))?;
        }
        return Ok(0);
    }
    // Checked first: a backup that cannot be encrypted is not taken.
    let key = key::for_new_backup(&file, key_file.as_deref(), global).await?;
    let bytes = fetch_state(&client(global).await?).await?;
    let (head, sealed) = Backup::seal_encoded(bytes.into(), &key)
        .map_err(|error| Failure::new("the managers sent an invalid backup").cause(error.to_string()))?;
    spi::write_atomically(&file, &sealed, 0o600)
        .map_err(|error| Failure::new(format!("cannot write {}", file.display())).cause(error.to_string()))?;
    show(&head, global)
}

/// Reads and decrypts a backup. Without `key_file`, the key is [looked for](key::find).
pub(super) fn read(file: &Path, key_file: Option<&Path>, data_dir: &Path) -> Result<Backup, Failure> {
    let (head, sealed) = read_sealed(file)?;
    open(file, &sealed, &key::find(&head, file, key_file, Some(data_dir))?)
}

fn open(file: &Path, sealed: &[u8], key: &Key) -> Result<Backup, Failure> {
    Backup::open(sealed, key).map_err(|why| unusable(file, why.to_string()))
}

fn unusable(file: &Path, why: String) -> Failure {
    let name = file.display();
    Failure::new(format!("cannot read backup {name}"))
        .cause(why)
        .remedy(format!(
            "use another backup, or use the version of infrakit that created this backup; {NOTHING}"
        ))
        .exit(INVALID_FILE)
}

fn read_sealed(file: &Path) -> Result<(Head, Vec<u8>), Failure> {
    // The header is checked first, so that a large file of another kind is not read to its end.
    const MAX_HEADER: u64 = 1 << 20;
    let unreadable = |error: io::Error| unusable(file, error.to_string());
    let (mut opened, mut bytes) = (std::fs::File::open(file).map_err(unreadable)?, Vec::new());
    (&mut opened).take(MAX_HEADER).read_to_end(&mut bytes).map_err(unreadable)?;
    let head = Head::read(&bytes).map_err(|why| unusable(file, why.to_string()))?;
    opened.read_to_end(&mut bytes).map_err(unreadable)?;
    Ok((head, bytes))
}

pub(super) fn show(head: &Head, global: &Global) -> Result<u8, Failure> {
    let value = json!({
        "cluster": head.cluster.as_str(),
        "lineage": head.lineage,
        "index": head.last.index.0,
        "taken": rfc3339(head.at.0),
        "program": head.program,
        "featureLevel": head.level,
        "groups": head.groups,
        "managers": head.managers,
        "keyId": Some(&head.key_id).filter(|it| !it.is_empty()),
    });
    if !output::object(global.output, "Backup", value)? {
        let key = if head.key_id.is_empty() { String::new() } else { format!("; key {}", head.key_id) };
        output::line(&format!(
            "cluster {}, lineage {}, entry {}, {}: {} groups, {} managers{key}",
            head.cluster.short(),
            head.lineage,
            head.last.index,
            rfc3339(head.at.0),
            head.groups,
            head.managers.len()
        ))?;
    }
    Ok(0)
}
