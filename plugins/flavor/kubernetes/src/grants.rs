//! Turns the managers' grants into RBAC bindings.
//!
//! Kubernetes cannot revoke a certificate. So a login's certificate has only a group of its own, and its rights end when that group
//! leaves the bindings. The API servers need no manager to check it.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, RoleBinding, Subject};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use spi::{Grants, Permission};

use crate::api::{ApiServer, ignore_missing, list, timed};

/// Marks the bindings that this module owns. The agents' script `disconnect.sh` knows it too.
const LABEL: &str = "infrakit.io/access";
const RBAC: &str = "rbac.authorization.k8s.io";
/// Kubernetes' role `view` lacks the objects that belong to no namespace.
const VIEW_NODES: &str = "infrakit:view-nodes";
const POD_SECURITY: &str = "pod-security.kubernetes.io/enforce";
const CONCURRENT_WRITES: usize = 8;

/// A binding's namespace, if it has one, and its name.
type Key = (Option<String>, String);

#[derive(Debug, Default, PartialEq)]
struct Binding {
    role: String,
    groups: Vec<String>,
}

/// The Kubernetes group of a login.
pub(crate) fn group_of(login: &str) -> String {
    format!("infrakit:login:{login}")
}

fn cluster_role(permission: Permission) -> &'static str {
    match permission {
        Permission::View => "view",
        Permission::Edit => "edit",
        Permission::Admin => "cluster-admin",
    }
}

fn wanted_bindings(grants: &Grants) -> BTreeMap<Key, Binding> {
    let mut bindings: BTreeMap<Key, Binding> = BTreeMap::new();
    for (login, grant) in &grants.logins {
        let nodes = (grant.cluster != Some(Permission::Admin)).then_some(VIEW_NODES);
        let everywhere = grant.cluster.map(cluster_role).into_iter().chain(nodes).map(|role| (None, role));
        let limited = grant.namespaces.iter().map(|(name, it)| (Some(name.clone()), cluster_role(*it)));
        for (namespace, role) in everywhere.chain(limited) {
            let name = format!("infrakit:{}", role.trim_start_matches("infrakit:"));
            let binding = bindings.entry((namespace, name)).or_default();
            role.clone_into(&mut binding.role);
            binding.groups.push(group_of(login));
        }
    }
    bindings
}

/// Makes the cluster's bindings match the grants. A failure in one namespace keeps no login elsewhere.
pub(crate) async fn authorize(api: &ApiServer, grants: &Grants) -> Result<(), String> {
    let (existing, mut failures) = tokio::join!(existing_bindings(api), confine(api, &grants.namespaces));
    let existing = existing?;
    let mut wanted = wanted_bindings(grants);
    // Without Pod Security, a pod could take over its node.
    wanted.retain(|(namespace, _), _| namespace.as_ref().is_none_or(|it| !failures.contains_key(it)));
    let removed = existing.keys().filter(|key| !wanted.contains_key(key)).map(|key| (key.clone(), None));
    let mut changes = Vec::from_iter(removed);
    changes.extend(
        wanted.into_iter().filter(|(key, it)| existing.get(key) != Some(it)).map(|(key, it)| (key, Some(it))),
    );
    let writes = stream::iter(changes).map(|(key, binding)| write(api, key, binding));
    let results: Vec<_> = writes.buffer_unordered(CONCURRENT_WRITES).collect().await;
    results.into_iter().collect::<Result<(), String>>()?;
    failures
        .pop_first()
        .map_or(Ok(()), |(name, why)| Err(format!("cannot set up the namespace {name}: {why}")))
}

async fn existing_bindings(api: &ApiServer) -> Result<BTreeMap<Key, Binding>, String> {
    let own = || ListParams::default().labels(LABEL);
    let (everywhere, limited) = tokio::try_join!(
        list(api.all::<ClusterRoleBinding>(), own()),
        list(api.all::<RoleBinding>(), own())
    )?;
    let binding = |role: String, subjects: Option<Vec<Subject>>| Binding {
        role,
        groups: subjects.into_iter().flatten().map(|it| it.name).collect(),
    };
    let everywhere =
        everywhere.into_iter().map(|it| ((None, it.name_any()), binding(it.role_ref.name, it.subjects)));
    let limited = limited
        .into_iter()
        .map(|it| ((it.namespace(), it.name_any()), binding(it.role_ref.name, it.subjects)));
    Ok(everywhere.chain(limited).collect())
}

