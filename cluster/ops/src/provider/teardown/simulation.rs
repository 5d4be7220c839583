//! Seeded teardowns. The provider lists late, deletes slowly and fails, and the managers could not be stopped.

use std::cell::RefCell;

use model::Description;
use model::failpoints::leave_out;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::console;

const SEEDS: u64 = 40;
const LAG_SECONDS: u64 = 20;
/// In the order of deletion.
const CLUSTER: [&str; 7] = ["manager", "manager", "manager", "worker", "worker", "volume", "network"];

struct Resource {
    role: &'static str,
    listed_from: Instant,
    gone_at: Option<Instant>,
}

impl Resource {
    fn exists(&self) -> bool {
        self.gone_at.is_none_or(|it| it > Instant::now())
    }

    fn kind(&self) -> &'static str {
        if matches!(self.role, "manager" | "worker") { "machine" } else { self.role }
    }
}

struct Cloud {
    chance: RefCell<StdRng>,
    /// The index is the ID.
    resources: RefCell<Vec<Resource>>,
    /// The role whose deletion is always refused.
    locked: Option<&'static str>,
}

impl Cloud {
    fn new(seed: u64, locked: Option<&'static str>) -> Self {
        let resources = CLUSTER.map(|role| Resource { role, listed_from: Instant::now(), gone_at: None });
        Self { chance: StdRng::seed_from_u64(seed).into(), resources: Vec::from(resources).into(), locked }
    }

    fn within(&self, seconds: u64) -> Instant {
        Instant::now() + Duration::from_millis(self.chance.borrow_mut().random_range(0..seconds * 1000))
    }

    fn happens(&self, probability: f64) -> bool {
        self.chance.borrow_mut().random_bool(probability)
    }

    fn count(&self, role: &str) -> usize {
        self.resources.borrow().iter().filter(|it| it.role == role && it.exists()).count()
    }

    /// A majority of the managers replaces lost machines.
    async fn heal(&self) {
        loop {
            sleep(Duration::from_secs(1)).await;
            for (role, size) in [("manager", 3), ("worker", 2)] {
                if self.count("manager") >= 2 && self.count(role) < size && self.happens(0.2) {
                    self.resources.borrow_mut().push(Resource {
                        role,
                        listed_from: self.within(LAG_SECONDS),
                        gone_at: None,
                    });
                }
            }
        }
    }
}

impl Provider for Cloud {
    async fn lag(&self) -> Result<Duration, Failure> {
        Ok(Duration::from_secs(LAG_SECONDS))
    }

    async fn list(&self) -> Result<Vec<Asset>, Failure> {
        let asset = |(id, it): (usize, &Resource)| {
            let tags = [(tags::GROUP.to_owned(), it.role.to_owned())].into();
            let instance = Description {
                id: id.to_string().as_str().into(),
                logical_id: None,
                tags,
                properties: None,
                state: None,
            };
            let is_listed = it.exists() && it.listed_from <= Instant::now();
            is_listed.then(|| Asset { plugin: it.kind().into(), instance, holds_data: it.role == "volume" })
        };
        let mut all = Vec::from_iter(self.resources.borrow().iter().enumerate().filter_map(asset));
        all.sort_by_key(|it| CLUSTER.iter().position(|role| *role == it.name()));
        tokio::time::sleep_until(self.within(3)).await;
        if self.happens(0.02) { Err(Failure::new("the listing failed")) } else { Ok(all) }
    }

    async fn destroy_one(&self, asset: &Asset) -> Result<(), spi::Error> {
        if self.locked == Some(asset.name()) {
            return Err(spi::Error::internal("it is locked"));
        }
        if self.happens(0.3) || asset.name() == "network" && self.count("manager") + self.count("worker") > 0
        {
            return Err(spi::Error::internal("it is in use"));
        }
        let id: usize = asset.instance.id.as_str().parse().unwrap();
        self.resources.borrow_mut()[id].gone_at.get_or_insert(self.within(10));
        if self.happens(0.2) { Err(spi::Error::internal("the response was lost")) } else { Ok(()) }
    }

    fn is_manager(&self, asset: &Asset) -> bool {
        asset.name() == "manager"
    }
}

/// Repeats the teardown until it succeeds, as an operator would. Returns the roles of what exists then.
async fn remains(seed: u64, selects: fn(&Asset) -> bool) -> Vec<&'static str> {
    let cloud = Cloud::new(seed, None);
    let until = || (Instant::now() + Duration::from_secs(1800)).into_std();
    tokio::select! {
        biased;
        () = cloud.heal() => {}
        () = async { while destroy(&cloud, selects, until(), &mut console::steps()).await.is_err() {} } => {}
    }
    cloud.resources.into_inner().iter().filter(|it| it.exists()).map(|it| it.role).collect()
}

fn is_fenced(asset: &Asset) -> bool {
    asset.name() == "manager"
}

#[tokio::test(start_paused = true)]
async fn a_deletion_leaves_only_data_and_fencing_leaves_no_manager() {
    for seed in 0..SEEDS {
        assert_eq!(remains(seed, |it| !it.holds_data).await, ["volume"], "seed {seed}");
        assert_eq!(remains(seed, is_fenced).await, CLUSTER[3..], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_failpoint_lets_a_manager_survive() {
    for protection in [&[Protection::TeardownSettles], &[Protection::TeardownOutlastsManagers]] {
        leave_out(protection);
        let mut seed = 0;
        while !remains(seed, is_fenced).await.contains(&"manager") {
            seed += 1;
            assert!(seed < SEEDS, "{protection:?} is not missed");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_workers_stay_if_the_provider_refuses_to_delete_the_control_plane() {
    for seed in 0..SEEDS {
        let cloud = Cloud::new(seed, Some("manager"));
        let until = (Instant::now() + Duration::from_secs(60)).into_std();
        assert!(destroy(&cloud, |_| true, until, &mut console::steps()).await.is_err());
        assert_eq!(cloud.count("worker"), 2, "seed {seed}");
    }
}
