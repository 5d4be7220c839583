//! Tokens and the certificate authority, as the log changes them.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::slot::{Incarnation, Occupied};
use crate::access::{
    Authorities, Authority, BadToken, Login, Newcomer, Rotation, Seat, Session, Token, TokenId,
};
use crate::answer::{Answer, Refusal};
use crate::command::NewToken;
use crate::event::{Kind, SESSION_SUFFIX};
use crate::group::intent::Task;
use crate::ids::{InstanceRef, IntentId, LogIndex};
use crate::limits::{MAX_LOGINS, MAX_SESSIONS, MOST_TOKENS};

/// A token, for events.
fn describe(id: &TokenId, token: &Token) -> String {
    let rules = &token.login_rules;
    let owner = rules.owner.as_ref().map(|it| format!(" of `{}`", it.person.name())).unwrap_or_default();
    let purpose = if rules.session.is_some() { SESSION_SUFFIX } else { "" };
    format!("token {}{owner} for the role {}{purpose}", id.short(), role_of(token))
}

fn role_of(token: &Token) -> String {
    match token.personal_rights() {
        Some(rights) => rights.to_string(),
        None if token.login_rules.only_resizes => "resizer".to_owned(),
        None => token.role.to_string(),
    }
}

impl State {
    /// Whether this user may log in with a token, or this manager join, by the state of this replica.
    pub fn admits(&self, id: &TokenId, whom: &Newcomer<'_>) -> Result<(), BadToken> {
        let token = self.tokens.get(id).ok_or(BadToken::Unknown)?;
        token.admits(whom, self.time)?;
        match &token.seat {
            // Whoever has joined with it is known by its disk.
            Some(seat) if token.used.is_none() => self.on_seat(seat).map(drop),
            Some(_) | None => Ok(()),
        }
    }

    /// The instance that has this seat.
    pub(super) fn on_seat(&self, seat: &Seat) -> Result<&InstanceRef, BadToken> {
        let group = self.groups.get(&seat.group).ok_or(BadToken::Gone)?;
        let member = group.roster.get(&seat.slot).ok_or(BadToken::Gone)?;
        let is_it = |it: &&Occupied| it.generation == seat.generation && it.terminating.is_none();
        if let Some(made) = member.instances().find(is_it) {
            return Ok(&made.instance);
        }
        let is_made = |id: &IntentId| match group.intents.get(id).map(|it| &it.task) {
            Some(Task::Provision { generation, .. }) => *generation == seat.generation,
            _ => false,
        };
        let is_coming = member.incarnations().any(|it| matches!(it, Incarnation::Pending(id) if is_made(id)));
        Err(if is_coming { BadToken::Early } else { BadToken::Gone })
    }

    /// Marks a token that is valid for a single use as used.
    pub(super) fn use_up(&mut self, id: &TokenId, whom: &Newcomer<'_>) {
        if let Some(token) = self.tokens.get_mut(id)
            && token.once
        {
            token.used = Some(whom.who().to_owned());
        }
    }

    pub(super) fn log_in(
        &mut self,
        context: &mut Context<'_>,
        id: &TokenId,
        name: &str,
        key: &str,
    ) -> Answer {
        let whom = Newcomer::Person { key };
        match self.admits(id, &whom) {
            Ok(()) => {
                self.use_up(id, &whom);
                if context.level >= 3 {
                    self.record_login(
                        id,
                        Login { name: name.to_owned(), key: key.to_owned(), at: self.time },
                    );
                }
                let role = role_of(&self.tokens[id]);
                context.emit(
                    None,
                    Kind::PersonLoggedIn,
                    format!("user `{name}` logged in with the role {role}, using token {}", id.short()),
                );
                Answer::Done
            }
            Err(why) => Answer::Refused(Refusal::Token(why)),
        }
    }

    fn record_login(&mut self, id: &TokenId, login: Login) {
        let Some(token) = self.tokens.get_mut(id).filter(|it| it.single_login().is_none()) else { return };
        let lifetime = token.login_lifetime();
        token.logins.retain(|it| it.key != login.key && login.at < it.at + lifetime);
        if token.logins.len() >= MAX_LOGINS {
            token.logins.remove(0);
        }
        token.logins.push(login);
    }

