//! The verified copy of a backup that a restore works from. The storage may depend on the machines that the restore destroys.

use std::collections::BTreeMap;
use std::future::ready;
use std::path::{Path, PathBuf};

use cluster_backup::archive::{Chunks, Sealed};
use cluster_backup::history::{self, Site};
use cluster_backup::names::BackupName;
use cluster_backup::store::{read_file, write_file};
use futures_util::{StreamExt, TryStreamExt};
use model::{ClusterId, tags};
use raft::{Backup, Key};

use super::catalog::Catalog;
use crate::access::credentials::key_path;
use crate::access::ssh::Input;
use crate::access::{backup_key, home};
use crate::failure::Failure;
use crate::managers::contexts;
use crate::provider::account::Asset;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

pub(crate) struct LocalBackup {
    /// Its name in the storage, or the absolute path of the operator's own copy.
    pub(crate) name: String,
    /// With the backup history that the restored cluster writes to.
    pub(crate) managers: Backup,
    pub(crate) snapshot_bytes: u64,
    path: PathBuf,
    key: Key,
}

fn downloads(cluster: &str) -> Result<PathBuf, Failure> {
    Ok(home::directory(cluster)?.with_extension("downloads"))
}

/// Saves a backup that would be lost with its control-plane machine. `cluster delete` leaves the copy, as it does the key.
pub(crate) async fn keep_copy(name: &str, chunks: Chunks<'_>) -> Result<PathBuf, Failure> {
    let directory = contexts::config_dir()?.join("backup-copies");
    home::create_directory(&directory)?;
    let path = directory.join(name);
    write_file(&path, chunks, 0).await?;
    Ok(path)
}

async fn catalog_of(file: &ClusterFile, assets: &[Asset]) -> Result<Catalog, Failure> {
    let control_plane = assets.iter().filter(|it| it.tag(tags::GROUP) == file.control_plane());
    Catalog::read(file, ready(Ok(control_plane.map(|it| it.instance.clone()).collect()))).await
}

fn site_of(assets: &[Asset], cluster: &ClusterId) -> Site {
    let own = assets.iter().filter(|it| it.owner() == cluster.as_str());
    own.filter_map(|it| tags::lineage_of(it.tag(tags::INTENT))).collect()
}

fn key_for(cluster: &str, key_id: &str, given: Option<&Key>) -> Result<Key, Failure> {
    match given {
        Some(key) => Ok(key.clone()),
        None => backup_key::load(&key_path(cluster, key_id)?),
    }
}

fn see_list(file: &ClusterFile) -> String {
    format!("see `infrakit cluster backups {}`; nothing was changed", file.argument())
}

/// The latest backup of the cluster that this account has, or of the only one that there is.
async fn latest<'a>(
    file: &ClusterFile,
    catalog: &'a Catalog,
    key: Option<&Key>,
    assets: &[Asset],
) -> Result<Option<&'a BackupName>, Failure> {
    let all = &catalog.names;
    let Some(last) = all.last() else { return Ok(None) };
    let clusters = BTreeMap::from_iter(all.iter().map(|it| (it.key_id.clone(), it)));
    let mut key_id = last.key_id.clone();
    // The latest may be that of an empty cluster, which was created by mistake after the loss.
    if clusters.len() > 1 {
        let Some(key) = key else {
            return Err(Failure::usage(format!(
                "the storage has backups of several clusters named `{}`",
                file.name
            ))
            .remedy(format!("choose with --from or --key-file; {}", see_list(file))));
        };
        for (id, latest) in clusters {
            // A name has the ID of its cluster's first key.
            let header = async { Sealed::read(catalog.open(latest)?).await };
            if id == key.id() || header.await.is_ok_and(|it| it.key_id() == key.id()) {
                key_id = id;
            }
        }
    }
    let of_key = all.iter().filter(|it| it.key_id == key_id);
    let heads = BTreeMap::from_iter(of_key.map(|it| (&it.history, it)));
    if heads.len() <= 1 {
        // With a wrong key, the verification names the right one.
        return Ok(heads.into_values().next());
    }
    let mut candidates = Vec::new();
    for head in heads.values() {
        let read_state = async {
            let sealed = Sealed::read(catalog.open(head)?).await?;
            let key = key_for(&file.name, &sealed.key_id(), key)?;
            Ok::<_, Failure>(sealed.state(&key).await?)
        };
        match read_state.await {
            Ok(it) if history::has_run_at(&it.state, &site_of(assets, &it.head.cluster)) => {
                candidates.push(*head)
            }
            Ok(_) => {}
            // It may be this account's, and is refused if it is chosen.
            Err(_) => candidates.push(*head),
        }
    }
    if let [only] = candidates[..] {
        console::note(&format!(
            "of {} histories of backups, this account's is `{}`",
            heads.len(),
            only.history
        ));
        return Ok(Some(only));
    }
    let choices = Vec::from_iter(heads.values().map(ToString::to_string)).join("\n");
    Err(Failure::usage(format!(
        "cluster `{}` was restored before, and its backups have several histories",
        file.name
    ))
    .cause(format!("the latest backups of these histories are\n{choices}"))
    .remedy(format!("choose with --from; {}", see_list(file))))
}

