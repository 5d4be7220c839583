//! One request to a provider, and its reply.

use kit::http::{self, Bytes, HeaderMap, Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use spi::{Class, Error};

use crate::deadline;

/// A page of 200 machines with the largest boot data is smaller.
const MAX_BODY: usize = 64 << 20;
/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Escapes a text for one segment of a path, or for one side of a query parameter.
pub fn segment(text: &str) -> String {
    match text {
        // A server would take these for directories.
        "." | ".." => text.replace('.', "%252E"),
        _ => utf8_percent_encode(text, RESERVED).to_string(),
    }
}

/// A request that is not yet authenticated. It has no `Debug`, because it may contain secrets.
#[derive(Clone)]
pub struct Request {
    /// The HTTP method.
    pub method: Method,
    /// A path below the API's endpoint, or a whole URL. It includes the query.
    pub target: String,
    /// Header names in lower case, with their values.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
    /// Whether the request may change something, so that its outcome is unknown if the reply is lost.
    pub(crate) changes: bool,
    /// What errors call the request, if its method and path say too little.
    name: Option<String>,
}

impl Request {
    fn new(method: Method, target: String) -> Self {
        let changes = method != Method::GET;
        Self { method, target, headers: Vec::new(), body: Bytes::new(), changes, name: None }
    }

    /// A GET request.
    pub fn get(target: impl Into<String>) -> Self {
        Self::new(Method::GET, target.into())
    }

    /// A POST request.
    pub fn post(target: impl Into<String>) -> Self {
        Self::new(Method::POST, target.into())
    }

    /// A PUT request.
    pub fn put(target: impl Into<String>) -> Self {
        Self::new(Method::PUT, target.into())
    }

    /// A PATCH request.
    pub fn patch(target: impl Into<String>) -> Self {
        Self::new(Method::PATCH, target.into())
    }

    /// A DELETE request.
    pub fn delete(target: impl Into<String>) -> Self {
        Self::new(Method::DELETE, target.into())
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn query(mut self, key: &str, value: impl ToString) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        let [key, value] = [key, &value.to_string()].map(|it| utf8_percent_encode(it, RESERVED).to_string());
        self.target = format!("{}{separator}{key}={value}", self.target);
        self
    }

    /// Adds a query parameter if it has a value.
    #[must_use]
    pub fn optional_query(self, key: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(key, value),
            None => self,
        }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_ascii_lowercase(), value.into()));
        self
    }

    /// Sets a body of this media type.
    #[must_use]
    pub fn body(self, media_type: &str, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }.header("content-type", media_type)
    }

    /// Sets a JSON body.
    #[must_use]
    pub fn json(self, body: &Value) -> Self {
        self.body("application/json", body.to_string())
    }

    /// Sets a URL-encoded form as the body.
    #[must_use]
    pub fn form(self, fields: &[(impl AsRef<str>, impl AsRef<str>)]) -> Self {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.body("application/x-www-form-urlencoded", body)
    }

    /// Marks a request that only reads, although its method is not GET.
    #[must_use]
    pub fn reading(self) -> Self {
        Self { changes: false, ..self }
    }

    /// Sets the name that errors use, for an API that has one URL for all operations.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: Some(name.to_owned()), ..self }
    }

    /// The request in an error message. The query is left out, because it can contain boot data.
    pub(crate) fn what(&self) -> String {
        let path = self.target.split('?').next().unwrap_or_default();
        self.name.clone().unwrap_or_else(|| format!("{} {path}", self.method))
    }

    /// The error for a request that was sent but has no usable reply.
    pub fn unanswered(&self, why: &str) -> Error {
        let class = if self.changes { Class::Unsure } else { Class::Unavailable };
        Error::new(class, format!("{} failed: {why}", self.what()))
    }

    /// Sends the request once to `url`, and returns the reply whatever its status.
    pub(crate) async fn exchange(&self, client: &http::Client, url: &str) -> Result<Reply, Error> {
        let mut builder = http::Request::builder().method(self.method.clone()).uri(url);
        // Some servers refuse a change that has no length, and hyper omits a length of zero.
        if self.body.is_empty() && self.method != Method::GET {
            builder = builder.header("content-length", "0");
        }
        for (name, value) in &self.headers {
            if value.contains(['\r', '\n']) {
                return Err(Error::internal(format!(
                    "{} was not sent: the value for its header `{name}` has several lines; check the plugin's credentials",
                    self.what()
                )));
            }
            builder = builder.header(name, value);
        }
        let request = builder.body(self.body.clone()).map_err(|error| {
            Error::internal(format!("{} was not sent: {error}; check the plugin's options", self.what()))
        })?;
        match client.send(request, MAX_BODY, deadline::current()).await {
            Ok(response) => {
                let (head, bytes) = response.into_parts();
                let body = serde_json::from_slice(&bytes).unwrap_or_default();
                Ok(Reply { status: head.status, headers: head.headers, body, bytes })
            }
            Err(http::Error::Unanswered(why)) => Err(self.unanswered(&why)),
            Err(http::Error::NotSent(why)) => {
                let remedy = if why.contains("invalid peer certificate") {
                    "set the option `ca-file` to a PEM file with the server's certificate or its CA"
                } else {
                    "check the network and the option `endpoint`"
                };
                let message = format!("cannot connect to {}: {why}; {remedy}", origin(url));
                Err(Error::new(Class::Unavailable, message))
            }
        }
    }
}

/// The scheme, host and port of a URL.
pub(crate) fn origin(url: &str) -> &str {
    let start = url.find("://").map_or(0, |at| at + 3);
    &url[..url[start..].find(['/', '?', '#']).map_or(url.len(), |at| start + at)]
}

/// A provider's reply.
pub struct Reply {
    /// The HTTP status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body as JSON, or null if it is not JSON.
    pub body: Value,
    /// The body as it arrived.
    pub bytes: Bytes,
}

impl Reply {
    /// The value of a header, or an empty text.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default()
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}
