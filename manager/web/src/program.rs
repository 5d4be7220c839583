//! Serves the `infrakit` program and its digest to booting machines.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use api::{Code, Error};
use http::header;
use http::request::Parts;
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;
use tonic::body::Body;
use tower_http::services::ServeFile;

use crate::reply::{self, Refusal, Response};

pub(crate) const PATH: &str = "/v1/boot/program/";

/// Takes a boot token and an architecture, and returns the program's file.
pub(crate) type Finder = Box<dyn Fn(&str, &str) -> Result<PathBuf, Error> + Send + Sync>;

/// `name` is an architecture, followed by `.sha256` for the digest.
pub(crate) async fn serve(find: &Finder, name: &str, request: &Parts) -> Result<Response, Refusal> {
    let token =
        request.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok()?.strip_prefix("Bearer "));
    let digest_of = name.strip_suffix(".sha256");
    let path = find(token.unwrap_or_default(), digest_of.unwrap_or(name))?;
    let unreadable = |error: io::Error| {
        Error::new(Code::Internal, "the manager cannot read the program `infrakit` for new machines")
            .cause(error.to_string())
    };
    if digest_of.is_some() {
        return Ok(reply::with_bytes("text/plain", digest(path).await.map_err(unreadable)?));
    }
    let response = ServeFile::new(path).try_call(http::Request::from_parts(request.clone(), ())).await;
    Ok(response.map_err(unreadable)?.map(Body::new))
}

/// Each version of a file is read once, however many machines ask at the same time.
async fn digest(path: PathBuf) -> io::Result<String> {
    static KNOWN: Mutex<BTreeMap<(u64, i64, i64), String>> = Mutex::const_new(BTreeMap::new());
    let mut known = KNOWN.lock().await;
    let compute = move || {
        let mut file = std::fs::File::open(path)?;
        let version = file.metadata().map(|it| (it.ino(), it.ctime(), it.ctime_nsec()))?;
        if let Some(digest) = known.get(&version) {
            return Ok(digest.clone());
        }
        let mut hash = Sha256::new();
        let mut buffer = vec![0; 1 << 20];
        while let length @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..length]);
        }
        Ok(known.entry(version).or_insert(data_encoding::HEXLOWER.encode(&hash.finalize())).clone())
    };
    tokio::task::spawn_blocking(compute).await?
}
