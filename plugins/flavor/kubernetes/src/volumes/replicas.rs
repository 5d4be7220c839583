//! The parts of replicated storage that are on a Node's own disks. Their PersistentVolumes do not say where the data is.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, ResourceExt};

use crate::api::{ApiServer, list, timed};
use crate::machine::HOSTNAME_LABEL;

/// The first parts of the replicas' names.
pub(super) const KINDS: [&str; 3] = ["longhorn", "diskpool", "rook"];

pub(super) struct Replica {
    pub(super) node: String,
    /// The name of the volume in a report.
    pub(super) name: String,
    /// The handle of the PersistentVolume that it is a copy of, if it belongs to only one.
    pub(super) csi_handle: Option<String>,
}

pub(super) async fn all(api: &ApiServer) -> Result<Vec<Replica>, String> {
    let rook_daemons = ListParams::default().labels("app in (rook-ceph-osd,rook-ceph-mon)");
    let (replicas, pools, daemons) = tokio::try_join!(
        custom_objects(api, "replicas.longhorn.io"),
        custom_objects(api, "diskpools.openebs.io"),
        list(api.all::<Deployment>(), rook_daemons),
    )?;
    let replicas = replicas.iter().filter_map(of_longhorn);
    Ok(replicas
        .chain(pools.iter().filter_map(of_mayastor))
        .chain(daemons.iter().filter_map(of_rook))
        .collect())
}

/// The objects of a CustomResourceDefinition, or none if it is not installed.
async fn custom_objects(api: &ApiServer, definition: &str) -> Result<Vec<DynamicObject>, String> {
    let Some(found) = timed(api.all::<CustomResourceDefinition>().get_opt(definition)).await? else {
        return Ok(Vec::new());
    };
    let spec = found.spec;
    // Reading the stored version needs no conversion webhook, which may run on a Node that is down.
    let version = spec.versions.iter().filter(|it| it.served).max_by_key(|it| it.storage);
    let version = version.ok_or_else(|| format!("the API serves no version of {definition}"))?;
    let kind = GroupVersionKind::gvk(&spec.group, &version.name, &spec.names.kind);
    let resource = ApiResource::from_gvk_with_plural(&kind, &spec.names.plural);
    list(Api::all_with(api.client.clone(), &resource), ListParams::default()).await
}

fn spec_field(object: &DynamicObject, field: &str) -> Option<String> {
    object.data["spec"][field].as_str().map(str::to_owned)
}

/// A failed replica counts too, because Longhorn salvages one when all have failed.
fn of_longhorn(replica: &DynamicObject) -> Option<Replica> {
    let volume = spec_field(replica, "volumeName")?;
    Some(Replica {
        node: spec_field(replica, "nodeID")?,
        name: format!("longhorn/{volume}"),
        csi_handle: Some(volume),
    })
}

/// The Kubernetes API has the pools of OpenEBS's replicated engine, but not the replicas in them.
fn of_mayastor(pool: &DynamicObject) -> Option<Replica> {
    Some(Replica {
        node: spec_field(pool, "node")?,
        name: format!("diskpool/{}", pool.name_any()),
        csi_handle: None,
    })
}

/// Rook pins an OSD or a monitor to a Node if its data is there.
fn of_rook(daemon: &Deployment) -> Option<Replica> {
    let selector = daemon.spec.as_ref()?.template.spec.as_ref()?.node_selector.as_ref()?;
    let name = format!("rook/{}/{}", daemon.namespace()?, daemon.name_any());
    Some(Replica { node: selector.get(HOSTNAME_LABEL)?.clone(), name, csi_handle: None })
}
