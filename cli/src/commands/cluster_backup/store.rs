//! Where backups are stored: a directory, or a bucket. A backup gets its name only when it is complete.

use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use model::objects::cluster::{BackupLocation, Backups};
use spi::AtomicFile;
use tokio::process::Command;

use super::archive::{Chunks, chunks_of};
use super::names::{self, BackupName};
use crate::commands::cluster_access::home::cannot_use;
use crate::report::Failure;

const MAX_ERROR_BYTES: usize = 500;
/// The directory may share its disk with etcd, which must never find it full.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// The ID and the secret of an access key.
pub(crate) type AccessKey = [String; 2];

pub(crate) enum Store {
    Directory(PathBuf),
    /// With the prefix of the keys.
    #[cfg(feature = "s3")]
    Bucket(Box<bucket::Bucket>, String),
}

/// The client's own advice is about the options of a plugin.
#[cfg(feature = "s3")]
fn refused(error: spi::Error) -> Failure {
    let cause = error.message.split("; ").next().unwrap_or_default();
    Failure::new("cannot use the backup storage").cause(cause).remedy(
        "check that the bucket exists, that Backups.Endpoint and Backups.Region are correct, and that the access key may list, read, write and delete there; `infrakit cluster update-credentials` changes that key",
    )
}

pub(crate) fn read_file(path: PathBuf) -> Chunks<'static> {
    async move { tokio::fs::File::open(&path).await.map(chunks_of).map_err(cannot_use(&path)) }
        .try_flatten_stream()
        .boxed_local()
}

/// The output of a command, which ends with an error unless the command succeeds.
pub(crate) fn output_of(command: &mut Command, what: &'static str) -> Result<Chunks<'static>, Failure> {
    let failed = move |why: String| Failure::new(what).cause(why);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|it| failed(it.to_string()))?;
    let data = chunks_of(child.stdout.take().expect("the output is piped"));
    let end = async move {
        let output = child.wait_with_output().await.map_err(|it| failed(it.to_string()))?;
        match output.status.success() {
            true => Ok(Vec::new()),
            false => Err(failed(kit::process::tail(&output.stderr, MAX_ERROR_BYTES))),
        }
    };
    Ok(data.chain(stream::once(end)).boxed_local())
}

/// Writes all of it, or nothing. The directory is not created, because a missing one may be a file system that is not mounted.
pub(crate) async fn write_file(
    path: &Path,
    mut chunks: Chunks<'_>,
    min_free_bytes: u64,
) -> Result<(), Failure> {
    let directory = path.with_file_name("");
    let failed = &cannot_use(&directory);
    let new = AtomicFile::create(path, 0o600).map_err(failed)?;
    // The service runs as root, and the directory's owner has to restore. A network file system may refuse this.
    _ = directory.metadata().and_then(|it| fchown(new.file(), Some(it.uid()), None));
    while let Some(chunk) = chunks.try_next().await? {
        if rustix::fs::fstatvfs(new.file())
            .is_ok_and(|it| it.f_blocks > 0 && it.f_bavail.saturating_mul(it.f_frsize) < min_free_bytes)
        {
            let why = format!("less than {} is free there", indicatif::HumanBytes(min_free_bytes));
            return Err(failed(io::Error::other(why)).remedy("free some space on that disk"));
        }
        new.file().write_all(&chunk).map_err(failed)?;
    }
    new.commit().map_err(failed)
}

fn files_in(directory: &Path) -> Result<Vec<String>, Failure> {
    let entries = std::fs::read_dir(directory).map_err(cannot_use(directory))?;
    entries
        .map(|it| Ok(it.map_err(cannot_use(directory))?.file_name().to_string_lossy().into_owned()))
        .collect()
}

impl Store {
    #[cfg_attr(not(feature = "s3"), allow(unused_variables))]
    pub(crate) fn open(
        spec: &Backups,
        access_key: impl FnOnce() -> Result<AccessKey, Failure>,
    ) -> Result<Self, Failure> {
        match &spec.to {
            BackupLocation::Directory(path) => Ok(Self::Directory(path.into())),
            BackupLocation::Machines => Err(Failure::new("Backups has no To")),
            #[cfg(feature = "s3")]
            BackupLocation::Bucket { name, prefix } => {
                let bucket =
                    bucket::Bucket::with_keys(name, spec.endpoint.as_deref(), &spec.region, &access_key()?);
                let invalid =
                    |why| Failure::new(format!("Backups.Endpoint: {why}")).exit(crate::report::INVALID_FILE);
                Ok(Self::Bucket(Box::new(bucket.map_err(invalid)?), prefix.clone()))
            }
            #[cfg(not(feature = "s3"))]
            BackupLocation::Bucket { .. } => Err(Failure::new("this build lacks the feature `s3`")),
        }
    }

    /// The backups of every cluster with this name, [sorted](names::sort).
    pub(crate) async fn list(&self, cluster: &str) -> Result<Vec<BackupName>, Failure> {
        let names = match self {
            Self::Directory(path) => files_in(path)?,
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                let keys = bucket.keys(&format!("{prefix}{cluster}-")).await.map_err(refused)?;
                keys.iter().filter_map(|it| it.strip_prefix(prefix)).map(str::to_owned).collect()
            }
        };
        let mut all = Vec::from_iter(
            names.iter().filter_map(|it| BackupName::parse(it)).filter(|it| it.cluster == cluster),
        );
        names::sort(&mut all);
        Ok(all)
    }

    pub(crate) fn read(&self, name: &BackupName) -> Chunks<'_> {
        match self {
            Self::Directory(path) => read_file(path.join(name.to_string())),
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                bucket.download(format!("{prefix}{name}")).map_err(refused).boxed_local()
            }
        }
    }

    pub(super) async fn write(&self, name: &BackupName, chunks: Chunks<'_>) -> Result<(), Failure> {
        match self {
            Self::Directory(path) => write_file(&path.join(name.to_string()), chunks, MIN_FREE_BYTES).await,
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                let mut of_source = None;
                let chunks = chunks.map_err(|it| spi::Error::internal(of_source.insert(it).what.clone()));
                let result = bucket.upload_stream(&format!("{prefix}{name}"), chunks).await;
                result.map_err(|it| of_source.unwrap_or_else(|| refused(it)))
            }
        }
    }

    pub(super) async fn remove(&self, name: &BackupName) -> Result<(), Failure> {
        match self {
            Self::Directory(path) => {
                std::fs::remove_file(path.join(name.to_string())).map_err(cannot_use(path))
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => bucket.delete(&format!("{prefix}{name}")).await.map_err(refused),
        }
    }

    /// Removes every backup of a cluster, finished or not.
    pub(crate) async fn remove_all(&self, cluster: &str) -> Result<(), Failure> {
        for name in self.list(cluster).await? {
            self.remove(&name).await?;
        }
        self.remove_unfinished(|it| it.cluster == cluster).await
    }

    /// Removes what interrupted backups have left.
    pub(super) async fn remove_unfinished(
        &self,
        selects: impl Fn(&BackupName) -> bool,
    ) -> Result<(), Failure> {
        let is_selected =
            |name: Option<&str>| name.and_then(BackupName::parse).is_some_and(|it| selects(&it));
        match self {
            Self::Directory(path) => {
                AtomicFile::remove_unfinished(path, |name| is_selected(Some(name))).map_err(cannot_use(path))
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => bucket
                .abort_uploads(prefix, |key| is_selected(key.strip_prefix(prefix)))
                .await
                .map_err(refused),
        }
    }
}
