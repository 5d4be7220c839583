//! Sessions of the dashboard.

use api::proto::sessions_server::Sessions;
use api::{Code, Error, JoinToken, proto as pb};
use model::access::{BadToken, LONGEST_LOGIN, LoginRules, Newcomer, Owner, Session, TokenId};
use model::command::NewToken;
use model::{Actor, Change, Millis, Refusal, RequestId, Role, State};
use tonic::{Request, Response};

use super::answers::refused;
use super::{Answered, Service};
use crate::auth::Principal;
use crate::auth::credential::{self, Verified, holder_name, live_session, session_ended};

const LINK_LIFETIME: Millis = Millis::seconds(5 * 60);
const DEFAULT_LIFETIME: Millis = Millis::seconds(24 * 3600);
/// The dashboard renews its ticket several times within this.
const TICKET_LIFETIME: Millis = Millis::seconds(120);

fn caller<T>(request: &Request<T>) -> Result<&Principal, Error> {
    request.extensions().get().ok_or_else(|| {
        Error::new(Code::Forbidden, "dashboard sessions are available only to logged-in users")
    })
}

/// The caller's token, if it is a session.
fn session_of<'a>(state: &State, caller: &'a Principal) -> Option<&'a TokenId> {
    let id = &caller.login.as_ref()?.token;
    state.tokens.get(id)?.login_rules.session.as_ref().map(|_| id)
}

fn random_secret() -> String {
    data_encoding::HEXLOWER.encode(&rand::random::<[u8; 16]>())
}

#[tonic::async_trait]
impl Sessions for Service {
    async fn create_link(&self, request: Request<pb::CreateLinkRequest>) -> Answered<pb::Link> {
        let (caller, state, now) = (caller(&request)?, self.read().await?.state, self.clock.now());
        // Such a link would outlive the logout.
        if session_of(&state, caller).is_some() || caller.login.is_none() && caller.role != Role::Admin {
            let error = Error::new(Code::Forbidden, "these credentials cannot create a login link");
            return Err(error.remedy("log in with `infrakit login`, then run `infrakit ui`").into());
        }
        let (role, mut lifetime) = checked(request.get_ref(), caller)?;
        if let Some(until) = caller.login.as_ref().and_then(|it| it.until) {
            lifetime = lifetime.min(until.since(now));
        }
        if let Some(token) = caller.login.as_ref().and_then(|it| state.tokens.get(&it.token)) {
            lifetime = lifetime.min(token.login_lifetime());
        }
        let (secret, parent) = (random_secret(), caller.login.as_ref().map(|it| it.token.clone()));
        parent.iter().try_for_each(|it| self.session_rate.count(it))?;
        self.create_session(&secret, &caller.name, role, lifetime, parent).await?;
        let own = self.replica.identity().node;
        let mut managers = Vec::from_iter(state.managers.iter());
        managers.sort_by_key(|(node, _)| **node != own);
        Ok(Response::new(pb::Link {
            secret,
            expires_ms: (now + LINK_LIFETIME.min(lifetime)).0,
            role: role.to_string(),
            session_ends_ms: (now + lifetime).0,
            managers: managers.into_iter().map(|(_, it)| it.address.clone()).collect(),
        }))
    }

    async fn open(&self, request: Request<pb::OpenSessionRequest>) -> Answered<pb::OpenedSession> {
        // An invalid secret causes no traffic between the managers.
        let secret = request.get_ref().secret.trim();
        let id = if let Ok(token) = secret.parse::<JoinToken>() {
            self.open_with_token(token.id()).await?
        } else if secret.contains('.') {
            let state = self.replica.published().state;
            credential::session_of_ticket(&state, secret, credential::now()).ok_or_else(session_ended)?
        } else {
            self.open_with_link(api::token_id(secret.as_bytes())).await?
        };
        let (state, now) = (self.read().await?.state, credential::now());
        let until = live_session(&state, &id, now).and_then(|it| it.until).ok_or_else(session_ended)?;
        let credential = credential::session_credential(&state, &id).ok_or_else(session_ended)?;
        Ok(Response::new(pb::OpenedSession { credential, lifetime_ms: until.since(now).0 }))
    }

    async fn get(&self, request: Request<pb::GetSessionRequest>) -> Answered<pb::Identity> {
        let (caller, state, now) = (caller(&request)?, self.replica.published().state, credential::now());
        let ticket = |id| credential::ticket(&state, id, now + TICKET_LIFETIME);
        let own = self.replica.identity().node;
        let others = state.managers.iter().filter(|(node, _)| **node != own);
        Ok(Response::new(pb::Identity {
            name: caller.name.clone(),
            role: caller.role_name().to_owned(),
            expires_ms: caller.login.as_ref().and_then(|it| Some(it.until?.0)),
            failover_ticket: session_of(&state, caller).and_then(ticket).unwrap_or_default(),
            manager: state.managers.get(&own).map(|it| it.name.clone()).unwrap_or_default(),
            other_managers: others.map(|(_, it)| it.address.clone()).collect(),
            now_ms: now.0,
            token: caller.login.as_ref().map(|it| it.token.short().to_owned()).unwrap_or_default(),
        }))
    }

