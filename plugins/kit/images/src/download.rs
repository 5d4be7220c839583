//! Image files on a web server.

use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::client::legacy;
use kit::http::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, LAST_MODIFIED, LOCATION, RANGE, USER_AGENT};
use kit::http::{Bytes, Config, Connector, Request, Response, StatusCode, Tls, Uri};
use spi::Scripts;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::source::{Defect, Stamp};

/// Release pages and object stores redirect once or twice.
const MAX_REDIRECTS: usize = 5;
/// For the headers of a response. A plugin call must end within 15 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// A download may take any time as long as data keeps arriving.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Downloader {
    /// Created on first use, because that reads the system's certificates.
    client: OnceCell<legacy::Client<Connector, Empty<Bytes>>>,
    pub(crate) allowed: Scripts,
}

impl Downloader {
    pub(crate) fn new(allowed: Scripts) -> Self {
        Self { client: OnceCell::new(), allowed }
    }

    /// Requests one byte, because a pre-signed URL does not allow `HEAD`.
    pub(crate) async fn stamp(&self, url: &Uri) -> Result<Stamp, Defect> {
        let response = self.get(url, Some("bytes=0-0")).await?;
        let header = |name| response.headers().get(name).and_then(|it| it.to_str().ok());
        let (tag, modified) = (header(ETAG), header(LAST_MODIFIED));
        let size = header(CONTENT_RANGE).or(header(CONTENT_LENGTH));
        let version = tag.or(modified).map(|_| format!("{:?}", (tag, modified, size)));
        Ok(Stamp { version, age: Duration::ZERO })
    }

    pub(crate) async fn open(&self, url: &Uri) -> Result<Incoming, Defect> {
        Ok(self.get(url, None).await?.into_body())
    }

    async fn get(&self, url: &Uri, range: Option<&str>) -> Result<Response<Incoming>, Defect> {
        let late = |_| Defect::Unreachable(format!("no response within {RESPONSE_TIMEOUT:?}"));
        let response = timeout(RESPONSE_TIMEOUT, self.follow(url.clone(), range)).await.map_err(late)??;
        let why = format!("the server answered {}", response.status());
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::PARTIAL_CONTENT if range.is_some() => Ok(response),
            StatusCode::RANGE_NOT_SATISFIABLE => Err(Defect::Empty),
            StatusCode::NOT_FOUND | StatusCode::GONE => Err(Defect::Missing(format!(": {why}"))),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(Defect::Unreadable(why)),
            _ => Err(Defect::Unreachable(why)),
        }
    }

    async fn follow(&self, mut url: Uri, range: Option<&str>) -> Result<Response<Incoming>, Defect> {
        let create = async || Config { pools: false, ..Config::for_api(Tls::default()) }.streaming();
        let client = self.client.get_or_try_init(create).await.map_err(|error| unreachable(&error))?;
        for _ in 0..=MAX_REDIRECTS {
            if !self.allowed.allows(&url.to_string()) {
                return Err(Defect::NotAllowed);
            }
            let mut request =
                Request::get(url.clone()).header(USER_AGENT, concat!("infrakit/", env!("CARGO_PKG_VERSION")));
            if let Some(range) = range {
                request = request.header(RANGE, range);
            }
            let request = request.body(Empty::new()).map_err(|error| unreachable(&error))?;
            let response = client.request(request).await.map_err(|error| unreachable(&error))?;
            let target = response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
            let Some(target) = target else { return Ok(response) };
            url = target.to_str().ok().and_then(|it| redirected(&url, it)).ok_or_else(|| {
                Defect::Unreachable(
                    "the server redirects to an invalid URL, or from HTTPS to HTTP".to_owned(),
                )
            })?;
        }
        Err(Defect::Unreachable(format!("the server redirects more than {MAX_REDIRECTS} times")))
    }
}

/// The next part of a body, or `None` at its end. A body that is shorter than its `Content-Length` is an error.
pub(crate) async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, Defect> {
    let stalled = |_| Defect::Unreachable(format!("no data arrived for {STALL_TIMEOUT:?}"));
    let frame = timeout(STALL_TIMEOUT, body.frame()).await.map_err(stalled)?;
    let frame = frame.transpose().map_err(|error| unreachable(&error))?;
    Ok(frame.map(|it| it.into_data().unwrap_or_default()))
}

fn redirected(from: &Uri, target: &str) -> Option<Uri> {
    let (scheme, authority) = (from.scheme_str()?, from.authority()?);
    let target = if target.starts_with("http://") || target.starts_with("https://") {
        target.to_owned()
    } else if target.starts_with("//") {
        format!("{scheme}:{target}")
    } else if target.starts_with('/') {
        format!("{scheme}://{authority}{target}")
    } else {
        format!("{scheme}://{authority}{}/{target}", from.path().rsplit_once('/')?.0)
    };
    target.parse().ok().filter(|to: &Uri| scheme == "http" || to.scheme_str() == Some("https"))
}

/// Only the innermost error of hyper says what went wrong.
fn unreachable(mut error: &dyn std::error::Error) -> Defect {
    while let Some(cause) = error.source() {
        error = cause;
    }
    Defect::Unreachable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_resolved_against_its_url_and_never_drops_tls() {
        let from = Uri::from_static("https://a.test/images/latest?signature=1");
        for (target, expected) in [
            ("https://b.test/os", Some("https://b.test/os")),
            ("//b.test/os", Some("https://b.test/os")),
            ("/v2/os", Some("https://a.test/v2/os")),
            ("v2/os?x=1", Some("https://a.test/images/v2/os?x=1")),
            ("http://a.test/os", None),
        ] {
            assert_eq!(redirected(&from, target).map(|it| it.to_string()).as_deref(), expected);
        }
    }
}
