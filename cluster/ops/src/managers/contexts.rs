//! Saved logins: the addresses of a remote cluster and the certificate issued by it.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use api::{Addresses, Client, Credentials};
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

/// The context that is used when none is named.
pub const DEFAULT: &str = "default";

/// A saved login.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Context {
    /// HOST:PORT[,HOST:PORT...], as the user gave them. Only the user removes one.
    pub managers: String,
    /// The user name in the certificate.
    pub user: String,
    pub role: String,
    /// The private key, the certificate and the trusted authorities, in PEM.
    pub credentials: String,
    #[serde(default)]
    pub discovered: Discovered,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ManagedCluster>,
}

/// Marks a context from `cluster create` or `cluster login`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedCluster {
    pub id: String,
    /// The group whose members have the managers' public addresses.
    pub control_plane: String,
}

/// The part of a context that commands keep up to date.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Discovered {
    /// The advertised addresses of the current managers. This machine may have no route to them.
    pub managers: Vec<String>,
    pub last_used: Option<String>,
}

/// Joins addresses with commas, without repetitions.
pub fn join<'a>(addresses: impl IntoIterator<Item = &'a str>) -> String {
    let mut seen = BTreeSet::new();
    Vec::from_iter(addresses.into_iter().filter(|it| seen.insert(*it))).join(",")
}

impl Context {
    /// Every address, in the order in which they are tried.
    pub fn addresses(&self) -> Result<Addresses, Failure> {
        let given = Addresses::parse(&self.managers)?;
        let mut all = Vec::from_iter(given.iter().chain(self.discovered.managers.iter().map(String::as_str)));
        all.sort_by_key(|it| Some(*it) != self.discovered.last_used.as_deref());
        Ok(Addresses::parse(&join(all))?)
    }

    pub(crate) fn has_socket(&self) -> bool {
        self.addresses().is_ok_and(|all| all.iter().any(|it| it.contains('/')))
    }

    pub fn client(&self) -> Result<Client, Failure> {
        Ok(Client::with_fallbacks(&self.addresses()?, &self.credentials()?)?)
    }

    pub fn credentials(&self) -> Result<Credentials, Failure> {
        Credentials::from_pem(&self.credentials).map_err(|error| {
            Failure::new("cannot read the context's saved certificate").cause(error.to_string())
        })
    }
}

/// Where this user's settings are: `$XDG_CONFIG_HOME/infrakit`, or `~/.config/infrakit`.
pub fn config_dir() -> Result<PathBuf, Failure> {
    let named = std::env::var_os("XDG_CONFIG_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
    let config = named.or_else(|| Some(std::env::home_dir()?.join(".config")));
    let config = config.ok_or_else(|| {
        Failure::new("cannot find the current user's home directory").remedy("set XDG_CONFIG_HOME")
    })?;
    Ok(config.join("infrakit"))
}

fn dir() -> Result<PathBuf, Failure> {
    Ok(config_dir()?.join("contexts"))
}

fn path(name: &str) -> Result<PathBuf, Failure> {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.is_empty() || !name.chars().all(fits) {
        return Err(Failure::usage(format!("`{name}` is not a valid context name"))
            .remedy("use only letters, digits, `-` and `_`"));
    }
    Ok(dir()?.join(format!("{name}.json")))
}

fn failed(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("cannot access {}", path.display())).cause(why.to_string())
}

/// The context of this name, if there is one.
pub fn load(name: &str) -> Result<Option<Context>, Failure> {
    // Without a home directory there are none.
    let Ok(path) = path(name) else { return Ok(None) };
    let text = match spi::read_text(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(&path, &error)),
    };
    serde_json::from_str(&text).map(Some).map_err(|error| failed(&path, &error))
}

fn selection_file() -> Result<PathBuf, Failure> {
    Ok(config_dir()?.join("current-context"))
}

/// The name that `context use` has saved. It outlives its context, so that commands fail instead of reaching another cluster.
pub fn selected() -> Result<Option<String>, Failure> {
    let Ok(path) = selection_file() else { return Ok(None) };
    match spi::read_text(&path) {
        Ok(text) => Ok(Some(text.trim().to_owned()).filter(|it| !it.is_empty() && it != DEFAULT)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(&path, &error)),
    }
}