/// Creates the namespaces, with at least the Pod Security level `baseline`. Returns why that has failed, by namespace.
async fn confine(api: &ApiServer, names: &[String]) -> BTreeMap<String, String> {
    let confine_one = |name: String| async move {
        let namespaces = api.all::<Namespace>();
        let result = async {
            let found = timed(namespaces.get_opt(&name)).await?;
            let level = found.as_ref().and_then(|it| it.labels().get(POD_SECURITY));
            if level.is_some_and(|it| it == "baseline" || it == "restricted") {
                return Ok(());
            }
            let metadata = json!({"name": name, "labels": {POD_SECURITY: "baseline"}});
            apply(&namespaces, &name, json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}))
                .await
        };
        let failure = result.await.err();
        failure.map(|why| (name, why))
    };
    let attempts = stream::iter(names.to_vec()).map(confine_one).buffer_unordered(CONCURRENT_WRITES);
    attempts.filter_map(std::future::ready).collect().await
}

/// Deletes the binding if it is `None`.
async fn write(api: &ApiServer, (namespace, name): Key, binding: Option<Binding>) -> Result<(), String> {
    let result = async {
        if name == VIEW_NODES && binding.is_some() {
            apply(&api.all::<ClusterRole>(), VIEW_NODES, view_nodes()).await?;
        }
        match &namespace {
            None => write_binding(api.all::<ClusterRoleBinding>(), &name, binding).await,
            Some(it) => {
                write_binding(Api::<RoleBinding>::namespaced(api.client.clone(), it), &name, binding).await
            }
        }
    };
    let place = namespace.as_ref().map(|it| format!(" in {it}")).unwrap_or_default();
    result.await.map_err(|why| format!("cannot write the binding {name}{place}: {why}"))
}

async fn write_binding<K>(objects: Api<K>, name: &str, binding: Option<Binding>) -> Result<(), String>
where
    K: kube::Resource<DynamicType = ()> + Clone + std::fmt::Debug + serde::de::DeserializeOwned,
{
    let Some(Binding { role, groups }) = binding else {
        return timed(async { ignore_missing(objects.delete(name, &DeleteParams::default()).await) }).await;
    };
    let subjects = groups.iter().map(|group| json!({"apiGroup": RBAC, "kind": "Group", "name": group}));
    let object = json!({
        "apiVersion": format!("{RBAC}/v1"),
        "kind": K::kind(&()),
        "metadata": {"name": name, "labels": {LABEL: ""}},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        "subjects": Vec::from_iter(subjects),
    });
    apply(&objects, name, object).await
}

/// The add-ons use the field manager `infrakit`, and may declare the same namespace.
async fn apply<K>(objects: &Api<K>, name: &str, object: Value) -> Result<(), String>
where
    K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
{
    timed(objects.patch(name, &PatchParams::apply("infrakit-access").force(), &Patch::Apply(object)))
        .await
        .map(drop)
}

fn view_nodes() -> Value {
    let rule = |group: &str, resources: &[&str]| json!({"apiGroups": [group], "resources": resources, "verbs": ["get", "list", "watch"]});
    json!({
        "apiVersion": format!("{RBAC}/v1"),
        "kind": "ClusterRole",
        "metadata": {"name": VIEW_NODES},
        "rules": [
            rule("", &["nodes", "namespaces"]),
            rule("metrics.k8s.io", &["nodes"]),
            rule("storage.k8s.io", &["storageclasses"]),
        ],
    })
}

#[cfg(test)]
mod tests {
    use spi::Grant;

    use super::*;

    #[test]
    fn a_login_is_bound_only_where_it_has_a_permission() {
        let in_shop =
            |permission| Grant { cluster: None, namespaces: [("shop".to_owned(), permission)].into() };
        let everywhere = |permission| Grant { cluster: Some(permission), ..Grant::default() };
        let logins = [
            ("a", everywhere(Permission::Admin)),
            ("b", everywhere(Permission::View)),
            ("c", in_shop(Permission::Edit)),
            ("d", in_shop(Permission::View)),
        ];
        let grants =
            Grants { logins: logins.map(|(id, it)| (id.to_owned(), it)).into(), namespaces: Vec::new() };
        let line = |((namespace, _), it): (Key, Binding)| {
            format!(
                "{} {} {}",
                namespace.as_deref().unwrap_or("*"),
                it.role,
                it.groups.concat().replace("infrakit:login:", "")
            )
        };
        let lines = Vec::from_iter(wanted_bindings(&grants).into_iter().map(line));
        assert_eq!(
            lines,
            ["* cluster-admin a", "* view b", "* infrakit:view-nodes bcd", "shop edit c", "shop view d"]
        );
    }
}
