//! Which groups cluster-autoscaler may resize.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::external_grpc::proto as pb;
use api::{Code, Error};
use model::problem::excerpt;
use model::state::Lifecycle;
use model::{Actor, Allocation, GroupId, GroupState, Part, PluginName, State};
use serde_json::Value;

/// A group of Kubernetes workers that has `Allocation.Min` and `Allocation.Max`, and whose size no object controls.
pub(super) struct NodeGroup {
    pub(super) state: Arc<GroupState>,
    /// Its `KubeClusterID`.
    pub(super) cluster: String,
    pub(super) size: u32,
    pub(super) min: u32,
    pub(super) max: u32,
    pub(super) gpu_model: Option<String>,
}

/// What a group's flavor says about Kubernetes.
#[derive(Debug, PartialEq)]
struct Kubernetes {
    cluster: String,
    is_worker: bool,
    /// The managers can tell the provider IDs of its Nodes. The autoscaler deletes an instance whose ID matches no Node.
    has_known_ids: bool,
    gpu_model: Option<String>,
}

/// Plugins read the names of properties in any case.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

impl Kubernetes {
    fn of(flavor: &Part) -> Option<Self> {
        Self::find(&flavor.plugin, &serde_json::from_str(flavor.properties.as_json()).ok()?)
    }

    /// A plugin can run under any name, so the flavor is recognized by its properties. It may be one of the flavors of a `combo`.
    fn find(plugin: &PluginName, properties: &Value) -> Option<Self> {
        let Some(cluster) = field(properties, "KubeClusterID").and_then(Value::as_str) else {
            let children = field(properties, "Flavors").unwrap_or(properties).as_array()?;
            return children.iter().find_map(|child| {
                let (plugin, _) = PluginName::with_major(field(child, "Plugin")?.as_str()?).ok()?;
                Self::find(&plugin, field(child, "Properties")?)
            });
        };
        // A reference to a secret or a resource has other characters.
        let is_literal = cluster.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let sets_ids =
            field(properties, "Kubeadm").is_some_and(|it| it.to_string().contains("\"provider-id\""));
        let gpu_model = field(properties, "GPUs").and_then(|it| field(it, "Model")?.as_str());
        Some(Self {
            cluster: cluster.to_owned(),
            is_worker: plugin.subtype() == "worker",
            has_known_ids: is_literal && !sets_ids,
            gpu_model: gpu_model.filter(|it| !it.is_empty()).map(str::to_owned),
        })
    }
}

/// The cluster in a user name of the form `NAME@CLUSTER`. The name in events may have a token's ID appended.
fn cluster_of(caller: &Actor) -> Option<&str> {
    caller.0.split('/').next()?.rsplit_once('@').map(|(_, cluster)| cluster)
}

/// A size as the protocol has it.
pub(super) fn signed(size: u32) -> i32 {
    i32::try_from(size).unwrap_or(i32::MAX)
}

impl NodeGroup {
    /// The node groups of the caller's Kubernetes cluster. An autoscaler must not see those of another cluster: it would find no
    /// Nodes for their instances, and delete them.
    pub(super) fn all(state: &State, caller: &Actor) -> Result<Vec<Self>, Error> {
        let mut groups: Vec<(&Arc<GroupState>, Kubernetes)> = state
            .groups
            .values()
            .filter_map(|it| Some((it, Kubernetes::of(&it.spec.template.flavor)?)))
            .collect();
        if let Some(cluster) = cluster_of(caller) {
            groups.retain(|(_, it)| it.cluster == cluster);
        }
        let clusters: BTreeSet<&str> = groups.iter().map(|(_, it)| it.cluster.as_str()).collect();
        if clusters.len() > 1 {
            let what = format!(
                "there are {} Kubernetes clusters, and the login of {caller} does not name one of them",
                clusters.len()
            );
            return Err(Error::new(Code::Guarded, what).remedy(
                "log in with a token from `infrakit token create --role resizer --name autoscaler@CLUSTER`",
            ));
        }
        Ok(groups.into_iter().filter_map(|(group, flavor)| Self::of(state, group, flavor)).collect())
    }

    pub(super) fn named(state: &State, caller: &Actor, id: &str) -> Result<Self, Error> {
        Self::all(state, caller)?.into_iter().find(|it| it.id().as_str() == id).ok_or_else(|| {
            Error::new(Code::NotFound, format!("there is no node group `{}`", excerpt(id))).cause(
                "a node group is a group of Kubernetes workers with Allocation.Min and Allocation.Max, and without an \
                 InfraKit autoscaler",
            )
        })
    }

    fn of(state: &State, group: &Arc<GroupState>, flavor: Kubernetes) -> Option<Self> {
        let spec = &group.spec;
        let Allocation::Size(size) = spec.allocation else { return None };
        let (min, max) = (spec.size_limits.min?, spec.size_limits.max?);
        let qualifies = flavor.is_worker
            && flavor.has_known_ids
            && group.lifecycle == Lifecycle::Managed
            && !state.owners.contains_key(&spec.id)
            && state.size_controller(&spec.id).is_none();
        let Kubernetes { cluster, gpu_model, .. } = flavor;
        qualifies.then(|| Self { state: group.clone(), cluster, size, min, max, gpu_model })
    }

    pub(super) fn id(&self) -> &GroupId {
        &self.state.spec.id
    }

    pub(super) fn message(&self) -> pb::NodeGroup {
        pb::NodeGroup {
            id: self.id().to_string(),
            min_size: signed(self.min),
            max_size: signed(self.max),
            debug: format!("InfraKit group {} ({} to {} members)", self.id(), self.min, self.max),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn find(plugin: &str, properties: Value) -> Option<Kubernetes> {
        Kubernetes::find(&PluginName::new(plugin), &properties)
    }

    #[test]
    fn workers_are_recognized_under_any_plugin_name_and_inside_a_combo() {
        let worker = json!({"KubeClusterID": "prod", "GPUs": {"Count": 1, "Model": "T4"}});
        let direct = find("k8s/worker", worker.clone());
        assert!(direct.as_ref().is_some_and(|it| it.is_worker && it.gpu_model.as_deref() == Some("T4")));
        let children =
            json!([{"Plugin": "vanilla"}, {"Plugin": "kubernetes/worker@1", "Properties": worker}]);
        assert_eq!(find("combo", children.clone()), direct);
        assert_eq!(find("combo", json!({"Flavors": children})), direct);
        assert_eq!(find("swarm/worker", json!({"SwarmJoinIP": "10.0.0.1"})), None);
    }

    #[test]
    fn provider_ids_are_unknown_if_the_spec_overrides_them_or_hides_the_cluster() {
        let arguments =
            json!({"nodeRegistration": {"kubeletExtraArgs": [{"name": "provider-id", "value": "x"}]}});
        for properties in [
            json!({"KubeClusterID": "prod", "Kubeadm": {"JoinConfiguration": arguments}}),
            json!({"KubeClusterID": "secret://cluster"}),
        ] {
            assert!(find("kubernetes/worker", properties).is_some_and(|it| !it.has_known_ids));
        }
    }

    #[test]
    fn a_user_name_can_name_a_cluster() {
        for (name, cluster) in
            [("user:ca", None), ("user:ca@prod", Some("prod")), ("user:ca@prod/01ab", Some("prod"))]
        {
            assert_eq!(cluster_of(&Actor(name.into())), cluster);
        }
    }
}
