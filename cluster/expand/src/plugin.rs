//! How the provider's plugin runs beside the managers: its options, and the secrets with its credentials.

use std::collections::BTreeMap;

use blueprint::CLUSTER_TAG;
use serde_json::{Value, json};
use spi::boot::FILES_DIR;

use crate::input::Input;
use crate::resolved::VARIABLES;

type Texts = BTreeMap<String, String>;

/// The name of the secret that holds a credential. `kind` is `variable` or `file`.
pub fn secret_name(kind: &str, name: &str) -> String {
    format!("cluster.{kind}.{name}")
}

impl Input<'_> {
    /// The options that the plugin has wherever it runs.
    pub fn common_options(&self) -> Texts {
        let mut options = self.plugin.options.clone();
        options.extend(self.cluster.provider.options.clone());
        if self.takes_namespace {
            options.insert("namespace".to_owned(), format!("{CLUSTER_TAG}={}", self.name));
        }
        options
    }

    /// The environment variables that the managers need.
    pub fn variable_names(&self) -> impl Iterator<Item = &str> {
        let own = self.cluster.resolved.get(VARIABLES).into_iter().flat_map(|it| it.split_whitespace());
        own.chain(self.cluster.provider.environment.iter().map(String::as_str))
    }

    /// The value of `BootService.Manager`.
    pub(crate) fn manager_setup(&self) -> Value {
        let files = || self.plugin.files.keys().chain(self.cluster.provider.files.keys());
        let reference = |kind, name: &str| (name.to_owned(), format!("secret://{}", secret_name(kind, name)));
        let mut options = self.common_options();
        options.extend(files().map(|key| (key.clone(), format!("{FILES_DIR}/{key}"))));
        options.extend(self.plugin.manager_options.clone());
        options.retain(|_, value| !value.is_empty());
        json!({
            "Options": Texts::from_iter(options.into_iter().map(|(key, it)| (format!("{}.{key}", self.kind()), it))),
            "Environment": Texts::from_iter(self.variable_names().map(|it| reference("variable", it))),
            "Files": Texts::from_iter(files().map(|it| reference("file", it))),
        })
    }
}
