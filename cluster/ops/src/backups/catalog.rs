//! Finds the backups of a cluster from the operator's machine: in its storage, or on its control-plane machines.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_backup::archive::Chunks;
use cluster_backup::local;
use cluster_backup::names::{self, BackupName};
use cluster_backup::store::{Store, output_of};
use futures_util::future::join_all;
use model::Description;
use model::objects::cluster::BackupLocation;
use template::shell_quote;

use crate::access::credentials::access_key;
use crate::access::ssh::{Remote, without_login_output};
use crate::failure::Failure;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

enum Place {
    Storage(Store),
    Machine { instance: String, remote: Remote },
}

#[derive(Default)]
pub struct Catalog {
    /// [Sorted](names::sort).
    pub names: Vec<BackupName>,
    places: Vec<Place>,
    /// For each backup, its index in `places`, and its path if that is a machine.
    files: BTreeMap<BackupName, (usize, String)>,
}

impl Catalog {
    /// `control_plane` is awaited only if the backups are on those machines.
    pub(crate) async fn read(
        file: &ClusterFile,
        control_plane: impl Future<Output = Result<Vec<Description>, Failure>>,
    ) -> Result<Self, Failure> {
        let spec = file.cluster.backups.as_ref().ok_or_else(|| {
            file.invalid("the cluster's file has `Backups: none`")
                .remedy("remove that field, or set Backups.To to the storage with the backups")
        })?;
        let mut directories = vec![local::DIRECTORY];
        match &spec.to {
            BackupLocation::Bucket { .. } => {
                return Self::of_storage(Store::open(spec, access_key)?, file).await;
            }
            // This machine shares the directory only with `docker`, or through a network file system.
            BackupLocation::Directory(path) => {
                if Path::new(path).exists() {
                    let shared = Self::of_storage(Store::Directory(path.into()), file).await?;
                    if !shared.names.is_empty() {
                        return Ok(shared);
                    }
                }
                directories.push(path);
            }
            BackupLocation::Machines => {}
        }
        Self::of_machines(file, &control_plane.await?, &directories).await
    }

    async fn of_storage(store: Store, file: &ClusterFile) -> Result<Self, Failure> {
        let names = store.list(&file.name).await?;
        let files = names.iter().map(|it| (it.clone(), (0, String::new()))).collect();
        Ok(Self { names, places: vec![Place::Storage(store)], files })
    }

    async fn of_machines(
        file: &ClusterFile,
        machines: &[Description],
        directories: &[&str],
    ) -> Result<Self, Failure> {
        let directories = Vec::from_iter(directories.iter().map(|it| shell_quote(it))).join(" ");
        let script = format!(
            r#"for it in {directories}; do [ ! -d "$it" ] || find "$it/" -maxdepth 1 -name '*.backup' || exit; done"#
        );
        let list = async |machine: &Description| {
            let remote = file.logins().remote(machine, None)?;
            let paths = remote.run(&script).await?;
            Ok::<_, Failure>((remote, paths))
        };
        let mut catalog = Self::default();
        let mut last_failure = None;
        for (machine, result) in machines.iter().zip(join_all(machines.iter().map(list)).await) {
            match result {
                Ok((remote, paths)) => catalog.add_machine(&file.name, machine, remote, &paths),
                Err(failure) => {
                    let why = &failure.cause;
                    console::warn(&format!(
                        "`{}` may have later backups, but cannot be listed: {why}",
                        machine.id
                    ));
                    last_failure = Some(failure);
                }
            }
        }
        if catalog.places.is_empty() {
            return Err(last_failure.unwrap_or_else(|| {
                Failure::new(format!("no control-plane machine of cluster `{}` exists, and only those had its backups", file.name))
                    .remedy("if you have a copy of a backup, pass its path to `cluster restore --from`; nothing was changed")
                    .exit(exit::NOT_FOUND)
            }));
        }
        catalog.names = catalog.files.keys().cloned().collect();
        names::sort(&mut catalog.names);
        Ok(catalog)
    }

    fn add_machine(&mut self, cluster: &str, machine: &Description, remote: Remote, paths: &str) {
        for path in paths.lines() {
            let name = path.rsplit('/').next().and_then(BackupName::parse);
            if let Some(name) = name.filter(|it| it.cluster == cluster) {
                self.files.insert(name, (self.places.len(), path.to_owned()));
            }
        }
        self.places.push(Place::Machine { instance: machine.id.to_string(), remote });
    }

    /// The instance that has one of [`Catalog::names`], unless that is in the storage.
    pub fn machine_of(&self, name: &BackupName) -> Option<&str> {
        match &self.places[self.files[name].0] {
            Place::Storage(_) => None,
            Place::Machine { instance, .. } => Some(instance),
        }
    }

    /// Reads one of [`Catalog::names`].
    pub(crate) fn open(&self, name: &BackupName) -> Result<Chunks<'_>, cluster_backup::Error> {
        let (place, path) = &self.files[name];
        match &self.places[*place] {
            Place::Storage(store) => Ok(store.read(name)),
            Place::Machine { remote, .. } => read_from_machine(remote, path),
        }
    }
}

pub(crate) fn read_from_machine(
    remote: &Remote,
    path: &str,
) -> Result<Chunks<'static>, cluster_backup::Error> {
    let mut command = remote.as_root(&format!("cat {}", shell_quote(path)));
    output_of(&mut command, "cannot download the backup from its machine").map(without_login_output)
}
