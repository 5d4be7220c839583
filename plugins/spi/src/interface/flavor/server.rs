//! Answers the flavor's methods.

use std::sync::Arc;

use async_trait::async_trait;
use serde::Deserialize;

use super::messages::{
    AboutInstance, AboutMembers, AboutVolumes, Authorize, CanUpdate, Credentials, Healthy, IssueCredentials,
    Prepare, Prepared, Reviewed, Scopes, Sources, Steps, Texts, ValidateFlavor, Volumes, number_of,
};
use super::{Flavors, Index};
use crate::call::Call;
use crate::context::Context;
use crate::interface::instance::Spec;
use crate::json::opaque;
use crate::object::Object;
use crate::rpc::{self, Request, Typed};
use crate::volumes::VolumeQuery;

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct WithContext {
    context: Option<Context>,
}

/// A flavor plugin, as it is served.
pub(crate) struct Served(pub(crate) Arc<dyn Flavors>);

#[async_trait]
impl Object for Served {
    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let WithContext { context } = request.params()?;
        let context = context.map(Arc::new);
        let flavor =
            context.as_ref().and_then(|it| self.0.with_context(it)).unwrap_or_else(|| self.0.clone());
        let store = || context.as_ref().map(|it| it.to_store()).unwrap_or_default();
        match method {
            "Validate" => {
                let it: ValidateFlavor = request.params()?;
                let allocation = it.allocation.into();
                flavor.validate(&opaque(it.properties), &allocation).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Prepare" => {
                let it: Prepare = request.params()?;
                let allocation = it.allocation.into();
                let index = Index { group: it.index.group.into(), sequence: it.index.sequence };
                let spec =
                    flavor.prepare(&opaque(it.properties), it.spec.into(), &allocation, &index).await?;
                rpc::done(&Prepared { r#type: it.r#type, spec: Spec::from(&spec), store: store() })
            }
            "Healthy" => {
                let it: AboutInstance = request.params()?;
                let verdict = flavor.healthy(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Healthy {
                    r#type: it.r#type,
                    health: number_of(verdict.health),
                    message: verdict.message,
                    leads: verdict.leads,
                })
            }
            "Drain" => {
                let it: AboutInstance = request.params()?;
                flavor.drain(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "CanUpdate" => {
                let it: CanUpdate = request.params()?;
                let ok = flavor.can_update(&opaque(it.from), &opaque(it.to)).await?;
                rpc::done(&Typed { r#type: it.r#type, ok })
            }
            "Update" => {
                let it: AboutInstance = request.params()?;
                flavor.update(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "EnterMaintenance" => {
                let it: AboutInstance = request.params()?;
                flavor.enter_maintenance(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "LeaveMaintenance" => {
                let it: AboutInstance = request.params()?;
                flavor.leave_maintenance(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Sources" => {
                let it: ValidateFlavor = request.params()?;
                let sources = flavor.sources(&opaque(it.properties), &it.allocation.into()).await?;
                rpc::done(&Sources { r#type: it.r#type, sources })
            }
            "Lost" => {
                let it: AboutInstance = request.params()?;
                flavor.lost(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Workloads" => {
                let it: AboutMembers = request.params()?;
                let members: Vec<_> = it.instances.into_iter().map(Into::into).collect();
                rpc::done(&flavor.workloads(&opaque(it.properties), &members).await?)
            }
            "Volumes" => {
                let it: AboutVolumes = request.params()?;
                let members = it.members.into_iter();
                let members = members.map(|it| VolumeQuery { instance: it.instance.into(), known: it.known });
                let reports = flavor.volumes(&opaque(it.properties), &Vec::from_iter(members)).await?;
                rpc::done(&Volumes { r#type: it.r#type, reports })
            }
            "Steps" => {
                let it: ValidateFlavor = request.params()?;
                let steps = flavor.steps(&opaque(it.properties)).await?;
                rpc::done(&Steps { r#type: it.r#type, steps })
            }
            "Warnings" => {
                let it: ValidateFlavor = request.params()?;
                rpc::done(&Texts { texts: flavor.warnings(&opaque(it.properties)).await?, r#type: it.r#type })
            }
            "Upkeep" => {
                let it: ValidateFlavor = request.params()?;
                rpc::done(&Texts { texts: flavor.upkeep(&opaque(it.properties)).await?, r#type: it.r#type })
            }
            "CheckWorkloads" => {
                let it: AboutInstance = request.params()?;
                flavor.check_workloads(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Scopes" => {
                let it: ValidateFlavor = request.params()?;
                let scopes = flavor.scopes(&opaque(it.properties)).await?;
                rpc::done(&Scopes { r#type: it.r#type, scopes })
            }
            "Review" => {
                let it: ValidateFlavor = request.params()?;
                let review = flavor.review(&opaque(it.properties), &it.allocation.into()).await?;
                rpc::done(&Reviewed { r#type: it.r#type, review, store: store() })
            }
            "Credentials" => {
                let it: IssueCredentials = request.params()?;
                let text = flavor.credentials(&opaque(it.properties), &it.request).await?;
                rpc::done(&Credentials { r#type: it.r#type, text })
            }
            "Authorize" => {
                let it: Authorize = request.params()?;
                flavor.authorize(&opaque(it.properties), &it.grants).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            _ => Err(request.no_method()),
        }
    }
}
