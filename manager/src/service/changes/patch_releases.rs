//! `Maintenance.KubernetesPatches`: during a window, the leader applies the stored cluster with the newest patch release. The change
//! passes the same pipeline as an operator's, and the rollouts do the rest.

use std::time::Duration;

use api::last_backup::cluster_in;
use api::{Code, Error, proto as pb};
use model::objects::ObjectSpec;
use model::objects::cluster::{Cluster, Requirement};
use model::state::ObjectState;
use model::{Actor, GroupId, RequestId, State};
use tokio::time::Instant;

use super::masks;
use crate::cluster_file::with_newest_patch;
use crate::controllers::status::Problem;
use crate::service::Service;

/// The author of these revisions in the history.
const ACTOR: &str = "maintenance";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const LOOKUP_INTERVAL: Duration = Duration::from_hours(1);
const RETRY_INTERVAL: Duration = Duration::from_mins(5);

fn refusal(what: String) -> Result<(), Error> {
    Err(Error::new(Code::Guarded, what))
}

/// Applying the stored file must not undo a rollback, or a size that was set by hand. `plan` is that of the unchanged file.
fn check_unchanged(plan: &pb::ObjectsPlan) -> Result<(), Error> {
    let changed = plan.groups.iter().flat_map(|it| &it.fields).map(|it| &it.name);
    let differing = changed.chain(plan.pruned.iter().flat_map(|it| &it.items).map(|it| &it.name)).next();
    differing.map_or(Ok(()), |name| refusal(format!("{name} differs from the cluster's file")))
}

/// No person reviews this plan, so it may only update machines in place.
fn check_in_place(plan: &pb::ObjectsPlan) -> Result<(), Error> {
    for planned in plan.groups.iter().flat_map(|it| &it.planned) {
        if planned.refused {
            return refusal(planned.summary.clone());
        }
        if let Some(action) = planned.actions.iter().find(|it| it.verb != "drain-update") {
            return refusal(format!("it would {} a machine of `{}`", action.verb, planned.group));
        }
    }
    Ok(())
}

/// The request that applies the stored file again.
fn request_for(state: &State, object: &ObjectState) -> pb::ApplyObjectsRequest {
    let spec = ObjectSpec {
        document: masks::hidden(state, &object.spec.document),
        ..ObjectSpec::clone(&object.spec)
    };
    pb::ApplyObjectsRequest {
        objects: vec![pb::ObjectSpec { options: String::new(), ..api::object_spec(&spec) }],
        if_revision: Some(object.revision.0),
        ..Default::default()
    }
}

impl Service {
    /// Runs for as long as this manager leads.
    pub(crate) async fn follow_patch_releases(self) {
        let mut revision = None;
        let mut not_before = Instant::now();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let state = self.replica.published().state;
            let Some((object, cluster)) = cluster_in(&state) else { continue };
            // A change of the file may be the cure.
            if revision.replace(object.revision) != Some(object.revision) {
                not_before = Instant::now();
                self.assessments.put_release_problem(None);
            }
            if Instant::now() < not_before || !self.may_patch() {
                continue;
            }
            let result = self.apply_newest_patch(&state, object, &cluster).await;
            not_before = Instant::now() + if result.is_ok() { LOOKUP_INTERVAL } else { RETRY_INTERVAL };
            self.assessments.put_release_problem(result.err().map(|error| {
                let why = Vec::from_iter([error.what, error.cause].into_iter().filter(|it| !it.is_empty()));
                Problem {
                    message: format!("Maintenance.KubernetesPatches: {}", why.join(": ")),
                    next: "infrakit plan FILE".to_owned(),
                }
            }));
        }
    }

    fn may_patch(&self) -> bool {
        let state = self.replica.published().state;
        let is_at_rest =
            |id: &GroupId| state.group(id).is_some_and(|it| it.is_at_rest() && it.paused.is_none());
        cluster_in(&state).is_some_and(|(object, cluster)| {
            cluster.maintenance.is_some_and(|it| it.follows_patch_releases)
                && object.paused.is_none()
                && self.assessments.is_window_free()
                && cluster.groups.iter().all(is_at_rest)
        })
    }

    async fn apply_newest_patch(
        &self,
        state: &State,
        object: &ObjectState,
        cluster: &Cluster,
    ) -> Result<(), Error> {
        let Some((release, resolved)) = with_newest_patch(cluster).await? else { return Ok(()) };
        let mut request = request_for(state, object);
        let apply = async {
            let unchanged = self.plan_request(&mut request.clone(), true).await?;
            check_unchanged(&unchanged)?;
            request.cluster_inputs.get_or_insert_default().resolved = resolved.into_iter().collect();
            check_in_place(&self.plan_request(&mut request, true).await?)?;

            request.note = format!("Kubernetes {release}");
            if cluster.maintenance.as_ref().is_some_and(|it| it.allows_downtime) {
                request.confirm.push(Requirement::Downtime.code().to_owned());
            }
            let commit = request.commit.get_or_insert_default();
            commit.request_id = api::request_id_bytes(RequestId(raft::unique()));
            // A pool that someone has changed since the first plan refuses the commit.
            for item in &mut commit.items {
                let mut planned = unchanged.groups.iter().flat_map(|it| &it.planned);
                let planned = planned.find(|it| item.spec.as_ref().is_some_and(|spec| spec.id == it.group));
                item.if_revision = planned.map(|it| it.stored_revision);
            }
            // The lookups have taken time.
            if !self.may_patch() {
                return refusal("the cluster is no longer at rest".to_owned());
            }
            self.apply_request(request, &Actor(ACTOR.to_owned())).await.map(drop)
        };
        let held = |error: Error| Error { what: format!("{release} is held back: {}", error.what), ..error };
        Box::pin(apply).await.map_err(held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_updates_in_place_run_unattended() {
        let check = |verbs: &[&str]| {
            let action = |verb: &&str| pb::PlannedAction { verb: (*verb).to_owned(), ..Default::default() };
            let planned = pb::Planned { actions: verbs.iter().map(action).collect(), ..Default::default() };
            let groups = Some(pb::PlanReply { planned: vec![planned], ..Default::default() });
            check_in_place(&pb::ObjectsPlan { groups, ..Default::default() })
        };
        assert_eq!(check(&["drain-update", "drain-update"]), Ok(()));
        for verb in ["replace", "destroy", "create", "update"] {
            assert!(check(&["drain-update", verb]).unwrap_err().what.contains(verb));
        }
    }
}
