//! The service for Kubernetes' cluster-autoscaler, called as that program would: over TLS, with only the exported files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::external_grpc::proto::cloud_provider_client::CloudProviderClient;
use api::external_grpc::proto::{self as pb, ErrorClass, InstanceState};
use async_trait::async_trait;
use cluster_tests::{Cluster, until};
use futures_util::future::join_all;
use hyper_util::rt::TokioIo;
use model::{Allocation, Description, Opaque};
use prost::Message;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use spi::workloads::{Node, Snapshot, Taint};
use spi::{Error, Flavors, Index, InstanceSpec, Instances, Plugin, Verdict};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

const NODE_TAG: &str = "infrakit.kubernetes.node";
const GPU: &str = "nvidia.com/gpu";

/// Stands in for the `kubernetes` flavor. It declares a capacity only for a group with GPUs, and each member shows 2 CPUs.
struct Kubernetes;

#[async_trait]
impl Flavors for Kubernetes {
    async fn validate(&self, _: &Opaque, _: &Allocation) -> Result<(), Error> {
        Ok(())
    }

    async fn prepare(
        &self,
        _: &Opaque,
        mut spec: InstanceSpec,
        _: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        spec.tags.insert(NODE_TAG.into(), format!("{}-{:x}", index.group, rand::random::<u32>()));
        Ok(spec)
    }

    async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
        Ok(Verdict::healthy())
    }

    async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        Ok(())
    }

    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let mut template = Node::default();
        if properties.as_json().contains("GPUs") {
            template.capacity = [("cpu".into(), 1500), ("memory".into(), 4096), (GPU.into(), 2)].into();
            template.labels = [("nvidia.com/gpu.product".into(), "T4".into())].into();
            template.taints =
                vec![Taint { key: GPU.into(), value: String::new(), effect: "NoSchedule".into() }];
        }
        let node = |it: &Description| Node {
            name: it.tags[NODE_TAG].clone(),
            instance: it.id.to_string(),
            schedulable: true,
            capacity: [("cpu".into(), 2000), ("memory".into(), 8192)].into(),
            ..Node::default()
        };
        Ok(Snapshot { template, nodes: members.iter().map(node).collect(), ..Snapshot::default() })
    }
}

async fn start(managers: usize) -> (Cluster, spi::Running) {
    let cluster = Cluster::of(managers).await;
    let plugin = Plugin::default()
        .with_flavor("manager", Arc::new(Kubernetes))
        .with_flavor("worker", Arc::new(Kubernetes))
        .with_workloads();
    let flavor = spi::serve(&cluster.plugins_dir(), "kubernetes", plugin).expect("it listens");
    (cluster, flavor)
}

fn workers(name: &str, allocation: &str) -> String {
    format!(
        "kind: group\nmetadata: {{name: {name}}}\nproperties:\n  Allocation: {{{allocation}}}\n  \
         Instance: {{Plugin: simulator/compute, Properties: {{image: v1}}}}\n  \
         Flavor: {{Plugin: kubernetes/worker, Properties: {{KubeClusterID: prod}}}}\n"
    )
}

/// The provider IDs of a group's instances, as the provider has them.
async fn provider_ids(cluster: &Cluster, group: &str) -> BTreeSet<String> {
    let tags = [(model::tags::GROUP.to_owned(), group.to_owned())].into();
    let all = cluster.simulator().describe(&tags, false).await.expect("the simulator lists");
    all.iter().map(|it| format!("infrakit:///prod/{}", it.tags[NODE_TAG])).collect()
}

struct Autoscaler(Channel);

fn group(id: &str) -> pb::GroupRequest {
    pb::GroupRequest { id: id.into() }
}

fn node(provider_id: &str) -> pb::NodeRef {
    pb::NodeRef { provider_id: provider_id.into(), ..Default::default() }
}

#[track_caller]
fn refusal<T: std::fmt::Debug>(result: Result<T, Status>) -> Code {
    let status = result.expect_err("it is refused");
    assert!(status.details().is_empty(), "Go's gRPC library cannot read the details of {status}");
    status.code()
}

