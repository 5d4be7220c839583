//! Finds the key of a backup, and exports the cluster's backup key.

use std::path::Path;
use std::time::Duration;

use api::{Code, proto as pb};
use manager::backup::{KEY_COPY, KEY_FILE, key, save_key};
use raft::{Head, Key};

use crate::commands::client;
use crate::global::Global;
use crate::report::{self, Failure, INVALID_FILE};

pub(crate) fn load(path: &Path, may_create: bool) -> Result<Key, Failure> {
    key(path, may_create).map_err(|error| {
        Failure::new("cannot load the backup key")
            .cause(error.to_string())
            .remedy("pass the key file with --key-file, and give it mode 600; nothing was changed")
    })
}

/// The key of an existing backup: in the named file, or else next to the backup or in a manager's data directory.
pub(super) fn find(
    head: &Head,
    backup: &Path,
    named: Option<&Path>,
    data_dir: Option<&Path>,
) -> Result<Key, Failure> {
    let first = named.map_or_else(|| backup.with_file_name(KEY_FILE), Path::to_owned);
    let loaded = load(&first, false);
    let needed = &head.key_id;
    if needed.is_empty() || loaded.as_ref().is_ok_and(|it| it.id() == *needed) {
        return loaded;
    }
    let copy = data_dir.filter(|_| named.is_none()).and_then(|dir| load(&dir.join(KEY_COPY), false).ok());
    copy.filter(|it| it.id() == *needed).ok_or_else(|| {
        let failure = Failure::new(format!("{} needs the backup key {needed}", backup.display())).remedy(
            "pass the file with that key to --key-file. To get the cluster's backup key, run `infrakit backup --export-key \
             KEY_FILE`, or copy cluster-backup.key from the data directory of a manager that takes backups; nothing was changed",
        );
        match loaded {
            Ok(other) => failure.cause(format!("{} contains a different key, {}", first.display(), other.id())).exit(INVALID_FILE),
            Err(error) => failure.cause(error.cause),
        }
    })
}

/// The key of the running cluster, if this backup is encrypted with it.
pub(super) async fn of_cluster_for(head: &Head, global: &Global) -> Option<Key> {
    let client = client(global).await.ok()?.with_deadline(Duration::from_secs(3));
    fetch(&client, false).await.ok().filter(|it| it.id() == head.key_id)
}

pub(crate) async fn fetch(client: &api::Client, exported: bool) -> Result<Key, api::Error> {
    let reply =
        client.call(async |c| c.cluster().backup_key(pb::BackupKeyRequest { exported }).await).await?;
    let bytes = reply
        .key
        .try_into()
        .map_err(|_| api::Error::new(Code::Internal, "the managers sent a backup key of the wrong length"))?;
    Ok(Key::new(bytes))
}

/// Writes the cluster's key to a file, and only then records that it was exported.
pub(super) async fn export(path: &Path, global: &Global) -> Result<Key, Failure> {
    let client = client(global).await?;
    let key = fetch(&client, false).await?;
    save_key(path, &key)
        .map_err(|error| Failure::new(format!("cannot write {}", path.display())).cause(error.to_string()))?;
    Ok(fetch(&client, true).await?)
}

/// The key for a backup that is about to be taken.
pub(super) async fn for_new_backup(
    backup: &Path,
    named: Option<&Path>,
    global: &Global,
) -> Result<Key, Failure> {
    match named {
        Some(path) if path.exists() => load(path, false),
        Some(path) if client(global).await?.status().await?.level >= 3 => export(path, global).await,
        Some(path) => load(path, true),
        // Scripts rely on this default. The key is not the cluster's, which would open all other backups too.
        None => {
            let beside = backup.with_file_name(KEY_FILE);
            let key = load(&beside, true)?;
            report::note(&format!(
                "the key is next to the backup, in {}; use --key-file to store it elsewhere",
                beside.display()
            ));
            Ok(key)
        }
    }
}
