//! `infrakit token`: tokens for managers and users.

use std::path::PathBuf;

use api::external_grpc::RESIZER;
use api::proto as pb;
use clap::{Args, Subcommand};
use cluster_ops::managers::token_login;
use serde_json::{Value, json};

use super::{client, duration, request_id};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::Failure;

#[derive(Subcommand)]
pub(crate) enum TokenVerb {
    /// Create a token and print it
    ///
    /// The token is printed only once and cannot be retrieved later.
    Create {
        /// Role to grant: viewer (read-only), operator (manage groups), admin (full access), manager (join
        /// as a manager) or resizer (only resize groups, for Kubernetes' cluster-autoscaler)
        #[arg(long, value_parser = role)]
        role: String,
        /// How long the token can be used to log in or join, such as 24h, or `never` for no expiry
        #[arg(long, default_value = "24h", value_name = "TIME|never")]
        expires: String,
        /// Allow the token to be used only once
        #[arg(long)]
        once: bool,
        /// Let only the manager on this instance use the token; the ID must match that manager's `manager
        /// start --instance`
        #[arg(long, value_name = "ID")]
        instance: Option<String>,
        /// User name to record in events for every login with this token [default: chosen by the user at
        /// login]
        #[arg(long)]
        name: Option<String>,
        /// How long a user stays logged in after logging in with this token; at most 2160h (90 days)
        /// [default: 2160h]
        #[arg(long, value_name = "TIME")]
        login_expires: Option<String>,
    },
    /// List the logins that have not expired, and the token that each user logged in with
    Logins,
    /// List tokens
    #[command(alias = "list")]
    Ls,
    /// Revoke a token and all logins that used it, and print a replacement token
    Rotate {
        /// Token ID, or a prefix of it
        id: String,
    },
    /// Revoke a token and all logins that used it
    Revoke {
        /// Token ID, or a prefix of it
        #[arg(required_unless_present = "unnamed")]
        id: Option<String>,
        /// Revoke every viewer, operator and admin token that has neither a name nor an owner, perhaps including your own
        #[arg(long, conflicts_with = "id")]
        unnamed: bool,
    },
}

/// The role is sent by name, so a manager that does not know it refuses to create the token.
fn role(text: &str) -> Result<String, String> {
    match text == RESIZER || text.parse::<model::Role>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err(format!("`{text}` is not a role: use viewer, operator, admin, manager or {RESIZER}")),
    }
}

#[derive(Args)]
pub(crate) struct TokenArg {
    /// Token to authenticate with, as printed by `infrakit token create`
    #[arg(long, env = "INFRAKIT_TOKEN", hide_env_values = true, conflicts_with = "token_file")]
    token: Option<String>,
    /// Read the token from a file, which keeps it out of process listings; `-` for standard input
    #[arg(long, value_name = "TOKEN_FILE")]
    token_file: Option<PathBuf>,
}

impl TokenArg {
    pub(crate) fn given(self) -> Option<api::TokenFrom> {
        let text = |text: String| api::TokenFrom::Text(model::access::Secret::new(text.into_bytes()));
        self.token_file.map(api::TokenFrom::File).or(self.token.map(text))
    }
}

pub(crate) async fn run(verb: TokenVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        TokenVerb::Create { role, expires, once, instance, name, login_expires } => {
            let lasts = match expires.as_str() {
                "never" => None,
                text => Some(duration(text)?.as_millis() as u64),
            };
            let request = pb::CreateTokenRequest {
                role,
                lasts_ms: lasts,
                once,
                instance,
                name: name.unwrap_or_default(),
                login_lifetime_ms: login_expires
                    .as_deref()
                    .map(duration)
                    .transpose()?
                    .map(|it| it.as_millis() as u64),
                ..pb::CreateTokenRequest::default()
            };
            create(request, global).await
        }
        TokenVerb::Rotate { id } => {
            create(pb::CreateTokenRequest { replaces: id, ..pb::CreateTokenRequest::default() }, global).await
        }
        TokenVerb::Revoke { id: None, .. } => revoke_unnamed(global).await,
        TokenVerb::Revoke { id: Some(id), .. } => {
            let done = format!("revoked token {id} and all logins that used it");
            let request = pb::RevokeTokenRequest { request_id: request_id(), id };
            client(global).await?.call(async |c| c.access().revoke_token(request.clone()).await).await?;
            output::done(global.output, &done)?;
            Ok(0)
        }
        TokenVerb::Ls => list(global).await,
        TokenVerb::Logins => logins(global).await,
    }
}

