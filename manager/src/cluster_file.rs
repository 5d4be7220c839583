//! The steps between a cluster's file and its specs that are not part of the pure expansion.
//!
//! The leader runs them for a cluster that exists. Creation and restore run them before there is a leader.

mod release;

use api::{Code, Error};
use cluster_expand::{Expansion, resolved};
use model::objects::cluster::Cluster;
use spi::blueprint::Features;

pub(crate) use release::{is_later_patch, is_release_missing, with_newest_patch};

/// The error for a mistake in the file. The message begins with the path of a field, and has one line for each mistake.
pub(crate) fn mistake(what: impl Into<String>) -> Error {
    Error::new(Code::Invalid, what).remedy("fix the file; nothing was changed")
}

/// The error for a file that cannot be expanded.
pub fn not_expandable(error: cluster_expand::Error) -> Error {
    let refusal = mistake(error.to_string());
    match error {
        cluster_expand::Error::NoFirewall { .. } => {
            refusal.remedy("add `Hardened: true`, or remove the field; nothing was changed")
        }
        _ => refusal,
    }
}

/// Adds the Kubernetes release and the version of the templates to `Resolved`. Returns warnings.
///
/// Call it after [`resolved::add_defaults`], with the result of [`resolved::is_new`] from before that call.
pub async fn resolve_versions(
    name: &str,
    cluster: &mut Cluster,
    features: Features,
    is_new: bool,
) -> Result<Vec<String>, Error> {
    if !resolved::has_known_layout(cluster) {
        return Err(Error::new(
            Code::Conflict,
            format!("a later release of InfraKit has created cluster `{name}`"),
        )
        .remedy("upgrade `infrakit`; nothing was changed"));
    }
    let mut warnings = Vec::new();
    if is_release_missing(cluster, is_new) {
        release::resolve(cluster, &mut warnings).await?;
    }
    resolved::select_layout(cluster, features, is_new);
    Ok(warnings)
}

/// The documents as a spec file.
pub fn to_yaml(expansion: &Expansion) -> String {
    let documents = expansion.documents.iter().map(|it| format!("{}\n", api::yaml::write(it).trim_end()));
    Vec::from_iter(documents).join("---\n")
}

/// One warning for each range that `Access.From` loses.
pub fn lost_sources(new: &Cluster, old: &Cluster) -> Vec<String> {
    let is_lost = |range: &&_| !new.access.from.iter().any(|kept| kept.contains(*range));
    let warning = |lost| {
        format!(
            "Access.From no longer includes {lost}, which loses its access; if that locks you out, correct the file and run `infrakit cluster login FILE --update-firewall`"
        )
    };
    old.access.from.iter().filter(is_lost).map(warning).collect()
}

/// The flavor properties that a cluster's file has under another name.
const RENAMED_PROPERTIES: [(&str, &str); 11] = [
    ("EngineLabels", "Labels"),
    ("NodeLabels", "Labels"),
    ("BootService.Files", "Node.Files"),
    ("BootService.Sysctls", "Node.Sysctls"),
    ("BootService.Packages", "Node.Packages"),
    ("BootService.AuthorizedKeys", "Access.SSHKey"),
    ("Version", "Kubernetes.Version"),
    ("Engine.Version", "Swarm.Version"),
    ("Engine.Config", "Node.Docker"),
    ("Kubeadm.KubeletConfiguration", "Node.Kubelet"),
    ("Install.RegistryLogins", "Node.Registries"),
];

/// Names a property of a pool's group as the cluster's file spells it. The file's author has not seen the list of flavors.
pub fn field_of_property(is_flavor: bool, path: &str) -> String {
    match (is_flavor, path.split_once(".Properties.")) {
        (false, _) if path.is_empty() => "the provider's settings".to_owned(),
        (false, _) => format!("the provider's setting {path}"),
        (true, Some((_, field))) => {
            let renamed =
                |(property, own): (&str, &str)| Some(format!("{own}{}", field.strip_prefix(property)?));
            RENAMED_PROPERTIES.into_iter().find_map(renamed).unwrap_or_else(|| field.to_owned())
        }
        (true, None) => "the settings".to_owned(),
    }
}
