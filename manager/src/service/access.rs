//! Tokens, logins, and the certificate authority.

use std::time::Duration;

use api::external_grpc::RESIZER;
use api::proto::access_server::Access;
use api::{BadCertificate, Code, Error, Fingerprint, Subject, proto as pb};
use model::access::{LONGEST_LOGIN, Login, LoginRules, Newcomer, Owner, Rotation, Token, TokenId};
use model::command::NewToken;
use model::objects::cluster::{Person, User, is_user_name};
use model::problem::excerpt;
use model::{Actor, Change, Millis, Refusal, RequestId, Role, State};
use rustls::pki_types::CertificateDer;
use tonic::{Request, Response};

use super::answers::{is_done, refused};
use super::{Answered, Service, principal, token_of};
use crate::auth::{audit_name, credential, role_name};
use crate::pki::ca;

#[tonic::async_trait]
impl Access for Service {
    async fn create_token(&self, request: Request<pb::CreateTokenRequest>) -> Answered<pb::CreateTokenReply> {
        let by = principal(&request);
        let creator = token_of(&request);
        Ok(Response::new(self.create_token_now(request.into_inner(), &by, creator.as_ref()).await?))
    }

    async fn list_tokens(&self, _: Request<pb::ListTokensRequest>) -> Answered<pb::TokenList> {
        Ok(Response::new(self.tokens().await?))
    }

