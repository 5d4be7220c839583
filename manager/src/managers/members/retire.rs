//! Managers leave the cluster before their machines are destroyed.

use std::collections::BTreeSet;

use model::command::MemberRole;
use model::retirement::Retirement;
use model::{Actor, Change, Command, GroupId, InstanceRef, NodeId, Plan, RequestId, State, Term};

use super::{EVERY, Members};
use crate::controllers::Assessments;

impl Members {
    /// The work of the leader: managers on members that are to go leave one after another, the leader last, and each only
    /// when the others can do without it.
    pub(crate) async fn retire(&self, term: Term, assessments: &Assessments) {
        loop {
            for (group, assessment) in assessments.retiring() {
                if let Err(error) = self.retire_one(term, &group, &assessment.plan).await {
                    tracing::debug!(%term, %group, %error, "no manager can safely be removed at the moment");
                }
            }
            self.step_aside_if_needed(assessments).await;
            tokio::time::sleep(EVERY).await;
        }
    }

    async fn retire_one(&self, term: Term, group: &GroupId, plan: &Plan) -> Result<(), raft::Error> {
        let _checking = self.lock_changes().await;
        let state = self.replica.read().await?.state;
        let view = self.view(&state, None);
        let mut leaving = on(&state, &plan.retire);
        leaving.sort_by_key(|(node, machine)| (!plan.urgent.contains(machine), *node == self.me()));
        let mut why = None;
        for (node, machine) in leaving {
            let retirement = Retirement::of(&state, group, machine, plan.urgent.contains(machine));
            match view.may_retire(&state, node, retirement) {
                Ok(()) => {
                    tracing::info!(
                        %node, instance = %machine,
                        "removing a manager from the cluster before its instance is destroyed"
                    );
                    let change = Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed };
                    let by = Actor(format!("group:{group}"));
                    let command = Command { id: RequestId(raft::unique()), by, at: self.clock.now(), change };
                    return self.replica.propose(&command, Some(term)).await.map(drop);
                }
                Err(unsafe_now) => why = Some(unsafe_now),
            }
        }
        why.map_or(Ok(()), |why| Err(raft::Error::Unavailable(why.to_string())))
    }
}

/// The managers on these machines.
fn on<'a>(state: &State, machines: &'a BTreeSet<InstanceRef>) -> Vec<(NodeId, &'a InstanceRef)> {
    let on = |machine: &InstanceRef| {
        let runs_there = |it: &model::command::Machine| it.may_be(machine);
        let found = state.managers.iter().find(|(_, it)| it.instance.as_ref().is_some_and(runs_there));
        found.map(|(node, _)| *node)
    };
    machines.iter().filter_map(|it| Some((on(it)?, it))).collect()
}