    async fn close(&self, request: Request<pb::CloseSessionRequest>) -> Answered<pb::Done> {
        let (caller, state) = (caller(&request)?, self.read().await?.state);
        if let Some(id) = session_of(&state, caller) {
            self.propose_once(&caller.name, Change::RevokeToken { id: id.clone() }).await?;
        }
        Ok(Response::new(pb::Done {}))
    }
}

/// The role and the lifetime that a request asks for.
fn checked(request: &pb::CreateLinkRequest, caller: &Principal) -> Result<(Role, Millis), Error> {
    let invalid = |what: &str| Error::new(Code::Invalid, what).remedy("nothing was changed");
    let role = match request.role.as_str() {
        "" => caller.role,
        "viewer" => Role::Viewer,
        "operator" => Role::Operator,
        "admin" => Role::Admin,
        _ => return Err(invalid("the role of a session must be viewer, operator or admin")),
    };
    if role > caller.role {
        return Err(Error::new(Code::Forbidden, format!("a session cannot have the role {role}"))
            .cause(format!("{} has the role {}", caller.name, caller.role)));
    }
    let lifetime = request.lifetime_ms.map_or(DEFAULT_LIFETIME, Millis);
    if lifetime < Millis::seconds(1) || lifetime > LONGEST_LOGIN {
        return Err(invalid("the lifetime of a session must be between 1s and 2160h (90 days)"));
    }
    Ok((role, lifetime))
}

impl Service {
    /// The caller does not choose the request ID, so that it cannot get the reply to another request.
    async fn propose_once(&self, by: &str, change: Change) -> Result<(), Error> {
        self.propose(RequestId(raft::unique()), &Actor(by.to_owned()), change).await.map(drop)
    }

    async fn create_session(
        &self,
        secret: &str,
        user: &str,
        role: Role,
        lifetime: Millis,
        parent: Option<TokenId>,
    ) -> Result<TokenId, Error> {
        let id = api::token_id(secret.as_bytes());
        let state = self.replica.published().state;
        let owner = parent.as_ref().and_then(|it| state.tokens.get(it)?.login_rules.owner.as_ref());
        let token = NewToken {
            id: id.clone(),
            role,
            lasts: Some(LINK_LIFETIME.min(lifetime)),
            once: true,
            instance: None,
            seat: None,
            replaces: None,
            login_rules: LoginRules {
                lifetime: Some(lifetime),
                session: Some(Session { parent }),
                owner: owner.map(Owner::inherited),
                ..LoginRules::default()
            },
        };
        self.propose_once(user, Change::CreateToken(token)).await.map(|()| id)
    }

    /// Records a login, which uses up a single-use token.
    async fn record_login(&self, id: &TokenId, user: &str) -> Result<(), Error> {
        let name = user.strip_prefix("user:").unwrap_or(user).to_owned();
        self.propose_once(user, Change::Login { token: id.clone(), name, key: random_secret() }).await
    }

    async fn open_with_link(&self, id: TokenId) -> Result<TokenId, Error> {
        let state = &self.state_for_token(&id).await?;
        let invalid = Error::new(Code::Forbidden, "the link or token is not valid")
            .cause("a link works once, and for five minutes")
            .remedy("run `infrakit ui` for a new link");
        let is_usable = |_: &Verified<'_>| state.admits(&id, &Newcomer::Person { key: "" }).is_ok();
        let Some(session) = live_session(state, &id, credential::now()).filter(is_usable) else {
            return Err(invalid);
        };
        match self.record_login(&id, &session.token.by).await {
            Err(error) if error.code == Code::Forbidden => Err(invalid),
            other => other.map(|()| id),
        }
    }

    async fn open_with_token(&self, id: TokenId) -> Result<TokenId, Error> {
        let state = &self.state_for_token(&id).await?;
        state.admits(&id, &Newcomer::Person { key: "" }).map_err(|why| refused(&Refusal::Token(why)))?;
        let token = &state.tokens[&id];
        if token.expires.is_some_and(|end| credential::now() >= end) {
            return Err(refused(&Refusal::Token(BadToken::Expired)));
        }
        if token.login_rules.only_resizes || token.login_rules.session.is_some() {
            return Err(Error::new(
                Code::Forbidden,
                "this kind of token cannot open the dashboard; use a viewer, operator or admin token",
            ));
        }
        self.session_rate.count(&id)?;
        let (user, lifetime) = (holder_name(&id, token), DEFAULT_LIFETIME.min(token.login_lifetime()));
        // First, so that a single-use token is not spent if the cluster cannot store sessions yet.
        let session =
            self.create_session(&random_secret(), &user, token.role, lifetime, Some(id.clone())).await?;
        if token.once {
            self.record_login(&id, &user).await?;
        }
        self.record_login(&session, &user).await.map(|()| session)
    }
}
