//! The plugins of a machine on which nothing may run yet.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;
use std::path::Path;

use agent::boot::manager;
use model::ids::LogicalId;
use spi::Directory;
use spi::boot::BootData;
use tempfile::TempDir;

use super::configured::ConfiguredPlugins;
use crate::failure::Failure;
use crate::plugins::local::{plugin_options, plugins_dir, serve_built_in};
use crate::plugins::served;
use crate::spec::resolve::temporary_directory;

/// All built-in flavors are started, because one flavor may call another.
const FLAVORS: [&str; 4] = ["vanilla", "combo", "swarm", "kubernetes"];

/// The plugins run until this is dropped.
pub(crate) struct Plugins {
    directory: TempDir,
    serving: Vec<spi::Running>,
    configured: Option<ConfiguredPlugins>,
}

impl Plugins {
    /// Starts the built-in flavors, and links to the plugins that run on this machine. Also starts each built-in plugin in `named` that
    /// is not running.
    ///
    /// `first` is the first member of the manager group. The Swarm flavor calls that member's Docker engine, unless the options name
    /// another engine.
    ///
    /// `boot`: the boot data of that group, whose `BootService.Manager` configures plugins too.
    pub(crate) async fn serve(
        named: &[&str],
        options: &[String],
        first: Option<&LogicalId>,
        boot: Option<&BootData>,
        directory_of_others: Option<&Path>,
    ) -> Result<Self, Failure> {
        let directory = temporary_directory()?;
        let mut all = plugin_options(options)?;
        let setup =
            boot.and_then(|data| data.settings.manager.as_ref().map(|it| (it, manager::plugins(data, it))));
        if let Some(id) = first.filter(|_| !all.contains_key("host")) {
            let host = if id.as_str().contains(':') { format!("[{id}]") } else { id.to_string() };
            all.insert("host".into(), format!("tcp://{host}"));
        }
        let mut plugins = Self { directory, serving: Vec::new(), configured: None };
        let mut of_flavors = setup.as_ref().map(|(it, _)| it.options.clone()).unwrap_or_default();
        of_flavors.insert("swarm.initialize".into(), "true".into());
        of_flavors.extend(all.clone());
        plugins.start(FLAVORS.into_iter().filter_map(builtin::kind), &of_flavors).await?;
        let others = plugins_dir(directory_of_others)
            .ok()
            .and_then(|it| Directory::new(it).list().ok())
            .unwrap_or_default();
        let mut known: BTreeSet<String> = FLAVORS.into_iter().map(str::to_owned).collect();
        for other in others {
            // A killed plugin leaves its socket behind.
            let is_dead = other.is_local() && UnixStream::connect(&other.address).is_err();
            if is_dead || known.contains(&other.name) {
                continue;
            }
            let address = match other.is_local() {
                true => {
                    std::path::absolute(&other.address).map_or(other.address, |it| it.display().to_string())
                }
                false => other.address,
            };
            // Discovery ignores symbolic links, so a file holds the address.
            let entry = plugins.directory().join(format!("{}.listen", other.name));
            std::fs::write(&entry, address).map_err(|error| {
                Failure::new(format!("cannot write {}", entry.display())).cause(error.to_string())
            })?;
            known.insert(other.name);
        }
        // The option `host` names the flavor's Docker engine, and must not reach an instance plugin.
        all.remove("host");
        if let Some((setup, mut entries)) = setup {
            entries.retain(|name, _| known.insert((*name).to_owned()));
            if !entries.is_empty() {
                plugins.configured =
                    Some(ConfiguredPlugins::start(&entries, setup, &all, plugins.directory()).await?);
            }
        }
        let missing = named.iter().filter(|name| !known.contains(**name));
        let missing: Vec<_> = missing.filter_map(|name| builtin::kind(name)).collect();
        plugins.start(missing.into_iter(), &all).await?;
        Ok(plugins)
    }

    async fn start(
        &mut self,
        kinds: impl Iterator<Item = &'static spi::Kind>,
        options: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        for kind in kinds {
            let own = served::options_of(kind.name, options)?;
            self.serving.push(serve_built_in(kind.name, self.directory.path(), own).await?);
        }
        Ok(())
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }
}
