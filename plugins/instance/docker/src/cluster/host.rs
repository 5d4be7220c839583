//! The host of a cluster's machines, and whether it can run them.

use std::path::Path;

use blueprint::wrong;
use bollard::Docker;
use bollard::models::SystemInfo;
use bollard::query_parameters::ListNetworksOptions;
use serde_json::{Value, json};
use spi::{Error, Setup};

use crate::config::configure;
use crate::engine::{self, Engine};
use crate::pull::Pulls;

pub(super) struct Host {
    pub(super) docker: Docker,
    pub(super) pulls: Pulls,
    /// The absolute path of the engine's socket.
    pub(super) socket: String,
}

impl Host {
    /// Refuses an engine whose containers cannot be machines, or cannot be reached at their own addresses.
    pub(super) async fn connect(setup: &Setup) -> Result<Self, Error> {
        let variable = |name: &str| std::env::var(name).ok().filter(|it| !it.is_empty());
        let config = configure(&setup.options, variable).map_err(Error::invalid)?;
        let address = config.host.as_deref().unwrap_or(engine::SOCKET);
        let refused = |why: &str| {
            let remedy = "a cluster needs a Docker Engine that runs as root on this host; \
                          set DOCKER_HOST to its socket, such as unix:///var/run/docker.sock";
            wrong("Provider.Plugin", format!("the engine at {address} {why}"), remedy)
        };
        let socket = address.strip_prefix("unix://").filter(|it| it.starts_with('/'));
        let socket = socket.ok_or_else(|| refused("has no socket that the managers can mount"))?.to_owned();
        let docker = Engine::at(Some(address)).docker().await?;
        let info = docker.info().await.map_err(engine::failed)?;
        if let Some(why) = obstacle(&info, read("/proc/sys/kernel/hostname")?.trim()) {
            return Err(refused(why));
        }
        // Recent engines no longer load the module, and a machine may not.
        if !Path::new("/proc/sys/net/bridge").exists() {
            let what = "the machines need the kernel module br_netfilter, which is not loaded";
            return Err(wrong("Provider.Plugin", what, "run `sudo modprobe br_netfilter`"));
        }
        Ok(Self { docker, socket, pulls: Pulls::with(config.docker_config) })
    }

    pub(super) async fn networks(&self) -> Result<Vec<Value>, Error> {
        let listed = self.docker.list_networks(None::<ListNetworksOptions>).await.map_err(engine::failed)?;
        Ok(listed.iter().map(|it| json!(it)).collect())
    }
}

/// The kernel's main IPv4 routing table.
pub(super) fn routes() -> Result<String, Error> {
    read("/proc/net/route")
}

fn read(path: &str) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|error| Error::internal(format!("cannot read {path}: {error}")))
}

fn obstacle(info: &SystemInfo, host_name: &str) -> Option<&'static str> {
    let has = |option: &str| info.security_options.iter().flatten().any(|it| it == option);
    if info.operating_system.as_deref().is_some_and(|it| it.contains("Docker Desktop")) {
        Some("is Docker Desktop, whose containers are in a virtual machine")
    } else if has("name=rootless") {
        Some("is rootless, so this host has no route to its containers")
    } else if has("name=userns") {
        Some("uses userns-remap, so its containers cannot run a container runtime")
    } else {
        (info.name.as_deref() != Some(host_name)).then_some("runs on another host")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_engine_that_runs_as_root_is_accepted() {
        let of = |name: &str, system: &str, option: &str| {
            let info = json!({"Name": name, "OperatingSystem": system, "SecurityOptions": [option]});
            obstacle(&serde_json::from_value(info).unwrap(), "laptop")
        };
        assert_eq!(of("laptop", "Ubuntu 24.04", "name=cgroupns"), None);
        assert!(of("docker-desktop", "Docker Desktop", "name=cgroupns").unwrap().contains("Desktop"));
        assert!(of("laptop", "Ubuntu 24.04", "name=rootless").unwrap().contains("rootless"));
        assert!(of("laptop", "Ubuntu 24.04", "name=userns").unwrap().contains("userns-remap"));
        assert!(of("server", "Ubuntu 24.04", "name=cgroupns").unwrap().contains("another host"));
    }
}
