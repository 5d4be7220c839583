//! Verifies OpenID Connect ID tokens with the keys that their issuers publish.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Code, Error};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, JwkSet};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation};
use model::objects::cluster::{Issuer, OidcIdentity, is_secure_url};
use model::problem::excerpt;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// A key that the issuer has withdrawn works for at most this long.
const KEYS_LIFETIME: Duration = Duration::from_mins(5);
/// Anyone can send a token with an unknown key, which must not flood the issuer.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const MAX_NAME_CHARS: usize = 200;

type Claims = Map<String, Value>;

/// The part of an issuer's metadata that InfraKit uses. The issuer of a CI system has no endpoints for a browser.
#[derive(Deserialize)]
pub struct IssuerMetadata {
    issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
}

impl IssuerMetadata {
    pub async fn fetch(issuer: &str) -> Result<Self, String> {
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let metadata: Self = fetch_json(&url).await?;
        if metadata.issuer != issuer {
            return Err(format!(
                "it calls itself `{}`; write exactly that in Access.OIDC",
                excerpt(&metadata.issuer)
            ));
        }
        let endpoints = [&metadata.authorization_endpoint, &metadata.token_endpoint];
        if !endpoints.into_iter().flatten().chain([&metadata.jwks_uri]).all(|it| is_secure_url(it)) {
            return Err("its metadata has a URL without https".to_owned());
        }
        Ok(metadata)
    }
}

async fn fetch_json<T: DeserializeOwned>(url: &str) -> Result<T, String> {
    let response = kit::http::fetch::get(url, MAX_DOCUMENT_BYTES, FETCH_TIMEOUT).await?;
    if !response.status().is_success() {
        return Err(format!("{url} answers with {}", response.status()));
    }
    serde_json::from_slice(response.body()).map_err(|error| format!("{url} is not valid: {error}"))
}

/// When an issuer's keys were fetched, and the result.
type Fetched = Option<(Instant, Result<Vec<Jwk>, String>)>;

/// The keys of the issuers, by their URLs.
#[derive(Default)]
pub(crate) struct IssuerKeys(parking_lot::Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Fetched>>>>);

fn refusal(why: impl Into<String>) -> Error {
    Error::new(Code::Forbidden, "the ID token is refused").cause(why)
}

/// A claim that is one string, or a list of strings.
fn texts<'a>(claims: &'a Claims, name: &str) -> Vec<&'a str> {
    match claims.get(name) {
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
        other => Vec::from_iter(other.and_then(Value::as_str)),
    }
}

impl IssuerKeys {
    /// Returns whom the token names. That person may have no rights.
    pub(crate) async fn verify(&self, issuers: &[Issuer], token: &str) -> Result<OidcIdentity, Error> {
        let malformed = |_| refusal("it is not a signed JWT");
        let header = jsonwebtoken::decode_header(token).map_err(malformed)?;
        // These claims only select the keys. The verification checks them again.
        let claimed: Claims = jsonwebtoken::dangerous::insecure_decode_claims(token).map_err(malformed)?;
        let url = texts(&claimed, "iss").concat();
        let audiences = texts(&claimed, "aud");
        let issuer = issuers.iter().find(|it| it.url == url && audiences.contains(&it.client_id.as_str()));
        let issuer = issuer.ok_or_else(|| {
            let audiences = excerpt(&audiences.join(", "));
            refusal(format!(
                "Access.OIDC has no entry with the Issuer `{}` and the ClientID `{audiences}`",
                excerpt(&url)
            ))
        })?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(refusal("it is signed with a shared secret; let the issuer use RS256 or ES256"));
        }
        let mut validation = Validation::new(header.alg);
        validation.set_issuer(&[&issuer.url]);
        validation.set_audience(&[&issuer.client_id]);
        validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
        validation.validate_nbf = true;
        let mut why = "none of the issuer's keys has signed it".to_owned();
        for key in self.keys_for(&issuer.url, &header).await? {
            match jsonwebtoken::decode::<Claims>(token, &key, &validation) {
                Ok(verified) => return Ok(identity(issuer, &verified.claims)),
                Err(error) => match error.kind() {
                    ErrorKind::ExpiredSignature => why = "it has expired".to_owned(),
                    ErrorKind::ImmatureSignature => why = "it is not valid yet; check the clocks".to_owned(),
                    ErrorKind::MissingRequiredClaim(name) => why = format!("it lacks the claim `{name}`"),
                    _ => {}
                },
            }
        }
        Err(refusal(why))
    }

    /// Fetches the keys again if the token names a new one.
    async fn keys_for(&self, issuer: &str, header: &Header) -> Result<Vec<DecodingKey>, Error> {
        let is_named = |key: &&Jwk| header.kid.is_none() || key.common.key_id == header.kid;
        let slot = Arc::clone(self.0.lock().entry(issuer.to_owned()).or_default());
        let arrived = Instant::now();
        let mut fetched = slot.lock().await;
        let is_usable = fetched.as_ref().is_some_and(|(at, keys)| {
            *at >= arrived || at.elapsed() < KEYS_LIFETIME && keys.iter().flatten().any(|it| is_named(&it))
        });
        if !is_usable {
            let age = fetched.as_ref().map_or(Duration::MAX, |(at, _)| at.elapsed());
            tokio::time::sleep(MIN_FETCH_INTERVAL.saturating_sub(age)).await;
            let set = async { fetch_json::<JwkSet>(&IssuerMetadata::fetch(issuer).await?.jwks_uri).await };
            let keys = set.await.map(|it| it.keys);
            *fetched = Some((Instant::now(), keys));
        }
        match fetched.as_ref().map(|(_, keys)| keys) {
            Some(Err(why)) => Err(Error::new(
                Code::PluginUnavailable,
                format!("the managers cannot use the issuer {issuer}"),
            )
            .cause(why.clone())
            .remedy(
                "check Access.OIDC, and that the control plane reaches the issuer and trusts its certificate",
            )),
            keys => Ok(keys
                .into_iter()
                .flatten()
                .flatten()
                .filter(is_named)
                .filter_map(|it| DecodingKey::from_jwk(it).ok())
                .collect()),
        }
    }
}

fn identity(issuer: &Issuer, claims: &Claims) -> OidcIdentity {
    let subject = texts(claims, "sub").concat();
    // Many providers let a user enter any address. Some send the flag as a string.
    let is_verified = claims.get("email_verified").is_some_and(|it| *it == true || *it == "true");
    let claim = issuer.user_claim.as_deref().unwrap_or(if is_verified { "email" } else { "sub" });
    let name = texts(claims, claim).into_iter().find(|it| !it.is_empty()).unwrap_or(&subject);
    // The name becomes part of headers and of events.
    let name = name.chars().take(MAX_NAME_CHARS).map(|it| if it.is_ascii_graphic() { it } else { '_' });
    let member_of = texts(claims, &issuer.groups_claim);
    OidcIdentity {
        name: format!("oidc:{}", String::from_iter(name)),
        issuer: issuer.url.clone(),
        client_id: issuer.client_id.clone(),
        groups: issuer.groups.keys().filter(|it| member_of.contains(&it.as_str())).cloned().collect(),
        subject,
    }
}
