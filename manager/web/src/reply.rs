//! HTTP responses, and the status codes of errors.

use api::{Code, Error};
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use tonic::body::Body;

pub(crate) type Response = http::Response<Body>;

pub(crate) const JSON: &str = "application/json";

pub(crate) fn with_body(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    for (name, value) in [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn with_bytes(content_type: &'static str, bytes: impl Into<Bytes>) -> Response {
    with_body(content_type, Body::new(Full::new(bytes.into())))
}

/// The line break keeps a shell's prompt off the reply.
pub(crate) fn with_json(mut json: Vec<u8>) -> Response {
    json.push(b'\n');
    with_bytes(JSON, json)
}

/// An error with its HTTP status.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) error: Box<Error>,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error.code {
            Code::Invalid => StatusCode::BAD_REQUEST,
            Code::Forbidden => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Conflict | Code::Guarded => StatusCode::CONFLICT,
            Code::PluginRefused => StatusCode::UNPROCESSABLE_ENTITY,
            Code::PluginUnavailable => StatusCode::FAILED_DEPENDENCY,
            Code::Busy => StatusCode::TOO_MANY_REQUESTS,
            Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error)
    }
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, error: Error) -> Self {
        Self { status, error: Box::new(error) }
    }

    /// For a call that fails only if the credentials are not accepted.
    pub(crate) fn of_login(error: Error) -> Self {
        if error.code == Code::Forbidden { Self::new(StatusCode::UNAUTHORIZED, error) } else { error.into() }
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = with_json(error_json(&self.error).to_string().into());
        *response.status_mut() = self.status;
        let extra = match self.status {
            StatusCode::UNAUTHORIZED => Some((header::WWW_AUTHENTICATE, "Bearer")),
            StatusCode::TOO_MANY_REQUESTS => Some((header::RETRY_AFTER, "5")),
            StatusCode::SERVICE_UNAVAILABLE => Some((header::RETRY_AFTER, "1")),
            _ => None,
        };
        response.headers_mut().extend(extra.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

/// With the keys of the CLI's errors.
pub(crate) fn error_json(error: &Error) -> Value {
    json!({
        "code": format!("E{}", error.code.number()),
        "message": error.what,
        "cause": error.cause,
        "remedy": error.remedy,
    })
}
