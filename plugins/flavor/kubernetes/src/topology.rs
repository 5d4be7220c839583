//! The groups of one cluster, and the rules between them: one control plane, and Kubernetes' version skew policy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use spi::{Peer, Scope};
use types::Problem;
use types::cluster::KeyStage;

use crate::cluster_settings::ClusterSettings;
use crate::machine::short_hash;
use crate::properties::{Properties, Role, addresses, problem};
use crate::roster::Roster;
use crate::version::Version;

/// How many minor versions a kubelet may be older than the API servers.
const MAX_KUBELET_SKEW: u32 = 3;

#[derive(Serialize, Deserialize)]
struct Summary {
    role: Role,
    version: Version,
    #[serde(default)]
    settings: ClusterSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    image_repository: Option<String>,
    /// For each add-on with a URL, a hash of the URL and its checksum. The URL may contain a password.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    add_on_files: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_hardened: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_stage: Option<u32>,
}

pub(crate) fn scope_name(cluster: &str) -> String {
    format!("kubernetes.{cluster}")
}

pub(crate) fn scope(role: Role, properties: &Properties) -> Scope {
    let files = properties.fields.add_ons.iter().filter(|(_, it)| !it.url.is_empty());
    let summary = serde_json::to_value(Summary {
        role,
        version: properties.version,
        settings: ClusterSettings::of(properties),
        image_repository: properties.image_repository().map(str::to_owned),
        add_on_files: files
            .map(|(name, it)| (name.clone(), short_hash(&format!("{} {}", it.url, it.sha256))))
            .collect(),
        is_hardened: properties.fields.hardened,
        key_stage: Some(properties.fields.key_stage).filter(|it| *it > 0),
    })
    .unwrap_or_default();
    let mut scope = Scope::new(scope_name(&properties.cluster), summary);
    scope.wants_members = role == Role::ControlPlane && properties.fields.boot_service.is_some();
    scope
}

fn summaries<'a>(scopes: &'a [Scope], name: Option<&'a str>) -> impl Iterator<Item = (&'a str, Summary)> {
    let named = scopes
        .iter()
        .filter(move |it| name.map_or(it.name.starts_with(&scope_name("")), |name| it.name == name));
    named.filter_map(|it| Some((it.name.as_str(), Summary::deserialize(&it.summary).ok()?)))
}

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) name: String,
    role: Role,
    pub(crate) target: Version,
    /// The versions of its members, oldest first.
    running: Vec<Version>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) size: usize,
    /// `None` if the group has logical IDs.
    pub(crate) roster: Option<Roster>,
    pub(crate) image_repository: Option<String>,
    /// Its spec is, and so are the templates of its members.
    is_hardened: bool,
    /// Among its spec and the templates of its members.
    pub(crate) oldest_key_stage: KeyStage,
    pub(crate) rolling: bool,
    pub(crate) destroying: bool,
}

impl Group {
    /// The oldest version that runs, or else the one that will.
    pub(crate) fn oldest(&self) -> Version {
        self.running.first().copied().unwrap_or(self.target)
    }

    /// API servers may differ by one minor version, and the data of a newer minor version is not readable by an older one.
    pub(crate) fn upgrade_problem(&self, to: Version) -> Option<Problem> {
        let from = *self.running.first()?;
        if to.minor > from.minor + 1 {
            let what =
                format!("the control plane runs {from}, and cannot skip a minor version to reach {to}");
            return Some(problem(
                "Version",
                what,
                format!("upgrade to 1.{} first, and wait for that rollout", from.minor + 1),
            ));
        }
        (to.minor < from.minor).then(|| {
            let what = format!("the control plane runs {from}, and cannot be downgraded to {to}");
            problem("Version", what, format!("use a release of 1.{} or 1.{}", from.minor, from.minor + 1))
        })
    }

    pub(crate) fn is_upgrading(&self) -> bool {
        self.running.iter().any(|it| *it != self.target)
    }
}

#[derive(Debug)]
pub(crate) struct Topology(Vec<Group>);

