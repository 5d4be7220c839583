//! Where backups are stored: a directory, or a bucket. A backup gets its name only when it is complete.

use std::io::Write;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use model::failpoints::{Protection, is_left_out};
use model::objects::cluster::{BackupLocation, Backups};
use raft::Key;
use spi::AtomicFile;
use tokio::process::Command;

use crate::archive::{Chunks, Sealed, chunks_of};
use crate::error::{Error, cannot_use};
use crate::names::{self, BackupName};

const MAX_ERROR_BYTES: usize = 500;
/// The directory may share its disk with etcd, which must never find it full.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// The ID and the secret of an access key.
pub type AccessKey = [String; 2];

pub enum Store {
    Directory(PathBuf),
    /// The bucket, and the prefix of its keys.
    #[cfg(feature = "s3")]
    Bucket(Box<bucket::Bucket>, String),
}

pub fn read_file(path: PathBuf) -> Chunks<'static> {
    async move { tokio::fs::File::open(&path).await.map(chunks_of).map_err(cannot_use(&path)) }
        .try_flatten_stream()
        .boxed_local()
}

/// The output of a command, which ends with an error unless the command succeeds.
pub fn output_of(command: &mut Command, what: &'static str) -> Result<Chunks<'static>, Error> {
    let failed = move |source: Box<dyn std::error::Error + Send + Sync>| Error::Producer { what, source };
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failed(error.into()))?;
    let data = chunks_of(child.stdout.take().expect("the output is piped"));
    let end = async move {
        let output = child.wait_with_output().await.map_err(|error| failed(error.into()))?;
        match output.status.success() {
            true => Ok(Vec::new()),
            false => Err(failed(kit::process::tail(&output.stderr, MAX_ERROR_BYTES).into())),
        }
    };
    Ok(data.chain(stream::once(end)).boxed_local())
}

/// Writes the whole file, or nothing. The directory is not created, because a missing directory may be a file system that is not mounted.
pub async fn write_file(path: &Path, mut chunks: Chunks<'_>, min_free_bytes: u64) -> Result<(), Error> {
    let directory = path.with_file_name("");
    let failed = &cannot_use(&directory);
    let new = AtomicFile::create(path, 0o600).map_err(failed)?;
    // The service runs as root, and the directory's owner has to restore. A network file system may refuse this.
    _ = directory.metadata().and_then(|it| fchown(new.file(), Some(it.uid()), None));
    while let Some(chunk) = chunks.try_next().await? {
        if let Ok(disk) = rustix::fs::fstatvfs(new.file())
            && disk.f_blocks > 0
            && disk.f_bavail.saturating_mul(disk.f_frsize) < min_free_bytes
        {
            return Err(Error::DiskFull { directory: directory.clone(), min_free_bytes });
        }
        new.file().write_all(&chunk).map_err(failed)?;
    }
    new.commit().map_err(failed)
}

fn files_in(directory: &Path) -> Result<Vec<String>, Error> {
    let entries = std::fs::read_dir(directory).map_err(cannot_use(directory))?;
    entries
        .map(|entry| Ok(entry.map_err(cannot_use(directory))?.file_name().to_string_lossy().into_owned()))
        .collect()
}

impl Store {
    #[cfg_attr(not(feature = "s3"), allow(unused_variables))]
    pub fn open<E: From<Error>>(
        spec: &Backups,
        access_key: impl FnOnce() -> Result<AccessKey, E>,
    ) -> Result<Self, E> {
        match &spec.to {
            BackupLocation::Directory(path) => Ok(Self::Directory(path.into())),
            BackupLocation::Machines => Err(Error::NoStorage.into()),
            #[cfg(feature = "s3")]
            BackupLocation::Bucket { name, prefix } => {
                let bucket =
                    bucket::Bucket::with_keys(name, spec.endpoint.as_deref(), &spec.region, &access_key()?);
                Ok(Self::Bucket(Box::new(bucket.map_err(Error::InvalidEndpoint)?), prefix.clone()))
            }
            #[cfg(not(feature = "s3"))]
            BackupLocation::Bucket { .. } => Err(Error::MissingFeature("s3").into()),
        }
    }

