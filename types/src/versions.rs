//! The versions of other software that InfraKit knows, from `versions.yaml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use crate::document::{self, Yaml};

/// A minor version of Kubernetes, and the components that match it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KubernetesMinor {
    /// Such as `1.36`.
    pub name: String,
    /// The last day with security fixes, as `YYYY-MM-DD`.
    pub end_of_life: String,
    pub containerd: String,
    pub runc: String,
    /// Empty if the distributions' containerd is new enough.
    pub min_containerd: String,
    pub aws_controller: String,
    /// `run`, `read` or `none`.
    pub verified: String,
}

/// A supported image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct System {
    /// Such as `debian-13`.
    pub name: String,
    pub glibc: String,
    pub glibcxx: String,
}

#[derive(Debug)]
pub struct Versions {
    /// The newest is last.
    pub kubernetes: Vec<KubernetesMinor>,
    /// The one with the oldest libraries is first.
    pub systems: Vec<System>,
    /// By keys such as `1.34.3/amd64/kubeadm`.
    pub checksums: BTreeMap<String, String>,
}

pub static VERSIONS: LazyLock<Versions> = LazyLock::new(|| {
    let converted = document::to_json("versions.yaml", include_bytes!("versions.yaml"), Yaml::V1_2);
    let data: Value = serde_json::from_str(&converted.expect("the file is valid").json).expect("it is JSON");
    let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
    let items = |name: &str| data[name].as_array().into_iter().flatten();
    let minor = |it: &Value| KubernetesMinor {
        name: text(&it["Minor"]),
        end_of_life: text(&it["EndOfLife"]),
        containerd: text(&it["Containerd"]),
        runc: text(&it["Runc"]),
        min_containerd: text(&it["MinContainerd"]),
        aws_controller: text(&it["AWSController"]),
        verified: text(&it["Verified"]),
    };
    let system = |it: &Value| System {
        name: text(&it["Name"]),
        glibc: text(&it["GLIBC"]),
        glibcxx: text(&it["GLIBCXX"]),
    };
    let checksums = data["Checksums"].as_object().into_iter().flatten();
    Versions {
        kubernetes: items("Kubernetes").map(minor).collect(),
        systems: items("Systems").map(system).collect(),
        checksums: checksums.map(|(key, sum)| (key.clone(), text(sum))).collect(),
    }
});

/// The numbers of a version such as `v1.36.4`, which compare like the version. Empty if the text is no such version.
/// Unlike `semver`, it also takes a minor version such as `1.36`, and the symbol versions of glibc.
pub fn numbers(version: &str) -> Vec<u32> {
    let parts = version.strip_prefix('v').unwrap_or(version).split('.');
    parts.map(str::parse).collect::<Result<_, _>>().unwrap_or_default()
}

impl Versions {
    pub fn newest(&self) -> &KubernetesMinor {
        self.kubernetes.last().expect("the list is not empty")
    }

    /// The entry for a version such as `1.36` or `v1.36.4`.
    pub fn minor(&self, version: &str) -> Option<&KubernetesMinor> {
        let wanted = numbers(version);
        self.kubernetes.iter().find(|it| wanted.starts_with(&numbers(&it.name)))
    }

    /// Like [`minor`](Self::minor), but a version that is not listed gets the newest components.
    pub fn components(&self, version: &str) -> &KubernetesMinor {
        self.minor(version).unwrap_or_else(|| self.newest())
    }

    /// The newest release of a minor version that has built-in checksums.
    pub fn newest_release(&self, minor: &str) -> Option<&str> {
        let releases = self.checksums.keys().filter_map(|it| it.strip_suffix("/amd64/kubeadm"));
        releases.filter(|it| numbers(it).starts_with(&numbers(minor))).max_by_key(|it| numbers(it))
    }

    /// Says so if this version of Kubernetes is out of support. `today` is `YYYY-MM-DD`.
    pub fn support_warning(&self, version: &str, today: &str) -> Option<String> {
        let KubernetesMinor { name, end_of_life, .. } =
            self.minor(version).filter(|it| it.end_of_life.as_str() < today)?;
        Some(format!(
            "Kubernetes {name} has had no security fixes since {end_of_life}; raise Kubernetes.Version by one minor version at a time"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_minor_version_has_its_components_and_their_checksums() {
        assert!(VERSIONS.kubernetes.is_sorted_by_key(|it| numbers(&it.name)));
        assert!(VERSIONS.systems.is_sorted_by_key(|it| (numbers(&it.glibc), numbers(&it.glibcxx))));
        assert!(VERSIONS.checksums.values().all(|it| it.len() == 64));
        let starter = VERSIONS.newest_release(&VERSIONS.newest().name).unwrap();
        for it in &VERSIONS.kubernetes {
            assert!(it.end_of_life.len() == 10 && it.aws_controller.starts_with(&format!("v{}.", it.name)));
            assert!(numbers(&it.containerd) >= numbers(&it.min_containerd));
            let kubernetes = ["kubeadm", "kubelet", "kubectl"].map(|program| (starter, program));
            for (version, program) in
                [(&*it.containerd, "containerd"), (&it.runc, "runc")].iter().chain(&kubernetes)
            {
                for architecture in ["amd64", "arm64"] {
                    assert!(VERSIONS.checksums.contains_key(&format!("{version}/{architecture}/{program}")));
                }
            }
        }
    }

    #[test]
    fn a_version_is_out_of_support_after_its_last_day() {
        assert_eq!(VERSIONS.support_warning("1.35.8", "2027-02-28"), None);
        for version in ["1.35", "1.35.8", "v1.35.0"] {
            assert!(VERSIONS.support_warning(version, "2027-03-01").unwrap().contains("since 2027-02-28"));
        }
        for unknown in ["1.350.1", "1.3", "1", "latest"] {
            assert_eq!(VERSIONS.support_warning(unknown, "2030-01-01"), None);
        }
    }
}
