//! Serves Terraform states from the replicated state: to users through the gRPC API, and to Terraform's
//! `http` backend at the mux path `/state/NAME`.

use std::io::{Read, Write};

use api::proto::terraform_states_server::TerraformStates;
use api::{Code, Error, proto as pb};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http_body_util::Full;
use model::access::Secret;
use model::terraform::{LARGEST, Lock, StateName, Step, StoredState, Version};
use model::{Actor, Change, RequestId};
use tonic::body::Body;
use tonic::codegen::http::{self, StatusCode, header};
use tonic::{Request, Response};

use super::answers::is_done;
use super::{Answered, Service, principal};
use crate::auth::Principal;

/// What Terraform is told of a state that is not taken.
pub(super) const TOO_LARGE: &str = "a Terraform state can be at most 1 MiB after compression; split it into \
                                    several states; nothing was changed";

/// The largest description of a lock, in bytes. Terraform sends about 300.
const MAX_LOCK: usize = 4 << 10;

fn name(text: &str) -> Result<StateName, Error> {
    StateName::check(text).map_err(|why| {
        let what = why.replace("for a secret", "for a Terraform state");
        Error::new(Code::Invalid, what).remedy("nothing was changed")
    })
}

fn packed(content: &[u8]) -> std::io::Result<Secret> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::default());
    packer.write_all(content)?;
    packer.finish().map(Secret::new)
}

fn unpacked(kept: &Secret) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    let read = GzDecoder::new(kept.expose()).read_to_end(&mut content);
    read.map_err(|error| Error::new(Code::Internal, format!("a Terraform state cannot be read: {error}")))?;
    Ok(content)
}

/// A gzip stream ends with the size of its content.
fn unpacked_size(packed: &Secret) -> u32 {
    packed.expose().last_chunk().map_or(0, |it| u32::from_le_bytes(*it))
}

fn version(it: &Version) -> pb::TerraformStateVersion {
    let size = unpacked_size(&it.content).into();
    pb::TerraformStateVersion { index: it.index.0, written_ms: it.at.0, size }
}

fn lock(it: &Lock) -> pb::TerraformLock {
    pb::TerraformLock { id: it.id.clone(), locked_ms: it.at.0, about: it.about.clone() }
}

#[tonic::async_trait]
impl TerraformStates for Service {
    async fn list(&self, _: Request<pb::ListTerraformStatesRequest>) -> Answered<pb::TerraformStateList> {
        let state = self.read().await?.state;
        let states = state.terraform.iter().map(|(name, kept)| pb::TerraformState {
            name: name.as_str().to_owned(),
            versions: kept.versions.iter().map(version).collect(),
            lock: kept.lock.as_ref().map(lock),
        });
        Ok(Response::new(pb::TerraformStateList { states: states.collect() }))
    }

    async fn get(
        &self,
        request: Request<pb::GetTerraformStateRequest>,
    ) -> Answered<pb::TerraformStateContent> {
        let request = request.into_inner();
        let found = self.terraform_state(&name(&request.name)?, request.index).await?;
        let missing = || {
            Error::new(
                Code::NotFound,
                format!("there is no such version of the Terraform state `{}`", request.name),
            )
            .remedy("`infrakit tfstate ls` lists the states")
        };
        let found = found.ok_or_else(missing)?;
        super::queue::take_turn_if(unpacked_size(&found) as usize > super::queue::SMALL_REPLY).await?;
        let content = unpacked(&found)?;
        Ok(Response::new(pb::TerraformStateContent { content }))
    }

