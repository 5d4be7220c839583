//! The property `Install.Runtime`: containerd and runc, as their makers have built them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use spi::boot::Architecture;
use types::Problem;
use types::problem::excerpt;
use types::versions::VERSIONS;

use super::problems::{is_url, problem};

const DEFAULT_MIRROR: &str = "https://github.com";

/// Releases of the container runtime.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[schemars(extend("required" = ["Containerd", "Runc"]))]
pub(crate) struct Runtime {
    /// The release of containerd, such as `2.3.4`.
    pub(crate) containerd: String,
    /// The release of runc, such as `1.4.3`.
    pub(crate) runc: String,
    /// The base URL of the releases, which have GitHub's paths, such as `opencontainers/runc/releases/download/v1.4.3/runc.amd64`.
    #[schemars(extend("default" = DEFAULT_MIRROR))]
    mirror: Option<String>,
    /// The SHA-256 of the two downloads, by keys such as `2.3.4/amd64/containerd` and `1.4.3/amd64/runc`. Required unless `infrakit
    /// cluster versions` lists the releases.
    checksums: BTreeMap<String, String>,
}

impl Runtime {
    pub(crate) fn mirror(&self) -> &str {
        self.mirror.as_deref().unwrap_or(DEFAULT_MIRROR).trim_end_matches('/')
    }

    /// The paths of containerd and of runc at the mirror. `architecture` may be a shell variable.
    pub(crate) fn paths(&self, architecture: &str) -> [String; 2] {
        let Self { containerd, runc, .. } = self;
        [
            format!(
                "containerd/containerd/releases/download/v{containerd}/containerd-{containerd}-linux-{architecture}.tar.gz"
            ),
            format!("opencontainers/runc/releases/download/v{runc}/runc.{architecture}"),
        ]
    }

    fn keys(&self, architecture: Architecture) -> [String; 2] {
        let architecture = architecture.as_str();
        [
            format!("{}/{architecture}/containerd", self.containerd),
            format!("{}/{architecture}/runc", self.runc),
        ]
    }

    fn checksum(&self, key: &str) -> Option<String> {
        self.checksums.get(key).or(VERSIONS.checksums.get(key)).map(|it| it.to_ascii_lowercase())
    }

    /// For all architectures.
    pub(crate) fn checksums(&self) -> BTreeMap<String, String> {
        let keys = Architecture::ALL.iter().flat_map(|it| self.keys(*it));
        keys.filter_map(|key| self.checksum(&key).map(|sum| (key, sum))).collect()
    }

    /// If the spec names no architecture, the checksums of any one will do.
    pub(super) fn problems(&self, architecture: Option<Architecture>) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |field: &str, what: &str, remedy: &str| {
            problems.push(problem(format!("Install.Runtime.{field}"), what, remedy));
        };
        let is_release = |it: &str| crate::version::release(it).is_some();
        let releases = [("Containerd", &self.containerd), ("Runc", &self.runc)];
        for (field, _) in releases.iter().filter(|(_, it)| !is_release(it)) {
            add(field, "this is not a release", "write three numbers, such as 2.3.4");
        }
        if !is_url(self.mirror()) {
            add("Mirror", "this is not the URL of a mirror", "write an http or https URL without a query");
        }
        for (key, sum) in &self.checksums {
            if sum.len() != 64 || !sum.bytes().all(|it| it.is_ascii_hexdigit()) {
                add(
                    &format!("Checksums.{}", excerpt(key)),
                    "this is not a SHA-256",
                    "write 64 hexadecimal digits",
                );
            }
        }
        let missing_for = |it: &Architecture| {
            Vec::from_iter(self.keys(*it).into_iter().filter(|key| self.checksum(key).is_none()))
        };
        let candidates = architecture.as_ref().map_or(Architecture::ALL, std::slice::from_ref);
        let missing = candidates.iter().map(missing_for).min_by_key(Vec::len).unwrap_or_default();
        if !missing.is_empty() && releases.iter().all(|(_, it)| is_release(it)) {
            add(
                "Checksums",
                &format!("there is no checksum for {}", missing.join(", ")),
                "add the missing entries",
            );
        }
        problems
    }
}
