//! Commits of plans that are kept: what is stored is what was planned, or nothing.

use std::collections::BTreeSet;

use api::{Code, Error, proto as pb};
use model::command::{Declaration, Origin};
use model::{Actor, Revision, Spec};
use raft::Published;

use crate::service::Service;
use crate::service::answers::is_done;

const AGAIN: &str = "review the changes and create a new plan; nothing was changed";

impl Service {
    /// Stores the specs of a plan if nothing has changed that it rests on.
    pub(crate) async fn commit_plan_now(
        &self,
        request: pb::CommitPlanRequest,
        by: &Actor,
        origin: Origin,
    ) -> Result<pb::CommitReply, Error> {
        let id = api::request_id(&request.request_id)?;
        if request.plans.is_empty() {
            return Err(Error::new(Code::Invalid, "the plan has no group to commit"));
        }
        let of = self.replica.identity();
        is_of_here((&request.cluster, request.lineage), (of.cluster.as_str(), of.lineage))?;
        let published = self.read().await?;
        // A repeated request is not checked again: its own commit has changed what it rested on.
        let is_done = is_done(&published.state, id)?;
        let (mut items, mut expected) = (Vec::new(), Vec::new());
        for plan in request.plans {
            items.push(pb::CommitItem { spec: plan.spec, if_revision: Some(plan.stored_revision) });
            expected.push(plan.actions);
        }
        let accepted = self.commits(items, request.allow_missing_plugins).await?;
        if !is_done {
            for (item, expected) in accepted.0.iter().zip(&expected) {
                self.still_holds(&published, item, expected).await?;
            }
        }
        self.store(id, by, accepted, origin).await
    }

    /// Whether a group would do the same as was planned.
    async fn still_holds(
        &self,
        published: &Published,
        item: &Declaration,
        expected: &[pb::PlannedAction],
    ) -> Result<(), Error> {
        let Spec::Group(spec) = &item.spec;
        let changed = |cause: String| {
            Error::new(Code::Conflict, format!("the plan for group `{}` is out of date", spec.id))
                .cause(cause)
                .remedy(AGAIN)
        };
        let stored = published.state.group(&spec.id);
        let revision = stored.map_or(Revision(0), |group| group.revision);
        let planned = item.if_revision.unwrap_or_default();
        if revision != planned {
            return Err(changed(match stored {
                Some(_) if planned == Revision(0) => {
                    format!(
                        "the group did not exist when the plan was created, but is now at revision \
                         {revision}"
                    )
                }
                Some(group) => format!(
                    "the plan was created at revision {planned}, but {} has since committed revision \
                     {revision}",
                    group.committed_by
                ),
                None => format!("the plan was created at revision {planned}, but the group no longer exists"),
            }));
        }
        let observed = self.seen(published, item).await?;
        let now = self.forecast(published, item, observed, true).await;
        if now.refused {
            return Err(changed(now.summary));
        }
        match difference(expected, &now.actions) {
            Some(difference) => Err(changed(difference)),
            None => Ok(()),
        }
    }
}

/// Revisions of another cluster, or of another history of this one, say nothing here.
fn is_of_here(plan: (&str, u32), here: (&str, u32)) -> Result<(), Error> {
    let ((cluster, lineage), (this, now)) = (plan, here);
    let cause = if cluster != this {
        format!("the plan was created for cluster {cluster}, but this is cluster {this}")
    } else if lineage != now {
        format!("the plan was created before the cluster was recovered (lineage {lineage}, now {now})")
    } else {
        return Ok(());
    };
    let remedy = "use --host to select the cluster that the plan was created for, or create a new plan; \
                  nothing was changed";
    Err(Error::new(Code::Conflict, "the plan does not belong to this cluster").cause(cause).remedy(remedy))
}

/// How many differences are named.
const NAMED: usize = 3;

/// What is planned now and was not, and the other way round. When an action begins is of no account: others may have
/// begun meanwhile that it waits for.
fn difference(expected: &[pb::PlannedAction], now: &[pb::PlannedAction]) -> Option<String> {
    fn of(actions: &[pb::PlannedAction]) -> BTreeSet<(&str, &str, &str)> {
        actions.iter().map(|it| (&*it.verb, &*it.slot, &*it.instance)).collect()
    }
    let named = |what: &str, some: Vec<&(&str, &str, &str)>| {
        let some_names: Vec<String> = some.iter().take(NAMED).map(|it| name(it)).collect();
        let more = some.len().saturating_sub(NAMED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (!some.is_empty()).then(|| format!("{what}: {}{more}", some_names.join(", ")))
    };
    let (expected, now) = (of(expected), of(now));
    let new = named("actions not in the plan", now.difference(&expected).collect());
    let gone = named("planned actions no longer needed", expected.difference(&now).collect());
    let parts: Vec<String> = gone.into_iter().chain(new).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn name((verb, slot, instance): &(&str, &str, &str)) -> String {
    let slot = if slot.is_empty() { String::new() } else { format!(" slot {slot}") };
    let instance = if instance.is_empty() { String::new() } else { format!(" {instance}") };
    format!("{verb}{slot}{instance}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(verb: &str, slot: &str, instance: &str, batch: u32) -> pb::PlannedAction {
        let (verb, slot, instance) = (verb.into(), slot.into(), instance.into());
        pb::PlannedAction { verb, slot, instance, batch, ..pb::PlannedAction::default() }
    }

    #[test]
    fn another_action_is_a_difference_and_another_time_is_none() {
        let planned = [action("replace", "0", "i1", 1), action("replace", "1", "i2", 2)];
        let later = [action("replace", "1", "i2", 1), action("replace", "0", "i1", 0)];
        assert_eq!(difference(&planned, &later), None);
        let now = [action("replace", "0", "i1", 1), action("create", "1", "", 1)];
        assert_eq!(
            difference(&planned, &now).as_deref(),
            Some(
                "planned actions no longer needed: replace slot 1 i2; actions not in the plan: create slot 1"
            )
        );
        let many: Vec<_> = (0..9).map(|n| action("create", &n.to_string(), "", 1)).collect();
        let told = difference(&[], &many).expect("they are new");
        assert_eq!(told, "actions not in the plan: create slot 0, create slot 1, create slot 2 and 6 more");
    }

    #[test]
    fn a_plan_of_another_cluster_or_of_before_a_recovery_is_none_of_this_one() {
        assert_eq!(is_of_here(("a", 1), ("a", 1)), Ok(()));
        for (plan, why) in [(("b", 1), "cluster b"), (("a", 2), "lineage 2")] {
            let error = is_of_here(plan, ("a", 1)).expect_err(why);
            assert!(error.code == Code::Conflict && error.cause.contains(why), "{error:?}");
        }
    }
}
