//! A bucket, through the XML API that S3 and Google Cloud Storage have in common.

mod signer;
pub mod xml;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aws_session::Sessions;
use cloud::{Api, Reply, Request, paging, segment, unless_missing, with_timeout};
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use kit::http;
use serde_json::Value;
use spi::{Class, Error};
use tokio::io::AsyncReadExt;

pub use signer::Signer;

/// The least that the stores accept.
const PART_SIZE: u64 = 5 << 20;
pub const MAX_FILE_SIZE: u64 = 10_000 * PART_SIZE;
const REQUESTS_PER_SECOND: f64 = 100.0;
const MAX_ATTEMPTS: u32 = 5;
/// Enough for a network that carries 1 Mbit/s.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// S3 can take several minutes to join the parts.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(900);

pub struct Bucket {
    pub api: Api,
    pub name: String,
    /// The scheme of an object's address, such as `s3`.
    pub scheme: &'static str,
    /// The header with which a write fails if the object exists.
    pub only_new: (&'static str, &'static str),
}

impl Bucket {
    /// A bucket at AWS or at `endpoint`, with an access key's ID and secret.
    pub fn with_keys(
        name: &str,
        endpoint: Option<&str>,
        region: &str,
        [id, secret]: &[String; 2],
    ) -> Result<Self, String> {
        let endpoint =
            endpoint.map_or_else(|| Ok(signer::endpoint_of("s3", region)), cloud::settings::plain_url)?;
        let client =
            http::Client::new(&http::Config::for_api(http::Tls::default())).map_err(|it| it.to_string())?;
        let signer = Signer {
            sessions: Arc::new(Sessions::with_keys(region, id, secret, client.clone())),
            service: "s3",
        };
        let api = Api::new(client, Ok(endpoint), signer, &xml::DIALECT, REQUESTS_PER_SECOND);
        Ok(Self { api, name: name.to_owned(), scheme: "s3", only_new: ("if-none-match", "*") })
    }

