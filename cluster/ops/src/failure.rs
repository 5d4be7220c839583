//! Why a command has failed, and what the user can do about it.

use api::Code;
use kit::escape;

use crate::exit::{CONFLICT, FAILED, FORBIDDEN, INVALID_FILE, NOT_FOUND, REFUSED, UNREACHABLE, USAGE};

/// A failure as it is printed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub exit: u8,
    /// The stable error number, if it has one.
    pub number: Option<u32>,
    pub what: String,
    pub cause: String,
    pub remedy: String,
}

impl Failure {
    pub fn new(what: impl Into<String>) -> Self {
        Self { exit: FAILED, number: None, what: what.into(), cause: String::new(), remedy: String::new() }
    }

    pub fn usage(what: impl Into<String>) -> Self {
        Self { exit: USAGE, ..Self::new(what) }
    }

    #[must_use]
    pub fn exit(self, exit: u8) -> Self {
        Self { exit, ..self }
    }

    #[must_use]
    pub fn cause(self, cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), ..self }
    }

    #[must_use]
    pub fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: remedy.into(), ..self }
    }
}

impl From<api::Error> for Failure {
    fn from(error: api::Error) -> Self {
        let exit = match error.code {
            Code::Invalid | Code::PluginRefused => INVALID_FILE,
            Code::NotFound | Code::PluginUnavailable => NOT_FOUND,
            Code::Conflict => CONFLICT,
            Code::Guarded => REFUSED,
            Code::Forbidden => FORBIDDEN,
            Code::Unavailable => UNREACHABLE,
            Code::Busy | Code::Internal => FAILED,
        };
        Self {
            exit,
            number: Some(error.code.number()),
            // They may quote a plugin.
            what: escape::line(&error.what),
            cause: escape::line(&error.cause),
            remedy: error.remedy,
        }
    }
}

impl From<model::Problems> for Failure {
    /// One line for each problem, as compilers print them.
    fn from(problems: model::Problems) -> Self {
        let count = problems.list.len();
        let what = match count {
            1 => problems.to_string(),
            _ => format!("{count} problems\n{problems}"),
        };
        Self { number: Some(Code::Invalid.number()), ..Self::new(what) }
            .exit(INVALID_FILE)
            .remedy("fix the file; nothing was changed")
    }
}

impl From<manager::Error> for Failure {
    fn from(error: manager::Error) -> Self {
        Self::new(error.what).cause(error.cause).remedy(error.remedy)
    }
}

impl From<cluster_backup::Error> for Failure {
    fn from(error: cluster_backup::Error) -> Self {
        use cluster_backup::Error::{InvalidEndpoint, Unusable};

        let exit = if matches!(error, Unusable(_) | InvalidEndpoint(_)) { INVALID_FILE } else { FAILED };
        Self::new(error.to_string()).cause(error.cause_text()).remedy(error.remedy()).exit(exit)
    }
}

impl From<agent::Error> for Failure {
    fn from(error: agent::Error) -> Self {
        match error {
            agent::Error::Managers(error) => error.into(),
            agent::Error::Backup(error) => error.into(),
            _ => Self::new(error.to_string()).cause(error.cause_text()).remedy(error.remedy()),
        }
    }
}

impl From<spi::Error> for Failure {
    fn from(error: spi::Error) -> Self {
        let (number, exit) = match error.class {
            spi::Class::Unavailable => (Some(Code::PluginUnavailable.number()), NOT_FOUND),
            spi::Class::Unsure => (Some(Code::PluginUnavailable.number()), FAILED),
            spi::Class::NotFound => (Some(Code::NotFound.number()), NOT_FOUND),
            spi::Class::InvalidSpec => (Some(Code::PluginRefused.number()), INVALID_FILE),
            spi::Class::Conflict | spi::Class::Exhausted | spi::Class::Internal => (None, FAILED),
        };
        // A message of a plugin is one line, whatever is in it.
        Self { number, exit, ..Self::new(escape::line(&error.message)) }
    }
}
