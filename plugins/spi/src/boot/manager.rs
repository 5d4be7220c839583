//! `BootService.Manager`, and the files in which its plugins get their credentials.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::steps::{Content, Step};

/// The manager that runs on each member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct ManagerSetup {
    /// Built-in plugins to run in addition to this group's own, `vanilla` and `combo`.
    pub plugins: BTreeSet<String>,
    /// Plugin options, with keys of the form `PLUGIN.OPTION`, such as `aws.region`.
    pub options: BTreeMap<String, String>,
    /// Environment variables of the plugins, such as `HCLOUD_TOKEN: secret://hcloud`.
    pub environment: BTreeMap<String, String>,
    /// Files for the plugins, such as `ssh-key: secret://ssh-key`. They are written to `/etc/infrakit/files`.
    pub files: BTreeMap<String, String>,
}

/// The directory on a machine with the files of [`ManagerSetup::files`].
pub const FILES_DIR: &str = "/etc/infrakit/files";

/// The file on a machine with [`ManagerSetup::environment`].
pub const ENVIRONMENT_FILE: &str = "/etc/infrakit/plugins.env";

/// One entry of a systemd `EnvironmentFile`.
fn assignment((name, value): (&String, &String)) -> String {
    format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\""))
}

impl ManagerSetup {
    /// A secret is stored without its last line ending, and OpenSSH refuses a key that lacks it.
    pub fn file_content(text: &str) -> String {
        if text.contains('\n') && !text.ends_with('\n') { format!("{text}\n") } else { text.to_owned() }
    }

    /// The path, the text and the mode of each file that the plugins read.
    pub fn plugin_files(&self) -> Vec<(String, String, u32)> {
        let environment = String::from_iter(self.environment.iter().map(assignment));
        let mut files = vec![(ENVIRONMENT_FILE.to_owned(), environment, 0o600)];
        for (name, text) in &self.files {
            files.push((format!("{FILES_DIR}/{name}"), Self::file_content(text), 0o640));
        }
        files
    }

    /// The steps that keep those files current on a running manager. The boot has created the files, with their owner.
    pub fn steps(&self) -> Vec<Step> {
        let step = |(path, text, mode): (String, String, u32)| {
            let mut step = Step::new(format!("the plugins' file {path}"), path, Content::Text { text, mode });
            step.reload = include_str!("restart_plugins.sh").to_owned();
            step
        };
        self.plugin_files().into_iter().map(step).collect()
    }
}