async fn create(request: pb::CreateTokenRequest, global: &Global) -> Result<u8, Failure> {
    let token = token_login::create_token(request, &client(global).await?).await?;
    let value = json!({ "id": token.id().short(), "token": token.expose() });
    if !output::object(global.output, "Token", value)? {
        output::line(&token.expose())?;
    }
    Ok(0)
}

/// Whether nothing says who has the token. A session ends with the token that it comes from.
pub(super) fn is_unnamed(token: &pb::Token) -> bool {
    let has_expired = token.logins.is_empty()
        && token.expires_ms.is_some_and(|it| it.cast_signed() < jiff::Timestamp::now().as_millisecond());
    token.name.is_empty()
        && token.owner.is_empty()
        && !token.session
        && !has_expired
        && !["manager", RESIZER].contains(&token.role.as_str())
}

async fn revoke_unnamed(global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let mut tokens =
        client.call(async |c| c.access().list_tokens(pb::ListTokensRequest {}).await).await?.tokens;
    tokens.retain(is_unnamed);
    // The caller's own token has to go last.
    let own = client.call(async |c| c.sessions().get(pb::GetSessionRequest {}).await).await?.token;
    tokens.sort_by_key(|it| it.id == own);
    for token in &tokens {
        let request = pb::RevokeTokenRequest { request_id: request_id(), id: token.id.clone() };
        client.call(async |c| c.access().revoke_token(request.clone()).await).await?;
        let users = Vec::from_iter(token.logins.iter().map(|it| it.user.as_str())).join(", ");
        let logins = if users.is_empty() { String::new() } else { format!(", and logged out {users}") };
        crate::report::note(&format!(
            "revoked token {}{logins}{}",
            token.id,
            if token.id == own { " (you)" } else { "" }
        ));
    }
    output::done(global.output, &format!("revoked {} unnamed tokens", tokens.len())).map(|()| 0)
}

fn token_json(token: &pb::Token) -> Value {
    json!({
        "id": token.id,
        "role": token.role,
        "created": rfc3339(token.created_ms),
        "by": token.by,
        "expires": token.expires_ms.map(rfc3339),
        "once": token.once,
        "session": token.session,
        "used": token.used,
        "instance": token.instance,
        "name": token.name,
        "owner": token.owner,
        "loginLifetimeMs": token.login_lifetime_ms,
    })
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let list =
        client(global).await?.call(async |c| c.access().list_tokens(pb::ListTokensRequest {}).await).await?;
    let items: Vec<Value> = list.tokens.iter().map(token_json).collect();
    if output::object(global.output, "TokenList", json!({ "items": items }))? {
        return Ok(0);
    }
    let row = |token: &pb::Token| {
        let uses = match (token.once, token.used.as_str()) {
            _ if token.session => "session",
            (false, _) => "unlimited",
            (true, "") => "once",
            (true, _) => "used",
        };
        vec![
            token.id.clone(),
            token.role.clone(),
            uses.to_owned(),
            token.expires_ms.map_or_else(|| "never".to_owned(), rfc3339),
            token.by.clone(),
            token.instance.clone(),
            token.name.clone(),
            token.owner.clone(),
        ]
    };
    output::table(
        global.output,
        &["ID", "ROLE", "USES", "EXPIRES", "BY", "INSTANCE", "NAME", "OWNER"],
        list.tokens.iter().map(row),
    )?;
    Ok(0)
}

async fn logins(global: &Global) -> Result<u8, Failure> {
    let list =
        client(global).await?.call(async |c| c.access().list_tokens(pb::ListTokensRequest {}).await).await?;
    let all = list.tokens.iter().flat_map(|token| token.logins.iter().map(move |login| (token, login)));
    let row = |(token, it): (&pb::Token, &pb::LoginRecord)| {
        [
            it.user.clone(),
            token.role.clone(),
            token.id.clone(),
            rfc3339(it.created_ms),
            rfc3339(it.expires_ms),
        ]
    };
    let rows: Vec<[String; 5]> = all.map(row).collect();
    let item = |[user, role, token, created, expires]: &[String; 5]| json!({"user": user, "role": role, "token": token, "created": created, "expires": expires});
    if !output::object(
        global.output,
        "LoginList",
        json!({"items": rows.iter().map(item).collect::<Vec<_>>()}),
    )? {
        let header = ["USER", "ROLE", "TOKEN", "CREATED", "EXPIRES"];
        output::table(global.output, &header, rows.into_iter().map(Vec::from))?;
    }
    Ok(0)
}
