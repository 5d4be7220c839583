//! Flavors whose groups share secrets (`Scopes/0.1.0`), and the call for lost instances (`Lost/0.1.0`).

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use cluster_tests::{Cluster, Process, until};
use model::{Allocation, Description, InstanceId, Opaque};
use serde_json::Value;
use spi::{Call, Context, Error, Flavors, Index, InstanceSpec, Instances, Plugin, Review, Scope, Verdict};

/// What the test tells the flavor, and what the flavor has seen.
#[derive(Default)]
struct Script {
    review: Review,
    secret_name: String,
    lost: BTreeSet<String>,
}

/// Generates a key unless the scope has one, and tags each instance with it.
#[derive(Clone, Default)]
struct Keyed(Arc<Mutex<Script>>, Arc<Context>);

#[async_trait]
impl Flavors for Keyed {
    async fn scopes(&self, _: &Opaque) -> Result<Vec<Scope>, Error> {
        Ok(vec![Scope::new("keyed.a", Value::Null)])
    }

    fn with_context(&self, context: &Arc<Context>) -> Option<Arc<dyn Flavors>> {
        Some(Arc::new(Self(self.0.clone(), context.clone())))
    }

    async fn validate(&self, _: &Opaque, _: &Allocation) -> Result<(), Error> {
        Ok(())
    }

    async fn prepare(
        &self,
        _: &Opaque,
        mut spec: InstanceSpec,
        _: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        let name = self.0.lock().unwrap().secret_name.clone();
        let key = self.1.secrets.get(&name).cloned().unwrap_or_else(|| {
            let key = rand::random::<u64>().to_string();
            self.1.store(name, &key);
            key
        });
        spec.tags.insert("key".into(), key.chars().rev().collect());
        spec.tags.insert("secrets".into(), self.1.secrets.len().to_string());
        Ok(spec)
    }

    async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
        Ok(Verdict::healthy())
    }

    async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        Ok(())
    }

    async fn lost(&self, _: &Opaque, instance: &Description) -> Result<(), Error> {
        assert!(instance.tags.contains_key("key"));
        self.0.lock().unwrap().lost.insert(instance.id.to_string());
        Ok(())
    }

    async fn review(&self, _: &Opaque, _: &Allocation) -> Result<Review, Error> {
        Ok(self.0.lock().unwrap().review.clone())
    }
}

fn start(cluster: &Cluster, kinds: &[&str]) -> Process {
    let directory = cluster.plugins_dir().display().to_string();
    Process::start(
        &[&["plugin", "start", "--plugins-dir", &directory], kinds].concat(),
        &cluster.path().join("more.log"),
    )
}

/// The flavor is reached through `combo`.
async fn serve(cluster: &Cluster, secret_name: &str) -> (Arc<Mutex<Script>>, impl Sized + use<>) {
    let flavor = Keyed::default();
    flavor.0.lock().unwrap().secret_name = secret_name.into();
    let plugin =
        Plugin::default().with_flavor("", Arc::new(flavor.clone())).with_scopes().handling_lost_instances();
    let running = (spi::serve(&cluster.plugins_dir(), "keyed", plugin).unwrap(), start(cluster, &["combo"]));
    (flavor.0, running)
}

async fn commit(cluster: &Cluster, name: &str, size: u32, image: &str) {
    let text = cluster_tests::group(name, size, image).replace(
        "{Plugin: vanilla, Properties: {Init: [echo hi]}}",
        "{Plugin: combo, Properties: [{Plugin: vanilla}, {Plugin: keyed}]}",
    );
    until("the plugins accept the group", async || cluster.commit(&text).await.ok()).await;
}

