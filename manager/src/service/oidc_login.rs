//! Exchanges an OpenID Connect ID token for a token of the managers.

use api::{Code, Error};
use model::access::{LoginRules, Owner, TokenId};
use model::command::NewToken;
use model::objects::cluster::Person;
use model::problem::excerpt;
use model::{Actor, Change, Millis, RequestId, Role};

use super::Service;

/// The managers do not learn when the provider removes someone, so a login lasts one working day.
const LOGIN_LIFETIME: Millis = Millis::seconds(10 * 3600);

impl Service {
    /// Returns a single-use token whose secret nobody knows.
    pub(super) async fn token_for_id_token(&self, id_token: &str) -> Result<TokenId, Error> {
        // An invalid ID token causes no traffic between the managers.
        let people = self.replica.published().state.people();
        let identity = self.issuer_keys.verify(&people.issuers, id_token.trim()).await?;
        let subject = excerpt(&identity.subject);
        let person = Person::Oidc(identity);
        let name = person.name().to_owned();
        let rights = people.rights_of(&person).ok_or_else(|| {
            Error::new(Code::Forbidden, format!("`{name}` has no role in this cluster")).cause(format!(
                "Access.OIDC has neither the subject `{subject}` nor one of the token's groups; some providers send groups only for a scope in Scopes"
            ))
        })?;
        let id = api::token_id(&rand::random::<[u8; 32]>());
        let by = Actor(format!("user:{name}"));
        let owner = Owner { until: Some(self.clock.now() + LOGIN_LIFETIME), ..Owner::of_login(person) };
        let token = NewToken {
            id: id.clone(),
            role: Role::from(&rights),
            lasts: Some(LOGIN_LIFETIME),
            once: true,
            instance: None,
            seat: None,
            replaces: None,
            login_rules: LoginRules {
                name: Some(name),
                lifetime: Some(LOGIN_LIFETIME),
                owner: Some(owner),
                ..LoginRules::default()
            },
        };
        self.propose(RequestId(raft::unique()), &by, Change::CreateToken(token)).await.map(|_| id)
    }
}
