//! The property `Engine`, the boot step that installs Docker, and the component that updates it.

use kit::boot;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use spi::steps::{Component, Content, Step};
use template::shell_quote;

const COMMON: &str = include_str!("install_common.sh");
const INSTALL: &str = include_str!("install.sh");
const UPDATE: &str = include_str!("update.sh");
pub(crate) const CONFIG_FILE: &str = "/etc/docker/daemon.json";
/// The one key of `Engine.Config` that changes without a restart of Docker.
pub(crate) const MIRRORS: &str = "registry-mirrors";
/// The keys of `Engine.Config` that need a new machine. The boot script adds to the first three, and the others decide where Docker
/// finds its data.
const FIXED_KEYS: [&str; 7] = [
    "labels",
    "default-network-opts",
    "node-generic-resources",
    "data-root",
    "storage-driver",
    "userns-remap",
    "features",
];

/// How Docker Engine is installed and configured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Installation {
    /// The version of Docker, such as `"26.1"` or `26.1.5`. A machine that cannot get it fails its boot. By default, the version in the
    /// image, or else the distribution's current one. With the agent, a higher version is installed in place.
    version: String,
    /// The package to install if the image has no Docker.
    package: Package,
    /// The apt sources to install the package from, as the text of a `.sources` file. By default, those of the image, and for
    /// `docker-ce` also download.docker.com.
    apt_sources: String,
    /// The content of `/etc/docker/daemon.json`, such as `registry-mirrors`. It replaces the image's file. With the agent, most
    /// keys change in place.
    config: Map<String, Value>,
}

/// A build of Docker Engine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
enum Package {
    /// The distribution's.
    #[default]
    #[serde(rename = "docker.io")]
    Distribution,
    /// Docker's own.
    #[serde(rename = "docker-ce")]
    Vendor,
}

