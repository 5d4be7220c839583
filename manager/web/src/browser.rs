//! What browsers need: the session cookie, and protection from requests that other sites start.

use api::{Code, Error};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, header};

/// A page of another origin cannot send this header without a CORS preflight, which is never granted.
const CSRF_HEADER: &str = "x-infrakit-csrf";

/// The session cookie of one cluster.
pub(crate) struct Cookie(String);

impl Cookie {
    /// Browsers share cookies between the ports of a host, so the name includes the cluster.
    pub(crate) fn of(cluster: &str) -> Self {
        Self(format!("__Host-infrakit-{}", cluster.get(..8).unwrap_or(cluster)))
    }

    /// The cookie's value as an `Authorization` header.
    pub(crate) fn authorization(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
        let mut pairs = lines.flat_map(|it| it.split(';')).filter_map(|it| it.trim().split_once('='));
        let (_, value) = pairs.find(|(name, _)| *name == self.0)?;
        format!("Session {value}").try_into().ok()
    }

    /// A `Set-Cookie` header. A lifetime of 0 removes the cookie.
    pub(crate) fn set(&self, value: &str, lifetime_ms: u64) -> Option<HeaderValue> {
        let (name, seconds) = (&self.0, lifetime_ms / 1000);
        format!("{name}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Strict")
            .try_into()
            .ok()
    }
}

/// Refuses a request that a page of another origin has started. Browsers add cookies and client certificates to such requests.
pub(crate) fn check_origin(request: &Parts, uses_cookie: bool) -> Result<(), Error> {
    let text = |name: &str| request.headers.get(name).map(|it| it.to_str().unwrap_or("?"));
    let host = request.uri.authority().map(|it| it.as_str()).or(text("host")).unwrap_or_default();
    let is_own =
        |origin: &str| origin.strip_prefix("https://").is_some_and(|it| it.eq_ignore_ascii_case(host));
    if !text("origin").is_none_or(is_own)
        || !matches!(text("sec-fetch-site"), None | Some("same-origin" | "none"))
    {
        return Err(Error::new(Code::Forbidden, "requests from other web sites are not allowed")
            .remedy("if a proxy is in front of the manager, make it pass the Host header unchanged"));
    }
    if uses_cookie && request.method != Method::GET && text(CSRF_HEADER).is_none() {
        return Err(Error::new(
            Code::Forbidden,
            "a request with the session cookie needs the header X-Infrakit-CSRF",
        )
        .remedy("scripts should send a token in the header `Authorization: Bearer TOKEN` instead"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_managers_own_pages_and_programs_pass() {
        let passes = |headers: &[(&str, &str)], uses_cookie| {
            let request = http::Request::post("/v1/apply").header("host", "m1:7701");
            let request =
                headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            check_origin(&request.body(()).expect("a request").into_parts().0, uses_cookie).is_ok()
        };
        assert!(passes(&[], false));
        assert!(passes(&[("origin", "https://m1:7701"), (CSRF_HEADER, "1")], true));
        assert!(!passes(&[("origin", "https://m1:7701")], true));
        for origin in ["https://m1:7702", "http://m1:7701", "https://m1:7701.example", "null"] {
            assert!(!passes(&[("origin", origin), (CSRF_HEADER, "1")], false), "{origin}");
        }
        assert!(!passes(&[("sec-fetch-site", "same-site")], false));
    }
}
