//! A chain of resources, a group that uses it, an enrollment and an ingress, while leaders are killed.
//!
//! Each resource exists once and outlives what depends on it. No member is destroyed while requests can reach it, and the load
//! balancer always serves enough members.

use std::time::Duration;

use model::command::{Declaration, Origin};
use model::draft::{self, Yaml};
use model::{Change, ObjectKey};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::provider::Instance;
use crate::rollout::{BOOTS, rolls};
use crate::story::{Run, Story};

const SIZE: usize = 4;
const STEP_TIMEOUT: Duration = Duration::from_secs(600);
/// Each depends on the one before it.
const CHAIN: [&str; 3] = ["resource.base.vpc", "resource.base.net", "web"];

fn stack(version: u64, surge: u64, unavailable: u64) -> String {
    format!(
        r#"[{{kind: resource, metadata: {{name: base}}, properties: {{
              vpc: {{plugin: ours/a}},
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

impl Story {
    pub(crate) async fn run_objects(mut self) -> Run {
        let mut cluster = self.found().await;
        self.groups.clear();
        cluster.provider().boots = BOOTS;
        let (balancer, mut damage) = (cluster.outside.balancers[0].clone(), Damage::none());
        let surge = raft::between(0, 2);
        let (unavailable, mut keys) = (raft::between(u64::from(surge == 0), 1), Vec::new());
        for version in 1..=3 {
            let draft = draft::read(
                "stack",
                format!("---\n{}", stack(version, surge, unavailable)).as_bytes(),
                Yaml::Unsaid,
            );
            let draft = draft.unwrap_or_else(|problems| panic!("{problems}"));
            keys = draft
                .objects
                .iter()
                .map(|it| it.key.clone())
                .chain([ObjectKey::group(&"web".into())])
                .collect();
            let groups = draft.specs.into_iter().map(Declaration::of).collect();
            let objects = draft.objects.into_iter().map(Into::into).collect();
            self.propose(
                &mut cluster,
                Change::DeclareObjects { prune: None, objects, groups, origin: Origin::default() },
            )
            .await;
            // The members, their entries and three resources, of which one is replaced in each version.
            let is_whole = |cluster: &Cluster| {
                let provider = cluster.provider();
                let created = provider.instances.len() == 2 + version as usize * (2 * SIZE + 1);
                created
                    && provider.existing().count() == 2 * SIZE + 3
                    && balancer.lock().expect("the balancer").serving() == SIZE
            };
            self.until_despite_kills(&mut cluster, &mut damage, "the stack is whole", |it| {
                is_whole(it) && !rolls(it)
            })
            .await;
            balancer.lock().expect("the balancer").least = SIZE - unavailable as usize;
        }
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
