//! Requests as they arrive: how large they may be, how long they may take, and how much memory they have together.

use std::error::Error as StdError;
use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use serde_json::value::RawValue;
use tokio::sync::Semaphore;

use crate::error::Error;
use crate::rpc::Failure;

/// The largest request. That is the whole tree of a cluster's variables: whoever changes one of them by `Updatable.Commit`
/// sends all. One of more than this could not be stored at once either, since an entry of the log has at most 14 MiB.
pub(crate) const LARGEST: usize = 16 << 20;

/// How long a request may take to arrive: no client waits longer for its reply.
const ARRIVES_WITHIN: Duration = Duration::from_secs(15);

/// There is always room for a request of this size: nearly all are smaller.
const SMALL: usize = 64 << 10;
/// The memory of all others that are arriving, in pieces of [`SMALL`]: eight of the largest, or hundreds with boot scripts.
static ROOM: Semaphore = Semaphore::const_new((128 << 20) / SMALL);

/// Why a request was not read, with the status that says so. Nothing was done.
pub(crate) struct Refused {
    status: StatusCode,
    error: Error,
}

/// The whole body of a request.
pub(crate) async fn whole<B>(body: B) -> Result<Bytes, Refused>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>>,
{
    tokio::time::timeout(ARRIVES_WITHIN, read(body)).await.unwrap_or_else(|_| {
        let why = format!("rpc: the request did not arrive within {ARRIVES_WITHIN:?}");
        Err(Refused { status: StatusCode::REQUEST_TIMEOUT, error: Error::internal(why) })
    })
}

async fn read<B>(body: B) -> Result<Bytes, Refused>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>>,
{
    let mut body = pin!(body);
    let too_large = || {
        let why = format!("rpc: the request is larger than {LARGEST} bytes");
        Refused { status: StatusCode::PAYLOAD_TOO_LARGE, error: Error::invalid(why) }
    };
    let said = body.size_hint();
    if said.lower() > LARGEST as u64 {
        return Err(too_large());
    }
    let most = said.upper().map_or(LARGEST, |upper| LARGEST.min(upper as usize));
    let (mut whole, mut room) = (BytesMut::new(), None);
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            let cause: Box<dyn StdError + Send + Sync> = error.into();
            let why = format!("rpc: incomplete request: {cause}");
            Refused { status: StatusCode::BAD_REQUEST, error: Error::invalid(why) }
        })?;
        let Ok(data) = frame.into_data() else { continue };
        if whole.len() + data.len() > LARGEST {
            return Err(too_large());
        }
        if room.is_none() && whole.len() + data.len() > SMALL {
            // All of it at once: of two that have half of what they need, neither would arrive.
            let pieces = most.div_ceil(SMALL) as u32;
            room = Some(ROOM.acquire_many(pieces).await.expect("it is never closed"));
        }
        whole.extend_from_slice(&data);
    }
    Ok(whole.freeze())
}

impl Refused {
    /// Why a request cannot be answered. `status` is for whoever looks at it: clients of the protocol read the error.
    pub(crate) fn new(status: StatusCode, error: Error) -> Self {
        Self { status, error }
    }

    pub(crate) fn response(self) -> Response<Full<Bytes>> {
        let failure = Failure { jsonrpc: "2.0", error: self.error.into(), id: RawValue::NULL };
        let text = serde_json::to_string(&failure).expect("raw values and strings always serialize");
        let mut response = Response::new(Full::from(text + "\n"));
        *response.status_mut() = self.status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }
}
