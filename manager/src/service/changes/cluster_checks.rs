//! What a change of a running cluster needs, and the checks that depend on its members. They hold for rendered clusters too.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use api::{Code, Error, proto as pb};
use cluster_expand::plugin::secret_name;
use model::access::Secret;
use model::objects::ObjectSpec;
use model::objects::cluster::{Backups, Cluster, ConfirmedBy, Requirement, check_change, is_cluster};
use model::secret::SecretName;
use model::{Description, Opaque, PluginName, State};
use serde_json::{Value, json};
use spi::blueprint::{ClusterProvider, ClusterQuery, Features, GenericProvider};

use super::literal_secrets::parsed;
use super::set::ChangeSet;
use crate::cluster_file::{lost_sources, mistake};
use crate::service::Service;

/// What a plan reports about a change of a cluster.
#[derive(Default)]
pub(super) struct ClusterFindings {
    pub(super) needs: Vec<pb::Need>,
    pub(super) warnings: Vec<String>,
    /// The provider's plugin gets these hosts only after the change is stored.
    pub(super) changes_hosts: bool,
}

pub(super) fn query(spec: &ObjectSpec, cluster: &Cluster) -> ClusterQuery {
    ClusterQuery {
        name: spec.key.name.to_string(),
        properties: parsed(spec.document.as_json())["properties"].take(),
        resolved: cluster.resolved.clone(),
    }
}

pub(super) fn provider_error(plugin: &PluginName, error: spi::Error) -> Error {
    match error.class {
        spi::Class::InvalidSpec => mistake(error.message),
        _ => Error::new(
            Code::PluginUnavailable,
            format!("the managers cannot use the provider `{}`", plugin.lookup()),
        )
        .cause(error.message)
        .remedy("`infrakit doctor` checks the plugin and its credentials; nothing was changed"),
    }
}

fn need(requirement: Requirement) -> pb::Need {
    let (met_by, secrets) = match requirement {
        Requirement::AccessKeyStored => ("secret", &Backups::ACCESS_KEY_SECRETS[..]),
        _ if requirement.confirmed_by() == ConfirmedBy::User => ("user", &[][..]),
        _ => ("client", &[][..]),
    };
    pb::Need {
        code: requirement.code().to_owned(),
        reason: requirement.reason().to_owned(),
        met_by: met_by.to_owned(),
        secrets: secrets.iter().map(ToString::to_string).collect(),
    }
}

/// What hardening does, and what stops working when a cluster gets its first firewall.
fn hardening_warnings(cluster: &Cluster, features: Features) -> Vec<String> {
    let items = cluster.hardening().join("; ");
    let mut warnings = vec![format!("Hardened: this cannot be undone. Afterwards, {items}")];
    if !features.network && cluster.access.from.is_empty() {
        warnings.push("Access.From is empty, so the APIs will be reachable only through SSH; add your address, or run `infrakit cluster login FILE` again afterwards".to_owned());
    }
    if !features.network && features.firewall {
        warnings.push(
            "the new firewall closes every published port that is not in Access.PublicPorts".to_owned(),
        );
    }
    warnings
}

/// `Provider.Hosts` with its field names in lower case. Earlier releases stored the names as they were typed.
fn hosts(cluster: &Cluster) -> Vec<Value> {
    fn folded(value: &Value) -> Value {
        let Value::Object(fields) = value else { return value.clone() };
        fields.iter().map(|(name, it)| (name.to_ascii_lowercase(), folded(it))).collect()
    }
    cluster.provider.hosts.iter().map(folded).collect()
}

/// Below feature level 5, the state machine enforces neither the fixed fields nor the requirements, and no agent delivers the hosts.
fn check_level(level: u32, needs_level_5: bool) -> Result<(), Error> {
    if level >= 5 || !needs_level_5 {
        return Ok(());
    }
    Err(Error::new(
        Code::Conflict,
        "the managers cannot check this change of the cluster until all of them run 0.6.0",
    )
    .remedy("finish the upgrade with `infrakit cluster upgrade FILE`; nothing was changed"))
}

impl Service {
    pub(super) async fn cluster_provider(
        &self,
        plugin: &PluginName,
    ) -> Result<Arc<dyn ClusterProvider>, spi::Error> {
        let is_built_in = (self.about.plugin_schemas)(plugin).is_some();
        match self.world.cluster_provider(plugin).await? {
            Some(provider) => Ok(provider),
            // The generic layout differs from the plugin's own, and would replace every machine.
            None if is_built_in => {
                Err(spi::Error::internal("its process is of an earlier release; restart it"))
            }
            None => Ok(Arc::new(GenericProvider)),
        }
    }