impl Autoscaler {
    /// Follows the manual, and then connects with nothing but the files and a stock TLS configuration.
    async fn log_in(cluster: &Cluster, manager: usize, token_options: &str) -> Self {
        let directory = cluster.path().join(format!("autoscaler-{:x}", rand::random::<u32>()));
        let (token, _) = cluster.expect(0, &format!("token create {token_options}"));
        let (address, token, path) = (cluster.address(manager), token.trim(), directory.display());
        let (_, warnings) = cluster.expect(
            0,
            &format!("login {address} --token {token} --cluster-autoscaler {path} --mount-path {path}"),
        );
        assert_eq!(warnings.is_empty(), token_options.contains("resizer"), "{warnings}");

        let text = std::fs::read_to_string(directory.join("cloud-config.yaml")).expect("a cloud-config");
        let config: BTreeMap<&str, &str> = text
            .lines()
            .filter_map(|it| it.split_once(": "))
            .map(|(key, it)| (key, it.trim_matches(['"', '\''])))
            .collect();
        let certificates =
            |key: &str| CertificateDer::pem_file_iter(config[key]).unwrap().map(Result::unwrap);
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(certificates("cacert"));
        let mut tls = rustls::ClientConfig::builder_with_provider(api::tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(
                certificates("cert").collect(),
                PrivateKeyDer::from_pem_file(config["key"]).unwrap(),
            )
            .unwrap();
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let (tls, address) = (tokio_rustls::TlsConnector::from(Arc::new(tls)), config["address"].to_owned());
        let host = ServerName::try_from(address.rsplit_once(':').unwrap().0.to_owned()).unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let connector = tower::service_fn(move |_| {
            let (tls, address, host) = (tls.clone(), address.clone(), host.clone());
            async move {
                tls.connect(host, tokio::net::TcpStream::connect(address).await?).await.map(TokioIo::new)
            }
        });
        Self(endpoint.connect_with_connector(connector).await.expect("the certificate names the host"))
    }

    fn client(&self) -> CloudProviderClient<Channel> {
        CloudProviderClient::new(self.0.clone())
    }

    async fn groups(&self) -> Result<Vec<(String, i32, i32)>, Status> {
        let list = self.client().node_groups(pb::Empty {}).await?.into_inner();
        Ok(list.node_groups.into_iter().map(|it| (it.id, it.min_size, it.max_size)).collect())
    }

    async fn group_of(&self, provider_id: &str) -> String {
        let reply =
            self.client().node_group_for_node(pb::NodeRequest { node: Some(node(provider_id)) }).await;
        reply.expect("an answer").into_inner().node_group.unwrap_or_default().id
    }

    async fn target(&self, id: &str) -> i32 {
        self.client().node_group_target_size(group(id)).await.expect("a node group").into_inner().target_size
    }

    async fn increase(&self, id: &str, delta: i32) -> Result<(), Status> {
        self.client().node_group_increase_size(pb::ResizeRequest { delta, id: id.into() }).await.map(drop)
    }

    async fn decrease(&self, id: &str, delta: i32) -> Result<(), Status> {
        self.client()
            .node_group_decrease_target_size(pb::ResizeRequest { delta, id: id.into() })
            .await
            .map(drop)
    }

    async fn delete(&self, id: &str, ids: &[&String]) -> Result<(), Status> {
        let nodes = ids.iter().map(|it| node(it)).collect();
        self.client().node_group_delete_nodes(pb::DeleteNodesRequest { nodes, id: id.into() }).await.map(drop)
    }

    /// Waits until the group has `count` instances that `fit`, and returns their IDs.
    async fn until_has(
        &self,
        id: &str,
        count: usize,
        fits: impl Fn(&pb::InstanceStatus) -> bool,
    ) -> Vec<String> {
        until(&format!("{id} has {count} such instances"), async || {
            let all = self.client().node_group_nodes(group(id)).await.ok()?.into_inner().instances;
            let ids = all.into_iter().filter(|it| it.status.as_ref().is_some_and(&fits)).map(|it| it.id);
            Some(ids.collect::<Vec<_>>()).filter(|it| it.len() == count)
        })
        .await
    }

    async fn running(&self, id: &str, count: usize) -> Vec<String> {
        self.until_has(id, count, |it| it.state() == InstanceState::Running).await
    }

    async fn template(&self, id: &str) -> Result<pb::TemplateNode, Status> {
        until("the group is listed", async || {
            let reply = self.client().node_group_template_node_info(group(id)).await;
            Some(reply.map(|it| it.into_inner()))
                .filter(|it| !it.as_ref().is_err_and(|it| it.code() == Code::Unavailable))
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_grows_and_shrinks_through_a_follower_and_after_a_failover() {
    let (mut cluster, _flavor) = start(3).await;
    cluster.commit(&workers("pool", "Min: 1, Max: 9")).await.expect("it is accepted");
    let leader = cluster.leader().await;
    let autoscaler = Autoscaler::log_in(&cluster, (leader + 1) % 3, "--role resizer").await;
    autoscaler.client().refresh(pb::Empty {}).await.expect("it succeeds");

    let results = join_all((0..10).map(|_| autoscaler.increase("pool", 1))).await;
    assert_eq!(results.iter().filter(|it| it.is_ok()).count(), 8, "no increase is lost, and Max holds");
    assert_eq!(autoscaler.target("pool").await, 9);
    let ids = autoscaler.running("pool", 9).await;
    assert_eq!(BTreeSet::from_iter(ids.clone()), provider_ids(&cluster, "pool").await);
    assert!(cluster.expect(0, "events").0.contains("user:cluster-autoscaler"));

    cluster.kill(leader);
    assert_eq!(autoscaler.running("pool", 9).await, ids);
    assert_eq!(autoscaler.group_of(&ids[4]).await, "pool");
    autoscaler.delete("pool", &[&ids[0], &ids[4], &ids[4]]).await.expect("they are members");
    assert_eq!(autoscaler.target("pool").await, 7);
    // The instance may be gone already.
    let _ = autoscaler.delete("pool", &[&ids[0]]).await;
    assert_eq!(cluster.settles("pool", 7).await.revision, 1);
    let left = ids.iter().filter(|it| ![&ids[0], &ids[4]].contains(it)).cloned().collect();
    assert_eq!(provider_ids(&cluster, "pool").await, left);
    autoscaler.client().cleanup(pb::Empty {}).await.expect("it succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_changes_nothing() {
    let (cluster, _flavor) = start(1).await;
    for name in ["pool", "other"] {
        cluster.commit(&workers(name, "Size: 3, Min: 1, Max: 4")).await.expect("it is accepted");
    }
    let autoscaler = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    let (ids, others) = (autoscaler.running("pool", 3).await, autoscaler.running("other", 3).await);
    assert_eq!(autoscaler.group_of(&others[0]).await, "other");
    assert_eq!(refusal(autoscaler.delete("pool", &[&ids[0], &others[0]]).await), Code::NotFound);
    assert_eq!(
        refusal(autoscaler.delete("pool", &[&ids[0], &ids[1], &ids[2]]).await),
        Code::FailedPrecondition
    );
    cluster.expect(0, "instance protect pool/2");
    assert_eq!(refusal(autoscaler.delete("pool", &[&ids[0], &ids[2]]).await), Code::FailedPrecondition);
    for delta in [-1, i32::MIN] {
        assert_eq!(refusal(autoscaler.decrease("pool", delta).await), Code::FailedPrecondition);
        assert_eq!(refusal(autoscaler.increase("pool", delta).await), Code::InvalidArgument);
    }
    for delta in [2, i32::MAX] {
        assert_eq!(refusal(autoscaler.increase("pool", delta).await), Code::FailedPrecondition);
        assert_eq!(refusal(autoscaler.decrease("pool", delta).await), Code::InvalidArgument);
    }
    cluster.expect(0, "group pause pool");
    assert_eq!(refusal(autoscaler.increase("pool", 1).await), Code::Aborted);
    assert_eq!(refusal(autoscaler.delete("pool", &[&ids[0]]).await), Code::Aborted);
    assert_eq!((autoscaler.target("pool").await, autoscaler.running("pool", 3).await), (3, ids));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_creations_are_reported_and_can_be_withdrawn() {
    let (cluster, _flavor) = start(1).await;
    let spec = workers("pool", "Min: 2, Max: 9").replace("image: v1", "simulator_cap: 1");
    cluster.commit(&spec).await.expect("it is accepted");
    let autoscaler = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    let member = autoscaler.running("pool", 1).await;
    autoscaler.increase("pool", 4).await.expect("it is within Max");
    let has_failed = |it: &pb::InstanceStatus| {
        let lacks_capacity =
            |it: &pb::InstanceError| it.class() == ErrorClass::OutOfCapacity && !it.code.is_empty();
        it.state() == InstanceState::Creating && it.error.as_ref().is_some_and(lacks_capacity)
    };
    // One of the five failures is not reported, because its slot is within Min and cannot be withdrawn.
    autoscaler.until_has("pool", 4, has_failed).await;
    until("few creations are under way", async || autoscaler.decrease("pool", -1).await.ok()).await;
    assert_eq!(autoscaler.target("pool").await, 5);

    let failed = autoscaler.until_has("pool", 3, has_failed).await;
    assert_eq!(autoscaler.group_of(&failed[0]).await, "pool");
    autoscaler.delete("pool", &failed.iter().collect::<Vec<_>>()).await.expect("they are listed");
    assert_eq!(autoscaler.target("pool").await, 2, "Min holds");
    autoscaler.until_has("pool", 2, |it| it.error.is_none()).await;
    assert_eq!(provider_ids(&cluster, "pool").await, BTreeSet::from_iter(member));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_fails_before_it_is_ready_is_reported_and_can_be_deleted() {
    let (cluster, _flavor) = start(1).await;
    let spec = workers("pool", "Size: 1, Min: 0, Max: 3").replace("image: v1", "simulator_state: failed");
    cluster.commit(&spec).await.expect("it is accepted");
    let autoscaler = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    until("the failed member is deleted", async || {
        let failed = autoscaler.until_has("pool", 1, |it| it.error.is_some()).await;
        autoscaler.delete("pool", &[&failed[0]]).await.ok()?;
        (autoscaler.target("pool").await == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_a_new_leader_cannot_list_is_left_out() {
    let (mut cluster, _flavor) = start(1).await;
    cluster.commit(&workers("pool", "Min: 1, Max: 3")).await.expect("it is accepted");
    let autoscaler = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    let ids = autoscaler.running("pool", 1).await;
    cluster.kill_plugins();
    cluster.kill(0);
    cluster.start(0);
    until("the group is left out", async || autoscaler.groups().await.ok().filter(Vec::is_empty)).await;
    assert_eq!(autoscaler.group_of(&ids[0]).await, "");
    cluster.start_plugins();
    until("the group is back", async || autoscaler.groups().await.ok().filter(|it| it.len() == 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_groups_are_the_workers_with_limits_in_the_callers_cluster() {
    let (cluster, _flavor) = start(1).await;
    for spec in [
        workers("pool", "Min: 0, Max: 3"),
        workers("fixed", "Size: 1"),
        workers("unlimited", "Min: 0"),
        workers("control", "Min: 1, Max: 3").replace("/worker", "/manager"),
        cluster_tests::group("web", 0, "v1").replace("Size: 0", "Min: 0, Max: 3"),
    ] {
        cluster.commit(&spec).await.expect("it is accepted");
    }
    let unnamed = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    assert_eq!(unnamed.groups().await.unwrap(), [("pool".into(), 0, 3)]);
    for name in ["fixed", "control"] {
        cluster.settles(name, 1).await;
        let id = provider_ids(&cluster, name).await.pop_first().expect("a member");
        assert_eq!(unnamed.group_of(&id).await, "");
        assert_eq!(refusal(unnamed.increase(name, 1).await), Code::NotFound);
    }
    assert_eq!(unnamed.group_of("").await, "");

    cluster.commit(&workers("trial", "Min: 0, Max: 2").replace("prod", "lab")).await.expect("it is accepted");
    assert_eq!(refusal(unnamed.groups().await), Code::FailedPrecondition);
    let named = Autoscaler::log_in(&cluster, 0, "--role resizer --name autoscaler@lab").await;
    assert_eq!(named.groups().await.unwrap(), [("trial".into(), 0, 2)]);
    assert_eq!(refusal(named.increase("pool", 1).await), Code::NotFound);

    let own = b"kind: autoscaler\nmetadata: {name: own}\nproperties: {Groups: [trial], Min: 0, Max: 0}\n";
    let applied = cluster.run(&["apply", "-"], own);
    assert!(applied.status.success(), "{applied:?}");
    assert!(named.groups().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_template_node_comes_from_the_spec_or_from_members() {
    let (cluster, _flavor) = start(1).await;
    let gpus = workers("gpus", "Min: 0, Max: 3").replace("prod", "prod, GPUs: {Count: 2, Model: T4}");
    for spec in [gpus, workers("plain", "Min: 0, Max: 3")] {
        cluster.commit(&spec).await.expect("it is accepted");
    }
    let autoscaler = Autoscaler::log_in(&cluster, 0, "--role resizer").await;
    let label = autoscaler.client().gpu_label(pb::Empty {}).await.unwrap().into_inner().label;
    let types = autoscaler.client().get_available_gpu_types(pb::Empty {}).await.unwrap().into_inner();
    assert_eq!(types.gpu_types.into_keys().collect::<Vec<_>>(), ["T4"]);

    let template = autoscaler.template("gpus").await.expect("it is declared");
    let node = pb::Node::decode(&template.node_bytes[..]).expect("a Node");
    assert_eq!(Some(&node), template.node_info.as_ref());
    assert_eq!(node.metadata.unwrap().labels[&label], "T4");
    assert_eq!(node.spec.unwrap().taints[0].key, GPU);
    let offered = node.status.unwrap().allocatable;
    assert_eq!(["cpu", "memory", GPU, "pods"].map(|it| &offered[it].text), ["1500m", "4096", "2", "110"]);

    assert_eq!(refusal(autoscaler.template("plain").await), Code::Unimplemented);
    autoscaler.increase("plain", 1).await.expect("it is within Max");
    autoscaler.running("plain", 1).await;
    let node = autoscaler.template("plain").await.expect("a member shows it").node_info.unwrap();
    assert_eq!(node.status.unwrap().capacity["cpu"].text, "2000m");
    assert_eq!(
        refusal(autoscaler.client().node_group_get_options(group("plain")).await),
        Code::Unimplemented
    );
    assert_eq!(refusal(autoscaler.client().pricing_pod_price(pb::Empty {}).await), Code::Unimplemented);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resizer_can_only_resize_and_a_viewer_cannot() {
    let (cluster, _flavor) = start(3).await;
    cluster.commit(&workers("pool", "Min: 0, Max: 3")).await.expect("it is accepted");
    for manager in 0..3 {
        let viewer = Autoscaler::log_in(&cluster, manager, "--role viewer").await;
        assert_eq!(refusal(viewer.increase("pool", 1).await), Code::PermissionDenied);
        let resizer = Autoscaler::log_in(&cluster, manager, "--role resizer").await;
        resizer.increase("pool", 1).await.expect("it may");
        let listed =
            api::Services::over(resizer.0.clone()).groups().list(api::proto::ListRequest::default()).await;
        assert_eq!(listed.expect_err("it may not").code(), Code::PermissionDenied);
    }

    let resizer = Autoscaler::log_in(&cluster, cluster.leader().await, "--role resizer --name old").await;
    let token_named_old = || {
        let (tokens, _) = cluster.expect(0, "token ls");
        let line = tokens.lines().find(|it| it.trim_end().ends_with("old")).expect("it is listed");
        assert!(line.contains("resizer"), "{line}");
        line.split(' ').next().unwrap().to_owned()
    };
    let id = token_named_old();
    cluster.expect(0, &format!("token rotate {id}"));
    assert_ne!(token_named_old(), id);
    assert_eq!(refusal(resizer.groups().await), Code::PermissionDenied);
}

/// The client above shares its definitions with the server, so only literal bytes can show a wrong field number.
#[test]
fn messages_have_the_published_field_numbers() {
    fn read<T: Message + Default>(bytes: &[u8]) -> T {
        let message = T::decode(bytes).expect("a message");
        assert_eq!(message.encode_to_vec(), bytes, "no field is unknown");
        message
    }
    assert_eq!(
        read::<pb::ResizeRequest>(b"\x08\x02\x12\x01g"),
        pb::ResizeRequest { delta: 2, id: "g".into() }
    );
    let delete: pb::DeleteNodesRequest = read(b"\x0a\x03\x0a\x01p\x12\x01g");
    assert_eq!(delete, pb::DeleteNodesRequest { nodes: vec![node("p")], id: "g".into() });
    let limits: pb::NodeGroup = read(b"\x0a\x01g\x10\x01\x18\x05");
    assert_eq!((limits.min_size, limits.max_size), (1, 5));
    let instance: pb::Instance = read(b"\x0a\x01i\x12\x09\x08\x02\x12\x05\x0a\x01c\x18\x01");
    let status = instance.status.unwrap();
    assert_eq!(status.state(), InstanceState::Creating);
    assert_eq!(status.error.map(|it| (it.class(), it.code)), Some((ErrorClass::OutOfCapacity, "c".into())));

    let metadata = b"\x0a\x08\x5a\x06\x0a\x01k\x12\x01v";
    let spec = b"\x12\x08\x2a\x06\x0a\x01t\x1a\x01e";
    let status = b"\x1a\x0a\x12\x08\x0a\x01r\x12\x03\x0a\x011";
    let bytes = [&metadata[..], spec, status].concat();
    let node: pb::Node = read(&bytes);
    assert_eq!(node.spec.as_ref().unwrap().taints[0].effect, "e");
    assert_eq!(node.status.as_ref().unwrap().allocatable["r"].text, "1");
    let both = [&b"\x0a\x20"[..], &bytes, b"\x12\x20", &bytes].concat();
    assert_eq!(pb::TemplateNode::from(node).encode_to_vec(), both);
}
