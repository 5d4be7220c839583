//! A `cluster` document that its provider supports.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use blueprint::{Blueprint, CONTROL_PLANE, Cluster, PluginSettings, group_name};
use model::Opaque;
use model::objects::ObjectSpec;
use serde_json::Value;

use super::providers::{GENERIC, blueprint_of};
use crate::commands::cluster_access::ssh::Logins;
use crate::commands::served;
use crate::report::{self, Failure};

const MAX_KEY_BYTES: usize = 16 << 10;

pub(crate) struct ClusterFile {
    /// For messages, and as the start of relative paths.
    pub(crate) path: String,
    pub(crate) name: String,
    /// As they were written.
    pub(crate) properties: Value,
    pub(crate) cluster: Cluster,
    pub(crate) blueprint: &'static dyn Blueprint,
    pub(crate) plugin: PluginSettings,
    /// By their names. Renewals may have updated their images since those were resolved.
    pub(crate) existing_groups: BTreeMap<String, ExistingGroup>,
}

pub(crate) struct ExistingGroup {
    pub(crate) instance_properties: Opaque,
    /// Whether machines run with these properties.
    pub(crate) is_proven: bool,
}

fn invalid(path: &str, what: &str) -> Failure {
    let failure = Failure::new(format!("{path}: {what}")).exit(report::INVALID_FILE);
    failure.remedy("fix the file; nothing was changed")
}

impl ClusterFile {
    pub(crate) fn new(path: &str, spec: &ObjectSpec) -> Result<Self, Failure> {
        let (cluster, name) = (spec.read(Cluster::read), spec.key.name.to_string());
        let kind = cluster.provider.plugin.lookup();
        let exists = builtin::kind(kind).is_some() || served::is_installed(kind);
        let blueprint =
            if exists { blueprint_of(kind) } else { Err("is not a known plugin") }.map_err(|why| {
                let known = Vec::from_iter(builtin::BLUEPRINTS.iter().map(|it| it.0).chain(GENERIC));
                invalid(path, &format!("Provider.Plugin: `{kind}` {why}"))
                    .remedy(format!("use one of {}", known.join(", ")))
            })?;
        let problems = unsupported_fields(&cluster, blueprint);
        if !problems.is_empty() {
            return Err(invalid(path, &problems.join(&format!("\n{path}: "))));
        }
        let plugin = blueprint.plugin(&name, &cluster).map_err(|it| invalid(path, &it.message))?;
        let mut document: Value = serde_json::from_str(spec.document.as_json()).unwrap_or_default();
        Ok(Self {
            path: path.to_owned(),
            name,
            properties: document["properties"].take(),
            cluster,
            blueprint,
            plugin,
            existing_groups: BTreeMap::new(),
        })
    }

    pub(crate) fn invalid(&self, what: impl AsRef<str>) -> Failure {
        invalid(&self.path, what.as_ref())
    }

    /// An error of a check that involves the provider.
    pub(crate) fn refused(&self, error: spi::Error) -> Failure {
        match error.class {
            spi::Class::InvalidSpec => {
                self.invalid(&error.message).remedy("fix the file; nothing was changed")
            }
            _ => Failure::new(format!("cannot use the provider `{}`", self.kind()))
                .cause(error.message)
                .remedy("check the provider's credentials and your connection; nothing was changed"),
        }
    }

    /// The kind of the provider's plugin.
    pub(crate) fn kind(&self) -> &str {
        self.cluster.provider.plugin.lookup()
    }

    /// The name of the control plane's group.
    pub(crate) fn control_plane(&self) -> String {
        group_name(&self.name, CONTROL_PLANE)
    }

    pub(crate) fn local_path(&self, written: &str) -> PathBuf {
        let path = match written.strip_prefix("~/").zip(std::env::home_dir()) {
            Some((rest, home)) => home.join(rest),
            None => Path::new(&self.path).with_file_name("").join(written),
        };
        std::path::absolute(&path).unwrap_or(path)
    }

