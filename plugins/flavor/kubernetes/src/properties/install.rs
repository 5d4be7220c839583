//! The property `Install`: where machines get Kubernetes and its images.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use spi::boot::{Architecture, BootService};
use types::Problem;
use types::problem::excerpt;
use types::versions::{VERSIONS, numbers};

use super::problems::{is_url, problem};
use super::runtime::Runtime;
use crate::version::Version;

const DEFAULT_MIRROR: &str = "https://dl.k8s.io/release";
pub(crate) const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

/// Where the machines get Kubernetes and container images.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Install {
    /// The base URL of the Kubernetes binaries, which have paths such as `v1.34.3/bin/linux/amd64/kubeadm`. An `http` URL needs `Checksums`.
    #[schemars(extend("default" = DEFAULT_MIRROR))]
    mirror: Option<String>,
    /// The SHA-256 of kubeadm, kubelet and kubectl, by keys such as `1.34.3/amd64/kubeadm`. By default, the built-in checksums. For a
    /// release without those, each machine reads the `.sha256` files on the mirror, which detects a damaged download but not a
    /// compromised mirror.
    pub(crate) checksums: BTreeMap<String, String>,
    /// For each container registry, the URL of a mirror that containerd tries first. With the agent, a change restarts nothing.
    pub(crate) registry_mirrors: BTreeMap<String, String>,
    /// For each container registry, the login with which the kubelet pulls the images of all pods. With the agent, a change restarts
    /// nothing, and takes effect within five minutes.
    pub(crate) registry_logins: BTreeMap<String, RegistryLogin>,
    /// The version of the distribution's containerd, such as `"1.7"` or `1.7.24`. A machine that cannot get it fails its boot. By
    /// default, the version in the image, or else the distribution's current one. A change replaces the machines.
    pub(crate) containerd_version: Option<String>,
    /// The releases of containerd and runc to install from their makers, in place of the distribution's packages. A machine keeps a
    /// containerd that it has already, unless that is too old for its Kubernetes. With the agent, newer releases are installed
    /// in place.
    pub(crate) runtime: Option<Runtime>,
}

/// An account at a container registry.
#[derive(Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[schemars(extend("required" = ["Username", "Password"]))]
pub(crate) struct RegistryLogin {
    /// The name of the account.
    pub(crate) username: String,
    /// Its password or token, usually as `secret://NAME`.
    pub(crate) password: String,
}

impl std::fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RegistryLogin").finish_non_exhaustive()
    }
}

fn registry_problem(path: &str, registry: &str) -> Option<Problem> {
    let is_host = registry.starts_with(|it: char| it.is_ascii_alphanumeric())
        && registry.chars().all(|it| it.is_ascii_alphanumeric() || "-.:".contains(it));
    let remedy = "write HOST or HOST:PORT, as in the names of its images";
    (!is_host).then(|| problem(path, "the key is not a registry", remedy))
}

fn is_checksum_key(key: &str) -> bool {
    let [version, architecture, program] = key.split('/').collect::<Vec<_>>()[..] else { return false };
    version.parse::<Version>().is_ok_and(|it| it.to_string() == format!("v{version}"))
        && Architecture::ALL.iter().any(|it| it.as_str() == architecture)
        && PROGRAMS.contains(&program)
}

impl Install {
    pub(crate) fn mirror(&self) -> &str {
        self.mirror.as_deref().unwrap_or(DEFAULT_MIRROR).trim_end_matches('/')
    }

    pub(crate) fn has_default_mirror(&self) -> bool {
        self.mirror() == DEFAULT_MIRROR
    }

