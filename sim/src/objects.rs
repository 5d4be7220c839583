//! A chain of resources, a group that uses it, an enrollment and an ingress, while leaders are killed.
//!
//! Each resource exists once and outlives what depends on it. No member is destroyed while requests can reach it, and the load
//! balancer always serves enough members, also when the group and the ingress are renamed with a prune. A volume survives its
//! absence from listings and an order to replace it.

use std::time::Duration;

use model::command::{Declaration, MemberOrder, Order, Origin};
use model::draft::{self, Yaml};
use model::objects::change::PruneRequest;
use model::{Change, ObjectKey, Revision};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::provider::Instance;
use crate::rollout::{BOOTS, rolls};
use crate::story::{Run, Story};

const SIZE: usize = 4;
const STEP_TIMEOUT: Duration = Duration::from_secs(600);
const VOLUME: &str = "resource.base.volume";
/// Each depends on the one before it.
const CHAIN: [&str; 3] = ["resource.base.vpc", "resource.base.net", "web"];

fn stack(version: u64, surge: u64, unavailable: u64) -> String {
    format!(
        r#"[{{kind: resource, metadata: {{name: base}}, properties: {{
              vpc: {{plugin: ours/a}},
              volume: {{plugin: ours/a, HoldsData: true}},
              net: {{plugin: ours/a, properties: {{vpc: "@depend('vpc/ID')@"}}}},
              extra: {{plugin: ours/a, properties: {{net: "@depend('net/ID')@", version: {version}}}}}}}}},
            {{kind: group, metadata: {{name: web}}, properties: {{
              Allocation: {{Size: {SIZE}}},
              Updating: {{MaxSurge: {surge}, MaxUnavailable: {unavailable}}},
              Instance: {{Plugin: ours/a, Properties: {{net: "@depend('base/net/ID')@", version: {version}}}}},
              Flavor: {{Plugin: flavor, Properties: ours/a}}}}}},
            {{kind: enrollment, metadata: {{name: shares}}, options: {{DestroyOnTerminate: true}},
              properties: {{List: web, Instance: {{Plugin: ours/a}}}}}},
            {{kind: ingress, metadata: {{name: web}}, properties: [{{L4Plugin: lb-0, Backends: {{Groups: [web]}},
              Routes: [{{LoadBalancerPort: 80, LoadBalancerProtocol: tcp, Port: 80, Protocol: tcp}}]}}]}}]"#
    )
}

fn key(name: &str) -> ObjectKey {
    model::objects::key(name).expect("a key")
}

fn apply(text: &str, prune: Option<PruneRequest>) -> Change {
    let draft = draft::read("stack", format!("---\n{text}").as_bytes(), Yaml::Unsaid)
        .unwrap_or_else(|problems| panic!("{problems}"));
    let origin = Origin { apply_set: "site".to_owned(), ..Origin::default() };
    let groups = draft
        .specs
        .into_iter()
        .map(|it| Declaration { origin: origin.clone(), ..Declaration::of(it) })
        .collect();
    Change::DeclareObjects {
        renames: Default::default(),
        objects: draft.objects.into_iter().map(Into::into).collect(),
        groups,
        origin,
        prune,
    }
}

