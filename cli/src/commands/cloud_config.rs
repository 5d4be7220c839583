//! `infrakit login --cluster-autoscaler`: the files with which Kubernetes' cluster-autoscaler reaches the managers.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use api::external_grpc::RESIZER;
use api::{Addresses, BadCertificate, JoinToken, tls, yaml};
use cluster_ops::managers::contexts::write_privately;
use cluster_ops::managers::token_login;
use serde_json::json;

use crate::output::rfc3339;
use crate::report::{self, Failure};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Longer than the 10 s for which a manager waits for a majority, so that the autoscaler learns the outcome of a resize.
const GRPC_TIMEOUT: &str = "15s";

/// Logs in, writes the files to `directory`, and returns a confirmation. The cloud-config refers to the files in `mount_path`.
pub(super) async fn write(
    managers: &Addresses,
    token: &JoinToken,
    name: &str,
    directory: &Path,
    mount_path: &Path,
) -> Result<String, Failure> {
    // A single-use token is spent by the login, so everything that can be checked is checked before.
    let address = managers.iter().next().unwrap_or_default();
    let host = tls::host_of(address).ok_or_else(|| {
        Failure::usage(format!("cluster-autoscaler cannot connect to `{address}`"))
            .remedy("give a manager's address as HOST:PORT")
    })?;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(|error| {
        Failure::new(format!("cannot create {}", directory.display())).cause(error.to_string())
    })?;
    let login = token_login::log_in(managers, token, name).await?;
    let credentials = login.credentials()?;
    let pem = credentials.to_pem_files();
    let mounted = |file: &str| mount_path.join(file).display().to_string();
    let config = yaml::write(&json!({
        "address": address,
        "cert": mounted("cert.pem"),
        "key": mounted("key.pem"),
        "cacert": mounted("ca.pem"),
        "grpc_timeout": GRPC_TIMEOUT,
    }));
    for (file, text) in [
        ("cert.pem", pem.certificate),
        ("key.pem", pem.key),
        ("ca.pem", pem.authorities),
        ("cloud-config.yaml", config),
    ] {
        write_privately(&directory.join(file), &text)?;
    }

    if login.role != RESIZER {
        report::warn(&format!(
            "this login has the role {}; give cluster-autoscaler a token from `infrakit token create --role {RESIZER}`",
            login.role
        ));
    }
    if managers.iter().count() > 1 {
        report::note(&format!(
            "cluster-autoscaler takes one address, so the cloud-config has only {address}"
        ));
    }
    let unusable = |error: BadCertificate| Failure::new(error.to_string());
    let connecting = tls::connect_to(address, host, tls::client(&credentials).map_err(unusable)?);
    if let Err(error) =
        tokio::time::timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|it| Err(it.into()))
    {
        report::warn(&format!(
            "cluster-autoscaler may be unable to connect to {address}: {error}; the `address` in cloud-config.yaml must \
             have the host that `infrakit manager ls` shows for the manager, or the host {}",
            tls::SERVER_NAME
        ));
    }
    let (_, until) = credentials.validity().map_err(unusable)?;
    Ok(format!(
        "logged in as {} until {}; wrote cloud-config.yaml, cert.pem, key.pem and ca.pem to {}",
        login.user,
        rfc3339(until.unsigned_abs() * 1000),
        directory.display()
    ))
}