    /// Adds the files of the provider's plugin to the secrets of `set` if they change.
    pub(super) async fn check_cluster(
        &self,
        state: &State,
        set: &mut ChangeSet,
    ) -> Result<ClusterFindings, Error> {
        let spec = set.objects.iter().map(|it| &it.spec).find(|it| is_cluster(&it.key));
        let Some((spec, old)) = spec.and_then(|it| Some((it, state.running_cluster(&it.key)?))) else {
            return Ok(ClusterFindings::default());
        };
        let new = spec.read(Cluster::read);
        let required = check_change(&old, &new);
        let changes_hosts = hosts(&new) != hosts(&old);
        check_level(state.level, changes_hosts || !required.as_ref().is_ok_and(BTreeSet::is_empty))?;
        // The state machine refuses such a change.
        let Ok(required) = required else { return Ok(ClusterFindings::default()) };
        let mut warnings = lost_sources(&new, &old);
        self.check_members_are_nodes(state, &new, &old)?;
        if old.is_observed() && !new.is_observed() {
            warnings.extend(self.check_takeover(state, &new).await?);
        }
        let hardens = new.asks_for_hardening && !old.is_hardened();
        if hardens || changes_hosts {
            let failed = |error| provider_error(&new.provider.plugin, error);
            let provider = self.cluster_provider(&new.provider.plugin).await.map_err(failed)?;
            let query = query(spec, &new);
            let profile = provider.describe(&query).await.map_err(failed)?;
            if hardens {
                warnings.extend(hardening_warnings(&new, profile.features));
            }
            if changes_hosts {
                let members = Vec::from_iter(self.members_of(state, &old).iter().map(description));
                if let Some(member) = provider.unreachable(&query, &members).await.map_err(failed)?.first() {
                    return Err(mistake(format!(
                        "Provider.Hosts: the host of the member `{member}` is missing from the list"
                    ))
                    .remedy("replace or destroy that member first; nothing was changed"));
                }
                for (key, text) in profile.plugin.files {
                    set.secrets
                        .push((SecretName::new(secret_name("file", &key)), Secret::new(text.into_bytes())));
                }
            }
        }
        let needs = required.into_iter().filter(|it| !state.meets(*it)).map(need).collect();
        Ok(ClusterFindings { needs, warnings, changes_hosts })
    }

    /// The occupied slots of all pools. This works while the provider cannot be listed.
    fn members_of(&self, state: &State, cluster: &Cluster) -> Vec<pb::Slot> {
        let groups = cluster.groups.iter().filter_map(|id| state.group(id));
        let slots = groups.flat_map(|group| self.group(group, None, usize::MAX).0.slots);
        slots.filter(|slot| !slot.instance.is_empty()).collect()
    }

    /// Refuses firewall rules that would block the running machines, and with them every successor in the same network.
    fn check_members_are_nodes(&self, state: &State, new: &Cluster, old: &Cluster) -> Result<(), Error> {
        let changes_nodes = !old.has_host_firewall() || new.provider.range != old.provider.range;
        let has_firewall = new.has_host_firewall() && new.flavor["BootService"]["Firewall"] != false;
        if !changes_nodes || !has_firewall || !new.provider.hosts.is_empty() {
            return Ok(());
        }
        let ranges = new.node_ranges();
        let is_node = |address: &String| {
            address.parse::<IpAddr>().is_ok_and(|ip| ranges.iter().any(|range| range.contains(&ip)))
        };
        let is_blocked = |slot: &pb::Slot| !slot.addresses.is_empty() && !slot.addresses.iter().any(is_node);
        let Some(member) = self.members_of(state, old).into_iter().find(is_blocked) else { return Ok(()) };
        let what = format!(
            "Provider.Network: the firewall would block the member `{}`, which has {}",
            member.instance,
            member.addresses.join(" and ")
        );
        Err(mistake(what).remedy("set that field to the machines' range; nothing was changed"))
    }
}

fn description(slot: &pb::Slot) -> Description {
    Description {
        id: slot.instance.as_str().into(),
        logical_id: None,
        tags: Default::default(),
        properties: Some(Opaque::from_json(json!({"Addresses": slot.addresses}).to_string())),
        state: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn during_an_upgrade_only_a_change_that_needs_nothing_is_accepted() {
        assert_eq!(check_level(4, true).map_err(|error| error.code), Err(Code::Conflict));
        assert_eq!(check_level(5, true), Ok(()));
        assert_eq!(check_level(4, false), Ok(()));
    }
}
