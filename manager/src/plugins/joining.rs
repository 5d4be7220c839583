//! What an instance that a manager runs on needs to join the cluster: filled in last, so that no flavor sees it.

use api::{Fingerprint, JoinToken};
use model::access::{Role, Seat};
use model::command::NewToken;
use model::intent::Task;
use model::joining::{self, Joining};
use model::text::{self, Form};
use model::{Actor, Answer, Change, Command, Millis, RequestId, State, Template};
use rustls::pki_types::CertificateDer;
use spi::{Class, Error, InstanceSpec};

use super::resolve::unresolved;
use super::{Plugins, no_flavor};
use crate::world::Work;

/// A machine may wait in the queue for this long, before the deadlines of its boot begin.
const MAX_QUEUE_TIME: Millis = Millis::seconds(3600);

/// How long a new machine's tokens are valid.
pub(super) fn token_lifetime(work: &Work) -> Millis {
    MAX_QUEUE_TIME + work.spec.healing.boots_within().max(work.spec.updating.healthy_within())
}

impl Plugins {
    /// See [`text::stand_ins`].
    pub(super) fn stand_ins(&self, template: &Template) -> Result<Joining, Error> {
        let (random, state) = (Joining::unique(rand::random()), self.state());
        if no_flavor::is_none(&template.flavor) {
            return Ok(random);
        }
        text::stand_ins(template, random, |it| state.value_of(it)).map_err(unresolved)
    }

    /// Replaces the placeholders that are left in a prepared spec. A join token is valid only for the manager on this instance.
    pub(super) async fn complete(
        &self,
        work: &Work,
        spec: &mut InstanceSpec,
        stand_ins: &Joining,
    ) -> Result<(), Error> {
        let (state, written) = (self.state(), Joining::written());
        let managers: Vec<&str> = state.managers.values().map(|it| it.address.as_str()).collect();
        let mut joining = Joining { token: written.token.clone(), managers: managers.join(",") };
        // Release 0.4.0 stored a provider's text without marks. A pool's group has no such text.
        let owner = state
            .owners
            .get(&work.group)
            .filter(|it| it.kind.as_str() != "pool")
            .and_then(|it| state.objects.get(it));
        let is_authors = owner.is_none_or(|it| joining::asks_for_token(it.spec.document.as_json()));
        if is_authors
            && (spec.init.contains(&stand_ins.token) || joining::asks_for_token(spec.properties.as_json()))
        {
            joining.token = self.token_for(work, &state).await?.expose();
        }
        spec.init = joining.insert_for(stand_ins, &spec.init);
        spec.tags.values_mut().for_each(|it| *it = written.insert_for(stand_ins, it));
        spec.properties = self.resolve(
            &spec.properties,
            no_flavor::origin(&work.known.template),
            Form::Encoded,
            Some(&joining),
        )?;
        Ok(())
    }

    /// Creates the token for the manager on what is being made.
    pub(super) async fn token_for(&self, work: &Work, state: &State) -> Result<JoinToken, Error> {
        let Some(authorities) = &state.authorities else {
            return Err(Error::new(Class::Exhausted, "the cluster has no certificate authority yet"));
        };
        let authority = Fingerprint::of(&CertificateDer::from(authorities.signing.certificate.to_vec()));
        // Another attempt may come when the token of the one before has expired.
        let purpose = format!("{}/{}", work.token, work.intent.attempt);
        let token = JoinToken::derive(authority, &authorities.signing.key, &purpose);
        let new = NewToken {
            id: token.id(),
            role: Role::Manager,
            lasts: Some(token_lifetime(work)),
            once: true,
            instance: None,
            seat: Some(seat_of(work)?),
            replaces: None,
            login_rules: Default::default(),
        };
        store_token(work, state, Change::CreateToken(new)).await?;
        Ok(token)
    }
}

pub(super) fn seat_of(work: &Work) -> Result<Seat, Error> {
    let Task::Provision { slot, generation, .. } = &work.intent.task else {
        return Err(Error::internal(
            "a token was requested for a plugin call that creates no instance; this is a bug",
        ));
    };
    Ok(Seat { group: work.group.clone(), slot: slot.clone(), generation: *generation })
}

pub(super) async fn store_token(work: &Work, state: &State, change: Change) -> Result<(), Error> {
    let command =
        Command { id: RequestId(raft::unique()), by: Actor("leader".into()), at: state.time, change };
    let why = match work.lease.propose(&command).await {
        Ok(Answer::Done) => return Ok(()),
        Ok(Answer::Refused(why)) => why.to_string(),
        Ok(other) => format!("unexpected response (a bug): {other:?}"),
        Err(error) => error.to_string(),
    };
    Err(Error::new(Class::Exhausted, format!("cannot create the machine's token: {why}")))
}
