//! Expands a request that has only a cluster's file into a request with all of the cluster's specs.
//!
//! This happens before masks are restored, and reads stored specs with their credentials hidden. The expansion can therefore be
//! returned to the caller.

use std::collections::{BTreeMap, BTreeSet};

use api::{Code, Error, proto as pb};
use cluster_expand::resolved::{self, SSH_KEY};
use cluster_expand::{ExistingGroup, Input, manifests};
use model::draft::{self, Yaml};
use model::objects::ObjectSpec;
use model::objects::cluster::{Cluster, KeyStage, check_change, is_cluster};
use model::{GroupState, State};
use serde_json::Value;
use spi::ssh_keys::{AuthorizedKey, is_key_text};

use super::cluster_checks::{provider_error, query};
use super::literal_secrets::parsed;
use super::{masks, request};
use crate::cluster_file::{self, mistake, not_expandable};
use crate::service::Service;

/// What the expansion of a cluster's file adds to a reply.
pub(super) struct Expanded {
    /// The specs in YAML.
    pub(super) rendered: String,
    pub(super) warnings: Vec<String>,
    /// The groups of the pools that the file no longer has.
    pub(super) removed_groups: Vec<String>,
}

/// The request's cluster, if that is its only spec.
fn cluster_file_in(request: &pb::ApplyObjectsRequest) -> Option<&pb::ObjectSpec> {
    let [object] = &request.objects[..] else { return None };
    let has_groups = request.commit.as_ref().is_some_and(|commit| !commit.items.is_empty());
    (!has_groups && model::objects::key(&object.name).is_ok_and(|key| is_cluster(&key))).then_some(object)
}

/// The cluster with masks in place of its credentials. Equal credentials have equal masks.
fn masked_cluster(state: &State, spec: &ObjectSpec) -> Cluster {
    ObjectSpec { document: masks::hidden(state, &spec.document), ..spec.clone() }.read(Cluster::read)
}

fn needs_operator(what: &str) -> Error {
    Error::new(Code::Forbidden, format!("a viewer cannot plan this change, because {what}"))
        .remedy("log in as an operator")
}

impl Service {
    /// Replaces a cluster's file in `request` with its specs, and leaves any other request as it is.
    ///
    /// Unless it `asks_plugins`, only the pure methods of the provider's plugin are called, and nothing is downloaded.
    pub(super) async fn expand_cluster(
        &self,
        request: &mut pb::ApplyObjectsRequest,
        asks_plugins: bool,
    ) -> Result<Option<Expanded>, Error> {
        let Some(file) = cluster_file_in(request) else { return Ok(None) };
        super::objects::check_size(&request.objects)?;
        let spec = api::object_spec_with(file, self.about.plugin_schemas)?;
        let path = spec.key.path();
        if !request.apply_set.is_empty() && request.apply_set != path {
            return Err(Error::new(Code::Invalid, "a cluster has its own apply set")
                .remedy(format!("leave out the apply set, or name `{path}`; nothing was changed")));
        }
        if !asks_plugins && api::literals::has_any(&parsed(spec.document.as_json())) {
            return Err(masks::cannot_compare(&path));
        }
        let state = self.read().await?.state;
        let stored = state.objects.get(&spec.key).ok_or_else(|| {
            Error::new(Code::NotFound, format!("these managers do not run {path}"))
                .remedy("create it with `infrakit cluster create FILE`; nothing was changed")
        })?;
        let old = masked_cluster(&state, &stored.spec);
        let inputs = request.cluster_inputs.take().unwrap_or_default();
        let (rendered, warnings) = self.render(&state, &spec, &old, inputs, asks_plugins).await?;
        let draft = draft::read_with("", rendered.as_bytes(), Yaml::Unsaid, self.about.plugin_schemas)
            .map_err(|problems| mistake(model::problem::excerpt(&problems.to_string())))?;
        let is_kept = |group: &&_| draft.specs.iter().any(|it| it.id == **group);
        let removed_groups = old.groups.iter().filter(|it| !is_kept(it)).map(ToString::to_string).collect();

        // The expansion depends on the stored revision. Any other condition of the caller fails.
        request.if_revisions.entry(path.clone()).or_insert(request.if_revision.unwrap_or(stored.revision.0));
        request.if_revision = None;
        request.apply_set = path;
        request.prune = true;
        request::set_specs(request, &draft);
        Ok(Some(Expanded { rendered, warnings, removed_groups }))
    }

