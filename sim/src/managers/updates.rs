//! Updates that drain the managers' machines, while leaders, agents and machines are killed.

use std::time::Duration;

use model::command::Declaration;
use model::joining::JOIN_TOKEN;
use model::{Change, GroupSpec, Millis, Opaque};
use tokio::time::{sleep, timeout};

use super::machines::Machines;
use super::machines::software::{BROKEN_RELEASE, STRANDING_RELEASE};
use crate::story::{Plan, Run};

/// This outlasts every outage of an agent in one step.
const DEADLINE: Millis = Millis::seconds(400);
const TIMEOUT: Duration = Duration::from_secs(1500);

fn properties(release: &str) -> String {
    format!("\"{JOIN_TOKEN} {release}\"")
}

struct Updates<'a> {
    machines: &'a Machines,
    spec: GroupSpec,
    faults: u64,
    run: &'a mut Run,
}

impl Updates<'_> {
    async fn declare(&mut self, release: &str) {
        self.spec.template.flavor.properties = Opaque::from_json(properties(release));
        self.machines.submit(Change::Declare { items: vec![Declaration::of(self.spec.clone())] }).await;
        for _ in 0..raft::between(0, self.faults) {
            sleep(Duration::from_millis(raft::between(0, 15_000))).await;
            *self.run.faults.entry(self.machines.kill_during_update()).or_default() += 1;
        }
    }

    async fn until(&self, what: &str, holds: impl Fn(&Machines) -> bool) -> Result<(), String> {
        let wait = async {
            while !holds(self.machines) {
                sleep(Duration::from_millis(200)).await;
            }
        };
        timeout(TIMEOUT, wait).await.map_err(|_| format!("{what} does not end: {}", self.machines.describe()))
    }

    async fn complete(&mut self, what: &str, release: &str) -> Result<(), String> {
        self.declare(release).await;
        let group = self.spec.id.as_str();
        self.until(what, |it| it.all_serve(&properties(release)) && it.is_whole(group, 3, 3)).await
    }
}

pub(super) async fn update_in_place(
    machines: &Machines,
    spec: &GroupSpec,
    plan: &Plan,
    run: &mut Run,
) -> Result<(), String> {
    let made = machines.made();
    let (group, mut spec) = (&spec.id, spec.clone());
    spec.updating.healthy_deadline = Some(DEADLINE);
    let mut updates = Updates { machines, spec, faults: u64::from(plan.faults) / 3, run };
    updates.complete("an update", "one").await?;
    updates.declare("withdrawn").await;
    sleep(Duration::from_millis(raft::between(0, 20_000))).await;
    updates.complete("a changed update", "two").await?;
    let bad = [BROKEN_RELEASE, STRANDING_RELEASE][raft::between(0, 1) as usize];
    updates.declare(bad).await;
    let is_rolled_back = |it: &Machines| bad == STRANDING_RELEASE || it.all_serve(&properties("two"));
    updates.until("a failing update", |it| it.is_stopped(group.as_str()) && is_rolled_back(it)).await?;
    updates.complete("a reverted update", "two").await?;
    match (machines.take_bad_installations(), machines.made() - made) {
        (1, 0) => Ok(()),
        (1, new) => Err(format!("an update in place has replaced {new} machines")),
        (count, _) => Err(format!("{count} machines got the release `{bad}`")),
    }
}
