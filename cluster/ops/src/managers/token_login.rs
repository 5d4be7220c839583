//! Exchanges a token for a client certificate.

use std::path::PathBuf;

use api::{Addresses, CertificateRequest, Client, Code, Fingerprint, JoinToken, proto as pb, tls};
use tokio::sync::OnceCell;

use super::contexts::{self, Context};
use super::feature_level;
use super::requests::request_id;
use crate::exit;
use crate::failure::Failure;

/// Has the cluster that issued the token sign a certificate for this user.
pub async fn log_in(at: &Addresses, token: &JoinToken, name: &str) -> Result<Context, Failure> {
    let proof = pb::LoginRequest {
        secret: token.secret.expose().to_vec(),
        name: name.to_owned(),
        ..Default::default()
    };
    log_in_with(at, token.authority, proof).await
}

/// `proof` has a token's secret, or an ID token. It is sent only to managers with this `authority`.
pub(crate) async fn log_in_with(
    at: &Addresses,
    authority: Fingerprint,
    proof: pb::LoginRequest,
) -> Result<Context, Failure> {
    let no_key = |error: api::BadCertificate| Failure::new(error.to_string());
    let request = CertificateRequest::new().map_err(no_key)?;
    let tls = tls::newcomer(authority).map_err(no_key)?;
    let asked = pb::LoginRequest { csr: request.der().to_vec(), ..proof };
    let reply = Client::with_tls(at, Some(tls))?
        .one_at_a_time()
        .call(async |c| c.access().login(asked.clone()).await)
        .await;
    let reply = reply.map_err(|error| match error.code {
        // The default remedy, to log in, does not help here.
        Code::Forbidden if !asked.id_token.is_empty() => {
            Failure::from(error).remedy("ask a cluster admin to check Access.OIDC")
        }
        Code::Forbidden => Failure::from(error).remedy("ask a cluster admin for a new token"),
        Code::Invalid if asked.name.is_empty() => {
            Failure::usage("cannot determine your user name; pass --name")
        }
        _ => Failure::from(error),
    })?;
    let credentials = request.granted(reply.certificate, reply.trusted).to_pem();
    Ok(Context {
        managers: at.to_string(),
        user: reply.name,
        role: reply.role,
        credentials,
        ..Context::default()
    })
}

/// A login with the token in `INFRAKIT_TOKEN`, which lasts for this process only. None if there is no token, or if a manager's
/// local socket authenticates the user: boot scripts have the variable set to a manager's join token.
pub(crate) async fn from_environment(at: &Addresses) -> Result<Option<Context>, Failure> {
    static LOGIN: OnceCell<Context> = OnceCell::const_new();
    let text = std::env::var("INFRAKIT_TOKEN").unwrap_or_default();
    let is_local = |address: &str| address.contains('/') || api::local::socket_of(address).is_some();
    if text.trim().is_empty() || text.trim() == api::FIRST || at.iter().any(is_local) {
        return Ok(None);
    }
    let token: JoinToken = text.parse().map_err(|why: String| {
        Failure::usage("INFRAKIT_TOKEN is not a valid token")
            .cause(why)
            .remedy("set it to the output of `infrakit token create`, or unset it")
    })?;
    let user = user_name("token");
    Ok(Some(LOGIN.get_or_try_init(|| log_in(at, &token, &user)).await?.clone()))
}

/// Creates a token. The secret is created here; only its digest is sent.
pub async fn create_token(request: pb::CreateTokenRequest, client: &Client) -> Result<JoinToken, Failure> {
    if !request.name.is_empty() || request.login_lifetime_ms.is_some() {
        feature_level::require(client, "--name and --login-expires").await?;
    }
    // The authority of the cluster is in the reply.
    let mut token = JoinToken::draw(Fingerprint::of(&Vec::new().into()));
    let request =
        pb::CreateTokenRequest { request_id: request_id(), id: token.id().as_str().to_owned(), ..request };
    let reply = client.call(async |c| c.access().create_token(request.clone()).await).await?;
    if let Some(end) =
        reply.owner_expires_ms.and_then(|it| jiff::Timestamp::from_millisecond(it.cast_signed()).ok())
    {
        crate::console::note(&format!("this ends with its owner's access, at {end:.0}"));
    }
    token.authority = Fingerprint::of(&reply.authority.into());
    Ok(token)
}

/// Has the cluster that made the token issue a certificate for this user, and saves it; says in which file.
pub async fn log_in_and_save(
    managers: &str,
    token: &JoinToken,
    name: &str,
    saved_as: &str,
) -> Result<(Context, PathBuf), Failure> {
    let context = Context {
        managers: managers.to_owned(),
        ..log_in(
            &Addresses::parse(managers).map_err(|error| Failure::from(error).exit(exit::USAGE))?,
            token,
            name,
        )
        .await?
    };
    let file = contexts::save(saved_as, &context)?;
    Ok((context, file))
}

/// The name for this user's certificate.
pub(crate) fn user_name(fallback: &str) -> String {
    std::env::var("USER").ok().filter(|name| !name.is_empty()).unwrap_or_else(|| fallback.to_owned())
}