    /// Returns the specs in YAML, and warnings.
    async fn render(
        &self,
        state: &State,
        spec: &ObjectSpec,
        old: &Cluster,
        inputs: pb::ClusterInputs,
        asks_plugins: bool,
    ) -> Result<(String, Vec<String>), Error> {
        let name = &*spec.key.name;
        let mut cluster = spec.read(Cluster::read);
        let plugin = old.provider.plugin.clone();
        let failed = |error| provider_error(&plugin, error);
        // The replicas check this again. Here it comes before a provider is asked about another place or account.
        let mut masked = masked_cluster(state, spec);
        let check_fixed_fields = |new: &Cluster| {
            check_change(old, new).map_err(|error| {
                mistake(api::literals::hide_in_message(&error.to_string()))
                    .remedy("set the field back to its old value, or create a cluster with another name; nothing was changed")
            })
        };
        masked.resolved.clone_from(&old.resolved);
        if masked.provider.plugin != plugin {
            check_fixed_fields(&masked)?;
        }
        let provider = self.cluster_provider(&plugin).await.map_err(failed)?;
        let profile = provider.describe(&query(spec, &masked)).await.map_err(failed)?;
        resolved::inherit(&mut masked, old, profile.features);
        check_fixed_fields(&masked)?;
        cluster.resolved = masked.resolved;
        let is_lookup = |key: &str| {
            key.split_once('.').is_some_and(|(of, _)| [plugin.lookup(), "Kubernetes"].contains(&of))
        };
        for (key, value) in inputs.resolved.into_iter().filter(|(key, _)| is_lookup(key)) {
            if cluster
                .resolved
                .get(&key)
                .is_none_or(|stored| cluster_file::is_later_patch(&key, stored, &value))
            {
                cluster.resolved.insert(key, value);
            }
        }
        cluster.resolved.extend(inputs.key_stage.map(|it| (KeyStage::KEY.to_owned(), it.to_string())));

        resolve_keys(&mut cluster, old, &inputs.ssh_keys)?;
        if !resolved::is_complete(&cluster) {
            return Err(Error::new(
                Code::Conflict,
                format!("{} was stored without the values in `Resolved`", spec.key.path()),
            )
            .remedy("apply the output of `infrakit cluster render`; nothing was changed"));
        }
        if !asks_plugins && cluster_file::is_release_missing(&cluster, false) {
            return Err(needs_operator("the Kubernetes release has to be looked up"));
        }
        let mut warnings = Vec::from_iter(
            cluster_file::resolve_versions(name, &mut cluster, profile.features, false).await?,
        );
        if asks_plugins {
            cluster.resolved = provider.resolve(&query(spec, &cluster)).await.map_err(failed)?;
        }

        let query = query(spec, &cluster);
        let groups = old.images.keys().filter_map(|id| state.group(id));
        let input = Input {
            name,
            properties: &query.properties,
            cluster: &cluster,
            features: profile.features,
            plugin: &profile.plugin,
            takes_namespace: profile.takes_namespace,
            schemas: self.about.plugin_schemas,
            existing_groups: &groups
                .map(|it| (it.spec.id.to_string(), self.existing_group(state, it)))
                .collect(),
            packed_manifests: &packed_manifests(state, &cluster, old, inputs.manifests)?,
        };
        // These mistakes are reported before the provider's objections.
        input.check().map_err(not_expandable)?;
        let layout = provider.layout(&query).await.map_err(|error| match asks_plugins {
            true => failed(error),
            false => {
                needs_operator("the provider may have to look up a type or an image").cause(error.message)
            }
        })?;
        let today = jiff::Timestamp::now().strftime("%F").to_string();
        let expansion = input.expand(layout, &today).map_err(not_expandable)?;
        let rendered = cluster_file::to_yaml(&expansion);
        warnings.extend(expansion.warnings);
        Ok((rendered, warnings))
    }

    fn existing_group(&self, state: &State, group: &GroupState) -> ExistingGroup {
        let (status, _) = self.group(group, None, usize::MAX);
        let runs_target =
            |slot: &pb::Slot| slot.state == "Ready" && slot.template_revision == status.target_revision;
        ExistingGroup {
            instance_properties: masks::hidden(state, &group.spec.template.instance.properties),
            is_proven: status.slots.iter().any(runs_target),
        }
    }
}

