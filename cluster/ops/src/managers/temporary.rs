//! The manager that runs within a command until the first machine has one.

use std::path::Path;

use manager::{Config, Profile, Start};

/// The defaults of `infrakit manager start`, for a manager whose data directory exists.
pub fn config(name: &str, listen: &str, data_dir: &Path, plugins_dir: &Path) -> Config {
    Config {
        name: name.to_owned(),
        data_dir: data_dir.to_owned(),
        listen: listen.to_owned(),
        advertise: None,
        instance: None,
        plugins_dir: plugins_dir.to_owned(),
        plugin_deadline: spi::Directory::DEADLINE,
        plugin_schemas: builtin::SCHEMAS,
        profile: Profile::Default,
        start: Start::Restart,
        peers: Vec::new(),
        token: None,
        restart_managers: true,
        serves_tools: true,
        mux: None,
        unlock: None,
        monitor: None,
        backups: None,
    }
}
