//! Calls about the systems that flavors run on groups.

use std::time::Duration;

use api::proto::flavors_server::Flavors;
use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::{GroupId, GroupSpec};
use spi::{Class, CredentialsRequest, Finding};
use tonic::{Request, Response};

use super::answers::no_group;
use super::{Answered, Service, principal};

/// `infrakit doctor` waits for ten seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(8);

#[tonic::async_trait]
impl Flavors for Service {
    async fn diagnose(&self, _: Request<pb::DiagnoseFlavorsRequest>) -> Answered<pb::FlavorFindings> {
        let state = self.read().await?.state;
        let findings = join_all(state.groups.values().map(|it| self.findings_of(&it.spec))).await.concat();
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
                .remedy("name another group; `infrakit group ls` lists them")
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
        let named =
            |it: Finding| pb::FlavorFinding { group: spec.id.to_string(), what: it.what, remedy: it.remedy };
        findings.into_iter().chain(replacement).map(named).collect()
    }
}