pub fn select(name: &str) -> Result<(), Failure> {
    write_privately(&selection_file()?, format!("{name}\n"))
}

/// Whether commands use this context when no host is named.
pub fn is_current(name: &str) -> bool {
    selected().is_ok_and(|it| it.as_deref().unwrap_or(DEFAULT) == name)
}

/// The names of all contexts, sorted.
pub fn names() -> Result<Vec<String>, Failure> {
    let dir = dir()?;
    let entries = match std::fs::read_dir(&dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed(&dir, &error)),
    };
    let name = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.ok()?.file_name().to_str()?.strip_suffix(".json").map(str::to_owned)
    };
    let mut names: Vec<String> = entries.filter_map(name).collect();
    names.sort();
    Ok(names)
}

/// The first context that has one of these addresses.
pub fn of(addresses: &Addresses) -> Result<Option<Context>, Failure> {
    for name in names().unwrap_or_default() {
        if let Some(context) = load(&name)?
            && context.managers.split(',').any(|it| addresses.iter().any(|asked| asked == it.trim()))
        {
            return Ok(Some(context));
        }
    }
    Ok(None)
}

/// Saves a context, readable by this user only, and returns its path.
pub fn save(name: &str, context: &Context) -> Result<PathBuf, Failure> {
    let path = path(name)?;
    let _lock = lock();
    write(&path, context)?;
    Ok(path)
}

/// Changes a context, unless it has been removed or replaced by another login since `loaded` was read.
pub fn update(name: &str, loaded: &Context, change: impl FnOnce(&mut Context)) -> Result<(), Failure> {
    let _lock = lock();
    let (path, mut context) = reload(name, loaded)?;
    change(&mut context);
    write(&path, &context)
}

/// Also updates the copies of a managed cluster's context, such as `default`. An unused copy would miss a replaced control plane.
pub(crate) fn save_discovered(name: &str, loaded: &Context, discovered: &Discovered) {
    save_discovered_in(name, loaded, discovered);
    if loaded.cluster.is_none() {
        return;
    }
    for other in names().unwrap_or_default().iter().filter(|it| *it != name) {
        save_discovered_in(other, loaded, discovered);
    }
}

/// Like [`update`], for a change that the user has not asked for. It never waits, and leaves a file that is not writable as it is.
fn save_discovered_in(name: &str, loaded: &Context, discovered: &Discovered) -> Option<()> {
    let lock = File::open(dir().ok()?).ok()?;
    if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    let (path, context) = reload(name, loaded).ok().filter(|(_, it)| it.discovered != *discovered)?;
    // Under `sudo -E`, the new file would belong to root, and its user could no longer read it.
    let user = rustix::process::geteuid().as_raw();
    path.metadata().ok().filter(|it| it.uid() == user && !it.permissions().readonly())?;
    write(&path, &Context { discovered: discovered.clone(), ..context }).ok()
}

/// Serializes the changes of contexts. On a file system without locks, each write is still atomic.
fn lock() -> Option<File> {
    File::open(dir().ok()?).ok().filter(|it| it.lock().is_ok())
}

/// The current content of a context, and its file. A symbolic link is resolved, so that a write keeps the link.
fn reload(name: &str, loaded: &Context) -> Result<(PathBuf, Context), Failure> {
    let context = load(name)?.filter(|it| it.credentials == loaded.credentials);
    let context = context
        .ok_or_else(|| Failure::new(format!("another command has removed or replaced context `{name}`")))?;
    let path = path(name)?;
    Ok((path.canonicalize().map_err(|error| failed(&path, &error))?, context))
}

fn write(path: &Path, context: &Context) -> Result<(), Failure> {
    write_privately(path, &serde_json::to_string_pretty(context).map_err(|error| failed(path, &error))?)
}

/// Writes a file that only this user can read, in a directory that is created.
pub fn write_privately(path: &Path, text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.and_then(|()| spi::write_atomically(path, text, 0o600)).map_err(|error| failed(path, &error))
}

/// Removes a context; false if there was none.
pub fn remove(name: &str) -> Result<bool, Failure> {
    let path = path(name)?;
    let _lock = lock();
    match std::fs::remove_file(&path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed(&path, &error)),
    }
}