    async fn revoke_token(&self, request: Request<pb::RevokeTokenRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        self.revoke_token_now(request.into_inner(), &by).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn login(&self, request: Request<pb::LoginRequest>) -> Answered<pb::LoginReply> {
        Ok(Response::new(self.log_in(request.into_inner()).await?))
    }

    async fn rotate_authority(&self, request: Request<pb::RotateAuthorityRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        self.rotate_now(request.into_inner(), &by).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn get_authority(&self, _: Request<pb::GetAuthorityRequest>) -> Answered<pb::Authority> {
        Ok(Response::new(self.authority().await?))
    }
}

impl Service {
    pub(super) async fn create_token_now(
        &self,
        request: pb::CreateTokenRequest,
        by: &Actor,
        creator: Option<&TokenId>,
    ) -> Result<pb::CreateTokenReply, Error> {
        let id = api::request_id(&request.request_id)?;
        let token = TokenId::new(&request.id);
        let state = self.read().await?.state;
        if !is_done(&state, id)? {
            let change = Change::CreateToken(owned_token(&state, request, creator)?);
            self.propose(id, by, change).await?;
        }
        let known = state.authorities.as_ref().ok_or_else(not_bootstrapped)?;
        let until = self.replica.published().state.tokens.get(&token).and_then(Token::owner_until);
        Ok(pb::CreateTokenReply {
            authority: known.signing.certificate.to_vec(),
            knows_login_rules: true,
            owner_expires_ms: until.map(|at| at.0),
        })
    }

    pub(super) async fn tokens(&self) -> Result<pb::TokenList, Error> {
        let state = self.read().await?.state;
        let now = self.clock.now();
        let logins = |id: &TokenId, token: &Token| {
            let record = |it: &Login| pb::LoginRecord {
                user: audit_name(&state, id, &it.name),
                created_ms: it.at.0,
                expires_ms: token.owner_until().into_iter().fold(it.at + token.login_lifetime(), Ord::min).0,
            };
            token.logins.iter().map(record).filter(|it| it.expires_ms > now.0).collect()
        };
        let token = |(id, it): (&TokenId, &Token)| pb::Token {
            name: it.login_rules.name.clone().unwrap_or_default(),
            login_lifetime_ms: it.login_lifetime().0,
            logins: logins(id, it),
            id: id.short().to_owned(),
            role: role_of(it).to_owned(),
            owner: it.login_rules.owner.as_ref().map(|it| it.person.name().to_owned()).unwrap_or_default(),
            rights: it.personal_rights().map(ToString::to_string).unwrap_or_default(),
            created_ms: it.created.0,
            by: it.by.clone(),
            session: it.login_rules.session.is_some(),
            expires_ms: it.session_end().filter(|_| it.used.is_some()).or(it.expires).map(|at| at.0),
            once: it.once,
            used: it.used.as_ref().map(|who| whom(&state, who)).unwrap_or_default(),
            instance: it.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
        };
        Ok(pb::TokenList { tokens: state.tokens.iter().map(token).collect() })
    }

    pub(super) async fn revoke_token_now(
        &self,
        request: pb::RevokeTokenRequest,
        by: &Actor,
    ) -> Result<(), Error> {
        let id = api::request_id(&request.request_id)?;
        let state = self.read().await?.state;
        if !is_done(&state, id)? {
            let (token, _) = find(&state, &request.id)?;
            self.propose(id, by, Change::RevokeToken { id: token.clone() }).await?;
        }
        Ok(())
    }

    pub(super) async fn log_in(&self, request: pb::LoginRequest) -> Result<pb::LoginReply, Error> {
        // An invalid request causes no write.
        let key = api::key_digest(&request.csr).map_err(unreadable)?;
        let token = match request.id_token.is_empty() {
            true => api::token_id(&request.secret),
            false => self.token_for_id_token(&request.id_token).await?,
        };
        let before = self.state_for_token(&token).await?;
        if before.tokens.get(&token).is_some_and(|it| it.login_rules.session.is_some()) {
            return Err(Error::new(
                Code::Forbidden,
                "a dashboard link cannot be exchanged for a certificate; log in with a token from \
                 `infrakit token create`",
            ));
        }
        let fixed = before.tokens.get(&token).and_then(|it| it.login_rules.name.clone());
        let name = fixed.map_or_else(|| checked_name(request.name), Ok)?;
        let known = before.admits(&token, &Newcomer::Person { key: &key });
        known.map_err(|why| refused(&Refusal::Token(why)))?;
        let by = Actor(audit_name(&before, &token, &name));
        // An unauthenticated caller cannot choose the request id: it must not get the reply to another
        // request.
        let id = RequestId(raft::unique());
        self.propose(id, &by, Change::Login { token: token.clone(), name: name.clone(), key }).await?;
        let raft::Published { state, index } = self.read().await?;
        let known = state.authorities.as_ref().ok_or_else(not_bootstrapped)?;
        let gone = || Error::new(Code::Forbidden, "the token was just revoked; log in with another token");
        let used = state.tokens.get(&token).ok_or_else(gone)?;
        let elapsed = used.single_login().map_or(0, |it| state.time.since(it.at).0);
        let (role, lasts) =
            (used.role, Duration::from_millis(used.login_lifetime().0.saturating_sub(elapsed)));
        let cluster = self.replica.identity().cluster.clone();
        let subject =
            Subject::Person { cluster, name: name.clone(), role, token, since: (state.lineages.now, index) };
        let certificate = ca::sign(&known.signing, &request.csr, &subject, lasts).map_err(unreadable)?;
        let trusted = known.trusted().map(|it| it.to_vec()).collect();
        let role = role_of(used).to_owned();
        Ok(pb::LoginReply { certificate, trusted, role, name })
    }

    pub(super) async fn rotate_now(
        &self,
        request: pb::RotateAuthorityRequest,
        by: &Actor,
    ) -> Result<(), Error> {
        let id = api::request_id(&request.request_id)?;
        let state = self.read().await?.state;
        if is_done(&state, id)? {
            return Ok(());
        }
        let known = state.authorities.as_ref().ok_or_else(not_bootstrapped)?;
        let (next, bridge) = ca::follow(&self.replica.identity().cluster, &known.signing)
            .map_err(|error| Error::new(Code::Internal, error.to_string()))?;
        self.propose(id, by, Change::Rotate { next, bridge }).await.map(drop)
    }

    pub(super) async fn authority(&self) -> Result<pb::Authority, Error> {
        let state = self.read().await?.state;
        let known = state.authorities.as_ref().ok_or_else(not_bootstrapped)?;
        let signing = CertificateDer::from(&known.signing.certificate[..]);
        Ok(pb::Authority {
            fingerprint: Fingerprint::of(&signing).to_string(),
            rotation: match known.rotation {
                Rotation::None => "",
                Rotation::Announced { .. } => "Announced",
                Rotation::Retiring { .. } => "Retiring",
            }
            .to_owned(),
            trusted: known.trusted().map(|it| it.to_vec()).collect(),
        })
    }
}

fn checked_name(name: String) -> Result<String, Error> {
    if !is_user_name(&name) {
        return Err(Error::new(Code::Invalid, format!("`{}` is not a valid name", excerpt(&name)))
            .remedy("use at most 64 letters, digits and - _ . @"));
    }
    Ok(name)
}

fn unreadable(error: BadCertificate) -> Error {
    Error::new(Code::Invalid, error.to_string())
}

fn not_bootstrapped() -> Error {
    Error::new(Code::Unavailable, "the cluster is not bootstrapped yet")
}

/// The name of the manager that used a token, or `yes` for a user.
fn whom(state: &State, used: &str) -> String {
    let manager = state.managers.values().find(|it| it.storage == used);
    manager.map_or_else(|| "yes".to_owned(), |it| it.name.clone())
}

/// The token with this id or prefix of an id.
fn find<'a>(state: &'a State, asked: &str) -> Result<(&'a TokenId, &'a Token), Error> {
    let mut fitting =
        state.tokens.iter().filter(|(id, _)| asked.len() >= 4 && id.as_str().starts_with(asked));
    match (fitting.next(), fitting.next()) {
        (Some(found), None) => Ok(found),
        (found, _) => {
            let what = if found.is_some() { "several tokens match" } else { "no such token" };
            Err(Error::new(Code::NotFound, format!("{what}: `{asked}`"))
                .remedy("`infrakit token ls` lists the tokens; use at least four characters of the ID"))
        }
    }
}

/// The role as users know it.
fn role_of(token: &Token) -> &'static str {
    role_name(
        if token.is_of_cluster_operator() { Role::Operator } else { token.role },
        token.login_rules.only_resizes,
    )
}

