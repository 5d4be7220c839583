use serde_json::{Value, json};
use spi::Class;

use super::*;

/// Without options, so without credentials and without a hosts file.
fn provider(kind: &str) -> Arc<dyn ClusterProvider> {
    let setup = Setup { name: kind.to_owned(), directory: Default::default(), options: BTreeMap::new() };
    cluster_provider(kind, setup).unwrap()
}

fn query(provider: Value) -> ClusterQuery {
    let properties = json!({
        "Swarm": {},
        "Provider": provider,
        "ControlPlane": {"Size": 1},
        "Access": {"SSHKey": "key.pub"},
    });
    ClusterQuery { name: "prod".to_owned(), properties, resolved: BTreeMap::new() }
}

#[tokio::test]
async fn an_unknown_option_is_refused_after_the_unsupported_fields() {
    let query = query(json!({"Plugin": "exec", "Location": "north", "Options": {"colour": "red"}}));
    let error = provider("exec").describe(&query).await.unwrap_err();
    assert_eq!(error.class, Class::InvalidSpec);
    let lines = Vec::from_iter(error.message.lines());
    assert!(lines[0].starts_with("Provider.Location: `exec` does not support"), "{error}");
    assert!(lines[1].starts_with("Provider: `exec` has no option `colour`"), "{error}");
}

#[tokio::test]
async fn a_layout_without_resolved_values_is_an_error() {
    for kind in ["aws", "docker", "hetzner"].into_iter().filter(|name| kinds::kind(name).is_some()) {
        let query = query(json!({"Plugin": kind, "Location": "eu-west-1"}));
        let error = provider(kind).layout(&query).await.unwrap_err();
        assert!(error.message.contains("Resolved"), "{kind}: {error}");
    }
}

#[cfg(feature = "ssh")]
#[tokio::test]
async fn the_hosts_of_the_query_decide_which_members_are_unreachable() {
    let host_key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    let hosts = json!([{"name": "kept", "address": "192.0.2.1", "host_key": host_key}]);
    let query = query(json!({"Plugin": "ssh", "Hosts": hosts}));
    let members = ["kept@1", "removed@1"].map(|id| Description {
        id: InstanceId::new(id),
        logical_id: None,
        tags: BTreeMap::new(),
        properties: None,
        state: None,
    });
    assert_eq!(provider("ssh").unreachable(&query, &members).await.unwrap(), [InstanceId::new("removed@1")]);
    assert!(provider("exec").unreachable(&query, &members).await.unwrap().is_empty());
}
