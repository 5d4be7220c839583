//! A `cluster` document that its provider supports.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use blueprint::{Blueprint, CONTROL_PLANE, Cluster, PluginSettings, group_name};
use builtin::{GENERIC, blueprint_of, unsupported_fields};
use cluster_expand::{ExistingGroup, Input};
use model::Description;
use model::objects::ObjectSpec;
use serde_json::Value;

use crate::failure::Failure;
use crate::plugins::served;
use crate::{exit, wording};

pub struct ClusterFile {
    /// For messages, and as the start of relative paths.
    pub path: String,
    pub name: String,
    /// As they were written.
    pub properties: Value,
    pub cluster: Cluster,
    pub blueprint: &'static dyn Blueprint,
    pub plugin: PluginSettings,
    /// By their names. Renewals may have updated their images since those were resolved.
    pub existing_groups: BTreeMap<String, ExistingGroup>,
    /// The objects of the add-ons whose `Manifest` is a path, by the add-ons' names.
    pub(super) packed_manifests: BTreeMap<String, Value>,
}

fn invalid(path: &str, what: &str) -> Failure {
    let failure = Failure::new(format!("{path}: {what}")).exit(exit::INVALID_FILE);
    failure.remedy("fix the file; nothing was changed")
}

impl ClusterFile {
    pub fn new(path: &str, spec: &ObjectSpec) -> Result<Self, Failure> {
        let cluster = spec.read(Cluster::read);
        let name = spec.key.name.to_string();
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
            packed_manifests: BTreeMap::new(),
        })
    }

    pub fn input(&self) -> Input<'_> {
        Input {
            name: &self.name,
            properties: &self.properties,
            cluster: &self.cluster,
            features: self.blueprint.features(),
            plugin: &self.plugin,
            takes_namespace: builtin::kind(self.kind()).is_some_and(|it| it.takes("namespace")),
            schemas: builtin::SCHEMAS,
            existing_groups: &self.existing_groups,
            packed_manifests: &self.packed_manifests,
        }
    }

    pub fn apply_set(&self) -> String {
        format!("cluster/{}", self.name)
    }

    /// The path, for a command that a message suggests.
    pub fn argument(&self) -> String {
        wording::argument(&self.path)
    }

    pub fn invalid(&self, what: impl AsRef<str>) -> Failure {
        invalid(&self.path, what.as_ref())
    }

    /// Names the file on each line of an error about its content.
    pub(super) fn placed(&self, error: api::Error) -> Failure {
        if !matches!(error.code, api::Code::Invalid | api::Code::PluginRefused) {
            return error.into();
        }
        let lines = error.what.lines().map(|line| kit::escape::line(&format!("{}: {line}", self.path)));
        let what = Vec::from_iter(lines).join("\n");
        Failure { what, ..error.into() }
    }

    /// An error of a check that involves the provider.
    pub fn refused(&self, error: spi::Error) -> Failure {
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
    pub fn kind(&self) -> &str {
        self.cluster.provider.plugin.lookup()
    }

    /// The name of the control plane's group.
    pub(crate) fn control_plane(&self) -> String {
        group_name(&self.name, CONTROL_PLANE)
    }

    /// The entries of `Provider.Hosts` as instances with this claim, each with its `pool`. That suffices for a login.
    pub(crate) fn declared_hosts(&self, claim: &str) -> Vec<(Description, String)> {
        let instance = |host: &Value| {
            let id = format!("{}@{claim}", host["name"].as_str()?).as_str().into();
            let machine =
                Description { id, logical_id: None, tags: Default::default(), properties: None, state: None };
            Some((machine, host["pool"].as_str().unwrap_or_default().to_owned()))
        };
        self.cluster.provider.hosts.iter().filter_map(instance).collect()
    }

    pub(crate) fn local_path(&self, written: &str) -> PathBuf {
        let path = match written.strip_prefix("~/").zip(std::env::home_dir()) {
            Some((rest, home)) => home.join(rest),
            None => Path::new(&self.path).with_file_name("").join(written),
        };
        std::path::absolute(&path).unwrap_or(path)
    }
}
