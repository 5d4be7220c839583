//! The verified copy of a backup that a restore works from. The storage may depend on the machines that the restore destroys.

use std::path::{Path, PathBuf};

use raft::{Backup, Key};

use super::backups::store_of;
use crate::commands::backup::key;
use crate::commands::cluster_access::home;
use crate::commands::cluster_backup::archive::{Chunks, Sealed};
use crate::commands::cluster_backup::credentials::key_path;
use crate::commands::cluster_backup::store::{read_file, write_file};
use crate::commands::cluster_spec::file::ClusterFile;
use crate::report::{self, Failure};

pub(super) struct LocalBackup {
    /// Its name in the storage, or the absolute path of the operator's own copy.
    pub(super) name: String,
    pub(super) managers: Backup,
    pub(super) snapshot_bytes: u64,
    path: PathBuf,
    key: Key,
}

fn downloads(cluster: &str) -> Result<PathBuf, Failure> {
    Ok(home::directory(cluster)?.with_extension("downloads"))
}

/// Returns the backup's name.
async fn download(file: &ClusterFile, wanted: Option<&str>, key: Option<&Key>) -> Result<String, Failure> {
    let store = store_of(file)?;
    let all = store.list(&file.name).await?;
    let see = format!("see `infrakit cluster backups {}`; nothing was changed", file.path);
    let chosen = match (wanted, key) {
        (Some(name), _) => all.iter().find(|it| it.to_string() == name),
        (None, Some(key)) => all.iter().rfind(|it| it.key_id == key.id()).or(all.last()),
        // The latest may be that of an empty cluster, which was created by mistake after the loss.
        (None, None) if all.iter().any(|it| it.key_id != all[0].key_id) => {
            return Err(Failure::usage(format!(
                "the storage has backups of several clusters named `{}`",
                file.name
            ))
            .remedy(format!("choose with --from or --key-file; {see}")));
        }
        (None, None) => all.last(),
    };
    let what = wanted.map_or(format!("of cluster `{}`", file.name), |it| format!("`{it}`"));
    let name = chosen.ok_or_else(|| {
        Failure::new(format!("the storage has no backup {what}")).remedy(see).exit(report::NOT_FOUND)
    })?;
    report::note(&format!("downloading {name}"));
    home::create_directory(&downloads(&file.name)?)?;
    write_file(&downloads(&file.name)?.join(name.to_string()), store.read(name)).await?;
    Ok(name.to_string())
}

impl LocalBackup {
    /// `wanted` is a name or a path. Without it, this takes the latest backup, and never an earlier one in place of a damaged one.
    pub(super) async fn fetch(
        file: &ClusterFile,
        wanted: Option<&str>,
        key_file: Option<&Path>,
    ) -> Result<Self, Failure> {
        let key = key_file.map(|it| key::load(it, false)).transpose()?;
        let name = match wanted {
            Some(it) if it.contains('/') || Path::new(it).is_file() => {
                std::path::absolute(it).map_err(home::cannot_use(Path::new(it)))?.display().to_string()
            }
            Some(it) if downloads(&file.name)?.join(it).is_file() => it.to_owned(),
            _ => download(file, wanted, key.as_ref()).await?,
        };
        let path = downloads(&file.name)?.join(&name);
        let refused = |it: Failure| {
            Failure { what: format!("cannot restore {name}"), ..it }.remedy(
                "choose another backup with --from, or another key with --key-file; nothing was changed",
            )
        };
        let sealed = Sealed::read(read_file(path.clone())).await.map_err(refused)?;
        let key = match key {
            Some(key) => key,
            None => key::load(&key_path(&file.name, &sealed.key_id())?, false)?,
        };
        let (managers, snapshot_bytes) = sealed.verify(&key).await.map_err(refused)?;
        Ok(Self { name, managers, snapshot_bytes, path, key })
    }

    pub(super) async fn snapshot(&self) -> Result<Chunks<'static>, Failure> {
        Ok(Sealed::read(read_file(self.path.clone())).await?.snapshot(&self.key))
    }

    /// Removes what was downloaded.
    pub(super) fn remove(cluster: &str) -> Result<(), Failure> {
        home::remove_directory(&downloads(cluster)?)
    }
}
