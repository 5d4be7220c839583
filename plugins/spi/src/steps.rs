//! `Steps/0.1.0`: what the agent on a running machine maintains. A step is data, so the agent can compare it, repeat it and undo it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One file of a machine, or a part of that file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Step {
    /// The property that the step comes from, for messages.
    pub name: String,
    /// An absolute path. No two steps of a machine have the same one.
    pub path: String,
    /// What the file must have.
    pub content: Content,
    /// A shell script that runs after the file has changed, also when the step was removed. It must not disrupt any workload.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reload: String,
    /// A shell script that runs after `reload`, and fails unless the content has taken effect.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub check: String,
}

/// What a step puts into its file, and thereby what removing the step undoes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum Content {
    /// The whole file. Removing the step restores the earlier file, if there was one.
    Text {
        /// The file's text.
        text: String,
        /// The file's permission bits.
        mode: u32,
    },
    /// Lines of an `authorized_keys` file. Keys that no step has named stay.
    AuthorizedKeys(Vec<String>),
    /// Entries of the lists in a JSON object, by the list's key. An entry is identified by its text before the first `=`. Entries
    /// that the step has not named stay.
    JsonLists(BTreeMap<String, Vec<String>>),
    /// The value of a file in `/proc/sys`. Removing the step restores the earlier value.
    KernelParameter(String),
}

impl Step {
    /// A step without scripts.
    pub fn new(name: impl Into<String>, path: impl Into<String>, content: Content) -> Self {
        Self { name: name.into(), path: path.into(), content, reload: String::new(), check: String::new() }
    }
}

/// The content may have secrets.
impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Step").field("name", &self.name).field("path", &self.path).finish_non_exhaustive()
    }
}

/// Identifies a list of steps. The managers and the agents compute the same digest.
pub fn digest(steps: &[Step]) -> String {
    blake3::hash(serde_json::json!(steps).to_string().as_bytes()).to_hex().to_string()
}
