//! What an instance that a manager runs on needs to join the cluster: filled in last, so that no flavor sees it.

use api::{Fingerprint, JoinToken};
use model::access::{Role, Seat};
use model::command::NewToken;
use model::intent::Task;
use model::joining::{self, Joining};
use model::{Actor, Answer, Change, Command, Millis, Opaque, RequestId, State};
use rustls::pki_types::CertificateDer;
use spi::{Class, Error, InstanceSpec};

use super::Plugins;
use crate::world::Work;

/// How long after it was made a manager may join: a machine that takes longer to boot has failed.
const JOINS_WITHIN: Millis = Millis::seconds(3600);

impl Plugins {
    /// Fills in the references of [`joining`], with a token for the manager on this instance and nobody else.
    pub(super) async fn let_join(&self, work: &Work, spec: &mut InstanceSpec) -> Result<(), Error> {
        if !joining::is_in(&spec.init) && !joining::is_in(spec.properties.as_json()) {
            return Ok(());
        }
        let state = self.secrets.borrow().state.clone();
        let managers: Vec<&str> = state.managers.values().map(|it| it.address.as_str()).collect();
        let mut joining = Joining { token: String::new(), managers: managers.join(",") };
        if joining::asks_for_token(&spec.init) || joining::asks_for_token(spec.properties.as_json()) {
            joining.token = self.token_for(work, &state).await?.expose();
        }
        spec.init = joining.fill(&spec.init).into_owned();
        spec.properties = Opaque::from_json(&*joining.fill(spec.properties.as_json()));
        Ok(())
    }

    /// Creates the token for the manager on what is being made.
    async fn token_for(&self, work: &Work, state: &State) -> Result<JoinToken, Error> {
        let Some(authorities) = &state.authorities else {
            return Err(Error::new(Class::Exhausted, "the cluster has no certificate authority yet"));
        };
        let Task::Provision { slot, generation, .. } = &work.intent.task else {
            return Err(Error::internal(
                "a join token was requested for a plugin call that does not create an instance; this is a \
                 bug",
            ));
        };
        let authority = Fingerprint::of(&CertificateDer::from(authorities.signing.certificate.to_vec()));
        // Another attempt may come when the token of the one before has expired.
        let purpose = format!("{}/{}", work.token, work.intent.attempt);
        let token = JoinToken::derive(authority, &authorities.signing.key, &purpose);
        let seat = Seat { group: work.group.clone(), slot: slot.clone(), generation: *generation };
        let new = NewToken {
            id: token.id(),
            role: Role::Manager,
            lasts: Some(JOINS_WITHIN),
            once: true,
            instance: None,
            seat: Some(seat),
            replaces: None,
            login_rules: Default::default(),
        };
        let (by, at) = (Actor("leader".into()), state.time);
        let command = Command { id: RequestId(raft::unique()), by, at, change: Change::CreateToken(new) };
        let not_made =
            |why: String| Error::new(Class::Exhausted, format!("cannot create a join token: {why}"));
        match work.lease.propose(&command).await {
            Ok(Answer::Done) => Ok(token),
            Ok(Answer::Refused(why)) => Err(not_made(why.to_string())),
            Ok(other) => Err(not_made(format!("unexpected response (a bug): {other:?}"))),
            Err(error) => Err(not_made(error.to_string())),
        }
    }
}
