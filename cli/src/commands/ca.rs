//! `infrakit ca`: the certificate authority of the cluster.

use std::ops::ControlFlow;

use api::{Fingerprint, proto as pb};
use clap::Subcommand;
use serde_json::json;

use super::changes::{Deadline, Wait};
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
    Rotate(Wait),
}

pub(crate) async fn run(verb: CaVerb, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let read =
        async || client.call(async |c| c.access().get_authority(pb::GetAuthorityRequest {}).await).await;
    if let CaVerb::Rotate(wait) = verb {
        let (timeout, request) = (wait.timeout()?, pb::RotateAuthorityRequest { request_id: request_id() });
        client.call(async |c| c.access().rotate_authority(request.clone()).await).await?;
        let check = async || {
            let remedy = "the CA rotation continues, and invalidates every remote login; run `infrakit ca show` on a manager";
            let known = read().await.map_err(|it| Failure::from(it).remedy(remedy))?;
            Ok(progress(&known).map_or(ControlFlow::Break(()), |it| ControlFlow::Continue(it.to_owned())))
        };
        if let Some(timeout) = timeout {
            Deadline::from(timeout).poll("the rotation", "ca show", check).await?;
        }
    }
    let known = read().await?;
    let rotation = progress(&known).unwrap_or("no rotation is in progress");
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

fn progress(authority: &pb::Authority) -> Option<&'static str> {
    match authority.rotation.as_str() {
        "Announced" => Some("a new authority is trusted and will sign as soon as every manager has it"),
        "Retiring" => Some("the previous authority is trusted until every manager has a new certificate"),
        _ => None,
    }
}