    pub(crate) fn public_key(&self) -> Result<String, Failure> {
        let written = &self.cluster.access.ssh_key;
        if let Some(key) = spi::boot::public_key(written) {
            return Ok(key);
        }
        let wrong = |what: String| self.invalid(format!("Access.SSHKey: {what}"));
        if written.contains("PRIVATE KEY") {
            return Err(wrong("this is a private key; write the public key or its path".to_owned()));
        }
        let path = self.local_path(written);
        match read_key(&path) {
            Ok(Some(key)) => Ok(key),
            Ok(None) => Err(wrong(format!(
                "{} is not one public key; name the file that ends in .pub",
                path.display()
            ))),
            Err(error) => Err(wrong(format!("cannot read {}: {error}", path.display())).remedy(
                "correct the path, or create a key with `ssh-keygen -t ed25519`; nothing was changed",
            )),
        }
    }

    /// The files that `ssh` should try. For a public key, it asks the agent.
    pub(crate) fn identities(&self) -> Vec<PathBuf> {
        let written = &self.cluster.access.ssh_key;
        let public = match spi::boot::public_key(written) {
            None => Some(self.local_path(written)),
            key => {
                let all = std::fs::read_dir(self.local_path("~/.ssh")).into_iter().flatten().flatten();
                let mut public =
                    all.map(|it| it.path()).filter(|it| it.extension().is_some_and(|it| it == "pub"));
                public.find(|it| read_key(it).is_ok_and(|it| it == key))
            }
        };
        let own = public.and_then(|it| [it.with_extension(""), it].into_iter().find(|it| it.is_file()));
        let of_hosts =
            self.cluster.provider.files.get("key-file").filter(|_| self.blueprint.features().hosts);
        own.into_iter().chain(of_hosts.map(|it| self.local_path(it))).collect()
    }

    pub(crate) fn logins(&self) -> Logins<'_> {
        Logins {
            name: &self.name,
            cluster: &self.cluster,
            blueprint: self.blueprint,
            identities: self.identities(),
        }
    }
}

fn read_key(path: &Path) -> std::io::Result<Option<String>> {
    let bytes = spi::read_limited(path, MAX_KEY_BYTES)?;
    Ok(model::draft::decode_text(&bytes).ok().and_then(|it| spi::boot::public_key(&it)))
}

/// An ignored field would mislead, above all `Access.From` without a firewall.
fn unsupported_fields(cluster: &Cluster, blueprint: &dyn Blueprint) -> Vec<String> {
    const RAW: &str = "remove it, and use the plugin's own Properties";
    const OWN_FIREWALL: &str = "remove it, and use your own firewall";
    let (has, Cluster { provider, access, .. }) = (blueprint.features(), cluster);
    let (plugin, mut problems) = (provider.plugin.lookup(), Vec::new());
    // A field with an example is required.
    let mut check =
        |path: &str, is_set: bool, is_optional: bool, example: Option<&str>, remedy: &str| match example {
            Some(example) if !is_set => {
                problems.push(format!("{path}: `{plugin}` needs this field, such as {example}"))
            }
            None if is_set && !is_optional => {
                problems.push(format!("{path}: `{plugin}` does not support this field; {remedy}"));
            }
            _ => {}
        };
    let host = "[{name: a, address: 192.0.2.1, host_key: …}]";
    check("Provider.Location", provider.location.is_some(), false, has.location, RAW);
    check("Provider.Hosts", !provider.hosts.is_empty(), false, has.hosts.then_some(host), "remove it");
    check(
        "Access.From",
        !access.from.is_empty(),
        false,
        has.firewall.then_some("[203.0.113.0/24]"),
        OWN_FIREWALL,
    );
    check("Access.PublicPorts", !access.public_ports.is_empty(), has.firewall, None, OWN_FIREWALL);
    check("ControlPlane.LoadBalancer", cluster.has_load_balancer, has.load_balancer, None, "remove it");
    check(
        "Kubernetes.CloudController",
        cluster.cloud_controller == Some(true),
        has.cloud_controller,
        None,
        "remove it",
    );
    for pool in cluster.pools() {
        check(
            &pool.path("Type"),
            pool.machine_type.is_some(),
            false,
            has.machine_types.first().copied(),
            RAW,
        );
        check(&pool.path("Image"), pool.image.is_some(), has.image.is_some(), None, RAW);
        check(&pool.path("Spot"), pool.is_spot, has.spot, None, RAW);
    }
    if let Some(kind) = builtin::kind(plugin) {
        for key in provider.options.keys().chain(provider.files.keys()).filter(|it| !kind.takes(it)) {
            let known = Vec::from_iter(kind.options.iter().map(|it| it.key)).join(", ");
            problems.push(format!("Provider: `{plugin}` has no option `{key}`; its options are {known}"));
        }
    }
    problems
}
