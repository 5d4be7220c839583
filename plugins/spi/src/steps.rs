//! `Steps/0.1.0`: what the agent on a running machine maintains. A step is data, so the agent can compare it, repeat it and undo it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// One file of a machine, a part of that file, or installed software.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Step {
    /// The property that the step comes from, for messages.
    pub name: String,
    /// An absolute path. Apart from components, no two steps of a machine have the same one.
    pub path: String,
    /// What the file must have.
    pub content: Content,
    /// A shell script that runs after the file has changed, also when the step was removed. It must not disrupt any workload.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reload: String,
    /// A shell script that runs after `reload`, and fails unless the content has taken effect.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub check: String,
    /// The boot script writes the same [`Content::Text`], so removing the step deletes the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exclusive: bool,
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
    /// The lines of an `authorized_keys` file that belong to a cluster's users, and are marked as such. Other marked lines are removed.
    UserKeys(Vec<String>),
    /// Entries of the lists in a JSON object, by the list's key. An entry is identified by its text before the first `=`. Entries
    /// that the step has not named stay.
    JsonLists(BTreeMap<String, Vec<String>>),
    /// The value of a file in `/proc/sys`. Removing the step restores the earlier value.
    KernelParameter(String),
    /// Software that changes only while the member is drained. The step's name identifies it.
    Component(Component),
    /// Packages of the distribution, which change like a component. The agent removes only those that it has installed.
    Packages(Vec<String>),
}

/// Software that the flavor's boot script has installed, and that the agent updates when `version` or `settings` change.
///
/// Both scripts run as root, with the boot's environment, for up to 30 minutes. They must be safe to interrupt and to repeat. The last
/// lines of a failed script are shown to the user.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Component {
    /// Any text that identifies the release.
    pub version: String,
    /// Entries of the JSON object in the step's file. The agent writes those that have changed before `install` runs.
    pub settings: Map<String, Value>,
    /// Downloads and checks what `install` needs, while the member still serves.
    pub prepare: String,
    /// Installs the release, restarts the component, and waits until it works. After a failure, it puts the earlier release back if
    /// it can. The agent then restores the settings, and runs the earlier component's `install`.
    pub install: String,
}

impl Step {
    /// A step without scripts.
    pub fn new(name: impl Into<String>, path: impl Into<String>, content: Content) -> Self {
        Self {
            name: name.into(),
            path: path.into(),
            content,
            reload: String::new(),
            check: String::new(),
            is_exclusive: false,
        }
    }

    /// What decides whether a component has changed. `None` for a step that changes while the member serves.
    pub fn component_state(&self) -> Option<Value> {
        match &self.content {
            Content::Component(it) => Some(serde_json::json!([it.version, it.settings])),
            Content::Packages(names) => Some(serde_json::json!(names)),
            _ => None,
        }
    }
}

/// The content may have secrets.
impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Step").field("name", &self.name).field("path", &self.path).finish_non_exhaustive()
    }
}

fn hash(value: &Value) -> String {
    blake3::hash(value.to_string().as_bytes()).to_hex().to_string()
}

/// Identifies the steps that are not components. The managers and the agents compute the same digest.
pub fn digest(steps: &[Step]) -> String {
    hash(&serde_json::json!(Vec::from_iter(steps.iter().filter(|step| step.component_state().is_none()))))
}

/// What an agent reports instead of a digest while its machine may have parts of two releases.
pub const MIXED_COMPONENTS: &str = "mixed";

/// Identifies the state of the components, whatever their scripts are.
pub fn components_digest(steps: &[Step]) -> String {
    let states = steps.iter().filter_map(|step| Some((step.name.clone(), step.component_state()?)));
    let mut states = Value::from_iter(states);
    states.sort_all_objects();
    hash(&states)
}
