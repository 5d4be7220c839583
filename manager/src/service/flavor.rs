//! Calls about the systems that flavors run on groups.

use std::time::{Duration, Instant};

use api::proto::flavors_server::Flavors;
use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::access::LONGEST_LOGIN;
use model::{GroupId, GroupSpec, Millis, Role, State, Timestamp};
use spi::{Class, CredentialsRequest, Finding};
use tokio::sync::Mutex;
use tonic::{Request, Response};

use super::answers::no_group;
use super::{Answered, Service, package_sources};
use crate::auth::{Principal, credential};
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
        let findings = of_groups
            .into_iter()
            .flatten()
            .chain(of_agents)
            .chain(of_packages)
            .chain(self.check_grants(&state))
            .collect();
        Ok(Response::new(pb::FlavorFindings { findings }))
    }

    async fn credentials(&self, request: Request<pb::CredentialsRequest>) -> Answered<pb::CredentialsReply> {
        let caller = request.extensions().get::<Principal>().cloned().ok_or_else(may_not_use)?;
        let asked = request.into_inner();
        let state = self.read().await?.state;
        let now = credential::now();
        let request = credentials_for(&state, &caller, &asked, now)?;
        let pb::CredentialsRequest { group, format, .. } = asked;
        let spec = &state.group(&GroupId::from(group.as_str())).ok_or_else(|| no_group(&group))?.spec;
        let what = format!("cannot issue a {} for group `{group}`", model::problem::excerpt(&format));
        match self.world.credentials(spec, &request).await {
            Ok(Some(text)) => {
                let CredentialsRequest { user, login, lifetime_seconds, .. } = request;
                tracing::info!(%group, %user, %format, lifetime_seconds, "issued credentials");
                if !login.is_empty() {
                    self.await_grant(&login).await;
                }
                let expires_ms = Some((now + Millis::seconds(lifetime_seconds)).0);
                Ok(Response::new(pb::CredentialsReply { text, expires_ms }))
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

fn may_not_use() -> Error {
    Error::new(Code::Forbidden, "this operation requires the role admin, or an entry in a cluster's Access")
        .remedy("log in as an admin, or ask one for `infrakit cluster invite NAME`")
}

/// A pool of a cluster has credentials that end with the caller's login. Other groups have only an admin's.
fn credentials_for(
    state: &State,
    caller: &Principal,
    asked: &pb::CredentialsRequest,
    now: Timestamp,
) -> Result<CredentialsRequest, Error> {
    let mut request = CredentialsRequest::new(&asked.format, &caller.name, asked.lifetime_seconds);
    request.hosts.clone_from(&asked.hosts);
    let is_pool = state.level >= 5 && state.cluster_with([&GroupId::from(asked.group.as_str())]).is_some();
    let Some(login) = caller.login.as_ref().filter(|_| is_pool) else {
        return if caller.role == Role::Admin { Ok(request) } else { Err(may_not_use()) };
    };
    state.tokens.get(&login.token).and_then(|it| it.kubernetes_rights()).ok_or_else(may_not_use)?;
    let remaining = login.until.map_or(LONGEST_LOGIN, |end| end.since(now).min(LONGEST_LOGIN)).0 / 1000;
    request.login = login.token.short().to_owned();
    request.lifetime_seconds =
        if asked.lasts_as_login { remaining } else { asked.lifetime_seconds.min(remaining) };
    Ok(request)
}

impl Service {
    /// A namespace that cannot be set up, or a revocation that has not reached Kubernetes.
    fn check_grants(&self, state: &State) -> Option<pb::FlavorFinding> {
        let what = self.granted.borrow().failure.clone()?;
        let group = api::last_backup::cluster_in(state)?.1.groups.first()?.to_string();
        let remedy =
            "repair the cause; the leader keeps trying, and until then a removed user may still have access";
        Some(pb::FlavorFinding { group, what, remedy: remedy.to_owned() })
    }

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
        let reported = self.reported_certificates();
        let is_new = |finding: &Finding| !reported.iter().any(|it| finding.what.starts_with(it));
        findings
            .into_iter()
            .filter(is_new)
            .chain(replacement)
            .map(|finding| in_group(spec, finding))
            .collect()
    }
}

fn in_group(spec: &GroupSpec, finding: Finding) -> pb::FlavorFinding {
    pb::FlavorFinding { group: spec.id.to_string(), what: finding.what, remedy: finding.remedy }
}
