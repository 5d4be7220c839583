//! Authenticates requests: with a fixed header, with a session that is renewed, or with an adapter's own signature.

mod lockout;

use std::cell::Cell;
use std::time::Duration;

use async_trait::async_trait;
use kit::http::{self, Config, Proxies};
use spi::Error;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::deadline;
pub use crate::errors::unavailable;
use crate::errors::{Dialect, with_refusal};
use crate::json::text;
use crate::request::{Reply, Request};
pub(crate) use lockout::LockoutGuard;

/// A metadata service is on the local link, and answers immediately or does not exist.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// After a login that failed without a rejection, as in an outage, callers get its error for this long.
const LOGIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_CREDENTIALS_FILE: usize = 1 << 20;

/// The errors of OAuth 2 token endpoints, and of other logins with JSON replies.
const JSON_LOGIN: Dialect = Dialect::new(|reply| {
    let fields = ["/error_description", "/error/message", "/errorMessage", "/message", "/Message"];
    let message = fields.into_iter().find_map(|it| reply.body.pointer(it)?.as_str())?;
    Some((String::new(), message.to_owned()))
});

tokio::task_local! {
    /// Whether the provider has rejected a request of the current login. An adapter may reword the error, so that cannot show it.
    static WAS_REJECTED: Cell<bool>;
}

/// Adds credentials to requests.
#[async_trait]
pub trait Auth: Send + Sync {
    /// The request with its credentials. Its target is a whole URL.
    async fn sign(&self, client: &http::Client, request: Request) -> Result<Request, Error>;

    /// The endpoint, if none is configured and it follows from the credentials.
    async fn default_endpoint(&self) -> Option<Result<String, Error>> {
        None
    }

    /// The provider has rejected the credentials of `signed`. Returns whether signing again can help.
    async fn renew(&self, _signed: &Request) -> bool {
        false
    }
}

/// A value for the header `Authorization`, or the reason why there is none. A rejected password is not sent again for minutes.
pub struct Fixed(pub Result<String, Error>);

impl Fixed {
    /// A bearer token.
    pub fn bearer(token: Result<String, Error>) -> Self {
        Self(token.map(|it| format!("Bearer {it}")))
    }
}

#[async_trait]
impl Auth for Fixed {
    async fn sign(&self, _: &http::Client, request: Request) -> Result<Request, Error> {
        Ok(request.header("authorization", self.0.clone()?))
    }
}

/// The `Authorization` value for a user name and password.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", data_encoding::BASE64.encode(format!("{user}:{password}").as_bytes()))
}

/// The header that a login returns.
#[derive(Clone)]
pub struct Ticket {
    /// The header's name, in lower case.
    pub header: &'static str,
    /// The header's value.
    pub value: String,
    /// How long the ticket is valid. With none, it is used until the provider rejects it.
    pub lifetime: Option<Duration>,
}

impl Ticket {
    /// A header that is valid until the provider rejects it. An empty value means that the reply to the login had none.
    pub fn until_rejected(header: &'static str, value: String) -> Result<Self, Error> {
        match value.is_empty() {
            true => Err(unavailable("the reply to the login has no token; check the option `endpoint`")),
            false => Ok(Self { header, value, lifetime: None }),
        }
    }

    /// From the reply of an OAuth 2 token endpoint.
    pub fn bearer(reply: &Reply) -> Result<Self, Error> {
        let token = reply.body["access_token"].as_str().ok_or_else(|| {
            unavailable("the reply to the login has no token (the OAuth 2 field `access_token` is missing)")
        })?;
        let lifetime = text(&reply.body["expires_in"]).parse().ok().map(Duration::from_secs);
        Ok(Self { header: "authorization", value: format!("Bearer {token}"), lifetime })
    }
}

/// Obtains a ticket.
#[async_trait]
pub trait Login: Send + Sync {
    /// Logs in. It reads credential files anew, so that they can be replaced while the plugin runs.
    async fn login(&self, client: &http::Client) -> Result<Ticket, Error>;
}

/// Logs in on first use, and again before the ticket expires or after the provider has rejected it. A login that the
/// provider rejects in [`exchange`] is not repeated for minutes.
pub struct Session<L> {
    login: L,
    latest: Mutex<Option<LoginResult>>,
    guard: LockoutGuard,
}

/// The result of a login, and when the next one is due.
type LoginResult = (Result<Ticket, Error>, Option<Instant>);

impl<L> Session<L> {
    /// Does not log in yet.
    pub fn new(login: L) -> Self {
        Self { login, latest: Mutex::default(), guard: LockoutGuard::default() }
    }
}

