//! Calls the gRPC services of this manager with encoded messages.

use std::convert::Infallible;

use api::{Code, Error};
use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use http::{Extensions, HeaderMap, HeaderValue, header};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::{Status, Streaming};
use tower::util::BoxCloneSyncService;

/// The gRPC services, behind their authentication.
pub type Backend = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The services, with the credentials of one HTTP request.
#[derive(Clone)]
pub(crate) struct Upstream {
    pub(crate) backend: Backend,
    /// They identify the connection, including its client certificate.
    pub(crate) extensions: Extensions,
    pub(crate) authorization: Option<HeaderValue>,
}

impl Upstream {
    pub(crate) async fn open(&self, path: &'static str, message: Bytes) -> Result<Streaming<Bytes>, Status> {
        let headers = HeaderMap::from_iter(self.authorization.clone().map(|it| (header::AUTHORIZATION, it)));
        let request =
            tonic::Request::from_parts(MetadataMap::from_headers(headers), self.extensions.clone(), message);
        let mut client =
            tonic::client::Grpc::new(self.backend.clone()).max_decoding_message_size(api::LARGEST_MESSAGE);
        let Ok(()) = client.ready().await;
        Ok(client.server_streaming(request, PathAndQuery::from_static(path), Encoded).await?.into_inner())
    }

    pub(crate) async fn call(&self, path: &'static str, message: Bytes) -> Result<Bytes, Error> {
        let reply = self.open(path, message).await?.message().await?;
        reply.ok_or_else(|| Error::new(Code::Unavailable, "the manager's API call ended without a reply"))
    }
}

/// Passes messages through unchanged.
#[derive(Clone, Copy)]
struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
