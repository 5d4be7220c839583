//! The property `Engine`, and the boot step that installs Docker.

use kit::boot;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use template::shell_quote;

const SCRIPT: &str = include_str!("install.sh");
/// The one key of `Engine.Config` that changes on a running machine.
pub(crate) const MIRRORS: &str = "registry-mirrors";

/// How Docker Engine is installed and configured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Installation {
    /// The version of Docker, such as `"26.1"` or `26.1.5`. A machine that cannot get it fails its boot. By default, the version in the
    /// image, or else the distribution's current one.
    version: String,
    /// The package to install if the image has no Docker.
    package: Package,
    /// The apt sources to install the package from, as the text of a `.sources` file. By default, those of the image, and for
    /// `docker-ce` also download.docker.com.
    apt_sources: String,
    /// The content of `/etc/docker/daemon.json`, such as `registry-mirrors`. It replaces the image's file. With the agent, a change of
    /// `registry-mirrors` replaces no machine.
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

    /// The settings that the agent cannot change.
    pub(crate) fn without_mirrors(mut self) -> Self {
        if self.mirrors().is_some() {
            self.config.remove(MIRRORS);
        }
        self
    }

    pub(crate) fn step(&self) -> String {
        boot::named_step("install Docker", &self.script())
    }

    /// A script for [`spi::PROBE_TAG`].
    pub(crate) fn probe(&self) -> String {
        format!("is_probe=true INFRAKIT_BOOT_DIR=$PWD\n{}", self.script())
    }

    fn script(&self) -> String {
        let mut config = self.config.clone();
        if !config.contains_key("log-driver") {
            config.entry("log-opts").or_insert_with(|| json!({"max-size": "20m", "max-file": "5"}));
        }
        let config = Value::from(config).to_string();
        let (config, default) =
            if self.config.is_empty() { ("", config.as_str()) } else { (config.as_str(), "") };
        let variables = [
            ("package", if self.package == Package::Vendor { "docker-ce" } else { "docker.io" }),
            ("version", self.version.as_str()),
            ("sources", &self.apt_sources),
            ("config", config),
            ("default_config", default),
        ];
        let variables = variables.map(|(name, value)| format!("{name}={}\n", shell_quote(value))).concat();
        format!("{variables}{}{}{}{SCRIPT}", boot::APT_INSTALL, boot::WRITE_FILE, boot::KERNEL_LIMITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