impl Topology {
    pub(crate) fn of(cluster: &str, peers: &[Peer]) -> Self {
        let name = scope_name(cluster);
        let group = |peer: &Peer| {
            let mut running: Vec<Version> =
                summaries(&peer.running, Some(&name)).map(|(_, it)| it.version).collect();
            running.sort();
            // A group that moves to another cluster counts as long as it has members in this one.
            let (_, Summary { role, version, image_repository, .. }) =
                summaries(&peer.target, Some(&name)).chain(summaries(&peer.running, Some(&name))).next()?;
            let (addresses, rolling, destroying) =
                (addresses(&peer.allocation), peer.rolling, peer.destroying);
            let all = || [&peer.target, &peer.running].into_iter().flat_map(|it| summaries(it, Some(&name)));
            Some(Group {
                name: peer.group.clone(),
                role,
                target: version,
                running,
                addresses,
                size: peer.allocation.count(),
                roster: Roster::of(peer),
                image_repository,
                is_hardened: all().all(|(_, it)| it.is_hardened),
                oldest_key_stage: KeyStage(all().map(|(_, it)| it.key_stage).min().flatten().unwrap_or(0)),
                rolling,
                destroying,
            })
        };
        Self(peers.iter().filter_map(group).collect())
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &Group> {
        self.0.iter().filter(move |it| it.role == role)
    }

    pub(crate) fn control_plane(&self) -> Option<&Group> {
        self.with_role(Role::ControlPlane).next()
    }

    pub(crate) fn is_hardened(&self) -> bool {
        self.0.iter().all(|it| it.is_hardened)
    }

    pub(crate) fn is_rolling(&self) -> bool {
        self.0.iter().any(|it| it.rolling)
    }

    /// What is wrong with the named group among the others.
    pub(crate) fn problems(&self, name: &str) -> Vec<Problem> {
        let (Some(own), Some(control_plane)) =
            (self.0.iter().find(|it| it.name == name), self.control_plane())
        else {
            return Vec::new();
        };
        if own.role == Role::Worker {
            return skew(control_plane, own, own.target).into_iter().collect();
        }
        if let Some(other) = self.with_role(Role::ControlPlane).find(|it| it.name != name) {
            let what = format!("group `{}` is the control plane of this cluster already", other.name);
            return vec![problem(
                "KubeClusterID",
                what,
                "use the flavor kubernetes/worker, or another cluster name",
            )];
        }
        // Workers that are held at an older version must not keep the control plane from rolling back.
        let workers = self.with_role(Role::Worker).filter(|it| !it.destroying);
        let skews = workers.filter_map(|group| group.running.iter().find_map(|it| skew(own, group, *it)));
        own.upgrade_problem(own.target).into_iter().chain(skews).collect()
    }

    /// Why a worker group must not replace its members with those of its new version yet.
    pub(crate) fn upgrade_hold(&self, name: &str) -> Option<String> {
        let own = self.with_role(Role::Worker).find(|it| it.name == name && it.is_upgrading())?;
        let first = self.control_plane()?;
        let waits = first.rolling || first.is_upgrading() || own.target.minor > first.oldest().minor;
        waits.then(|| {
            format!(
                "the control plane (group `{}`) must complete its rollout before workers get {}",
                first.name, own.target
            )
        })
    }
}

/// A control plane can neither move to another cluster nor change its role, because that would destroy its etcd members one by one.
pub(crate) fn identity_problem(own: &Peer, role: Role, cluster: &str) -> Option<Problem> {
    let is_changed = |(name, was): &(&str, Summary)| match was.role {
        Role::ControlPlane => role != was.role || *name != scope_name(cluster),
        Role::Worker => role != was.role,
    };
    summaries(&own.running, None).find(is_changed)?;
    let what = "a group with members cannot change its role, and a control plane cannot change its cluster";
    Some(problem("KubeClusterID", what, "declare a new group instead"))
}

/// The settings of the templates that the group's members have.
pub(crate) fn running_settings(own: &Peer) -> Vec<ClusterSettings> {
    summaries(&own.running, None).map(|(_, it)| it.settings).collect()
}

/// The names of the add-ons whose URL and checksum are the same as in the stored spec.
pub(crate) fn unchanged_add_ons(own: &Peer) -> BTreeSet<String> {
    let files = |scopes| BTreeSet::from_iter(summaries(scopes, None).flat_map(|(_, it)| it.add_on_files));
    files(&own.target).intersection(&files(&own.previous)).map(|(name, _)| name.clone()).collect()
}

fn skew(control_plane: &Group, workers: &Group, version: Version) -> Option<Problem> {
    let api = control_plane.target;
    let (rule, remedy) = if version.minor > api.minor {
        ("be newer than".to_owned(), "upgrade the control plane first, or in the same commit")
    } else if version.minor + MAX_KUBELET_SKEW < api.minor {
        (format!("be more than {MAX_KUBELET_SKEW} minor versions older than"), "upgrade the workers first")
    } else {
        return None;
    };
    let what = format!(
        "the workers of group `{}` ({version}) must not {rule} the control plane ({api})",
        workers.name
    );
    Some(problem("Version", what, remedy))
}
