//! Members with volumes, through the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use model::{Allocation, Opaque};
use spi::volumes::{Volume, VolumeQuery, VolumeReport};
use spi::{Class, Error, Flavors, Index, InstanceSpec, Verdict};

use super::*;

#[derive(Default)]
struct Nodes {
    /// The volumes that workloads use, by instance.
    volumes: BTreeMap<String, BTreeSet<String>>,
    is_down: bool,
}

/// Like Swarm's flavor, it never sees that a volume was deleted.
#[derive(Clone, Default)]
struct Orchestrator(Arc<Mutex<Nodes>>);

#[async_trait]
impl Flavors for Orchestrator {
    async fn validate(&self, _: &Opaque, _: &Allocation) -> Result<(), Error> {
        Ok(())
    }

    async fn prepare(
        &self,
        _: &Opaque,
        spec: InstanceSpec,
        _: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        Ok(spec)
    }

    async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
        Ok(Verdict::healthy())
    }

    async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        Ok(())
    }

    async fn volumes(&self, _: &Opaque, members: &[VolumeQuery]) -> Result<Option<Vec<VolumeReport>>, Error> {
        let nodes = self.0.lock().unwrap();
        if nodes.is_down && !members.is_empty() {
            return Err(Error::new(Class::Unavailable, "the orchestrator is down"));
        }
        let report = |it: &VolumeQuery| {
            let names = nodes.volumes.get(it.instance.id.as_str()).into_iter().flatten();
            let volumes = names.map(|name| Volume { name: name.clone(), users: vec!["service/db".into()] });
            VolumeReport {
                instance: it.instance.id.to_string(),
                volumes: volumes.collect(),
                ..Default::default()
            }
        };
        Ok(Some(members.iter().map(report).collect()))
    }
}

struct Bed {
    cluster: Cluster,
    orchestrator: Orchestrator,
    /// The instance in the last slot, which holds `volume/db`.
    holder: String,
}

fn spec(size: u32, image: &str) -> String {
    group("web", size, image).replace("vanilla", "nodes")
}

impl Bed {
    async fn new() -> (Self, impl Sized) {
        let cluster = Cluster::of(1).await;
        let orchestrator = Orchestrator::default();
        let plugin = spi::Plugin::default().with_flavor("", Arc::new(orchestrator.clone())).with_volumes();
        let served = spi::serve(&cluster.plugins_dir(), "nodes", plugin).expect("it is served");
        run(&cluster, 0, "apply - --applyset prod --wait --timeout 120s", &spec(2, "v1"));
        let holder = cluster.settles("web", 2).await.slots[1].instance.clone();
        let bed = Self { cluster, orchestrator, holder };
        bed.create("volume/db");
        (bed, served)
    }

    fn create(&self, volume: &str) {
        let mut nodes = self.orchestrator.0.lock().unwrap();
        nodes.volumes.entry(self.holder.clone()).or_default().insert(volume.into());
    }

    async fn has_holder(&self) -> bool {
        ids(&self.cluster).await.iter().any(|it| it.as_str() == self.holder)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_destroys_a_volume_without_consent() {
    let (bed, _served) = Bed::new().await;
    let cluster = &bed.cluster;
    let volume = "volume/db (used by service/db) on web/1";
    assert!(run(cluster, 0, "plan -", &spec(2, "v2")).contains(volume));
    assert!(run(cluster, 0, "describe web", "").contains(volume));
    for (line, text) in [
        ("apply -", spec(2, "v2")),
        ("apply -", spec(0, "v1")),
        ("apply - --applyset prod --prune --yes", group("other", 1, "v1")),
        ("group scale web 0", String::new()),
        ("rollout restart web", String::new()),
        ("instance replace web/1", String::new()),
        ("instance destroy web/1 --keep-size --yes", String::new()),
        ("instance destroy web/1 --shrink --yes", String::new()),
    ] {
        assert_refused(cluster, 6, line, &text, "volume/db");
    }
    assert_eq!(cluster.describe("web").await.expect("the group exists").revision, 1);

    apply(cluster, &spec(1, "v1"));
    assert!(bed.has_holder().await, "scale-in removes the member without volumes");
    run(cluster, 0, "apply - --allow-data-loss --wait --timeout 120s", &spec(1, "v2"));
    assert!(!bed.has_holder().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saved_plan_covers_only_the_volumes_that_it_named() {
    let (bed, _served) = Bed::new().await;
    let cluster = &bed.cluster;
    let file = cluster.path().join("web.plan").display().to_string();
    let plan = || run(cluster, 0, &format!("plan - --out {file} --force"), &spec(2, "v2"));
    plan();
    assert_refused(cluster, 6, &format!("apply --plan {file}"), "", "volume/db");
    bed.create("volume/new");
    assert_refused(cluster, 5, &format!("apply --plan {file} --allow-data-loss"), "", "nothing was changed");
    plan();
    run(cluster, 0, &format!("apply --plan {file} --allow-data-loss --wait --timeout 120s"), "");
    assert!(!bed.has_holder().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_appears_during_a_rollout_stops_it() {
    let (bed, _served) = Bed::new().await;
    let cluster = &bed.cluster;
    run(cluster, 0, "pause group/web", "");
    run(cluster, 0, "apply - --allow-data-loss", &spec(2, "v2"));
    bed.create("volume/new");
    run(cluster, 0, "resume group/web", "");
    until("the rollout is held", async || {
        run(cluster, 0, "describe web -o json", "").contains("HoldsVolumes").then_some(())
    })
    .await;
    assert!(bed.has_holder().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_stays_on_record_until_it_is_given_up() {
    let (bed, _served) = Bed::new().await;
    let cluster = &bed.cluster;
    assert_refused(cluster, 6, "instance replace web/1", "", "volume/db");
    bed.orchestrator.0.lock().unwrap().volumes.clear();
    assert_refused(cluster, 6, "instance replace web/1", "", "volume/db");
    bed.orchestrator.0.lock().unwrap().is_down = true;
    assert_refused(cluster, 6, "instance replace web/1", "", "volume/db");

    assert_refused(
        cluster,
        4,
        "instance forget-volume web/1 volume/typo --yes",
        "",
        "no volume `volume/typo`",
    );
    run(cluster, 0, "instance forget-volume web/1 volume/db --yes", "");
    assert_refused(cluster, 6, "instance replace web/1", "", "has not reported");
    run(cluster, 0, "apply -", &spec(2, "v2"));
    until("the destroy waits for the flavor", async || {
        run(cluster, 0, "events group/web", "").contains("the orchestrator is down").then_some(())
    })
    .await;
    assert!(bed.has_holder().await);
    bed.orchestrator.0.lock().unwrap().is_down = false;
    until("it is replaced", async || (!bed.has_holder().await).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_can_declare_its_data_disposable() {
    let (bed, _served) = Bed::new().await;
    assert_refused(&bed.cluster, 6, "apply -", &spec(2, "v2"), "Data: Discard");
    apply(&bed.cluster, &format!("{}  Data: Discard\n", spec(2, "v2")));
    assert!(!bed.has_holder().await);
}
