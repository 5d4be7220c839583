//! Finds and starts plugins on this machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use model::PluginName;
use spi::Directory;

use crate::failure::Failure;

/// The plugin directory. `given` is the value of `--plugins-dir`; without it, the environment decides.
pub fn plugins_dir(given: Option<&Path>) -> Result<PathBuf, Failure> {
    if let Some(path) = given.filter(|path| !path.as_os_str().is_empty()) {
        return Ok(path.to_owned());
    }
    Directory::by_environment(|name| std::env::var(name).ok(), std::env::home_dir()).ok_or_else(|| {
        Failure::usage("no plugin directory is set").remedy("pass --plugins-dir or set INFRAKIT_PLUGINS_DIR")
    })
}

/// Parses the values of `--set KEY=VALUE`.
pub fn plugin_options(written: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let pair = |option: &String| match option.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(Failure::usage(format!("--set {option}: expected KEY=VALUE"))),
    };
    written.iter().map(pair).collect()
}

/// Serves a plugin of a kind that is built in, by this process.
pub(crate) async fn serve_built_in(
    name: &str,
    directory: &Path,
    options: BTreeMap<String, String>,
) -> Result<spi::Running, Failure> {
    let cannot = |why: String| Failure::new(format!("cannot start plugin `{name}`")).cause(why);
    let kind = builtin::kind(name).ok_or_else(|| cannot("it is not a built-in plugin".to_owned()))?;
    // Plugin options in the environment are meant for the user's own plugins.
    let made = builtin::plugin(kind, name, directory, options, |_| None).await;
    let plugin = made.map_err(|error| cannot(error.to_string()))?;
    spi::serve(directory, name, plugin).map_err(|error| cannot(error.to_string()))
}

/// Disables huge pages, also for child processes. A third of the huge pages of an idle daemon is unused.
pub(crate) fn use_small_pages() {
    // An older kernel keeps its setting.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// A plugin by its name.
pub fn find(directory: &Directory, name: &PluginName) -> Result<spi::Client, Failure> {
    let found = directory.find(name).map_err(|error| {
        Failure::from(error)
            .cause(format!("no plugin with that name was found in {}", directory.path().display()))
            .remedy("run `infrakit plugin ls` to list the plugins")
    })?;
    Ok(found.client())
}

/// Fails unless the plugin serves the interface.
pub async fn require_interface(
    name: &PluginName,
    client: &spi::Client,
    interface: &str,
) -> Result<(), Failure> {
    let hello = client.hello().await?;
    if hello.serves(interface, name.subtype()) {
        return Ok(());
    }
    Err(Failure::usage(format!("plugin `{name}` does not implement {interface}"))
        .cause(hello.lacks(interface, name.subtype()))
        .remedy("run `infrakit plugin ls` to list each plugin's interfaces"))
}