    pub(super) fn problems(&self, version: Option<Version>, service: Option<&BootService>) -> Vec<Problem> {
        if *self == Self::default() {
            return Vec::new();
        }
        let Some(service) = service else {
            let remedy = "add `BootService: {}` next to it, or remove Install";
            return vec![problem("Install", "the flavor installs nothing without BootService", remedy)];
        };
        let mut problems = self.checksum_problems();
        if let Some(version) = version.filter(|_| problems.is_empty() && !self.checksums.is_empty()) {
            problems.extend(self.missing_checksums(version, service.architecture));
        }
        let is_number = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
        if self.containerd_version.as_ref().is_some_and(|it| !it.split('.').all(is_number)) {
            let remedy = "write numbers and dots, such as 1.7.24";
            problems.push(problem("Install.ContainerdVersion", "this is not a version", remedy));
        }
        problems.extend(self.runtime.iter().flat_map(|it| it.problems(service.architecture)));
        if self.runtime.is_some() && self.containerd_version.is_some() {
            let what = "this field selects the distribution's package, which Install.Runtime replaces";
            problems.push(problem("Install.ContainerdVersion", what, "remove one of them"));
        }
        let bad_url = |path| {
            problem(path, "this is not the URL of a mirror", "write an http or https URL without a query")
        };
        if !is_url(self.mirror()) {
            problems.push(bad_url("Install.Mirror".to_owned()));
        } else if self.mirror().to_ascii_lowercase().starts_with("http:") && self.checksums.is_empty() {
            let what = "binaries from an http URL cannot be verified without checksums";
            problems.push(problem("Install.Mirror", what, "use https, or set Install.Checksums"));
        }
        for (registry, url) in &self.registry_mirrors {
            let path = format!("Install.RegistryMirrors.{}", excerpt(registry));
            problems
                .extend(registry_problem(&path, registry).or_else(|| (!is_url(url)).then(|| bad_url(path))));
        }
        for (registry, login) in &self.registry_logins {
            let path = format!("Install.RegistryLogins.{}", excerpt(registry));
            problems.extend(registry_problem(&path, registry));
            if login.username.is_empty() || login.password.is_empty() {
                problems.push(problem(path, "the login is incomplete", "set both Username and Password"));
            }
        }
        problems
    }

    /// A warning if the machines may have to take the checksums from the mirror.
    pub(super) fn unpinned(&self, version: Version, service: &BootService) -> Option<Problem> {
        let is_built_in = |it: &Architecture| {
            VERSIONS.checksums.contains_key(&format!(
                "1.{}.{}/{}/kubeadm",
                version.minor,
                version.patch,
                it.as_str()
            ))
        };
        let candidates = service.architecture.as_ref().map_or(Architecture::ALL, std::slice::from_ref);
        let missing = candidates.iter().find(|it| self.checksums.is_empty() && !is_built_in(it))?.as_str();
        let what = format!(
            "InfraKit has no checksums for {version} on {missing}, so such machines trust the mirror that they download Kubernetes from"
        );
        Some(problem("Version", what, "set Install.Checksums"))
    }

    /// A warning if the distribution's containerd is probably too old.
    pub(super) fn old_containerd(&self, version: Version) -> Option<Problem> {
        let components = VERSIONS.components(&version.to_string());
        if components.min_containerd.is_empty() || self.runtime.is_some() {
            return None;
        }
        if let Some(pinned) = &self.containerd_version {
            let least = numbers(&components.min_containerd);
            let is_older = numbers(pinned) < least && !least.starts_with(&numbers(pinned));
            let what = format!("Kubernetes {version} needs containerd {}", components.min_containerd);
            return is_older.then(|| {
                problem("Install.ContainerdVersion", what, "raise it, or replace it with Install.Runtime")
            });
        }
        let what = format!(
            "Kubernetes {version} needs containerd {}, which Debian does not have",
            components.min_containerd
        );
        let remedy =
            format!("set it to {{Containerd: {}, Runc: {}}}", components.containerd, components.runc);
        Some(problem("Install.Runtime", what, remedy))
    }

    fn checksum_problems(&self) -> Vec<Problem> {
        let check = |(key, sum): (&String, &String)| {
            let (what, remedy) = if !is_checksum_key(key) {
                (
                    "the key does not name a program",
                    "write VERSION/ARCHITECTURE/PROGRAM, such as 1.34.3/amd64/kubeadm",
                )
            } else if sum.len() != 64 || !sum.chars().all(|it| it.is_ascii_hexdigit()) {
                ("this is not a SHA-256", "write 64 hexadecimal digits")
            } else {
                return None;
            };
            Some(problem(format!("Install.Checksums.{}", excerpt(key)), what, remedy))
        };
        self.checksums.iter().filter_map(check).collect()
    }

    /// A new `Version` must not silently end the pinning. If the spec names no architecture, any complete one will do.
    fn missing_checksums(&self, version: Version, architecture: Option<Architecture>) -> Option<Problem> {
        let missing_for = |architecture: &Architecture| {
            let keys = PROGRAMS
                .map(|it| format!("1.{}.{}/{}/{it}", version.minor, version.patch, architecture.as_str()));
            Vec::from_iter(keys.into_iter().filter(|it| !self.checksums.contains_key(it)))
        };
        let candidates = architecture.as_ref().map_or(Architecture::ALL, std::slice::from_ref);
        let missing = candidates.iter().map(missing_for).min_by_key(Vec::len).filter(|it| !it.is_empty())?;
        let what = format!("there is no checksum for {}", missing.join(", "));
        Some(problem(
            "Install.Checksums",
            what,
            "add the missing entries, or remove Checksums to trust the mirror",
        ))
    }
}