#[async_trait]
impl<L: Login> Auth for Session<L> {
    async fn sign(&self, client: &http::Client, request: Request) -> Result<Request, Error> {
        let latest = timeout_at(deadline::current(), self.latest.lock()).await;
        let mut latest = latest.map_err(|_| unavailable("the login at the provider has not finished"))?;
        latest.take_if(|(_, due)| due.is_some_and(|at| at <= Instant::now()));
        let ticket = match &*latest {
            Some((result, _)) => result.clone()?,
            None => {
                self.guard.check()?;
                let login = async { (self.login.login(client).await, WAS_REJECTED.with(Cell::get)) };
                let result = match WAS_REJECTED.scope(Cell::new(false), login).await {
                    (Err(error), true) => return Err(self.guard.rejected(&error)),
                    (result, _) => result,
                };
                let delay = result.as_ref().map_or(Some(LOGIN_PAUSE), |it| it.lifetime.map(|it| it / 5 * 4));
                *latest = Some((result.clone(), delay.and_then(|it| Instant::now().checked_add(it))));
                result?
            }
        };
        Ok(request.header(ticket.header, ticket.value))
    }

    async fn renew(&self, signed: &Request) -> bool {
        let was_used = |ticket: &Ticket| signed.headers.iter().any(|(_, value)| *value == ticket.value);
        // Another request may have logged in again already.
        self.latest.lock().await.take_if(|(result, _)| result.as_ref().is_ok_and(was_used));
        true
    }
}

/// Sends a request of a login, whose target is a whole URL. Every failure has the class `Unavailable`.
pub async fn exchange(client: &http::Client, request: Request) -> Result<Reply, Error> {
    exchange_in(&JSON_LOGIN, client, request).await
}

/// Like [`exchange`], for an API with its own form of errors. The codes in `signed_out` count as rejections.
pub async fn exchange_in(dialect: &Dialect, client: &http::Client, request: Request) -> Result<Reply, Error> {
    let request = request.reading();
    let reply = request.exchange(client, &request.target).await.map_err(|it| unavailable(it.message))?;
    if reply.status.is_success() {
        return Ok(reply);
    }
    let mut why = (dialect.explain)(&reply)
        .map_or_else(|| format!("HTTP status {}", reply.status), |(_, message)| kit::escape::line(&message));
    if dialect.is_signed_out(&reply) || is_refused_grant(&reply) {
        // Not every login belongs to a session.
        let _ = WAS_REJECTED.try_with(|it| it.set(true));
        why = with_refusal(&why);
    }
    Err(unavailable(format!("the login ({}) failed: {why}; check the plugin's credentials", request.what())))
}

/// Token endpoints also reject credentials with 400 and 403. A gateway's page and throttling are no rejections.
fn is_refused_grant(reply: &Reply) -> bool {
    let text = reply.text().to_lowercase();
    matches!(reply.status.as_u16(), 400 | 403)
        && reply.body.is_object()
        && !["throttl", "temporarily_unavailable"].iter().any(|it| text.contains(it))
}

/// Like [`exchange`], for the metadata service of the machine that the plugin runs on. It is never reached through a proxy.
pub async fn from_metadata(request: Request) -> Result<Reply, Error> {
    let config =
        Config { proxies: Proxies::default(), connect_timeout: Some(METADATA_TIMEOUT), ..Config::default() };
    let client = http::Client::new(&config).map_err(|it| unavailable(it.to_string()))?;
    // The request has no password, so its rejection does not count for the login.
    WAS_REJECTED.scope(Cell::new(false), exchange(&client, request)).await
}

/// The text of a file with credentials, without the line break after a token.
pub fn read_file(path: &str) -> Result<String, Error> {
    let bytes = spi::read_limited(path.as_ref(), MAX_CREDENTIALS_FILE).map_err(|error| {
        unavailable(format!("cannot read {path}: {error}; check the plugin's credentials"))
    })?;
    let text = types::document::decode_text(&bytes)
        .map_err(|it| unavailable(format!("cannot read {path}: {it}")))?;
    spi::credential::trimmed("", &text)
        .ok_or_else(|| unavailable(format!("{path} is empty; check the plugin's credentials")))
}

/// A file with credentials in JSON.
pub fn read_json(path: &str) -> Result<serde_json::Value, Error> {
    // The parser's own message could quote a secret.
    let invalid = |error: serde_json::Error| {
        unavailable(format!(
            "{path} is not valid JSON at line {}; check the plugin's credentials",
            error.line()
        ))
    };
    serde_json::from_str(&read_file(path)?).map_err(invalid)
}
