//! Gets an ID token through the user's browser: OpenID Connect's authorization code flow, with PKCE and a loopback redirect.

use std::collections::BTreeMap;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kit::http::{Bytes, Client, Config, Request, Tls, header};
use manager::IssuerMetadata;
use model::problem::excerpt;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::invitation::OidcClient;
use crate::failure::Failure;
use crate::{console, exit};

/// Those of kubelogin, so that a client that is registered for it works too.
const PORTS: [u16; 2] = [8000, 18_000];
const LOGIN_TIMEOUT: Duration = Duration::from_mins(5);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_MESSAGE_BYTES: usize = 256 << 10;
const REPLY: &str =
    "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\nYou can close this page, and return to infrakit.\n";

type Query = BTreeMap<String, String>;

fn random_text() -> String {
    BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>())
}

fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

pub(super) async fn log_in(client: &OidcClient, open: impl Fn(&str)) -> Result<String, Failure> {
    let failed =
        |why: String| Failure::new(format!("cannot log in at {}", excerpt(&client.issuer))).cause(why);
    let metadata = IssuerMetadata::fetch(&client.issuer).await.map_err(failed)?;
    let Some((authorize, exchange)) = metadata.authorization_endpoint.zip(metadata.token_endpoint) else {
        return Err(failed("it has no login for a browser".to_owned())
            .remedy("put an ID token into INFRAKIT_OIDC_TOKEN"));
    };
    let (listener, port) = listen().await?;
    let redirect = format!("http://localhost:{port}");
    let verifier = random_text();
    let state = random_text();
    let scopes =
        ["openid"].into_iter().chain(client.scopes.iter().map(String::as_str).filter(|it| *it != "openid"));
    let query = form(&[
        ("response_type", "code"),
        ("client_id", &client.id),
        ("redirect_uri", &redirect),
        ("scope", &Vec::from_iter(scopes).join(" ")),
        ("state", &state),
        ("code_challenge", &BASE64URL_NOPAD.encode(&Sha256::digest(&verifier))),
        ("code_challenge_method", "S256"),
    ]);
    let url = format!("{authorize}{}{query}", if authorize.contains('?') { '&' } else { '?' });
    console::note(&format!("log in at {url}"));
    open(&url);
    let answer = tokio::time::timeout(LOGIN_TIMEOUT, redirected(&listener, &state)).await.map_err(|_| {
        failed("no login within five minutes".to_owned())
            .remedy("in a pipeline, put an ID token into INFRAKIT_OIDC_TOKEN")
    })?;
    let code = answer
        .get("code")
        .ok_or_else(|| failed(refusal_in(&serde_json::json!(answer))).exit(exit::FORBIDDEN))?;
    let body = form(&[
        ("grant_type", "authorization_code"),
        ("client_id", &client.id),
        ("redirect_uri", &redirect),
        ("code", code),
        ("code_verifier", &verifier),
    ]);
    let reply = post(&exchange, body).await.map_err(failed)?;
    let remedy = "the ClientID must be that of a public client, which has no secret";
    reply["id_token"].as_str().map(str::to_owned).ok_or_else(|| failed(refusal_in(&reply)).remedy(remedy))
}

fn refusal_in(reply: &Value) -> String {
    let parts =
        Vec::from_iter(["error", "error_description"].into_iter().filter_map(|it| reply[it].as_str()));
    if parts.is_empty() { "its answer has no ID token".to_owned() } else { excerpt(&parts.join(": ")) }
}

async fn listen() -> Result<(TcpListener, u16), Failure> {
    for port in PORTS {
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)).await {
            return Ok((listener, port));
        }
    }
    Err(Failure::new("the login needs the local port 8000 or 18000, and both are in use"))
}

/// Waits for the provider's answer. A browser also opens connections that it never uses, and asks for an icon.
async fn redirected(listener: &TcpListener, state: &str) -> Query {
    let mut requests = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => requests.extend(accepted.ok().map(|(stream, _)| read_query(stream))),
            Some(query) = requests.next() => {
                if let Some(query) = query.filter(|it| it.get("state").is_some_and(|it| it == state)) {
                    return query;
                }
            }
        }
    }
}

async fn read_query(mut stream: TcpStream) -> Option<Query> {
    let mut lines = BufReader::new((&mut stream).take(MAX_MESSAGE_BYTES as u64)).lines();
    let request = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    stream.write_all(REPLY.as_bytes()).await.ok()?;
    let (_, query) = request.split(' ').nth(1)?.split_once('?')?;
    Some(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
}

async fn post(url: &str, body: String) -> Result<Value, String> {
    let client = Client::new(&Config::for_api(Tls::default())).map_err(|it| it.to_string())?;
    let request = Request::post(url).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    let request = request.body(Bytes::from(body)).map_err(|it| it.to_string())?;
    let until = tokio::time::Instant::now() + EXCHANGE_TIMEOUT;
    let response = client.send(request, MAX_MESSAGE_BYTES, until).await.map_err(|it| it.to_string())?;
    serde_json::from_slice(response.body()).map_err(|_| format!("it answers with {}", response.status()))
}
