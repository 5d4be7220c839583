//! Sends changes to the managers.

use api::literals::{SECRET_PREFIX, masks_in};
use api::{Client, proto as pb};
use serde_json::Value;

use super::feature_level;
use super::validation::validated;

/// A new request ID. A request that is repeated with the same ID gets the first reply.
pub fn request_id() -> Vec<u8> {
    api::request_id_bytes(model::RequestId(rand::random()))
}

/// The part of a request that a manager before 0.5.0 would ignore, while it applies the rest.
fn newer_feature(request: &pb::ApplyObjectsRequest) -> Option<&'static str> {
    if request.if_plan.is_some() {
        Some("a saved plan")
    } else if request.prune {
        Some("--prune")
    } else if !request.takeovers.is_empty() {
        Some("imports and renames")
    } else {
        None
    }
}

async fn check_level(client: &Client, request: &pb::ApplyObjectsRequest) -> Result<(), api::Error> {
    match newer_feature(request) {
        Some(feature) => feature_level::require(client, feature).await,
        None => Ok(()),
    }
}

pub async fn plan(client: &Client, request: &pb::ApplyObjectsRequest) -> Result<pb::ObjectsPlan, api::Error> {
    check_level(client, request).await?;
    let call = async |c: api::Services| c.objects().plan(request.clone()).await;
    validated(async || client.call(&call).await).await
}

pub async fn apply(
    client: &Client,
    request: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsApplied, api::Error> {
    check_level(client, request).await?;
    let call = async |c: api::Services| c.objects().apply(request.clone()).await;
    validated(async || client.call(&call).await).await
}

/// `own` as the managers would show it, as far as that is needed to compare it with `stored`.
pub async fn comparable(client: &Client, own: Value, stored: &Value) -> Result<Value, api::Error> {
    let stored = stored.to_string();
    if masks_in(&stored).next().is_none() && !stored.contains(SECRET_PREFIX) {
        return Ok(own);
    }
    let request = pb::MaskRequest { json: own.to_string() };
    let reply = client.call(async |c| c.spec_files().mask(request.clone()).await).await?;
    Ok(serde_json::from_str(&reply.json).unwrap_or_default())
}

pub(crate) async fn set_secret(client: &Client, name: String, value: Vec<u8>) -> Result<(), api::Error> {
    let request = pb::SetSecretRequest { request_id: request_id(), name, value };
    client.call(async |services| services.secrets().set(request.clone()).await).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_0_4_0_would_misread_need_the_feature_level() {
        let plain = pb::ApplyObjectsRequest {
            objects: vec![pb::ObjectSpec::default()],
            apply_set: "prod".to_owned(),
            note: "why".to_owned(),
            allow_data_loss: true,
            ..pb::CommitRequest::default().into()
        };
        assert_eq!(newer_feature(&plain), None);
        for request in [
            pb::ApplyObjectsRequest { prune: true, ..plain.clone() },
            pb::ApplyObjectsRequest { takeovers: vec![pb::Takeover::default()], ..plain.clone() },
            api::PlanFile::default().into_request(Vec::new()),
        ] {
            assert!(newer_feature(&request).is_some(), "{request:?}");
        }
    }
}
