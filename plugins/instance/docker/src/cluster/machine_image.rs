//! Builds the image of a cluster's machines from a base image of Debian or Ubuntu.

use std::collections::HashMap;
use std::time::Duration;

use blueprint::wrong;
use bollard::query_parameters::BuildImageOptionsBuilder;
use data_encoding::HEXLOWER;
use futures_util::StreamExt;
use sha2::{Digest, Sha256};
use spi::Error;
use tokio::time::{Instant, timeout_at};

use super::host::Host;
use crate::archive::{self, File};
use crate::engine;

const CONTEXT: [File<'static>; 4] = [
    File { path: "Dockerfile", mode: 0o644, content: include_bytes!("image/Dockerfile") },
    File { path: "packages.sh", mode: 0o755, content: include_bytes!("image/packages.sh") },
    File { path: "configure.sh", mode: 0o755, content: include_bytes!("image/configure.sh") },
    File { path: "start.sh", mode: 0o755, content: include_bytes!("image/start.sh") },
];
/// Enough to download the base image and the packages over a slow link.
const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);
/// How many bytes of a failed build's output are shown.
const MAX_OUTPUT: usize = 1000;

/// The name does not depend on the recipe, because a new release must not replace machines.
pub(super) fn name(base: &str, orchestrator: &str) -> String {
    format!("infrakit-machine:{orchestrator}-{}", HEXLOWER.encode(&Sha256::digest(base)[..6]))
}

/// The engine's build cache makes a repeated call quick.
pub(super) async fn build(host: &Host, base: &str, orchestrator: &str) -> Result<(), Error> {
    let until = Instant::now() + BUILD_TIMEOUT;
    match host.docker.inspect_image(base, None::<bollard::query_parameters::InspectImageOptions>).await {
        Err(error) if engine::status(&error) == Some(404) => {
            host.pulls.ensure(&host.docker, base, until).await?
        }
        other => other.map(drop).map_err(engine::failed)?,
    }
    let mut arguments = HashMap::from([("BASE", base.to_owned()), ("ORCHESTRATOR", orchestrator.to_owned())]);
    for name in ["http_proxy", "https_proxy", "no_proxy"] {
        arguments.extend(std::env::var(name).ok().map(|it| (name, it)));
    }
    // The host's network also reaches a proxy or a resolver on loopback.
    let options = BuildImageOptionsBuilder::default()
        .dockerfile("Dockerfile")
        .t(&name(base, orchestrator))
        .buildargs(&arguments)
        .networkmode("host")
        .rm(true)
        .forcerm(true)
        .build();
    let context = bollard::body_full(archive::pack(&CONTEXT).into());
    let mut steps = std::pin::pin!(host.docker.build_image(options, None, Some(context)));
    let mut output = String::new();
    let why = loop {
        match timeout_at(until, steps.next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(Ok(step))) => output.extend(step.stream),
            Ok(Some(Err(error))) => break engine::message(&error),
            Err(_) => break format!("the build did not finish within {BUILD_TIMEOUT:?}"),
        }
    };
    let output = kit::process::tail(output.as_bytes(), MAX_OUTPUT);
    Err(wrong(
        "Image",
        format!("cannot build the machines' image from `{base}`: {why}"),
        format!(
            "use an image of Debian or Ubuntu whose apt sources are reachable. The output ended with:\n{output}"
        ),
    ))
}
