//! The errors of plugin calls, classified by what the caller may do next.

use std::fmt;

use types::Problem;

/// What the message of an error contains when the work continues in the plugin, and a repeated call will join it.
///
/// These words are part of the plugin protocol, and cannot be changed. Callers use [`Error::is_still_running`].
pub const STILL_RUNNING: &str = "is still running";

/// What the message of a drain's [`Class::Conflict`] contains when the cause is the member's own work, not the state of other members.
///
/// These words are part of the plugin protocol, and cannot be changed. Callers use [`Error::is_held_by_workloads`].
pub const HELD_BY_WORKLOADS: &str = "held by its workloads";

/// The error of a plugin call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// What the caller may do next.
    pub class: Class,
    /// The message of the plugin.
    pub message: String,
    /// What is wrong with the properties, each with its path, if the plugin tells it: all of it is in the message, too.
    pub problems: Vec<Problem>,
}

/// The classes of errors. On the wire, only plugins of this project report them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The properties are invalid; a retry is pointless.
    InvalidSpec,
    /// The instance does not exist.
    NotFound,
    /// The call conflicts with the state of the plugin, such as a newer leader.
    Conflict,
    /// Retry later: quota, capacity or throttling. [`Error::exhausted`] tells them apart.
    Exhausted,
    /// The plugin cannot be reached; nothing was sent.
    Unavailable,
    /// The outcome is unknown: a timeout, a broken connection, an invalid reply, or an unclassified error.
    Unsure,
    /// It failed, and nothing was done.
    Internal,
}

impl Error {
    /// An error of this class.
    pub fn new(class: Class, message: impl Into<String>) -> Self {
        Self { class, message: message.into(), problems: Vec::new() }
    }

    /// [`Class::InvalidSpec`], for everything that is wrong with the properties of the plugin `whose`.
    pub fn in_properties(whose: &str, problems: Vec<Problem>) -> Self {
        let problems = types::problem::bounded(problems);
        let all: Vec<String> = problems.iter().map(Problem::to_string).collect();
        Self { problems, ..Self::invalid(format!("{whose}: {}", all.join("; "))) }
    }

    /// The error of the plugin `whose`, for whoever has passed the properties at `path` on to it. What is wrong with them has
    /// its place there, even if the plugin does not tell which of them it is.
    #[must_use]
    pub fn of(self, whose: impl fmt::Display, path: &str) -> Self {
        let whole = |it: Problem| {
            let dot = if it.path.is_empty() || it.path.starts_with('[') { "" } else { "." };
            Problem { path: format!("{path}{dot}{}", it.path), ..it }
        };
        let mut problems: Vec<Problem> = self.problems.into_iter().map(whole).collect();
        if problems.is_empty() && self.class == Class::InvalidSpec {
            let (what, path) = (self.message.clone(), path.to_owned());
            problems.push(Problem { place: None, path, what, remedy: String::new() });
        }
        Self { class: self.class, message: format!("{whose}: {}", self.message), problems }
    }

    /// The message after the name of the plugin that it came from. The name appears once, although many messages begin with it.
    /// `combo` only passes its flavors' errors on, so a message that names one of them stays as it is.
    ///
    /// ```
    /// let error = spi::Error::invalid("swarm: no quorum");
    /// assert_eq!(error.message_from(&"swarm/worker".into()), "swarm/worker: no quorum");
    /// assert_eq!(error.message_from(&"combo".into()), "swarm: no quorum");
    /// assert_eq!(spi::Error::invalid("no reply: EOF").message_from(&"combo".into()), "combo: no reply: EOF");
    /// ```
    pub fn message_from(&self, plugin: &types::PluginName) -> String {
        let names_source = self.message.split(' ').next().is_some_and(|it| it.ends_with(':'));
        if plugin.lookup() == "combo" && names_source {
            return self.message.clone();
        }
        let rest = self.message.strip_prefix(plugin.lookup()).and_then(|it| it.strip_prefix(": "));
        format!("{plugin}: {}", rest.unwrap_or(&self.message))
    }

    /// Whether the work continues in the plugin, so that a repeated call will join it.
    pub fn is_still_running(&self) -> bool {
        self.message.contains(STILL_RUNNING)
    }

    /// Whether a drain waits for the member's own work, and not for other members.
    pub fn is_held_by_workloads(&self) -> bool {
        self.message.contains(HELD_BY_WORKLOADS)
    }

    /// [`Class::InvalidSpec`].
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Class::InvalidSpec, message)
    }

    /// [`Class::NotFound`].
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Class::NotFound, message)
    }

    /// [`Class::Internal`].
    pub fn internal(message: impl fmt::Display) -> Self {
        Self::new(Class::Internal, message.to_string())
    }

    /// [`Class::Unsure`].
    pub fn unsure(message: impl fmt::Display) -> Self {
        Self::new(Class::Unsure, message.to_string())
    }
}

impl Class {
    /// Whether it is certain that nothing was done.
    pub fn is_refusal(self) -> bool {
        self != Class::Unsure
    }

    /// Whether the same call may succeed later.
    pub fn is_retryable(self) -> bool {
        match self {
            Class::InvalidSpec | Class::NotFound | Class::Conflict => false,
            Class::Exhausted | Class::Unavailable | Class::Unsure | Class::Internal => true,
        }
    }

    /// The name on the wire, in the `data` of a JSON-RPC error.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Class::InvalidSpec => "InvalidSpec",
            Class::NotFound => "NotFound",
            Class::Conflict => "Conflict",
            Class::Exhausted => "Exhausted",
            Class::Unavailable => "Unavailable",
            Class::Unsure => "Unsure",
            Class::Internal => "Internal",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [
            Class::InvalidSpec,
            Class::NotFound,
            Class::Conflict,
            Class::Exhausted,
            Class::Unavailable,
            Class::Unsure,
            Class::Internal,
        ]
        .into_iter()
        .find(|class| class.as_str() == text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plugins in other languages, and managers of earlier releases, have their own copy of these words.
    #[test]
    fn the_markers_of_the_plugin_protocol_are_recognized_in_any_message() {
        assert!(Error::unsure("a task is still running, for 5s").of("combo", "").is_still_running());
        assert!(Error::new(Class::Conflict, "held by its workloads: a pod").is_held_by_workloads());
        let other = Error::unsure("no reply");
        assert!(!other.is_still_running() && !other.is_held_by_workloads());
    }
}
