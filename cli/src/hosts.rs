//! The hosts file of Docker's InfraKit: names for the muxes of other machines.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster_ops::managers::contexts;
use model::draft::{self, Yaml};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::report::{self, Failure};

/// Machines, as the file has them.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Host {
    /// `HOST:PORT[,HOST:PORT...]`.
    #[serde(rename = "Endpoints")]
    pub(crate) endpoints: String,
    #[serde(rename = "SSH", skip_serializing_if = "String::is_empty")]
    pub(crate) ssh: String,
    /// What only the old tools read.
    #[serde(flatten)]
    pub(crate) others: Map<String, Value>,
}

pub(crate) type Hosts = BTreeMap<String, Host>;

/// The file, if there is a place for one.
pub(crate) fn file() -> Option<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    set("INFRAKIT_HOSTS_FILE").or_else(|| Some(home()?.join("hosts")))
}

/// `INFRAKIT_HOME`, or `~/.infrakit`.
pub(crate) fn home() -> Option<PathBuf> {
    let set = std::env::var_os("INFRAKIT_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
    set.or_else(|| Some(std::env::home_dir()?.join(".infrakit")))
}

/// None if there is no such file.
pub(crate) fn read(file: &Path) -> Result<Option<Hosts>, Failure> {
    let name = file.display().to_string();
    let invalid = |what: String| Failure::new(what).exit(report::INVALID_FILE);
    let bytes = match spi::read_limited(file, draft::LARGEST_FILE) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(invalid(format!("cannot read {name}")).cause(error.to_string())),
    };
    let json = draft::to_json(&name, &bytes, Yaml::V1_2)?.json;
    serde_json::from_str(&json).map(Some).map_err(|error| {
        invalid(format!("{name} is not a valid hosts file"))
            .cause(error.to_string())
            .remedy("write each entry as `NAME: {Endpoints: \"HOST:PORT\"}`")
    })
}

/// Those of this user.
pub(crate) fn all() -> Result<Hosts, Failure> {
    Ok(file().map_or(Ok(None), |it| read(&it))?.unwrap_or_default())
}

pub(crate) fn save(hosts: &Hosts) -> Result<(), Failure> {
    let file = file().ok_or_else(|| {
        Failure::new("cannot find the current user's home directory").remedy("set INFRAKIT_HOME")
    })?;
    contexts::write_privately(&file, format!("{}\n", api::yaml::write(&json!(hosts)).trim_end()))
}