    async fn unlock(&self, request: Request<pb::UnlockTerraformStateRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        let request = request.into_inner();
        if request.id.len() > MAX_LOCK {
            return Err(Error::new(Code::Invalid, "a lock ID can be at most 4 KiB").into());
        }
        let (id, step) = (api::request_id(&request.request_id)?, Step::Unlock { id: request.id });
        self.has_terraform_state(id, &request.name).await?;
        self.propose(id, &by, Change::Terraform { name: name(&request.name)?, step }).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn remove(&self, request: Request<pb::RemoveTerraformStateRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        let request = request.into_inner();
        let (id, step) = (api::request_id(&request.request_id)?, Step::Remove { lock: None });
        self.has_terraform_state(id, &request.name).await?;
        self.propose(id, &by, Change::Terraform { name: name(&request.name)?, step }).await?;
        Ok(Response::new(pb::Done {}))
    }
}

fn is_json_object(body: &[u8]) -> bool {
    body.trim_ascii_start().starts_with(b"{")
        && serde_json::from_slice::<&serde_json::value::RawValue>(body).is_ok()
}

/// The id in what Terraform says of a lock.
fn id_in(body: &[u8]) -> Option<String> {
    let about: serde_json::Value = serde_json::from_slice(body).ok()?;
    about["ID"].as_str().filter(|it| !it.is_empty()).map(str::to_owned)
}

pub(super) fn said(status: StatusCode, text: impl Into<Bytes>) -> http::Response<Body> {
    let mut answer = http::Response::new(Body::new(Full::new(text.into())));
    *answer.status_mut() = status;
    answer.headers_mut().insert(header::CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
    answer
}

/// Refuses a lock, with the reason as the lock's id.
///
/// Of a 423 response, Terraform 1.11 prints only the id. The `Lock Info` that it prints below is its own request, not the
/// holder's lock, and the id in that block unlocks nothing.
pub(super) fn not_locked(why: &str) -> http::Response<Body> {
    said(StatusCode::LOCKED, serde_json::json!({"ID": why, "Info": why}).to_string())
}

impl Service {
    /// Whether there is such a state, or was when this request came first.
    async fn has_terraform_state(&self, id: RequestId, state: &str) -> Result<(), Error> {
        let now = self.read().await?.state;
        if is_done(&now, id)? || now.terraform.contains_key(&name(state)?) {
            return Ok(());
        }
        let what = format!("there is no Terraform state `{state}`");
        Err(Error::new(Code::NotFound, what)
            .remedy("`infrakit tfstate ls` lists the states; nothing was changed"))
    }

    /// A version of a state, or the newest.
    async fn terraform_state(&self, name: &StateName, index: u64) -> Result<Option<Secret>, Error> {
        let state = self.read().await?.state;
        let kept = state.terraform.get(name);
        let wanted = |it: &&Version| index == 0 || it.index.0 == index;
        Ok(kept.and_then(|it| it.versions.iter().rev().find(wanted)).map(|it| it.content.clone()))
    }

    /// Answers a request of Terraform's backend as the leader.
    pub(super) async fn answer_terraform(
        &self,
        head: &http::request::Parts,
        state: &str,
        body: &Bytes,
    ) -> Result<http::Response<Body>, Error> {
        let name = match name(state) {
            Ok(name) => name,
            Err(error) => return Ok(said(StatusCode::BAD_REQUEST, error.what)),
        };
        let by = head.extensions.get::<Principal>().map_or("anonymous", |it| &it.name);
        let query = head.uri.query().unwrap_or_default();
        let lock = form_urlencoded::parse(query.as_bytes())
            .find(|(key, _)| key == "ID")
            .map(|(_, id)| id.into_owned());
        if query.len() > MAX_LOCK {
            return Ok(said(
                StatusCode::URI_TOO_LONG,
                "lock information can be at most 4 KiB; nothing was changed",
            ));
        }
        let step = match head.method.as_str() {
            "GET" => {
                let found = self.terraform_state(&name, 0).await?;
                return match found {
                    Some(kept) => Ok(said(StatusCode::OK, unpacked(&kept)?)),
                    None => Ok(said(StatusCode::NOT_FOUND, "")),
                };
            }
            // One that Terraform cannot read would replace the last usable state.
            "POST" | "PUT" if !is_json_object(body) => {
                return Ok(said(
                    StatusCode::BAD_REQUEST,
                    "a state must be a JSON object; nothing was changed",
                ));
            }
            "POST" | "PUT" => match packed(body) {
                Ok(content) if content.expose().len() <= LARGEST => Step::Write { lock, content },
                _ => return Ok(said(StatusCode::PAYLOAD_TOO_LARGE, TOO_LARGE)),
            },
            "LOCK" | "UNLOCK" if body.len() > MAX_LOCK => {
                return Ok(said(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    "lock information can be at most 4 KiB; nothing was changed",
                ));
            }
            "DELETE" => Step::Remove { lock },
            "LOCK" | "UNLOCK" => match id_in(body) {
                Some(id) if head.method.as_str() == "UNLOCK" => Step::Unlock { id },
                Some(id) => Step::Lock { id, about: String::from_utf8_lossy(body).into_owned() },
                // As `terraform force-unlock` asks.
                None => {
                    let why =
                        "the lock ID is missing; use `infrakit tfstate unlock NAME ID`; nothing was changed";
                    return Ok(said(StatusCode::BAD_REQUEST, why));
                }
            },
            _ => return Ok(said(StatusCode::METHOD_NOT_ALLOWED, "")),
        };
        let change = Change::Terraform { name: name.clone(), step };
        match self.propose(RequestId(raft::unique()), &Actor(by.to_owned()), change).await {
            Ok(_) => Ok(said(StatusCode::OK, "")),
            Err(error) if error.code == Code::Conflict => {
                let about =
                    |kept: &std::sync::Arc<StoredState>| kept.lock.as_ref().map(|it| it.about.clone());
                let about = self.replica.published().state.terraform.get(&name).and_then(about);
                Ok(match (head.method.as_str(), about) {
                    (_, Some(about)) => said(StatusCode::LOCKED, about),
                    ("LOCK", None) => not_locked(&error.what),
                    (_, None) => said(StatusCode::CONFLICT, error.what),
                })
            }
            Err(error) if error.code == Code::Invalid => Ok(said(StatusCode::PAYLOAD_TOO_LARGE, error.what)),
            Err(error) => Err(error),
        }
    }
}

/// The state that a path of the mux is about.
pub(super) fn state_in(path: &str) -> Option<&str> {
    path.strip_prefix("/state/")
}
