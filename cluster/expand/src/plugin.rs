//! How the provider's plugin runs beside the managers: its options, and the secrets with its credentials.

use std::collections::BTreeMap;

use model::objects::cluster::CLUSTER_TAG;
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

    /// The environment variables that the managers need: those that were set at the creation, and `Provider.Environment`.
    pub fn variable_names(&self) -> impl Iterator<Item = &str> {
        let at_creation = self.cluster.resolved.get(VARIABLES).map_or("", String::as_str);
        let declared = self.cluster.provider.environment.iter().map(String::as_str);
        at_creation.split_whitespace().chain(declared)
    }

    /// The value of `BootService.Manager`.
    pub(crate) fn manager_setup(&self) -> Value {
        let files = Vec::from_iter(self.plugin.files.keys().chain(self.cluster.provider.files.keys()));
        let mut options = self.common_options();
        options.extend(files.iter().map(|&key| (key.clone(), format!("{FILES_DIR}/{key}"))));
        options.extend(self.plugin.manager_options.clone());
        options.retain(|_, value| !value.is_empty());
        let qualified = options.into_iter().map(|(key, value)| (format!("{}.{key}", self.kind()), value));
        let secret_entry =
            |kind, name: &str| (name.to_owned(), format!("secret://{}", secret_name(kind, name)));
        json!({
            "Options": Texts::from_iter(qualified),
            "Environment": Texts::from_iter(self.variable_names().map(|name| secret_entry("variable", name))),
            "Files": Texts::from_iter(files.iter().map(|name| secret_entry("file", name))),
        })
    }
}
