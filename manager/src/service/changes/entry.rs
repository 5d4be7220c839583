//! The pipeline for a request that may have a cluster's file.

use api::{Code, Error, proto as pb};
use model::Actor;

use super::expansion::in_terms_of_file;
use super::set::ChangeSet;
use crate::service::Service;

impl Service {
    /// Afterwards `request` has the specs that the plan is about.
    pub(crate) async fn plan_request(
        &self,
        request: &mut pb::ApplyObjectsRequest,
        asks_plugins: bool,
    ) -> Result<pb::ObjectsPlan, Error> {
        let only_expands = request.cluster_inputs.as_ref().is_some_and(|it| it.only_expand);
        let expanded = Box::pin(self.expand_cluster(request, asks_plugins)).await?;
        let plan = match expanded.is_some() && only_expands {
            true => Ok(pb::ObjectsPlan::default()),
            false => self.plan_changes(ChangeSet::for_plan(request.clone())?, asks_plugins).await,
        };
        let Some(expanded) = expanded else { return plan };
        let mut plan = plan.map_err(|error| in_terms_of_file(error, request))?;
        add_warnings(&mut plan.objects, expanded.warnings);
        Ok(pb::ObjectsPlan { rendered: expanded.rendered, ..plan })
    }

    pub(crate) async fn apply_request(
        &self,
        mut request: pb::ApplyObjectsRequest,
        by: &Actor,
    ) -> Result<pb::ObjectsApplied, Error> {
        let accepts_prune = request.prune || request.if_plan.is_some() || request.if_pruned.is_some();
        let Some(expanded) = Box::pin(self.expand_cluster(&mut request, true)).await? else {
            return self.apply_changes(ChangeSet::of(request)?, by).await;
        };
        if !accepts_prune && !expanded.removed_groups.is_empty() {
            let groups = model::problem::excerpt(&expanded.removed_groups.join(", "));
            return Err(Error::new(
                Code::Guarded,
                format!("the file removes {groups}, which destroys their machines"),
            )
            .remedy("apply a reviewed plan, or set `prune` in the request; nothing was changed"));
        }
        let applied = self.apply_changes(ChangeSet::of(request.clone())?, by).await;
        let mut applied = applied.map_err(|error| in_terms_of_file(error, &request))?;
        add_warnings(&mut applied.objects, expanded.warnings);
        Ok(applied)
    }
}

/// The cluster is the first object of its expansion.
fn add_warnings(changes: &mut [pb::ObjectChange], warnings: Vec<String>) {
    if let Some(cluster) = changes.first_mut() {
        cluster.warnings.extend(warnings);
    }
}