/// A token with the name of a user of the cluster is that user's login. Any other token belongs to its creator's owner.
fn owned_token(
    state: &State,
    mut request: pb::CreateTokenRequest,
    creator: Option<&TokenId>,
) -> Result<NewToken, Error> {
    let revoked = || Error::new(Code::Forbidden, "your login has been revoked");
    let creator = creator.map(|id| state.tokens.get(id).ok_or_else(revoked)).transpose()?;
    let creator = creator.and_then(|it| it.login_rules.owner.as_ref());
    let people = state.people();
    if !request.user.is_empty() {
        let user = people.users.get(&request.user).ok_or_else(|| {
            Error::new(Code::NotFound, format!("the cluster has no user `{}`", excerpt(&request.user)))
                .remedy("add the name to Access.Users in the cluster's file, and apply it")
        })?;
        request.role = Role::from(&user.rights).to_string();
        request.name.clone_from(&request.user);
    }
    let mut token = new_token(state, request)?;
    let rules = &mut token.login_rules;
    let has_role = |user: &User| token.role == Role::from(&user.rights) && !rules.only_resizes;
    match rules.name.as_ref().and_then(|name| people.users.get_key_value(name)) {
        Some((name, user)) if token.once && has_role(user) => {
            // Otherwise an admin could come back as someone else after their own expiry.
            let left = creator.and_then(|it| it.until).map(|end| end.since(credential::now()));
            token.lasts = token.lasts.into_iter().chain(left).min();
            let inviter = creator.map(|it| it.person.name().to_owned());
            rules.owner = Some(Owner { inviter, ..Owner::of_login(Person::User(name.clone())) });
        }
        Some((name, _)) => {
            return Err(Error::new(Code::Invalid, format!("`{name}` is a user in the cluster's file"))
                .remedy(format!("run `infrakit cluster invite {name}`, or choose another name")));
        }
        // The replacement of an OIDC login would give its name to someone else.
        None if rules.owner.as_ref().is_some_and(|it| it.rights.is_some()) => {
            return Err(Error::new(Code::Invalid, "an OIDC login cannot be rotated; revoke it instead"));
        }
        None => rules.owner = creator.map(Owner::inherited).or(rules.owner.take()),
    }
    Ok(token)
}

fn new_token(state: &State, request: pb::CreateTokenRequest) -> Result<NewToken, Error> {
    let invalid = |what: String| Error::new(Code::Invalid, what).remedy("nothing was changed");
    let digits = request.id.len() == 64 && request.id.chars().all(|c| c.is_ascii_hexdigit());
    if !digits {
        return Err(invalid(
            "a token's ID must be the SHA-256 of its secret, as 64 hexadecimal digits".into(),
        ));
    }
    let id = TokenId::new(request.id);
    if !request.replaces.is_empty() {
        let (old, token) = find(state, &request.replaces)?;
        if token.login_rules.session.is_some() {
            return Err(invalid("a dashboard session cannot be rotated; revoke it instead".into()));
        }
        return Ok(NewToken {
            id,
            role: token.role,
            lasts: token.expires.map(|end| end.since(token.created)),
            once: token.once,
            instance: token.instance.clone(),
            seat: token.seat.clone(),
            replaces: Some(old.clone()),
            login_rules: token.login_rules.clone(),
        });
    }
    let only_resizes = request.role == RESIZER;
    let role = if only_resizes { Role::Viewer } else { request.role.parse().map_err(invalid)? };
    if request.lasts_ms == Some(0) {
        return Err(invalid("a token's lifetime (--expires) must be greater than zero".into()));
    }
    if request.instance.is_some() && role != Role::Manager {
        return Err(invalid(
            "only a token with the role `manager` can be restricted to an instance (--instance)".into(),
        ));
    }
    let login_rules = LoginRules {
        only_resizes,
        name: Some(request.name).filter(|it| !it.is_empty()).map(checked_name).transpose()?,
        lifetime: request.login_lifetime_ms.map(Millis),
        ..LoginRules::default()
    };
    if role == Role::Manager && login_rules != LoginRules::default() {
        return Err(invalid("a token for managers cannot have a user name or a login lifetime".into()));
    }
    if login_rules.lifetime.is_some_and(|it| it < Millis::seconds(1) || it > LONGEST_LOGIN) {
        return Err(invalid("the lifetime of a login must be between 1s and 2160h (90 days)".into()));
    }
    let instance = request.instance.map(Into::into);
    Ok(NewToken {
        id,
        role,
        lasts: request.lasts_ms.map(Millis),
        once: request.once,
        instance,
        seat: None,
        replaces: None,
        login_rules,
    })
}
