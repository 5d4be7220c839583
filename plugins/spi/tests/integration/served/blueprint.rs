//! `Blueprint/0.1.0` over a Unix socket.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::json;
use spi::blueprint::{ClusterProvider, ClusterQuery, GenericProvider, Layout, ProviderProfile};
use spi::{Class, Directory, Error, Plugin, interface};
use types::cluster::ImageSource;
use types::{Description, InstanceId};

/// Gives the same replies to every query, and expects that of [`query`].
#[derive(Clone, Default)]
struct FixedProvider {
    profile: ProviderProfile,
    resolved: BTreeMap<String, String>,
    layout: Layout,
}

#[async_trait]
impl ClusterProvider for FixedProvider {
    async fn describe(&self, received: &ClusterQuery) -> Result<ProviderProfile, Error> {
        assert_eq!(*received, query());
        Ok(self.profile.clone())
    }

    async fn resolve(&self, _: &ClusterQuery) -> Result<BTreeMap<String, String>, Error> {
        Ok(self.resolved.clone())
    }

    async fn layout(&self, _: &ClusterQuery) -> Result<Layout, Error> {
        Ok(self.layout.clone())
    }

    async fn unreachable(&self, _: &ClusterQuery, members: &[Description]) -> Result<Vec<InstanceId>, Error> {
        let gone = members.iter().filter(|member| member.tags.contains_key("gone"));
        Ok(gone.map(|member| member.id.clone()).collect())
    }
}

fn query() -> ClusterQuery {
    ClusterQuery {
        name: "prod".to_owned(),
        properties: json!({
            "Swarm": {},
            "Provider": {"Plugin": "example/vm", "Properties": {"cores": 2, "share": 0.1, "disk": null}},
            "Access": {"SSHKey": "key.pub"},
        }),
        resolved: [("Layout".to_owned(), "3".to_owned())].into(),
    }
}

/// A client of the provider, and what must live as long as the client.
async fn serve(provider: impl ClusterProvider + 'static) -> (impl ClusterProvider, impl Sized) {
    let directory = tempfile::tempdir().unwrap();
    let plugin = Plugin::default().with_cluster_provider(Arc::new(provider));
    let running = spi::serve(directory.path(), "example", plugin).unwrap();
    let client = Directory::new(directory.path()).find(&"example".into()).unwrap().client();
    assert!(client.hello().await.unwrap().serves(interface::BLUEPRINT, ""));
    (client.cluster_provider(), (running, directory))
}

#[tokio::test]
async fn queries_and_replies_cross_the_socket_unchanged() {
    // These are the names in the protocol's reference.
    let profile = json!({
        "Features": {"Network": true, "Firewall": true, "LoadBalancer": true, "Spot": true, "CloudController": true, "Hosts": true},
        "Plugin": {
            "Types": ["example/vm", "example/network"],
            "Options": {"region": "north"},
            "ManagerOptions": {"profile": ""},
            "Files": {"hosts": "[]\n"},
            "Variables": ["EXAMPLE_TOKEN"],
        },
        "TakesNamespace": true,
    });
    let layout = json!({
        "Resources": {"network": {"plugin": "example/network", "properties": {"Mtu": 1400}}},
        "Machines": {"control-plane": {"Properties": {"image": "i-1", "disk": null}, "Flavor": null}},
        "Images": {"control-plane": {"Field": "/image", "Newest": "debian"}},
        "Objects": [{"kind": "ingress"}],
        "Warnings": ["no spare host"],
    });
    let mut fixed = FixedProvider {
        profile: serde_json::from_value(profile.clone()).unwrap(),
        resolved: query().resolved,
        layout: serde_json::from_value(layout.clone()).unwrap(),
    };
    fixed.resolved.insert("example.image".to_owned(), "i-1".to_owned());
    let (client, _server) = serve(fixed.clone()).await;

    assert_eq!(json!(client.describe(&query()).await.unwrap()), profile);
    assert_eq!(client.resolve(&query()).await.unwrap(), fixed.resolved);
    let received = client.layout(&query()).await.unwrap();
    assert_eq!(json!(received), layout);
    let image = ImageSource { field: "/image".to_owned(), newest: "debian".to_owned() };
    assert_eq!(received.images["control-plane"], image);
    let members = [("a", "here"), ("b", "gone")].map(|(id, tag)| Description {
        id: InstanceId::new(id),
        logical_id: None,
        tags: [(tag.to_owned(), String::new())].into(),
        properties: None,
        state: None,
    });
    assert_eq!(client.unreachable(&query(), &members).await.unwrap(), [InstanceId::new("b")]);
}

#[tokio::test]
async fn a_reply_that_cannot_be_expanded_is_an_error() {
    let mut fixed = FixedProvider::default();
    fixed.layout.resources.insert("network".to_owned(), json!({"tags": []}));
    let (client, _server) = serve(fixed).await;

    assert!(client.describe(&query()).await.unwrap_err().message.contains("Plugin.Types"));
    assert!(client.resolve(&query()).await.unwrap_err().message.contains("`Layout`"));
    assert!(client.layout(&query()).await.unwrap_err().message.contains("`network`"));
}

#[tokio::test]
async fn each_unsupported_field_is_refused_on_a_line_of_its_own() {
    let (client, _server) = serve(GenericProvider).await;
    let mut query = query();
    assert_eq!(client.describe(&query).await.unwrap().plugin.types, ["example/vm"]);

    query.properties["Provider"]["Location"] = json!("north");
    query.properties["ControlPlane"] = json!({"LoadBalancer": true});
    let error = client.describe(&query).await.unwrap_err();
    assert_eq!(error.class, Class::InvalidSpec);
    assert_eq!(
        Vec::from_iter(error.message.lines()),
        [
            "Provider.Location: `example` does not support this field; remove it, and use the plugin's own Properties",
            "ControlPlane.LoadBalancer: `example` does not support this field; remove it",
        ]
    );
}