/// Changes the keys in `Resolved` only together with `Access.SSHKey`, because each operator has another file at the same path.
/// `sent` is empty if the client has not read the files.
fn resolve_keys(cluster: &mut Cluster, old: &Cluster, sent: &str) -> Result<(), Error> {
    let entries = &cluster.access.ssh_keys;
    let is_edited = *entries != old.access.ssh_keys;
    let text = match sent {
        "" if !is_edited => return Ok(()),
        "" if entries.iter().all(|entry| is_key_text(entry)) => &entries.join("\n"),
        "" => {
            return Err(mistake("Access.SSHKey: the managers cannot read a file of yours")
                .remedy("apply the cluster's file with `infrakit apply FILE`; nothing was changed"));
        }
        sent => sent,
    };
    let keys = if entries.is_empty() { Ok(Vec::new()) } else { AuthorizedKey::parse_all(text) };
    let keys = keys.map_err(|error| mistake(format!("Access.SSHKey {error}")))?;
    let lines = Vec::from_iter(keys.iter().map(ToString::to_string));
    // Another order is no reason to replace a machine.
    let stored = cluster.resolved.get(SSH_KEY).and_then(|it| AuthorizedKey::parse_all(it).ok());
    if BTreeSet::from_iter(stored.iter().flatten().map(ToString::to_string))
        == lines.iter().cloned().collect()
    {
        return Ok(());
    }
    if !is_edited {
        // Ignoring the file would leave a leaked key in place, and taking it could lock out the other operators.
        return Err(mistake("Access.SSHKey: the key file differs from the cluster's key").remedy(
            "write the public key's text in Access.SSHKey, or another path; list the cluster's key too if it should stay; nothing was changed",
        ));
    }
    cluster.resolved.insert(SSH_KEY.to_owned(), lines.join("\n"));
    Ok(())
}

/// The manifests that the client has sent, and the stored ones of the other add-ons whose path is unchanged.
fn packed_manifests(
    state: &State,
    cluster: &Cluster,
    old: &Cluster,
    sent: impl IntoIterator<Item = (String, String)>,
) -> Result<BTreeMap<String, Value>, Error> {
    let control_plane = old.groups.first().and_then(|id| state.group(id));
    let flavor = control_plane.map(|group| masks::hidden(state, &group.spec.template.flavor.properties));
    let mut packed = flavor.map(|it| manifests::unchanged(cluster, old, &it)).unwrap_or_default();
    for (name, json) in sent {
        let manifest =
            serde_json::from_str(&json).ok().filter(|_| manifests::written(cluster, &name).is_some());
        let unknown = || {
            mistake(format!(
                "the request has no valid manifest for the add-on `{}`",
                model::problem::excerpt(&name)
            ))
        };
        packed.insert(name.clone(), manifest.ok_or_else(unknown)?);
    }
    Ok(packed)
}

/// Names the fields of the cluster's file in the objections of plugins. `request` is the expanded one.
pub(super) fn in_terms_of_file(error: Error, request: &pb::ApplyObjectsRequest) -> Error {
    let line = |objection: &pb::Objection| {
        let group = &request.commit.as_ref()?.items.get(objection.item as usize)?.spec.as_ref()?.id;
        let field = cluster_file::field_of_property(objection.flavor, &objection.path);
        (!objection.absent).then(|| format!("{field} of `{group}`: {}", objection.cause.replace('\n', " ")))
    };
    let lines = Vec::from_iter(error.objections.iter().filter_map(line));
    let error = Error { objections: Vec::new(), ..error };
    if lines.is_empty() { error } else { Error { what: lines.join("\n"), cause: String::new(), ..error } }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OLD: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    const NEW: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB";

    fn with_key_file(path: &str) -> Cluster {
        let mut cluster = Cluster::from_properties(&json!({"Access": {"SSHKey": path}}));
        cluster.resolved.insert(SSH_KEY.to_owned(), OLD.to_owned());
        cluster
    }

    #[test]
    fn another_key_is_refused_at_the_same_path_and_taken_at_another() {
        let old = with_key_file("a.pub");
        assert!(resolve_keys(&mut old.clone(), &old, &format!("{OLD} a comment")).is_ok());
        assert!(resolve_keys(&mut old.clone(), &old, NEW).unwrap_err().what.contains("differs"));
        let mut moved = with_key_file("b.pub");
        resolve_keys(&mut moved, &old, NEW).unwrap();
        assert_eq!(moved.resolved[SSH_KEY], NEW);
    }
}
