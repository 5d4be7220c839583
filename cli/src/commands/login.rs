//! `infrakit login`: access to a remote cluster.

use std::path::PathBuf;

use api::{CertificateRequest, Client, Code, JoinToken, proto as pb, tls};
use clap::Args;

use super::addresses;
use super::token::TokenArg;
use crate::contexts::{self, Context};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct Login {
    /// Manager addresses, as HOST:PORT[,HOST:PORT...]
    pub(crate) managers: String,
    #[command(flatten)]
    pub(crate) token: TokenArg,
    /// User name to record in events; ignored if the token has a name [default: $USER]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Name to save the context under
    #[arg(long = "as", value_name = "CONTEXT", default_value = "default")]
    pub(crate) context: String,
}

pub(crate) async fn run(login: Login, global: &Global) -> Result<u8, Failure> {
    let remedy = "create a token with `infrakit token create`, and pass it with --token-file, --token or \
         INFRAKIT_TOKEN";
    let none = |why: String| Failure::usage("a token is required to log in").cause(why).remedy(remedy);
    let given = login.token.given().map(|from| from.read()).transpose().map_err(none)?;
    let token = given.flatten().ok_or_else(|| none("no token was given".into()))?;
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    // The token may have a name. If it has none, the managers refuse the empty one.
    let name = login.name.or(user).unwrap_or_default();
    let (context, file) = log_in(&login.managers, &token, &name, &login.context).await?;
    output::done(
        global.output,
        &format!(
            "logged in as {} with the role {}; saved as context `{}` in {}",
            context.user,
            context.role,
            login.context,
            file.display()
        ),
    )?;
    Ok(0)
}

/// Has the cluster that made the token issue a certificate for this user, and saves it; says in which file.
pub(super) async fn log_in(
    managers: &str,
    token: &JoinToken,
    name: &str,
    saved_as: &str,
) -> Result<(Context, PathBuf), Failure> {
    let no_key = |error: api::BadCertificate| Failure::new(error.to_string());
    let request = CertificateRequest::new().map_err(no_key)?;
    let at = addresses(managers)?;
    let tls = tls::newcomer(token.authority).map_err(no_key)?;
    let asked = pb::LoginRequest {
        secret: token.secret.expose().to_vec(),
        name: name.to_owned(),
        csr: request.der().to_vec(),
    };
    let reply = Client::with_tls(&at, Some(tls))?
        .one_at_a_time()
        .call(async |c| c.access().login(asked.clone()).await)
        .await;
    let reply = reply.map_err(|error| match error.code {
        // The default remedy, to log in, does not help here.
        Code::Forbidden => Failure::from(error).remedy("ask a cluster admin for a new token"),
        Code::Invalid if name.is_empty() => Failure::usage("cannot determine your user name; pass --name"),
        _ => Failure::from(error),
    })?;
    let credentials = request.granted(reply.certificate, reply.trusted).to_pem();
    // A manager before 0.4.0 returns no name.
    let user = if reply.name.is_empty() { name.to_owned() } else { reply.name };
    let context = Context { managers: managers.to_owned(), user, role: reply.role, credentials };
    let file = contexts::save(saved_as, &context)?;
    Ok((context, file))
}
