//! The calls of booting machines.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::proto::boots_server::Boots;
use api::{Code, Error, JoinToken, proto as pb};
use model::access::{BadToken, Secret, TokenId};
use model::boot::{Boot, BootChange, BootEnd};
use model::{Actor, Change, RequestId};
use raft::Role;
use tokio::time::timeout;
use tonic::{Request, Response};

use super::{Answered, Service};
use crate::boot::progress::{Progress, last_lines};
use crate::boot::redaction::redactor_for;
use crate::lease::Lease;

/// How much output the leader keeps for each machine, and how much of a failure's output is replicated.
const MAX_OUTPUT_BYTES: usize = 32 << 10;
const MAX_FAILURE_BYTES: usize = 4 << 10;
const MAX_STEP_BYTES: usize = 200;
/// How long one request for a deferred step waits.
const STEP_WAIT: Duration = Duration::from_secs(10);
const STEP_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An authenticated machine.
struct Machine {
    token: TokenId,
    caller: TokenId,
    boot: Boot,
}

#[tonic::async_trait]
impl Boots for Service {
    async fn fetch(&self, request: Request<pb::BootCredential>) -> Answered<pb::BootData> {
        let machine = self.authenticate_machine(request.get_ref()).await?;
        self.record_boot(&machine, None).await?;
        let data = machine.boot.data.filter(|_| self.clock.now() < machine.boot.expires);
        let data = data.ok_or_else(|| forbidden(BadToken::Expired))?;
        Ok(Response::new(pb::BootData { document: String::from_utf8_lossy(data.expose()).into_owned() }))
    }

    async fn fetch_step(&self, request: Request<pb::BootCredential>) -> Answered<pb::DeferredStep> {
        let machine = self.authenticate_machine(request.get_ref()).await?;
        let stored = machine.boot.data.as_ref().filter(|_| self.clock.now() < machine.boot.expires);
        let stored = stored.ok_or_else(|| forbidden(BadToken::Expired))?;
        let data = serde_json::from_slice(stored.expose())
            .map_err(|_| Error::new(Code::Internal, "the stored boot data is damaged"))?;
        self.read().await?;
        let Role::Leader { term } = *self.role.borrow() else {
            return Err(Error::new(Code::Unavailable, "this manager no longer leads").into());
        };
        let lease = Lease::new(self.replica.clone(), term);
        let began = Instant::now();
        let mut states = self.replica.watch_state();
        let _ =
            timeout(STEP_WAIT, async { states.wait_for(|it| !it.state.is_founding()).await.is_ok() }).await;
        loop {
            let prepared =
                timeout(STEP_WAIT, self.world.deferred_step(&machine.boot.seat, &data, &lease)).await;
            match prepared.unwrap_or_else(|_| Err("the flavor does not answer".to_owned())) {
                Ok(script) => {
                    self.redact_also(&machine.token, stored, &script);
                    return Ok(Response::new(pb::DeferredStep { script, waiting: String::new() }));
                }
                Err(waiting) if began.elapsed() >= STEP_WAIT => {
                    return Ok(Response::new(pb::DeferredStep { script: String::new(), waiting }));
                }
                Err(_) => tokio::time::sleep(STEP_RETRY_INTERVAL).await,
            }
        }
    }

    async fn report(&self, request: Request<pb::BootReport>) -> Answered<pb::BootReportReply> {
        let report = request.into_inner();
        let machine = self.authenticate_machine(&report.credential.unwrap_or_default()).await?;
        let lines = report.skipped_lines.saturating_add(report.output.lines().count() as u64);
        let state = self.replica.published().state;
        let redactor = self.world.boot_reports.redactor(&machine.token);
        let redactor =
            redactor.or_else(|| machine.boot.data.as_ref().map(|it| Arc::new(redactor_for(&state, it))));
        let (step, output) = match &redactor {
            Some(it) => (
                it.redacted(if report.step.len() > MAX_STEP_BYTES { "(a long name)" } else { &report.step }),
                self.world
                    .redact_with(it.clone(), last_lines(&report.output, MAX_OUTPUT_BYTES).to_owned())
                    .await,
            ),
            // The token has expired, and its secrets are no longer known.
            None => ("(unknown)".to_owned(), String::new()),
        };
        let end = match report.failed {
            true => Some(BootEnd::Failed {
                step: step.clone(),
                output: last_lines(&output, MAX_FAILURE_BYTES).to_owned(),
            }),
            false => report.finished.then_some(BootEnd::Finished),
        };
        self.record_boot(&machine, end).await?;
        if machine.boot.end.is_none() {
            self.world.boot_reports.insert(
                machine.token,
                Progress { step, output, lines, at: Instant::now(), redactor },
                &state.boots,
            );
        }
        Ok(Response::new(pb::BootReportReply {
            managers: state.managers.values().map(|it| it.address.clone()).collect(),
        }))
    }
}

/// The boot program of 0.5.0 recognizes this refusal by the word "token".
fn forbidden(why: BadToken) -> Error {
    Error::new(Code::Forbidden, "the boot token is not accepted")
        .reason(api::Reason::BootTokenRefused)
        .cause(why.to_string())
        .remedy("replace the machine with `infrakit instance replace`")
}

impl Service {
    async fn authenticate_machine(&self, credential: &pb::BootCredential) -> Result<Machine, Error> {
        let token = credential.token.parse::<JoinToken>().map_err(|_| forbidden(BadToken::Unknown))?.id();
        let known = self.replica.published().state.boots.get(&token).cloned();
        let boot = match known {
            Some(boot) => boot,
            // A machine gives up after a refusal, so only a leader that has applied the whole log may refuse it.
            None => self
                .read()
                .await?
                .state
                .boots
                .get(&token)
                .cloned()
                .ok_or_else(|| forbidden(BadToken::Unknown))?,
        };
        let caller = api::token_id(credential.caller.as_bytes());
        boot.admits(&caller, self.clock.now()).map_err(forbidden)?;
        Ok(Machine { token, caller, boot })
    }

    /// Extends the redaction of the machine's output to the secrets of a deferred step.
    fn redact_also(&self, token: &TokenId, data: &Secret, script: &str) {
        let state = self.replica.published().state;
        let redactor = redactor_for(&state, &Secret::new([data.expose(), script.as_bytes()].concat()));
        self.world.boot_reports.set_redactor(token.clone(), Arc::new(redactor));
    }

    /// Only a machine's first call and its end are written to the log.
    async fn record_boot(&self, machine: &Machine, end: Option<BootEnd>) -> Result<(), Error> {
        if machine.boot.caller.is_none() || end.is_some() && machine.boot.end.is_none() {
            let change = BootChange::Report { caller: machine.caller.clone(), end };
            let by = Actor(format!("group:{}", machine.boot.seat.group));
            self.propose(
                RequestId(raft::unique()),
                &by,
                Change::Boot { token: machine.token.clone(), change },
            )
            .await
            .map_err(|error| match error.code {
                Code::Forbidden => error.reason(api::Reason::BootTokenRefused),
                _ => error,
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_programs_of_this_and_the_previous_release_recognize_a_refusal() {
        let error = forbidden(BadToken::Expired);
        assert_eq!(error.reason, Some(api::Reason::BootTokenRefused));
        assert!(error.code == Code::Forbidden && error.what.contains("token"), "{error}");
    }
}