    pub(super) fn create_token(&mut self, context: &mut Context<'_>, new: &NewToken) -> Answer {
        let now = self.time;
        self.tokens = std::mem::take(&mut self.tokens)
            .into_iter()
            .filter(|(_, token)| !token.is_forgotten(now))
            .collect();
        if let Some(old) = &new.replaces
            && self.remove_token(old).is_none()
        {
            return Answer::Refused(Refusal::NoToken { id: old.clone() });
        }
        let session = new.login_rules.session.as_ref();
        if let Some(parent) = session.and_then(|it| it.parent.as_ref())
            && !self.tokens.contains_key(parent)
        {
            return Answer::Refused(Refusal::NoToken { id: parent.clone() });
        }
        let is_counted = |it: &&Token| it.login_rules.session.is_none();
        if session.is_none() && self.tokens.values().filter(is_counted).count() >= MOST_TOKENS {
            return Answer::Refused(Refusal::TooManyTokens { most: MOST_TOKENS });
        }
        if self.tokens.contains_key(&new.id) {
            return Answer::Done;
        }
        if let Some(siblings) = session.map(|it| self.sessions_like(it))
            && siblings.len() >= MAX_SESSIONS
        {
            self.tokens.remove(&siblings[0]);
        }
        let mut token = Token {
            role: new.role,
            created: now,
            by: context.by.to_string(),
            expires: new.lasts.map(|span| now + span),
            once: new.once,
            used: None,
            instance: new.instance.clone(),
            seat: new.seat.clone(),
            login_rules: new.login_rules.clone(),
            logins: Vec::new(),
        };
        if let Err(refusal) = self.bind_to_owner(&mut token) {
            return Answer::Refused(refusal);
        }
        let message = match &new.replaces {
            Some(old) => format!(
                "token {} for the role {}, replacing the revoked token {}",
                new.id.short(),
                new.role,
                old.short()
            ),
            None => describe(&new.id, &token),
        };
        context.emit(None, Kind::TokenCreated, message);
        self.tokens.insert(new.id.clone(), token);
        Answer::Done
    }

    /// The sessions that have the same parent: unused links first, and otherwise the oldest first.
    fn sessions_like(&self, session: &Session) -> Vec<TokenId> {
        let mut found: Vec<_> =
            self.tokens.iter().filter(|(_, it)| it.login_rules.session.as_ref() == Some(session)).collect();
        found.sort_by_key(|(_, it)| (it.used.is_some(), it.created));
        found.into_iter().map(|(id, _)| id.clone()).collect()
    }

    /// Removes a token and its sessions.
    pub(super) fn remove_token(&mut self, id: &TokenId) -> Option<Token> {
        for session in self.sessions_like(&Session { parent: Some(id.clone()) }) {
            self.tokens.remove(&session);
        }
        self.tokens.remove(id)
    }

    pub(super) fn revoke_token(&mut self, context: &mut Context<'_>, id: &TokenId) -> Answer {
        match self.remove_token(id) {
            Some(token) => {
                context.emit(None, Kind::TokenRevoked, describe(id, &token));
                Answer::Done
            }
            None => Answer::Refused(Refusal::NoToken { id: id.clone() }),
        }
    }

    /// Announces the next authority; the first one of a cluster signs at once.
    pub(super) fn rotate(
        &mut self,
        context: &mut Context<'_>,
        next: &Authority,
        bridge: &Arc<[u8]>,
    ) -> Answer {
        match &mut self.authorities {
            Some(known) if known.rotation == Rotation::None => {
                known.rotation = Rotation::Announced { next: next.clone(), bridge: bridge.clone() };
                known.changed = context.log.index;
                let what = "a new certificate authority is trusted; it starts signing certificates in the \
                            next rotation step";
                context.emit(None, Kind::AuthorityAnnounced, what);
                Answer::Done
            }
            Some(_) => Answer::Refused(Refusal::IsRotating),
            None => {
                self.authorities = Some(Authorities::new(next.clone(), context.log.index));
                Answer::Done
            }
        }
    }

    /// Takes the next step of a rotation, if the last one was taken by the log entry `after`: so a repeated
    /// command takes no step twice.
    pub(super) fn step_rotation(&mut self, context: &mut Context<'_>, after: LogIndex) -> Answer {
        let Some(known) = self.authorities.as_mut().filter(|known| known.changed == after) else {
            return Answer::Done;
        };
        let (signing, rotation, kind, message) = match std::mem::replace(&mut known.rotation, Rotation::None)
        {
            Rotation::None => return Answer::Done,
            Rotation::Announced { next, bridge } => {
                let certificate = known.signing.certificate.clone();
                let retiring = Rotation::Retiring { certificate, bridge };
                let what =
                    "the new certificate authority signs certificates; the previous one is still trusted";
                (next, retiring, Kind::AuthorityRotated, what)
            }
            Rotation::Retiring { .. } => {
                let signing = known.signing.clone();
                let what = "the previous certificate authority is no longer trusted";
                (signing, Rotation::None, Kind::AuthorityRetired, what)
            }
        };
        *known = Authorities { signing, rotation, changed: context.log.index };
        if context.level >= 4 {
            // A booting machine's token is derived from the signing key, so it ends when that key stops signing. Any other token may
            // have been created with a certificate of the previous authority, for as long as that was trusted.
            let stays = |token: &Token| token.seat.is_some() == (kind == Kind::AuthorityRetired);
            self.tokens = std::mem::take(&mut self.tokens).into_iter().filter(|(_, it)| stays(it)).collect();
        }
        context.emit(None, kind, message);
        Answer::Done
    }
}