async fn instances(cluster: &Cluster) -> Vec<Description> {
    cluster.simulator().describe(&Default::default(), false).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_of_a_scope_get_one_key_which_survives_the_leader() {
    let mut cluster = Cluster::of(3).await;
    let (_, _running) = serve(&cluster, "keyed.a.key").await;
    assert!(cluster.run(&["secret", "set", "keyed.ab.key"], b"of another scope").status.success());
    tokio::join!(commit(&cluster, "one", 10, "v1"), commit(&cluster, "two", 10, "v1"));
    cluster.settles("one", 10).await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    commit(&cluster, "two", 12, "v1").await;
    cluster.settles("two", 12).await;
    let all = instances(&cluster).await;
    assert_eq!((all.len(), all.iter().map(|it| &it.tags["key"]).collect::<BTreeSet<_>>().len()), (22, 1));
    assert!(
        all.iter().all(|it| ["0", "1"].contains(&it.tags["secrets"].as_str())),
        "a flavor gets only its own secrets"
    );

    let (_, error) = cluster.expect(5, "secret rm keyed.a.key --yes");
    assert!(error.contains("the flavor of group `one` uses it"), "{error}");
    assert_eq!(cluster.run(&["secret", "set", "keyed.a.key"], b"other").status.code(), Some(5));
    cluster.expect(0, "secret rm keyed.ab.key --yes");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_created_if_a_secret_cannot_be_stored() {
    let cluster = Cluster::of(1).await;
    let (_, _running) = serve(&cluster, "password").await;
    commit(&cluster, "web", 1, "v1").await;
    let is_refused = |it: &api::proto::Wait| it.message.contains("outside its scopes");
    until("the refusal is shown", async || {
        cluster.describe("web").await?.waits.iter().any(is_refused).then_some(())
    })
    .await;
    assert_eq!(instances(&cluster).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flavor_holds_a_rollout_asks_for_a_replacement_and_hears_of_every_former_member() {
    let cluster = Cluster::of(1).await;
    let (script, _running) = serve(&cluster, "keyed.a.key").await;
    let members = async || {
        cluster.settles("web", 2).await.slots.into_iter().map(|it| it.instance).collect::<BTreeSet<_>>()
    };
    let until_lost = async |ids: &BTreeSet<String>| {
        until("the flavor is told", async || script.lock().unwrap().lost.is_superset(ids).then_some(())).await
    };
    commit(&cluster, "web", 2, "v1").await;
    let first = members().await;

    script.lock().unwrap().review.hold = "not now".into();
    script.lock().unwrap().review.findings = vec![spi::Finding::bad("the system is down", "start it")];
    commit(&cluster, "web", 2, "v2").await;
    let is_held = |it: &api::proto::Wait| it.reason == "HeldByFlavor" && it.message.contains("not now");
    until("the hold is shown", async || {
        cluster.describe("web").await?.waits.iter().any(is_held).then_some(())
    })
    .await;
    assert!(cluster.expect(1, "doctor").0.contains("FAIL  group `web`: the system is down"));
    assert_eq!(instances(&cluster).await.iter().map(|it| it.id.to_string()).collect::<BTreeSet<_>>(), first);
    script.lock().unwrap().review = Review::default();
    until_lost(&first).await;

    let second = members().await;
    let [lost, due] = &instances(&cluster).await[..] else { panic!("there are two instances") };
    cluster.simulator().destroy(&InstanceId::new(lost.id.as_str()), "test", &Call::default()).await.unwrap();
    script.lock().unwrap().review.replace = due.tags.clone();
    until_lost(&second).await;
    assert!(members().await.is_disjoint(&script.lock().unwrap().lost));
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_groups_are_checked_against_each_other_at_plan_time() {
    let cluster = Cluster::of(1).await;
    let _kubernetes = start(&cluster, &["kubernetes"]);
    let group = |name: &str, allocation: &str, version: &str| {
        format!(
            "kind: group\nmetadata: {{name: {name}}}\nproperties:\n  Allocation: {allocation}\n  Instance: {{Plugin: simulator/compute}}\n  \
             Flavor: {{Plugin: kubernetes/{name}, Properties: {{KubeClusterID: a, Version: {version}, KubeBindPort: 1}}}}\n---\n"
        )
    };
    let plan = |addresses: &str, workers: &str| {
        let text = group("manager", &format!("{{LogicalIDs: [{addresses}]}}"), "1.33.4")
            + &group("worker", "{Size: 1}", workers);
        let output = cluster.run(&["plan", "-"], text.as_bytes());
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    until("a valid cluster is planned", async || (plan("127.0.0.11", "1.32.0").0 == Some(0)).then_some(()))
        .await;
    assert!(!cluster.expect(0, "secret ls").0.contains("kubernetes"), "a plan stores nothing");
    assert!(cluster.run(&["secret", "set", "kubernetes.a.etcd-ca"], b"no key").status.success());
    for (addresses, workers, why) in [
        ("127.0.0.11, 127.0.0.12", "1.33.4", "has 2 machines"),
        ("127.0.0.11", "1.34.0", "must not be newer than the control plane"),
        ("127.0.0.11", "1.33.4", "`kubernetes.a.etcd-ca` is unusable"),
    ] {
        let (code, error) = plan(addresses, workers);
        assert!(code == Some(65) && error.contains(why), "{why}: {error}");
    }
}
