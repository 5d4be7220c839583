//! Finds the key of a backup, and exports the cluster's backup key.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use cluster_backup::managers::fetch_key;
use cluster_ops::access::backup_key::{directory, load};
use manager::backup::{KEY_COPY, KEY_FILE, save_key};
use raft::{Head, Key};

use crate::commands::client;
use crate::global::Global;
use crate::report::{self, Failure, INVALID_FILE};

fn saved(id: &str) -> Option<Key> {
    let files = std::fs::read_dir(directory().ok()?).ok()?.flatten().map(|it| it.path());
    let named = files.filter(|it| it.to_string_lossy().ends_with(&format!("-{id}.key")));
    named.filter_map(|it| load(&it).ok()).find(|it| it.id() == id)
}

/// The key of an existing backup: in the named file, or else in [`directory`] or in a manager's data directory. Releases before 0.6.0
/// have put it next to the backup.
pub(super) fn find(
    head: &Head,
    backup: &Path,
    named: Option<&Path>,
    data_dir: Option<&Path>,
) -> Result<Key, Failure> {
    if let Some(key) = saved(&head.key_id).filter(|_| named.is_none()) {
        return Ok(key);
    }
    let first = named.map_or_else(|| backup.with_file_name(KEY_FILE), Path::to_owned);
    let loaded = load(&first);
    let needed = &head.key_id;
    if needed.is_empty() || loaded.as_ref().is_ok_and(|it| it.id() == *needed) {
        return loaded;
    }
    let copy = data_dir.filter(|_| named.is_none()).and_then(|dir| load(&dir.join(KEY_COPY)).ok());
    copy.filter(|it| it.id() == *needed).ok_or_else(|| {
        let failure = Failure::new(format!("{} needs the backup key {needed}", backup.display())).remedy(
            "pass the file with that key to --key-file. To get the cluster's backup key, run `infrakit backup --export-key \
             KEY_FILE`, or copy cluster-backup.key from the data directory of a manager that takes backups; nothing was changed",
        );
        match loaded {
            Ok(other) => failure.cause(format!("{} contains a different key, {}", first.display(), other.id())).exit(INVALID_FILE),
            Err(error) if named.is_some() => failure.cause(error.cause),
            Err(error) => failure.cause(format!("this machine has not saved that key, and {}", error.cause)),
        }
    })
}

/// The key of the running cluster, if this backup is encrypted with it.
pub(super) async fn of_cluster_for(head: &Head, global: &Global) -> Option<Key> {
    let client = client(global).await.ok()?.with_deadline(Duration::from_secs(3));
    fetch_key(&client, false).await.ok().filter(|it| it.id() == head.key_id)
}

/// Writes the cluster's key to a file, and only then records that it was exported.
pub(super) async fn export(path: &Path, global: &Global) -> Result<Key, Failure> {
    let client = client(global).await?;
    let key = fetch_key(&client, false).await?;
    save_key(path, &key)
        .map_err(|error| Failure::new(format!("cannot write {}", path.display())).cause(error.to_string()))?;
    Ok(fetch_key(&client, true).await?)
}

/// The key for a backup that is about to be taken.
pub(super) async fn for_new_backup(
    backup: &Path,
    named: Option<&Path>,
    global: &Global,
) -> Result<Key, Failure> {
    if let Some(path) = named {
        return if path.exists() { load(path) } else { export(path, global).await };
    }
    // The user may hold a copy of only this key, so a backup with another one could not be restored.
    let beside = backup.with_file_name(KEY_FILE);
    if beside.exists() {
        report::warn(&format!(
            "{} opens the backups beside it; move it elsewhere, and pass --key-file",
            beside.display()
        ));
        return load(&beside);
    }
    let client = client(global).await?;
    let status = client.status().await?;
    // This does not count as an export, so `doctor` still asks for a copy. The home directory of a pipeline may not last.
    let key = fetch_key(&client, false).await?;
    let directory = directory()?;
    let path = directory.join(format!("{}-{}.key", model::ClusterId::new(&status.cluster).short(), key.id()));
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created.and_then(|()| save_key(&path, &key)).map_err(|error| {
        Failure::new(format!("cannot save the backup key in {}", directory.display()))
            .cause(error.to_string())
            .remedy("name another place with --key-file; nothing was changed")
    })?;
    report::note(&format!("a restore needs the key in {}; keep a copy away from the backup", path.display()));
    Ok(key)
}
