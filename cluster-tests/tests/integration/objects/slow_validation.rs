//! Commands wait for a plugin whose validation takes longer than a call, whatever the kind is.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use model::tags::Tags;
use model::{InstanceId, Opaque};
use spi::{Call, Error, InstanceSpec};

use super::*;

#[derive(Default)]
struct Slow {
    /// How many further validations are answered as unfinished.
    unfinished: AtomicUsize,
    /// The validations of `{"meet":true}` wait here for each other.
    meeting: Option<tokio::sync::Barrier>,
}

#[async_trait::async_trait]
impl Instances for Slow {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        if let Some(meeting) = self.meeting.as_ref().filter(|_| properties.as_json().contains("meet")) {
            meeting.wait().await;
        }
        match self.unfinished.try_update(SeqCst, SeqCst, |it| it.checked_sub(1)) {
            Ok(_) => Err(Error::unsure(format!("the validation {}", spi::STILL_RUNNING))),
            Err(_) => Ok(()),
        }
    }

    async fn provision(&self, _: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        Err(Error::invalid("it only validates"))
    }

    async fn label(&self, _: &InstanceId, _: &Tags, _: &Call) -> Result<(), Error> {
        Err(Error::invalid("it only validates"))
    }

    async fn destroy(&self, _: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        Err(Error::invalid("it only validates"))
    }

    async fn describe(&self, _: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        Ok(Vec::new())
    }
}

fn serve(cluster: &Cluster, slow: &Arc<Slow>) -> impl Sized + use<> {
    let plugin = spi::Plugin::default().with_instances("", slow.clone());
    spi::serve(&cluster.plugins_dir(), "slow", plugin).expect("it is served")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_waits_for_the_instance_plugin_of_each_kind() {
    let cluster = Cluster::of(1).await;
    let slow = Arc::new(Slow::default());
    let _served = serve(&cluster, &slow);
    apply(&cluster, &group("web", 0, "v1"));
    let has_instance_plugin = |kind: &&str| !["autoscaler", "cluster", "ingress"].contains(kind);
    for kind in model::objects::KINDS.iter().map(|it| it.name).chain(["group"]).filter(has_instance_plugin) {
        let mut properties = every_kind::properties(kind).replace('%', "1");
        for subtype in ["compute", "disk", "net"] {
            properties = properties.replace(&format!("simulator/{subtype}"), "slow");
        }
        slow.unfinished.store(1, SeqCst);
        let printed = run(&cluster, 0, "plan -", &object(kind, "it", &properties));
        assert!(printed.contains("waiting for plugin `slow`"), "{kind}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_waits_too() {
    let cluster = Cluster::of(1).await;
    let slow = Arc::new(Slow::default());
    let _served = serve(&cluster, &slow);
    for image in ["v1", "v2"] {
        apply(&cluster, &group("web", 0, image).replace("simulator/compute", "slow"));
    }
    slow.unfinished.store(2, SeqCst);
    assert!(run(&cluster, 0, "rollout undo web --to-revision 1", "").contains("waiting for plugin `slow`"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_resources_of_an_object_are_validated_concurrently() {
    let cluster = Cluster::of(1).await;
    let slow = Arc::new(Slow { meeting: Some(tokio::sync::Barrier::new(3)), ..Slow::default() });
    let _served = serve(&cluster, &slow);
    let resources = ["a", "b", "c"].map(|it| format!("{it}: {{plugin: slow, properties: {{meet: true}}}}"));
    run(&cluster, 0, "plan -", &object("resource", "it", &format!("{{{}}}", resources.join(", "))));
}
