//! The options and credentials of the provider's plugin, on this machine and beside the managers.

use std::collections::BTreeMap;
use std::path::Path;

use api::Client;
use builtin::{blueprint_of, variables_of};
use cluster_expand::plugin::secret_name;
use serde_json::json;
use spi::{KindOption, Setup};

use super::file::ClusterFile;
use crate::failure::Failure;
use crate::managers::contexts::write_privately;
use crate::managers::requests::set_secret;

type Texts = BTreeMap<String, String>;

/// From the environment, or else from the login that the provider's own command line has saved.
fn variable(kind: &str, name: &str) -> Option<String> {
    let saved = || blueprint_of(kind).ok()?.saved_login()?.variables.get(name).cloned();
    spi::credential::variable(name).or_else(saved)
}

pub(super) fn options_of(kind: &str) -> impl Iterator<Item = &'static KindOption> {
    builtin::kind(kind).into_iter().flat_map(|it| it.options)
}

/// The options that a built-in plugin takes from this process's environment.
pub fn options_in_environment(kind: &str) -> Texts {
    let value = |it: &KindOption| variables_of(kind, it).find_map(|name| variable(kind, name));
    options_of(kind).filter_map(|it| Some((it.key.to_owned(), value(it)?))).collect()
}

/// What the managers' plugin gets through secrets.
pub struct PluginCredentials {
    variables: Texts,
    files: Texts,
}

impl ClusterFile {
    /// For the plugin on this machine. Generated files are written below `directory`.
    pub(crate) fn local_setup(&self, directory: &Path) -> Result<Setup, Failure> {
        let mut options = options_in_environment(self.kind());
        options.extend(self.input().common_options());
        for (key, text) in &self.plugin.files {
            let path = directory.join("files").join(key);
            write_privately(&path, text)?;
            options.insert(key.clone(), path.display().to_string());
        }
        let files = self.cluster.provider.files.iter();
        options.extend(files.map(|(key, path)| (key.clone(), self.local_path(path).display().to_string())));
        Ok(Setup { name: self.kind().to_owned(), directory: directory.join("plugins"), options })
    }

    /// The value that the plugin on this machine uses for a variable, which may be set under another of its option's names.
    pub fn variable(&self, name: &str) -> Option<String> {
        match options_of(self.kind()).find(|it| variables_of(self.kind(), it).next() == Some(name)) {
            Some(option) => variables_of(self.kind(), option).find_map(|it| variable(self.kind(), it)),
            None => variable(self.kind(), name),
        }
    }

    /// Refuses a variable with the path of a file, because the managers would get only that path.
    pub(super) fn check_file_variables(&self) -> Result<(), Failure> {
        let provider = &self.cluster.provider;
        let all = [&provider.files, &provider.options, &self.plugin.manager_options];
        let is_declared = |key: &str| all.iter().any(|it| it.contains_key(key));
        let is_file = |key: &str| key.ends_with("-file") || key == "credentials";
        match options_in_environment(self.kind()).into_iter().find(|(key, _)| is_file(key) && !is_declared(key)) {
            Some((key, path)) => Err(self
                .invalid(format!("Provider.Files: the plugin's option `{key}` comes from your environment, and the managers lack that file"))
                .remedy(format!("write `Files: {{{key}: {}}}`, or unset the variable; nothing was changed", json!(path)))),
            None => Ok(()),
        }
    }

    pub fn credentials(&self) -> Result<PluginCredentials, Failure> {
        let mut all = PluginCredentials { variables: Texts::new(), files: self.plugin.files.clone() };
        for name in self.input().variable_names() {
            let unset = || {
                Failure::usage(format!("the managers need the environment variable {name}"))
                    .remedy("export it in this shell, and run the command again; nothing was changed")
            };
            all.variables.insert(name.to_owned(), self.variable(name).ok_or_else(unset)?);
        }
        for (key, path) in &self.cluster.provider.files {
            let wrong = |why: String| self.invalid(format!("Provider.Files.{key}: {path}: {why}"));
            let limit = model::secret::LARGEST;
            let bytes =
                spi::read_limited(&self.local_path(path), limit).map_err(|it| wrong(it.to_string()))?;
            let wrong_size = || wrong(format!("it must have 1 to {limit} bytes of text"));
            if bytes.len() > limit {
                return Err(wrong_size());
            }
            let text = model::draft::decode_text(&bytes).map_err(|it| wrong(it.to_string()))?;
            if !(1..=limit).contains(&text.len()) {
                return Err(wrong_size());
            }
            all.files.insert(key.clone(), text.into_owned());
        }
        Ok(all)
    }
}

impl PluginCredentials {
    pub fn secrets(&self) -> Texts {
        let all = [("variable", &self.variables), ("file", &self.files)];
        all.iter()
            .flat_map(|(kind, all)| all.iter().map(|(name, it)| (secret_name(kind, name), it.clone())))
            .collect()
    }

    /// For a manager that creates or restores the cluster.
    pub async fn store(&self, client: &Client) -> Result<(), Failure> {
        for (name, value) in self.secrets() {
            set_secret(client, name, value.into()).await?;
        }
        Ok(())
    }
}