impl Story {
    pub(crate) async fn run_objects(mut self) -> Run {
        let mut cluster = self.found().await;
        self.groups.clear();
        cluster.provider().boots = BOOTS;
        let (balancer, mut damage) = (cluster.outside.balancers[0].clone(), Damage::none());
        let surge = raft::between(0, 2);
        let unavailable = raft::between(u64::from(surge == 0), 1);
        for version in 1..=3 {
            self.propose(&mut cluster, apply(&stack(version, surge, unavailable), None)).await;
            // The members, their entries and four resources, of which one is replaced in each version.
            let is_whole = |cluster: &Cluster| {
                let provider = cluster.provider();
                let created = provider.instances.len() == 3 + version as usize * (2 * SIZE + 1);
                created
                    && provider.existing().count() == 2 * SIZE + 4
                    && balancer.lock().expect("the balancer").serving() == SIZE
            };
            self.until_despite_kills(&mut cluster, &mut damage, "the stack is whole", |it| {
                is_whole(it) && !rolls(it)
            })
            .await;
            balancer.lock().expect("the balancer").least = SIZE - unavailable as usize;
        }
        self.endanger_volume(&mut cluster, &mut damage).await;
        let keys = vec![(key("group/web"), Revision(3)), (key("ingress/web"), Revision(1))];
        let renamed = stack(3, surge, unavailable).replace("web", "shop");
        self.propose(&mut cluster, apply(&renamed, Some(PruneRequest { keys, allow_data_loss: false })))
            .await;
        let is_pruned = |it: &Cluster| {
            it.leaders_view().is_some_and(|(it, _)| {
                it.group(&"web".into()).is_none() && !it.objects.contains_key(&key("ingress/web"))
            })
        };
        self.until_despite_kills(&mut cluster, &mut damage, "the old names are pruned", is_pruned).await;
        let keys = ["resource/base", "group/shop", "enrollment/shares", "ingress/shop"].map(key).into();
        balancer.lock().expect("the balancer").least = 0;
        self.propose(&mut cluster, Change::DeleteObjects { keys, orphan: false }).await;
        let is_empty = |cluster: &Cluster| {
            let state = cluster.leader().and_then(|it| cluster.replica(it)).map(|it| it.published().state);
            state.is_some_and(|it| it.objects.is_empty() && it.groups.is_empty() && it.owners.is_empty())
        };
        self.until_despite_kills(&mut cluster, &mut damage, "everything is deleted", is_empty).await;
        let mut run = self.judge(&cluster);
        run.violations.extend(wrong_lives(&cluster.provider().instances));
        let balancer = balancer.lock().expect("the balancer");
        run.violations.extend(
            balancer
                .violations
                .iter()
                .cloned()
                .chain(balancer.route.as_ref().map(|_| "the route is left".to_owned())),
        );
        run
    }

    async fn endanger_volume(&mut self, cluster: &mut Cluster, damage: &mut Damage) {
        let Some(instance) =
            cluster.provider().existing().find(|it| it.group() == VOLUME).map(|it| it.at.clone())
        else {
            return;
        };
        let until = Instant::now() + Duration::from_millis(raft::between(5000, 60_000));
        if raft::between(0, 1) == 0 {
            self.count("a volume that is not listed");
            cluster.provider().hidden.insert(instance, until);
        } else {
            self.count("an order to replace a volume");
            self.submit(
                cluster,
                Change::Member(MemberOrder { group: VOLUME.into(), instance, order: Order::Replace }),
            )
            .await;
        }
        self.until_despite_kills(cluster, damage, "the time has passed", |_| Instant::now() > until).await;
    }

    async fn until_despite_kills(
        &mut self,
        cluster: &mut Cluster,
        damage: &mut Damage,
        what: &str,
        is_done: impl Fn(&Cluster) -> bool,
    ) {
        let (deadline, mut kills) = (Instant::now() + STEP_TIMEOUT, raft::between(1, 4));
        while !is_done(cluster) {
            if Instant::now() > deadline {
                return self.break_promise(format!("waited in vain until {what}"));
            }
            self.pass(cluster, damage, Instant::now() + Duration::from_millis(raft::between(100, 4000)))
                .await;
            if kills > 0 && raft::between(0, 2) == 0 {
                kills -= 1;
                match cluster.leader().filter(|_| raft::between(0, 1) == 0) {
                    Some(leader) => cluster.provider().terminating = Some((leader, raft::between(0, 1) == 0)),
                    None => self.end_leader(cluster, damage),
                }
            }
        }
    }
}

fn wrong_lives(all: &[Instance]) -> Vec<String> {
    let of = |group: &'static str| all.iter().filter(move |it| it.group() == group);
    let mut wrong: Vec<String> = all
        .iter()
        .filter(|it| it.gone_at.is_none())
        .map(|it| format!("{} of {} is left", it.at, it.group()))
        .collect();
    wrong.extend(of(VOLUME).skip(1).map(|it| format!("the volume was replaced by the empty {}", it.at)));
    for (used, user) in [(CHAIN[0], CHAIN[1]), (CHAIN[1], "resource.base.extra"), (CHAIN[1], CHAIN[2])] {
        let [only] = Vec::from_iter(of(used))[..] else {
            wrong.push(format!("{used} was created {} times", of(used).count()));
            continue;
        };
        // The simulated plugins do not resolve the references of a group, so only its end is in order.
        let is_outside =
            |it: &&Instance| it.gone_at > only.gone_at || user != CHAIN[2] && it.created_at < only.created_at;
        wrong.extend(
            of(user).filter(is_outside).map(|it| format!("{} of {user} existed without {used}", it.at)),
        );
    }
    wrong
}
