//! Why a backup cannot be written or read.

use std::error::Error as StdError;
use std::io;
use std::path::{Path, PathBuf};

const BYTES_PER_GIB: f64 = (1 << 30) as f64;

/// The message says what has failed. [`Error::cause_text`] and [`Error::remedy`] complete it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the data of the backup")]
    Read(#[source] io::Error),
    #[error("the backup is not usable")]
    Unusable(#[from] Defect),
    #[error("cannot use {}", path.display())]
    Path { path: PathBuf, source: io::Error },
    #[error("cannot use {}", directory.display())]
    DiskFull { directory: PathBuf, min_free_bytes: u64 },
    #[error("cannot use the backup storage")]
    Bucket(#[source] spi::Error),
    #[error("Backups.Endpoint: {0}")]
    InvalidEndpoint(String),
    #[error("Backups has no To")]
    NoStorage,
    #[error("this build lacks the feature `{0}`")]
    MissingFeature(&'static str),
    /// The program or the server that supplies the data has failed.
    #[error("{what}")]
    Producer { what: &'static str, source: Box<dyn StdError + Send + Sync> },
    #[error("cannot read the new backup from the storage to verify it")]
    ReadBack(#[source] Box<Error>),
}

/// Why an archive is not usable.
#[derive(Debug, thiserror::Error)]
pub enum Defect {
    #[error("it is not a cluster's backup, or a later release has written it")]
    UnknownFormat,
    #[error("a later release has written it; use that release of `infrakit`")]
    UnknownPart,
    #[error("it is truncated")]
    Truncated,
    #[error("it is damaged")]
    Damaged,
    #[error("it needs the key {needed}, and yours is {given}")]
    WrongKey { needed: String, given: String },
    #[error(transparent)]
    State(raft::BadBackup),
}

impl Error {
    /// The cause, for people. It may be empty.
    pub fn cause_text(&self) -> String {
        match self {
            Self::DiskFull { min_free_bytes, .. } => {
                format!("less than {:.2} GiB is free there", *min_free_bytes as f64 / BYTES_PER_GIB)
            }
            // The client's own advice follows the semicolon, and is about the options of a plugin.
            Self::Bucket(error) => error.message.split("; ").next().unwrap_or_default().to_owned(),
            Self::ReadBack(error) => error.cause_text(),
            _ => self.source().map(ToString::to_string).unwrap_or_default(),
        }
    }

    /// What the operator can do. It may be empty.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::DiskFull { .. } => "free some space on that disk",
            Self::Bucket(_) => {
                "check that the bucket exists, that Backups.Endpoint and Backups.Region are correct, and that the access key may list, read, write and delete there; `infrakit cluster update-credentials` changes that key"
            }
            _ => "",
        }
    }
}

pub(crate) fn cannot_use(path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Path { path: path.to_owned(), source }
}
