//! One request to an HTTP or HTTPS URL, for probes, scripts and files.

use std::sync::LazyLock;
use std::time::Duration;

use http_client::{Bytes, Client, Config, Proxies, Request, Tls, Uri};
use tokio::time::Instant;

/// Which servers are trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// Those with a certificate that the authorities of this machine vouch for. The proxies of the environment apply.
    System,
    /// All: a probe asks whether somebody answers at the address of an instance, for which seldom anybody
    /// issues a certificate. Nothing secret is sent, and no proxy is used, because it would answer for a dead instance.
    Anybody,
}

/// What is read of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The status, such as 200. Redirects are not followed.
    pub status: u16,
    /// The body; empty unless it was asked for.
    pub body: Vec<u8>,
}

/// Whether a text is a URL that [`get`] takes.
///
/// ```
/// assert!(spi::http::is_url("https://example.com/group.yaml"));
/// assert!(!spi::http::is_url("group.yaml"));
/// ```
pub fn is_url(text: &str) -> bool {
    let after = |scheme: &str| text.strip_prefix(scheme).is_some_and(|rest| !rest.is_empty());
    after("http://") || after("https://")
}

/// Sends a GET over a connection of its own and returns the status, with at most `most` bytes of the body; with
/// 0 the body is not waited for. A larger body, no response within `timeout`, and a response that is not HTTP/1
/// are errors.
pub async fn get(url: &str, trust: Trust, most: usize, timeout: Duration) -> Result<Response, String> {
    get_with(url, &[], trust, most, timeout).await
}

/// The same, with these headers beside the usual ones.
pub async fn get_with(
    url: &str,
    headers: &[(String, String)],
    trust: Trust,
    most: usize,
    timeout: Duration,
) -> Result<Response, String> {
    send("GET", url, headers, Vec::new(), trust, most, timeout).await
}

/// The same for any method, with a body.
pub async fn send(
    method: &str,
    url: &str,
    headers: &[(String, String)],
    body: Vec<u8>,
    trust: Trust,
    most: usize,
    timeout: Duration,
) -> Result<Response, String> {
    let exchange = exchange(method, url, headers, body, trust, most);
    tokio::time::timeout(timeout, exchange)
        .await
        .unwrap_or_else(|_| Err(format!("no response within {timeout:?}")))
        .map(|(response, _)| response)
}

/// Returns the response, and its `Location` header. The caller sets the deadline.
pub(crate) async fn exchange(
    method: &str,
    url: &str,
    headers: &[(String, String)],
    body: Vec<u8>,
    trust: Trust,
    most: usize,
) -> Result<(Response, Option<String>), String> {
    const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 3600);
    let uri: Uri = url.parse().map_err(|error| format!("not a URL: {error}"))?;
    if !is_url(url) || uri.host().is_none() {
        return Err("not an http:// or https:// URL".to_owned());
    }
    let usual =
        Request::builder().method(method).uri(uri).header("accept", "*/*").header("connection", "close");
    let request = headers
        .iter()
        .fold(usual, |request, (name, value)| request.header(name, value))
        .body(Bytes::from(body))
        .map_err(|error| error.to_string())?;
    let client = client(trust, url.starts_with("https://"));
    let response =
        client.send(request, most, Instant::now() + UNLIMITED).await.map_err(|it| it.to_string())?;
    let location = response.headers().get("location").and_then(|it| it.to_str().ok()).map(str::to_owned);
    Ok((Response { status: response.status().as_u16(), body: response.into_body().into() }, location))
}

/// These clients keep no connection, which would hide from a probe that the server no longer listens.
fn client(trust: Trust, uses_tls: bool) -> &'static Client {
    fn new(insecure: bool, proxies: Proxies) -> Client {
        let config = Config { tls: Tls { insecure, ..Tls::default() }, proxies, ..Config::default() };
        Client::new(&config).expect("it reads no file")
    }
    static VERIFYING: LazyLock<Client> = LazyLock::new(|| new(false, Proxies::from_env()));
    // Plain HTTP needs no authorities, and loading them takes time.
    static PLAIN: LazyLock<Client> = LazyLock::new(|| new(true, Proxies::from_env()));
    static PROBING: LazyLock<Client> = LazyLock::new(|| new(true, Proxies::default()));
    match trust {
        Trust::System if uses_tls => &VERIFYING,
        Trust::System => &PLAIN,
        Trust::Anybody => &PROBING,
    }
}
