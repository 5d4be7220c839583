//! Calls about the systems that flavors run on groups.

use std::time::{Duration, Instant};

use api::proto::flavors_server::Flavors;
use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::{GroupId, GroupSpec, State};
use spi::{Class, CredentialsRequest, Finding};
use tokio::sync::Mutex;
use tonic::{Request, Response};

use super::answers::no_group;
use super::{Answered, Service, package_sources, principal};
use crate::world::World;

/// `infrakit doctor` waits for ten seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(8);

#[tonic::async_trait]
impl Flavors for Service {
    async fn diagnose(&self, _: Request<pb::DiagnoseFlavorsRequest>) -> Answered<pb::FlavorFindings> {
        let state = self.read().await?.state;
        let of_groups = join_all(state.groups.values().map(|it| self.findings_of(&it.spec)));
        let (of_groups, of_packages) = tokio::join!(of_groups, self.check_packages(&state));
        let of_agents = state.groups.values().flat_map(|group| {
            self.world.check_agents(&state, group).into_iter().map(|finding| in_group(&group.spec, finding))
        });
        let findings = of_groups.into_iter().flatten().chain(of_agents).chain(of_packages).collect();
        Ok(Response::new(pb::FlavorFindings { findings }))
    }

    async fn credentials(&self, request: Request<pb::CredentialsRequest>) -> Answered<pb::CredentialsReply> {
        let user = principal(&request).to_string();
        let pb::CredentialsRequest { group, format, lifetime_seconds } = request.into_inner();
        let state = self.read().await?.state;
        let spec = &state.group(&GroupId::from(group.as_str())).ok_or_else(|| no_group(&group))?.spec;
        let what = format!("cannot issue a {} for group `{group}`", model::problem::excerpt(&format));
        match self.world.credentials(spec, &CredentialsRequest::new(&format, &user, lifetime_seconds)).await {
            Ok(Some(text)) => {
                tracing::info!(%group, %user, %format, lifetime_seconds, "issued credentials");
                Ok(Response::new(pb::CredentialsReply { text }))
            }
            Ok(None) => Err(Error::new(Code::Invalid, what)
                .cause(format!("its flavor `{}` does not issue such files", spec.template.flavor.plugin))
                .remedy("name another group; `infrakit get groups` lists them")
                .into()),
            Err(error) => {
                let code =
                    if error.class == Class::InvalidSpec { Code::Invalid } else { Code::PluginUnavailable };
                Err(Error::new(code, what).cause(error.message).into())
            }
        }
    }
}

impl Service {
    /// Only a manager on a machine that the boot service has set up has the repositories that a replacement would use.
    async fn check_packages(&self, state: &State) -> Option<pb::FlavorFinding> {
        // Any viewer can make this call, so concurrent calls share a result.
        static LATEST: Mutex<Option<(Instant, Option<Finding>)>> = Mutex::const_new(None);
        let own = state.managers.get(&self.replica.identity().node)?.instance.as_ref()?;
        let spec = &state.groups.values().find(|it| it.members().any(|member| own.may_be(member)))?.spec;
        model::boot::settings_in(&spec.template.flavor.properties).pop()?;
        let (asked, mut latest) = (Instant::now(), LATEST.lock().await);
        if latest.as_ref().is_none_or(|(ended, _)| *ended < asked) {
            let found = package_sources::check(DIAGNOSIS_TIMEOUT, &[]).await;
            *latest = Some((Instant::now(), found));
        }
        let found = latest.clone()?.1?;
        Some(pb::FlavorFinding {
            group: spec.id.to_string(),
            what: self.world.redacted(&found.what),
            remedy: found.remedy,
        })
    }

    /// A plugin that cannot be reached is reported by other checks.
    async fn findings_of(&self, spec: &GroupSpec) -> Vec<pb::FlavorFinding> {
        let (review, replacement) = tokio::join!(
            tokio::time::timeout(DIAGNOSIS_TIMEOUT, self.world.review_group(spec, None)),
            tokio::time::timeout(DIAGNOSIS_TIMEOUT, self.world.check_replacement(spec)),
        );
        let replacement = replacement.unwrap_or_else(|_| {
            Some(Finding::bad(
                "cannot tell whether a new machine could be created: the check timed out",
                "run the command again",
            ))
        });
        let findings = match review {
            Ok(Ok(review)) => review.unwrap_or_default().findings,
            Ok(Err(error)) if error.class == Class::Unavailable => Vec::new(),
            Ok(Err(error)) => {
                vec![Finding::bad(format!("the flavor's check failed: {error}"), "see the plugin's log")]
            }
            Err(_) => vec![Finding::bad("the flavor's check timed out", "see the plugin's log")],
        };
        findings.into_iter().chain(replacement).map(|finding| in_group(spec, finding)).collect()
    }
}

fn in_group(spec: &GroupSpec, finding: Finding) -> pb::FlavorFinding {
    pb::FlavorFinding { group: spec.id.to_string(), what: finding.what, remedy: finding.remedy }
}