impl Installation {
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let is_number = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
        if !self.version.is_empty() && !self.version.split('.').all(is_number) {
            let version = types::problem::excerpt(&self.version);
            problems.push(format!(
                "Engine.Version: `{version}` is not a version; write numbers and dots, such as 26.1.5"
            ));
        }
        if self.config.get("live-restore") == Some(&Value::Bool(true)) {
            problems.push(
                "Engine.Config.live-restore: Docker does not support it in a Swarm; remove it".to_owned(),
            );
        }
        problems
    }

    /// `None` if `registry-mirrors` is not a list of strings.
    pub(crate) fn mirrors(&self) -> Option<Vec<String>> {
        self.config.get(MIRRORS).map_or(Some(Vec::new()), |list| serde_json::from_value(list.clone()).ok())
    }

    /// Whether the agent can take a machine from this installation to the other.
    pub(crate) fn can_become(&self, other: &Self) -> bool {
        let mut numbers = self.version_numbers().zip(other.version_numbers());
        let is_downgrade = numbers.find(|(from, to)| from != to).is_some_and(|(from, to)| to < from);
        self.package == other.package
            && !is_downgrade
            && FIXED_KEYS.iter().all(|key| self.config.get(*key) == other.config.get(*key))
    }

    fn version_numbers(&self) -> impl Iterator<Item = u64> {
        self.version.split('.').map_while(|it| it.parse().ok())
    }

    /// The agent's step for the version, and for the settings that need a restart.
    pub(crate) fn component(&self) -> Step {
        let mut settings = self.effective_config();
        if self.mirrors().is_some() {
            settings.remove(MIRRORS);
        }
        let functions = boot::minify(&[boot::APT_CHANGE, boot::WRITE_FILE, COMMON, UPDATE].concat());
        let script = |function| format!("{}{functions}\n{function}\n", self.variables());
        let component = Component {
            version: self.version.clone(),
            settings,
            prepare: script("prepare"),
            install: script("update"),
        };
        Step::new("Docker Engine", CONFIG_FILE, Content::Component(component))
    }

    pub(crate) fn step(&self) -> String {
        boot::named_step("install Docker", &self.script())
    }

    /// A script for [`spi::PROBE_TAG`].
    pub(crate) fn probe(&self) -> String {
        format!("is_probe=true INFRAKIT_BOOT_DIR=$PWD\n{}", self.script())
    }

    fn script(&self) -> String {
        [&self.variables(), boot::APT_INSTALL, boot::WRITE_FILE, boot::KERNEL_LIMITS, COMMON, INSTALL]
            .concat()
    }

    fn effective_config(&self) -> Map<String, Value> {
        let mut config = self.config.clone();
        if !config.contains_key("log-driver") {
            config.entry("log-opts").or_insert_with(|| json!({"max-size": "20m", "max-file": "5"}));
        }
        config
    }

    fn variables(&self) -> String {
        let config = Value::from(self.effective_config()).to_string();
        let (config, default) =
            if self.config.is_empty() { ("", config.as_str()) } else { (config.as_str(), "") };
        let variables = [
            ("package", if self.package == Package::Vendor { "docker-ce" } else { "docker.io" }),
            ("version", self.version.as_str()),
            ("sources", &self.apt_sources),
            ("config", config),
            ("default_config", default),
        ];
        variables.map(|(name, value)| format!("{name}={}\n", shell_quote(value))).concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn installation(written: Value) -> Installation {
        serde_json::from_value(written).unwrap()
    }

    #[test]
    fn only_upgrades_and_settings_that_keep_the_data_change_in_place() {
        let from = installation(json!({"Version": "26.9"}));
        for (to, is_in_place) in [
            (json!({"Version": "26.10"}), true),
            (json!({"Version": "26"}), true),
            (json!({"Config": {"debug": true}}), true),
            (json!({"Version": "26.8.9"}), false),
            (json!({"Package": "docker-ce"}), false),
            (json!({"Config": {"features": {"containerd-snapshotter": true}}}), false),
        ] {
            assert_eq!(from.can_become(&installation(to.clone())), is_in_place, "{to}");
        }
    }

    #[test]
    fn sources_and_mirrors_do_not_restart_docker() {
        let state = |written| installation(written).component().component_state();
        let default = state(json!({}));
        assert_eq!(state(json!({"AptSources": "x", "Config": {MIRRORS: ["https://mirror"]}})), default);
        assert_ne!(state(json!({"Config": {"debug": true}})), default);
    }

    /// A real apt reads a repository that has only Docker 26.1.5. The installed engine has the version 20.10.
    #[test]
    fn the_probe_asks_apt_unless_the_installed_engine_stays() {
        let repository = tempfile::tempdir().unwrap();
        let package =
            "Package: docker.io\nVersion: 26.1.5+dfsg1-9\nArchitecture: all\nFilename: a.deb\nSize: 1\n";
        std::fs::write(repository.path().join("Packages"), package).unwrap();
        let path = repository.path().display();
        for (version, directory, removed, refusal) in [
            ("26.1", "", " dockerd ", None),
            ("", "", " dockerd ", None),
            ("28.5", "", " dockerd ", Some("apt has no docker.io 28.5 (it has: 26.1.5+dfsg1-9)")),
            ("", "/gone", " dockerd ", Some("apt cannot update its lists")),
            ("20.10", "/gone", " ", None),
            ("26.1", "", " ", Some("the image has Docker 20.10.1")),
        ] {
            let apt_sources = format!("Types: deb\nURIs: copy:{path}{directory}\nSuites: ./\nTrusted: yes");
            let probe =
                Installation { version: version.into(), apt_sources, ..Installation::default() }.probe();
            let work = tempfile::tempdir().unwrap();
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", &format!("dockerd() {{ echo 'Docker version 20.10.1, build x'; }}\n{probe}")]);
            let output = shell.env("INFRAKIT_REMOVED_PROGRAMS", removed).current_dir(&work).output().unwrap();
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.success(), refusal.is_none(), "{version}: {errors}");
            assert!(errors.contains(refusal.unwrap_or_default()), "{version}: {errors}");
        }
    }

    #[test]
    fn a_prepared_image_must_have_the_pinned_version() {
        let directory = tempfile::tempdir().unwrap();
        let image = "docker() { echo active; }; dockerd() { echo 'Docker version 26.10.5+dfsg1, build x'; }";
        for (version, status) in [("", 0), ("26", 0), ("26.10.5", 0), ("26.1", 78), ("27", 78)] {
            let step = Installation { version: version.into(), ..Installation::default() }.step();
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", &format!("{image}\n{step}")]).env("INFRAKIT_BOOT_DIR", directory.path());
            assert_eq!(shell.output().unwrap().status.code(), Some(status), "{version}");
        }
    }
}
