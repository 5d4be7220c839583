//! Checks that a reviewed plan still holds, so that an apply does what was planned, or nothing.

use std::collections::BTreeSet;

use api::{Code, Error, proto as pb};
use model::{Revision, State};

use super::forecast::Listings;
use super::reviewed::{GroupAction, PrunedSpec, ReviewedPlan, group_actions, pruned_specs};
use super::set::Checked;
use crate::service::Service;

fn outdated(subject: &str, cause: String) -> Error {
    Error::new(Code::Conflict, format!("the plan for {subject} is out of date"))
        .cause(model::problem::excerpt(&cause))
        .remedy("review the changes and create a new plan; nothing was changed")
}

impl Service {
    /// Checks the cluster and the revisions that the plan is based on.
    pub(super) fn check_basis(&self, state: &State, plan: &ReviewedPlan) -> Result<(), Error> {
        let here = self.replica.identity();
        is_of_here((plan.cluster.as_str(), plan.lineage), (here.cluster.as_str(), here.lineage))?;
        let groups = plan.groups.iter().map(|planned| {
            let stored = state.group(&planned.id).map(|it| (it.revision, &it.committed_by));
            (format!("group `{}`", planned.id), planned.stored_revision, stored)
        });
        let objects = plan.objects.iter().map(|planned| {
            let stored = model::objects::key(&planned.name).ok().and_then(|key| state.objects.get(&key));
            (planned.name.clone(), planned.stored_revision, stored.map(|it| (it.revision, &it.committed_by)))
        });
        for (subject, planned, stored) in groups.chain(objects) {
            let cause = match stored {
                _ if stored.map_or(Revision(0), |it| it.0) == planned => continue,
                Some((now, _)) if planned == Revision(0) => {
                    format!("it did not exist when the plan was created, but is now at revision {now}")
                }
                Some((now, by)) => format!(
                    "the plan was created at revision {planned}, but {by} has since committed revision {now}"
                ),
                None => format!("the plan was created at revision {planned}, but it no longer exists"),
            };
            return Err(outdated(&subject, cause));
        }
        Ok(())
    }

    /// Checks that the change would do what was planned, and makes it conditional on the plan's revisions.
    pub(super) async fn check_actions(&self, change: &mut Checked, plan: &ReviewedPlan) -> Result<(), Error> {
        let names = change.groups.iter().filter_map(|it| Some(it.spec.as_group()?.id.as_str()));
        if !names.eq(plan.groups.iter().map(|it| it.id.as_str()))
            || !change.changes.iter().map(|it| &it.name).eq(plan.objects.iter().map(|it| &it.name))
        {
            return Err(outdated(
                "this request",
                "its groups or objects differ from those in the plan".to_owned(),
            ));
        }
        if change.takeovers != plan.takeovers {
            return Err(outdated(
                "this request",
                "its renames or imports differ from those in the plan".to_owned(),
            ));
        }
        for ((item, now), planned) in change.objects.iter_mut().zip(&change.changes).zip(&plan.objects) {
            item.if_revision = Some(planned.stored_revision);
            if (&now.actions, &now.data_loss) != (&planned.actions, &planned.data_loss) {
                return Err(outdated(&now.name, format!("its actions are now: {}", now.actions.join("; "))));
            }
        }
        let mut listings = Listings::new();
        for (item, planned) in change.groups.iter_mut().zip(&plan.groups) {
            item.if_revision = Some(planned.stored_revision);
            let subject = format!("group `{}`", planned.id);
            let is_planned =
                |it: &pb::Volume| planned.volumes.contains(&(it.instance.as_str().into(), it.name.clone()));
            let endangered = change.endangered.volumes.shown(planned.id.as_str());
            if let Some(new) = endangered.iter().find(|it| !is_planned(it)) {
                let cause =
                    format!("it now destroys {} on {}, which the plan does not name", new.name, new.instance);
                return Err(outdated(&subject, cause));
            }
            let observed = self.seen(&change.base, item, &mut listings).await?;
            let now = self.forecast(&change.base, item, observed, true).await;
            if now.refused {
                return Err(outdated(&subject, now.summary));
            }
            if let Some(cause) = difference(&planned.actions, &group_actions(now.actions)) {
                return Err(outdated(&subject, cause));
            }
        }
        Ok(())
    }
}

pub(super) fn check_pruned(expected: &BTreeSet<PrunedSpec>, now: pb::PrunePlan) -> Result<(), Error> {
    let now = pruned_specs(now);
    let Some(spec) = expected.symmetric_difference(&now).next() else { return Ok(()) };
    Err(outdated("the prune", format!("{} has changed, joined the apply set or left it", spec.name)))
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

/// Names the actions that only one of the two plans has.
fn difference(expected: &BTreeSet<GroupAction>, now: &BTreeSet<GroupAction>) -> Option<String> {
    let named = |what: &str, actions: Vec<&GroupAction>| {
        let names = Vec::from_iter(actions.iter().take(NAMED).map(ToString::to_string));
        let more = actions.len().saturating_sub(NAMED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (!actions.is_empty()).then(|| format!("{what}: {}{more}", names.join(", ")))
    };
    let new = named("actions not in the plan", now.difference(expected).collect());
    let gone = named("planned actions no longer needed", expected.difference(now).collect());
    let parts: Vec<String> = gone.into_iter().chain(new).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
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
        let planned = group_actions(vec![action("replace", "0", "i1", 1), action("replace", "1", "i2", 2)]);
        let later = group_actions(vec![action("replace", "1", "i2", 1), action("replace", "0", "i1", 0)]);
        assert_eq!(difference(&planned, &later), None);
        let now = group_actions(vec![action("replace", "0", "i1", 1), action("create", "1", "", 1)]);
        assert_eq!(
            difference(&planned, &now).as_deref(),
            Some(
                "planned actions no longer needed: replace slot 1 i2; actions not in the plan: create slot 1"
            )
        );
        let many = group_actions((0..9).map(|n| action("create", &n.to_string(), "", 1)).collect());
        let told = difference(&BTreeSet::new(), &many).expect("they are new");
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