    fn path(&self, key: &str) -> String {
        format!("/{}/{}", segment(&self.name), key.split('/').map(segment).collect::<Vec<_>>().join("/"))
    }

    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let first =
            Request::get(format!("/{}", segment(&self.name))).query("list-type", 2).query("prefix", prefix);
        paging::by_marker(|marker| async {
            let page = self.api.send(first.clone().optional_query("continuation-token", marker)).await?;
            let keys = xml::texts(&page, "ListBucketResult", "Key")
                .ok_or_else(|| first.unanswered("the reply is not a list of objects"))?;
            Ok((keys, xml::text(&page, "NextContinuationToken")))
        })
        .await
    }

    /// A JSON object that has the field `tags`.
    pub async fn read(&self, key: &str) -> Result<Option<Value>, Error> {
        self.api.item(Request::get(self.path(key)), "", "tags").await
    }

    pub async fn write(&self, key: &str, document: &Value, must_be_new: bool) -> Result<(), Error> {
        let request = Request::put(self.path(key)).json(document);
        self.api
            .send(if must_be_new { request.header(self.only_new.0, self.only_new.1) } else { request })
            .await
            .map(drop)
    }

    pub async fn delete(&self, key: &str) -> Result<(), Error> {
        unless_missing(self.api.send(Request::delete(self.path(key))).await).map(drop)
    }

    /// Reads an object in parts.
    pub fn download(&self, key: String) -> impl Stream<Item = Result<Vec<u8>, Error>> {
        stream::try_unfold((self.path(&key), 0, u64::MAX), move |(path, at, size)| async move {
            if at >= size {
                return Ok(None);
            }
            let request = Request::get(&path).header("range", format!("bytes={at}-{}", at + PART_SIZE - 1));
            let reply = self.send_with_retries(&request, PART_TIMEOUT).await?;
            let end = at + reply.bytes.len() as u64;
            // A reply without the header has the whole object.
            let size = reply
                .header("content-range")
                .rsplit('/')
                .next()
                .and_then(|it| it.parse().ok())
                .unwrap_or(end);
            Ok((end > at).then(|| (reply.bytes.into(), (path, end, size))))
        })
    }

    /// Removes the parts of unfinished uploads, of which up to a thousand are examined.
    pub async fn abort_uploads(&self, prefix: &str, selects: impl Fn(&str) -> bool) -> Result<(), Error> {
        let reply = self
            .api
            .send(Request::get(format!("/{}?uploads=", segment(&self.name))).query("prefix", prefix))
            .await?;
        let [keys, ids] = ["Key", "UploadId"].map(|it| xml::texts(&reply, "", it).unwrap_or_default());
        for (key, id) in keys.iter().zip(&ids).filter(|(key, _)| selects(key)) {
            self.api.send(Request::delete(self.path(key)).query("uploadId", id)).await?;
        }
        Ok(())
    }

    pub async fn upload(&self, key: &str, path: &Path) -> Result<(), Error> {
        let failed = |error| kit::state::failed(path, error);
        let chunks =
            stream::try_unfold(tokio::fs::File::open(path).await.map_err(failed)?, |mut file| async {
                let mut data = Vec::new();
                let length = (&mut file).take(PART_SIZE).read_to_end(&mut data).await?;
                Ok((length > 0).then_some((data, file)))
            });
        self.upload_stream(key, chunks.map_err(failed)).await
    }

    /// Uploads in parts. The object appears only when it is complete, and never after an error of the stream.
    pub async fn upload_stream(
        &self,
        key: &str,
        chunks: impl Stream<Item = Result<Vec<u8>, Error>>,
    ) -> Result<(), Error> {
        let begin =
            Request::post(self.path(key) + "?uploads=").header("content-type", "application/octet-stream");
        let other = begin.unanswered("the reply has no upload ID");
        let id = xml::text(&self.api.send(begin).await?, "UploadId").ok_or(other)?;
        let result = self.upload_parts(key, &id, chunks).await;
        if result.is_err() {
            // The parts are billed until they are removed, here or by a lifecycle rule of the bucket.
            let _ = self.api.send(Request::delete(self.path(key)).query("uploadId", &id)).await;
        }
        result
    }

    async fn upload_parts(
        &self,
        key: &str,
        id: &str,
        chunks: impl Stream<Item = Result<Vec<u8>, Error>>,
    ) -> Result<(), Error> {
        let (mut chunks, mut rest, mut parts) = (Box::pin(chunks.fuse()), Vec::new(), String::new());
        for number in 1.. {
            // A buffer that grows by doubling would need several times the size of a part.
            let mut data = Vec::with_capacity(PART_SIZE as usize);
            loop {
                // Some services require parts of equal size.
                let next = rest.split_off(rest.len().min(PART_SIZE as usize - data.len()));
                data.append(&mut std::mem::replace(&mut rest, next));
                if data.len() == PART_SIZE as usize {
                    break;
                }
                let Some(chunk) = chunks.try_next().await? else { break };
                rest = chunk;
            }
            if data.is_empty() {
                break;
            }
            let request = Request::put(self.path(key))
                .query("partNumber", number)
                .query("uploadId", id)
                .body("application/octet-stream", data);
            let reply = self.send_with_retries(&request, PART_TIMEOUT).await?;
            let tag = reply.header("etag").replace('&', "&amp;").replace('<', "&lt;");
            parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
        }
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let request = Request::post(self.path(key)).query("uploadId", id).body("application/xml", body);
        let reply = self.send_with_retries(&request, COMPLETION_TIMEOUT).await?;
        xml::texts(&reply, "CompleteMultipartUploadResult", "Key")
            .map(drop)
            .ok_or_else(|| request.unanswered("the object store could not complete the multipart upload"))
    }

    /// Repeating one request costs less than beginning the upload again.
    async fn send_with_retries(&self, request: &Request, timeout: Duration) -> Result<Reply, Error> {
        let mut attempts = 0;
        loop {
            let error = match with_timeout(timeout, self.api.send(request.clone())).await {
                Ok(reply) if request.method == http::Method::GET => return Ok(reply),
                // S3 can report a failure with the status 200.
                Ok(reply) => match xml::texts(&reply, "Error", "Message") {
                    Some(why) => request.unanswered(&kit::escape::line(&why.concat())),
                    None => return Ok(reply),
                },
                Err(error) => error,
            };
            attempts += 1;
            if attempts == MAX_ATTEMPTS || !matches!(error.class, Class::Unsure | Class::Unavailable) {
                return Err(error);
            }
        }
    }
}