    /// The backups of every cluster with this name, [sorted](names::sort).
    pub async fn list(&self, cluster: &str) -> Result<Vec<BackupName>, Error> {
        let names = match self {
            Self::Directory(path) => files_in(path)?,
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                let keys = bucket.keys(&format!("{prefix}{cluster}-")).await.map_err(Error::Bucket)?;
                keys.iter().filter_map(|it| it.strip_prefix(prefix)).map(str::to_owned).collect()
            }
        };
        let parsed = names.iter().filter_map(|text| BackupName::parse(text));
        let mut all = Vec::from_iter(parsed.filter(|name| name.cluster == cluster));
        names::sort(&mut all);
        Ok(all)
    }

    pub fn read(&self, name: &BackupName) -> Chunks<'_> {
        match self {
            Self::Directory(path) => read_file(path.join(name.to_string())),
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                bucket.download(format!("{prefix}{name}")).map_err(Error::Bucket).boxed_local()
            }
        }
    }

    pub(crate) async fn write(&self, name: &BackupName, chunks: Chunks<'_>) -> Result<(), Error> {
        match self {
            Self::Directory(path) => write_file(&path.join(name.to_string()), chunks, MIN_FREE_BYTES).await,
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                let mut source_error = None;
                let chunks =
                    chunks.map_err(|error| spi::Error::internal(source_error.insert(error).to_string()));
                let result = bucket.upload_stream(&format!("{prefix}{name}"), chunks).await;
                result.map_err(|error| source_error.unwrap_or(Error::Bucket(error)))
            }
        }
    }

    pub(crate) async fn remove(&self, name: &BackupName) -> Result<(), Error> {
        match self {
            Self::Directory(path) => {
                std::fs::remove_file(path.join(name.to_string())).map_err(cannot_use(path))
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket, prefix) => {
                bucket.delete(&format!("{prefix}{name}")).await.map_err(Error::Bucket)
            }
        }
    }

    /// Removes every backup of a cluster, finished or not.
    pub async fn remove_all(&self, cluster: &str) -> Result<(), Error> {
        for name in self.list(cluster).await? {
            self.remove(&name).await?;
        }
        self.remove_unfinished(|it| it.cluster == cluster).await
    }

    /// Removes the partial files or uploads of interrupted backups.
    pub(crate) async fn remove_unfinished(&self, selects: impl Fn(&BackupName) -> bool) -> Result<(), Error> {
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
                .map_err(Error::Bucket),
        }
    }
}

/// A backup that is stored and verified.
pub struct Saved {
    pub bytes: u64,
    /// Why earlier backups remain. The access key may lack the right to delete, so that a compromised cluster cannot remove its backups.
    pub clean_up_error: Option<Error>,
}

/// Writes a backup, reads it back, and only then removes earlier ones.
pub async fn save(
    store: &Store,
    spec: &Backups,
    name: &BackupName,
    key: &Key,
    sealed: Chunks<'_>,
) -> Result<Saved, Error> {
    let mut bytes = 0;
    store.write(name, sealed.inspect_ok(|chunk| bytes += chunk.len() as u64).boxed_local()).await?;
    if let Err(error) = async { Sealed::read(store.read(name)).await?.verify(key).await }.await
        && !is_left_out(Protection::BackupReadBack)
    {
        let _ = store.remove(name).await;
        return Err(Error::ReadBack(Box::new(error)));
    }
    let clean_up = async {
        for expired in name.supersedes(&store.list(&name.cluster).await?, spec.keep, spec.keep_days) {
            store.remove(expired).await?;
        }
        store.remove_unfinished(|it| it.precedes(name)).await
    };
    Ok(Saved { bytes, clean_up_error: clean_up.await.err() })
}
