//! Why a cluster cannot be expanded.

use model::Problem;
use model::problem::excerpt;

/// A mistake in a cluster. The message begins with the path of the field, and does not name the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A field that is only text has a placeholder, such as `secret://NAME`.
    #[error("{field}: `{}` is not allowed here; write the text itself", excerpt(.placeholder))]
    Placeholder {
        /// The path of the field.
        field: String,
        /// The placeholder, as it was written.
        placeholder: String,
    },
    /// `TestImage` has characters that no image name has.
    #[error("TestImage: this is not the name of an image; write one such as busybox:1.37")]
    InvalidTestImage,
    /// The problems in the pools' `Updating` and `Healing`. The message has one line for each.
    #[error("{}", lines(.0))]
    InvalidPolicies(Vec<Problem>),
    /// An SSH key in `Access.Users` cannot be used.
    #[error("{field} {why}")]
    InvalidKey {
        /// The path of the field.
        field: String,
        /// What is wrong, and the remedy.
        why: String,
    },
    /// `Access` has a limit that no firewall would enforce.
    #[error("Access.{field}: on `{provider}`, only a hardened cluster has a firewall")]
    NoFirewall {
        /// The field of `Access`.
        field: &'static str,
        /// The kind of the provider's plugin.
        provider: String,
    },
    /// Instance properties override a pool's `Type`.
    #[error("{fields}: the machine type cannot be overridden; set Type")]
    MachineTypeOverridden {
        /// The fields with those properties.
        fields: String,
    },
}

fn lines(problems: &[Problem]) -> String {
    Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n")
}
