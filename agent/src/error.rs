//! Why a boot, a step of the agent or a backup has failed.

use std::error::Error as StdError;
use std::io;
use std::path::{Path, PathBuf};

/// The message says what has failed. [`Error::cause_text`] and [`Error::remedy`] complete it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Managers(#[from] api::Error),
    #[error(transparent)]
    Backup(#[from] cluster_backup::Error),
    #[error("cannot use {}", path.display())]
    Path { path: PathBuf, source: io::Error },
    #[error("the boot token is not valid")]
    InvalidToken(#[source] Box<dyn StdError + Send + Sync>),
    #[error("the boot data in --state-dir is damaged")]
    DamagedBootData(#[source] serde_json::Error),
    #[error("the boot step `{step}` failed")]
    StepFailed { step: String, log: PathBuf },
    #[error("the agent's data is damaged, or comes from a later release")]
    DamagedAgentData(#[source] serde_json::Error),
    #[error("cannot start the service infrakit-agent")]
    AgentNotStarted(#[source] io::Error),
    #[error("a former leader has sent an outdated assignment")]
    OutdatedAssignment,
    #[error("the managers have not sent the settings of the cluster's network")]
    NoNetwork,
    #[error("the agent cannot apply `{step}`")]
    CannotApply { step: String, source: io::Error },
    #[error("the manager does not work with the new program; {}", if *.is_rolled_back { "the old program runs again" } else { "the old program does not start either" })]
    UpgradeFailed { is_rolled_back: bool, source: io::Error },
    #[error(transparent)]
    InvalidState(raft::BadBackup),
    #[error("no cluster is applied")]
    NoCluster,
    #[error("the cluster has `Backups: none`")]
    BackupsDisabled,
    #[error("the secret `{0}` does not exist")]
    MissingSecret(String),
}

impl Error {
    /// The cause, for people. It may be empty.
    pub fn cause_text(&self) -> String {
        match self {
            Self::Backup(error) => error.cause_text(),
            _ => self.source().map(ToString::to_string).unwrap_or_default(),
        }
    }

    pub(crate) fn with_cause(&self) -> String {
        match self.cause_text().as_str() {
            "" => self.to_string(),
            cause => format!("{self}: {cause}"),
        }
    }

    /// Writes the error to the journal, and returns its text.
    pub(crate) fn warn(&self) -> String {
        let text = self.with_cause();
        crate::console::warn(&text);
        text
    }

    /// What the operator can do. It may be empty.
    pub fn remedy(&self) -> String {
        match self {
            Self::Managers(error) => error.remedy.clone(),
            Self::Backup(error) => error.remedy().to_owned(),
            Self::StepFailed { log, .. } => format!("see {}", log.display()),
            _ => String::new(),
        }
    }
}

pub(crate) fn cannot_use(path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Path { path: path.to_owned(), source }
}
