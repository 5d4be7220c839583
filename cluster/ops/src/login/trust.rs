//! `infrakit cluster trust`: stores SSH host keys that the user has verified.

use std::path::PathBuf;

use spi::ssh_keys::Fingerprint;

use super::endpoint;
use crate::access::{home, host_keys};
use crate::failure::Failure;
use crate::spec::file::ClusterFile;

/// `keys` has the fingerprints by instance ID. Returns the directory in which they are stored.
pub fn run(file: &ClusterFile, keys: &[(String, Fingerprint)]) -> Result<PathBuf, Failure> {
    if file.blueprint.features().hosts {
        return Err(Failure::usage("the keys of these hosts are declared in the cluster's file")
            .remedy("change host_key in Provider.Hosts; nothing was changed"));
    }
    let directory = home::directory(&file.name)?;
    for (instance, key) in keys {
        host_keys::confirm(&directory, instance, *key)?;
    }
    endpoint::renew_at_next_use(&file.name)?;
    Ok(directory)
}
