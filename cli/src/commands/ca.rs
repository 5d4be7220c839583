//! `infrakit ca`: the certificate authority of the cluster.

use api::{Fingerprint, proto as pb};
use clap::Subcommand;
use serde_json::json;

use super::{client, request_id};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Subcommand)]
pub(crate) enum CaVerb {
    /// Show the active certificate authority (CA) and the progress of any rotation
    Show,
    /// Replace the cluster's certificate authority (CA)
    ///
    /// The managers first trust the new CA, then sign certificates with it, and finally stop trusting the old
    /// CA. The managers renew their own certificates automatically, without downtime. Existing tokens and
    /// logins stop working when the old CA is no longer trusted.
    Rotate,
}

pub(crate) async fn run(verb: CaVerb, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    if let CaVerb::Rotate = verb {
        let request = pb::RotateAuthorityRequest { request_id: request_id() };
        client.call(async |c| c.access().rotate_authority(request.clone()).await).await?;
    }
    let known = client.call(async |c| c.access().get_authority(pb::GetAuthorityRequest {}).await).await?;
    let rotation = match known.rotation.as_str() {
        "Announced" => "a new authority is trusted and will sign as soon as every manager has it",
        "Retiring" => "the previous authority is trusted until every manager has a new certificate",
        _ => "no rotation is in progress",
    };
    let value = json!({
        "fingerprint": known.fingerprint,
        "rotation": known.rotation,
        "trusted": known.trusted.iter().map(|it| Fingerprint::of(&it.clone().into()).to_string()).collect::<Vec<_>>(),
    });
    if !output::object(global.output, "Authority", value)? {
        output::line(&format!("authority {} is active; {rotation}", known.fingerprint))?;
    }
    Ok(0)
}
