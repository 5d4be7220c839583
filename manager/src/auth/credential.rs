//! Credentials in the `Authorization` header: `Bearer TOKEN`, and `Session VALUE` for the dashboard.
//!
//! A session is a token in the replicated state. Its credential and its failover tickets are the token's ID with a signature that
//! is derived from the CA's key, so every manager can verify them and none has to store them.

use std::time::{SystemTime, UNIX_EPOCH};

use api::{Code, Error, Fingerprint, JoinToken};
use model::access::{Token, TokenId};
use model::{Role, State, Timestamp};
use tonic::codegen::http::{HeaderMap, header};

const SESSION: &str = "session";
const TICKET: &str = "ticket";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Credential {
    Bearer(TokenId),
    Session { id: TokenId, signature: String },
    Malformed,
}

/// A token that a credential has proven.
pub(crate) struct Verified<'a> {
    pub(crate) id: &'a TokenId,
    pub(crate) token: &'a Token,
    pub(crate) until: Option<Timestamp>,
}

/// The wall clock, as for certificates. The state's time stands still while nothing is written.
pub(crate) fn now() -> Timestamp {
    Timestamp(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as u64))
}

pub(crate) fn session_ended() -> Error {
    Error::new(Code::Forbidden, "the session has ended")
        .cause("it has expired, or its token was revoked")
        .remedy("run `infrakit ui` to log in again")
}

pub(super) fn access_expired() -> Error {
    Error::new(Code::Forbidden, "your access has expired")
        .remedy("with OIDC, run `infrakit cluster join` again; otherwise ask an admin to change your Expires")
}

fn bad_token(what: &str) -> Error {
    Error::new(Code::Forbidden, what).remedy("create a token with `infrakit token create --role ROLE`")
}

impl Credential {
    pub(super) fn in_headers(headers: &HeaderMap) -> Option<Self> {
        let text = headers.get(header::AUTHORIZATION)?.to_str().unwrap_or_default();
        let (scheme, value) = text.split_once(' ').unwrap_or_default();
        let parsed = match scheme.to_ascii_lowercase().as_str() {
            "bearer" => value.parse::<JoinToken>().ok().map(|it| Self::Bearer(it.id())),
            "session" => value.split_once('.').map(|(id, signature)| Self::Session {
                id: TokenId::new(id),
                signature: signature.to_owned(),
            }),
            _ => None,
        };
        Some(parsed.unwrap_or(Self::Malformed))
    }

    /// Whether it names a token that this replica does not have, perhaps because the replica lags.
    pub(super) fn is_unknown(&self, state: &State) -> bool {
        matches!(self, Self::Bearer(id) | Self::Session { id, .. } if !state.tokens.contains_key(id))
    }

    pub(super) fn verify<'a>(&'a self, state: &'a State, now: Timestamp) -> Result<Verified<'a>, Error> {
        match self {
            Self::Malformed => {
                Err(bad_token("the Authorization header must have the form `Bearer IKTKN-1-...`"))
            }
            Self::Bearer(id) => match state.tokens.get(id) {
                None => Err(bad_token("the token is unknown or was revoked")),
                Some(it) if it.role == Role::Manager => {
                    Err(bad_token("the token is for joining managers and cannot be a bearer token"))
                }
                Some(it) if it.once => Err(bad_token("a single-use token cannot be a bearer token")),
                Some(it) if it.expires.is_some_and(|end| now >= end) => {
                    Err(bad_token("the token has expired"))
                }
                Some(it) if it.has_owner_expired(now) => Err(access_expired()),
                Some(token) => Ok(Verified { id, token, until: token.expires }),
            },
            Self::Session { id, signature } => {
                let session = live_session(state, id, now);
                session
                    .filter(|_| is_signed(state, SESSION, id.as_str(), signature))
                    .ok_or_else(session_ended)
            }
        }
    }
}

pub(crate) fn live_session<'a>(state: &'a State, id: &'a TokenId, now: Timestamp) -> Option<Verified<'a>> {
    let token = state.tokens.get(id)?;
    let parent = token.login_rules.session.as_ref()?.parent.as_ref().and_then(|it| state.tokens.get(it));
    let end = token.session_end()?.min(token.created + parent.unwrap_or(token).login_lifetime());
    (now < end && !token.has_owner_expired(now)).then_some(Verified { id, token, until: Some(end) })
}

/// How events name the holder of a token. A session has the name of the user who created it.
pub(crate) fn holder_name(id: &TokenId, token: &Token) -> String {
    match (&token.login_rules.session, &token.login_rules.name) {
        (Some(_), _) => token.by.clone(),
        (None, Some(name)) => format!("user:{name}"),
        (None, None) => format!("token:{}", id.short()),
    }
}

/// The value for `Authorization: Session`.
pub(crate) fn session_credential(state: &State, id: &TokenId) -> Option<String> {
    Some(format!("{}.{}", id.as_str(), signature(state, SESSION, id.as_str())?))
}

/// A ticket that can be exchanged for the session's credential until `until`.
pub(crate) fn ticket(state: &State, id: &TokenId, until: Timestamp) -> Option<String> {
    let claim = format!("{}.{}", id.as_str(), until.0);
    Some(format!("{claim}.{}", signature(state, TICKET, &claim)?))
}

/// The session of a valid ticket.
pub(crate) fn session_of_ticket(state: &State, ticket: &str, now: Timestamp) -> Option<TokenId> {
    let (claim, signature) = ticket.rsplit_once('.')?;
    let (id, until) = claim.split_once('.')?;
    (is_signed(state, TICKET, claim, signature) && now.0 < until.parse().ok()?).then(|| TokenId::new(id))
}

fn signature(state: &State, purpose: &str, claim: &str) -> Option<String> {
    let signing = &state.authorities.as_ref()?.signing;
    let authority = Fingerprint::of(&signing.certificate[..].into());
    let derived = JoinToken::derive(authority, &signing.key, &format!("dashboard {purpose} {claim}"));
    Some(data_encoding::HEXLOWER.encode(derived.secret.expose()))
}

/// Compares digests, so that the time taken reveals nothing about the expected signature.
fn is_signed(state: &State, purpose: &str, claim: &str, given: &str) -> bool {
    signature(state, purpose, claim)
        .is_some_and(|it| api::token_id(it.as_bytes()) == api::token_id(given.as_bytes()))
}

#[cfg(test)]
mod tests {
    use model::access::Authorities;

    use super::*;

    #[test]
    fn a_ticket_expires_and_cannot_be_altered_or_used_as_a_credential() {
        let authority = crate::pki::ca::create(&"0123".into()).expect("an authority");
        let authorities = Some(Authorities::new(authority, model::LogIndex(0)));
        let (state, id) = (State { authorities, ..State::default() }, TokenId::new("ab"));
        let ticket = ticket(&state, &id, Timestamp(100)).expect("it is signed");
        assert_eq!(session_of_ticket(&state, &ticket, Timestamp(99)), Some(id));
        assert_eq!(session_of_ticket(&state, &ticket, Timestamp(100)), None);
        for altered in [ticket.replacen(".100.", ".900.", 1), ticket.replacen("ab.", "cd.", 1)] {
            assert_eq!(session_of_ticket(&state, &altered, Timestamp(0)), None);
        }
        let (claim, signature) = ticket.rsplit_once('.').expect("it has parts");
        assert!(!is_signed(&state, SESSION, claim, signature));
    }
}
