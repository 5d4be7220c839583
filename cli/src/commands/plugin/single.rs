//! The kinds `manager` and `group` of Docker's InfraKit: here they are a cluster of one manager.
//!
//! It reads the same environment variables as Docker's InfraKit.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use cluster_ops::managers::connect::first_local_manager;
use manager::Config;

use crate::commands::manager::configured;
use crate::hosts;
use crate::report::{self, Failure};

/// Both mean the one manager.
pub(super) const KINDS: [&str; 2] = ["manager", "group"];

/// Variables that have no effect, and why.
const WITHOUT_EFFECT: [(&str, &str); 8] = [
    ("INFRAKIT_MANAGER_GROUP", "the manager controls groups itself"),
    ("INFRAKIT_MANAGER_CONTROLLERS", "the manager runs the controllers of all kinds itself"),
    ("INFRAKIT_MANAGER_METADATA", "the manager stores variables itself and serves them as `group/vars`"),
    ("INFRAKIT_MANAGER_COMMIT_SPECS_RETRY_INTERVAL", "groups wait for their plugins automatically"),
    ("INFRAKIT_STORE_DIR", "specs in that directory are not read; import them once with `infrakit apply`"),
    ("INFRAKIT_ADVERTISE", "use `infrakit manager start --advertise` instead"),
    ("INFRAKIT_GROUP_POLL_INTERVAL", "set `Healing.CheckEvery` in the group's spec instead"),
    ("INFRAKIT_GROUP_MAX_PARALLEL_NUM", "calls are rate-limited per plugin"),
];

/// The configuration of that manager.
pub(super) fn config(plugins: &Path) -> Result<Config, Failure> {
    let var = |name: &str| std::env::var(name).ok().filter(|it| !it.is_empty());
    let home = hosts::home().ok_or_else(|| {
        Failure::usage("cannot find the current user's home directory").remedy("set INFRAKIT_HOME")
    })?;
    let name = var("INFRAKIT_ID").unwrap_or_else(|| "manager1".to_owned());
    let leader =
        spi::read_text(&var("INFRAKIT_LEADER_FILE").map_or_else(|| home.join("leader"), PathBuf::from));
    if let Some(why) = others(var("INFRAKIT_MANAGER_BACKEND").as_deref(), leader.ok().as_deref(), &name) {
        return Err(Failure::usage(
            "this command can only start a single-manager cluster, but the environment is set up for \
             several managers; each manager would form a separate cluster",
        )
        .cause(why)
        .remedy(
            "start the first manager with `infrakit manager start --bootstrap`, and the others with --join",
        ));
    }
    for (variable, why) in WITHOUT_EFFECT.into_iter().filter(|(it, _)| var(it).is_some()) {
        report::warn(&format!("{variable} has no effect: {why}"));
    }
    let (data, listen) = (home.join("manager"), first_local_manager());
    let mut words = ["--bootstrap", "--name", &name, "--listen", &listen].map(OsStr::new).to_vec();
    words.extend([
        OsStr::new("--plugins-dir"),
        plugins.as_os_str(),
        OsStr::new("--data-dir"),
        data.as_os_str(),
    ]);
    configured(&words)
}

/// What shows that there are other managers than the one of this name.
fn others(backend: Option<&str>, leader: Option<&str>, name: &str) -> Option<String> {
    if let Some(backend) = backend.filter(|it| *it != "file") {
        return Some(format!("INFRAKIT_MANAGER_BACKEND is `{backend}`"));
    }
    let leader = leader.map(str::trim).filter(|it| !it.is_empty() && *it != name)?;
    Some(format!("the leader file names `{leader}`, but this manager is `{name}`"))
}

#[cfg(test)]
mod tests {
    use super::others;

    #[test]
    fn one_of_several_managers_founds_no_cluster() {
        assert_eq!(others(None, None, "m1"), None);
        assert_eq!(others(Some("file"), Some("m1\n"), "m1"), None);
        assert!(others(Some("swarm"), None, "m1").is_some());
        assert!(others(None, Some("m2\n"), "m1").is_some());
    }
}
