//! How a call is written and its reply is read, in each form that plugins ever had. To the rest of the
//! client every reply is one of JSON-RPC 2.0.

mod answer;
mod rest;

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use serde::Serialize;

pub(crate) use answer::Answer;

use crate::call::Call;
use crate::fence;
use crate::transport::{Failure, Transport};

/// The form of calls and replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Form {
    /// JSON-RPC 2.0 over HTTP.
    #[default]
    Current,
    /// The same for plugins in C: a connection is for one call, and an unknown method is not answered.
    Once,
    /// JSON-RPC 1.0 over HTTP: the parameters are a list, and an error is a text.
    Listed,
    /// JSON-RPC 1.0 on the socket itself.
    Socket,
    /// HTTP with a path for each method, and bare values.
    Rest,
}

impl Form {
    /// Whether a plugin that is called in this form may also understand the other.
    pub(crate) fn is_like(self, other: Form) -> bool {
        let is_today = |form| matches!(form, Form::Current | Form::Once);
        self == other || is_today(self) && is_today(other)
    }

    /// Calls a method in this form.
    pub(crate) async fn ask<P: Serialize>(
        self,
        transport: &Transport,
        method: &str,
        params: &P,
        call: &Call,
        deadline: Duration,
    ) -> Result<Answer, Failure> {
        match self {
            // It would not answer, and nobody could say whether it was done.
            Form::Once if method == "Instance.Label" => Ok(answer::unknown(method)),
            Form::Current | Form::Once => {
                let body = written(Some("2.0"), method, params)?;
                let mut request = post(transport.target().clone(), body, call)?;
                if self == Form::Once {
                    request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                let (status, body) = transport.exchange(request, deadline).await?;
                Ok(answer::of_today(status, body))
            }
            Form::Listed => {
                let request = post(transport.target().clone(), written(None, method, &[params])?, call)?;
                let (status, body) = transport.exchange(request, deadline).await?;
                Ok(answer::of_first_version(body, status == StatusCode::NOT_FOUND))
            }
            Form::Socket => {
                let reply = transport.line(written(None, method, &[params])?, deadline).await?;
                Ok(answer::of_first_version(reply, false))
            }
            Form::Rest => {
                let params = serde_json::value::to_raw_value(params).map_err(not_written)?;
                let Some((path, body)) = rest::request(method, &params) else {
                    return Ok(answer::unknown(method));
                };
                let Some(path) = path else { return Ok(Answer { body: body.into(), is_foreign: false }) };
                let request = post(at(transport.target(), &path)?, body.into(), call)?;
                let (status, body) = transport.exchange(request, deadline).await?;
                Ok(rest::answer(method, status, &body))
            }
        }
    }
}

/// Calls a method in the current form, and gives the pieces of the reply to `each`, which may end that with a reason.
pub(crate) async fn stream<P: Serialize>(
    transport: &Transport,
    method: &str,
    params: &P,
    deadline: Duration,
    each: impl FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), Failure> {
    let request = post(transport.target().clone(), written(Some("2.0"), method, params)?, &Call::default())?;
    transport.stream(request, deadline, each).await.map(drop)
}

#[derive(Serialize)]
struct Outgoing<'a, P: Serialize> {
    #[serde(skip_serializing_if = "Option::is_none")]
    jsonrpc: Option<&'static str>,
    method: &'a str,
    params: &'a P,
    id: u64,
}

/// The body of a call. Without a version, a server of JSON-RPC 2.0 refuses it.
fn written<P: Serialize>(
    jsonrpc: Option<&'static str>,
    method: &str,
    params: &P,
) -> Result<Vec<u8>, Failure> {
    // Plugins of the C SDK name instances by this id, so it must not repeat.
    let id = rand::random::<u64>() >> 1;
    serde_json::to_vec(&Outgoing { jsonrpc, method, params, id }).map_err(not_written)
}

pub(crate) fn not_written(error: impl std::fmt::Display) -> Failure {
    Failure::Broken(format!("cannot serialize the request: {error}"))
}

fn post(target: Uri, body: Vec<u8>, call: &Call) -> Result<Request<Full<Bytes>>, Failure> {
    let request = Request::post(target).header(CONTENT_TYPE, "application/json").body(Full::from(body));
    let mut request = request.map_err(not_written)?;
    fence::write(call, request.headers_mut());
    Ok(request)
}

/// Another path of the same server.
fn at(target: &Uri, path: &str) -> Result<Uri, Failure> {
    let authority = target.authority().map_or("h", |authority| authority.as_str());
    format!("http://{authority}{path}").parse().map_err(not_written)
}