/// Returns the backup's name, and the names of all backups.
async fn download(
    file: &ClusterFile,
    wanted: Option<&str>,
    key: Option<&Key>,
    assets: &[Asset],
) -> Result<(String, Vec<BackupName>), Failure> {
    let catalog = catalog_of(file, assets).await?;
    let chosen = match wanted {
        Some(name) => catalog.names.iter().find(|it| it.to_string() == name),
        None => latest(file, &catalog, key, assets).await?,
    };
    let what = wanted.map_or(format!("of cluster `{}`", file.name), |it| format!("`{it}`"));
    let name = chosen.ok_or_else(|| {
        Failure::new(format!("the storage has no backup {what}")).remedy(see_list(file)).exit(exit::NOT_FOUND)
    })?;
    let source = catalog.machine_of(name).map(|it| format!(" from `{it}`")).unwrap_or_default();
    console::note(&format!("downloading {name}{source}"));
    let directory = downloads(&file.name)?;
    home::create_directory(&directory)?;
    let path = directory.join(name.to_string());
    write_file(&path, catalog.open(name)?, 0).await?;
    if catalog.machine_of(name).is_some() {
        let copy = keep_copy(&name.to_string(), read_file(path)).await?;
        console::note(&format!("a copy stays in {}, which --from accepts", copy.display()));
        // A broken control plane takes no last backup, so only this one could undo the restore.
        if let Some(newest) = catalog.names.last().filter(|it| *it != name) {
            let copy = keep_copy(&newest.to_string(), catalog.open(newest)?).await?;
            console::note(&format!("a copy of the latest backup stays in {}", copy.display()));
        }
    }
    Ok((name.to_string(), catalog.names.clone()))
}

impl LocalBackup {
    /// `wanted` is a name or a path. Without it, this takes the latest backup, and never an earlier one in place of a damaged one.
    /// `assets` is what the provider lists of the cluster.
    pub(crate) async fn fetch(
        file: &ClusterFile,
        wanted: Option<&str>,
        key_file: Option<&Path>,
        assets: &[Asset],
    ) -> Result<Self, Failure> {
        let key = key_file.map(backup_key::load).transpose()?;
        // A retired machine keeps its local backups, and the restored cluster's must outrank them.
        let on_machines = async || match file.cluster.backup_storage() {
            Some(_) => Vec::new(),
            None => Box::pin(catalog_of(file, assets)).await.map(|it| it.names).unwrap_or_default(),
        };
        let (name, stored) = match wanted {
            Some(it) if it.contains('/') || Path::new(it).is_file() => {
                let path = std::path::absolute(it).map_err(home::cannot_use(Path::new(it)))?;
                (path.display().to_string(), on_machines().await)
            }
            Some(it) if downloads(&file.name)?.join(it).is_file() => (it.to_owned(), on_machines().await),
            _ => Box::pin(download(file, wanted, key.as_ref(), assets)).await?,
        };
        let path = downloads(&file.name)?.join(&name);
        let refused = |error: cluster_backup::Error| {
            Failure { what: format!("cannot restore {name}"), ..error.into() }.remedy(
                "choose another backup with --from, or another key with --key-file; nothing was changed",
            )
        };
        let sealed = Sealed::read(read_file(path.clone())).await.map_err(refused)?;
        let key = key_for(&file.name, &sealed.key_id(), key.as_ref())?;
        let (mut managers, snapshot_bytes) = sealed.verify(&key).await.map_err(refused)?;
        let site = site_of(assets, &managers.head.cluster);
        if history::prepare_restore(&mut managers, &site, &stored) {
            console::note(
                "nothing of the backup's cluster is in this account, so the restored cluster begins a new history of backups, and leaves the earlier ones alone",
            );
        }
        Ok(Self { name, managers, snapshot_bytes, path, key })
    }

    pub(crate) async fn snapshot(&self) -> Result<Input<'static>, Failure> {
        Ok(Sealed::read(read_file(self.path.clone())).await?.snapshot(&self.key).err_into().boxed_local())
    }

    /// Removes what was downloaded.
    pub(crate) fn remove(cluster: &str) -> Result<(), Failure> {
        home::remove_directory(&downloads(cluster)?)
    }
}
