//! `infrakit kubeconfig`: issues credentials for a Kubernetes cluster.

use std::path::PathBuf;

use api::proto as pb;
use clap::Args;

use super::{client, duration};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct KubeconfigArgs {
    /// A group of the Kubernetes cluster: its control plane, or any of its worker groups
    #[arg(value_parser = super::changes::group_name)]
    group: String,
    /// How long the credentials are valid, at least 1m; at most 24h, or on a cluster as long as your login
    #[arg(long, value_name = "TIME", default_value = "8h")]
    expires: String,
    /// Write the kubeconfig to this file, readable only by you, instead of standard output
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(long, requires = "file")]
    force: bool,
}

pub(crate) async fn run(args: KubeconfigArgs, global: &Global) -> Result<u8, Failure> {
    let lifetime_seconds = duration(&args.expires)?.as_secs();
    if let Some(file) = args.file.as_ref().filter(|it| !args.force && it.symlink_metadata().is_ok()) {
        return Err(Failure::new(format!("{} already exists", file.display()))
            .remedy("choose another file, or pass --force to overwrite it")
            .exit(report::REFUSED));
    }
    let client = client(global).await?;
    let hosts = cluster_ops::login::endpoint::kubernetes_hosts(&client, &args.group).await?;
    let request = pb::CredentialsRequest {
        group: args.group,
        format: "kubeconfig".into(),
        lifetime_seconds,
        lasts_as_login: false,
        hosts,
    };
    let reply = client.call(async |c| c.flavors().credentials(request.clone()).await).await?;
    let Some(file) = args.file else { return output::raw(reply.text.as_bytes()).map(|()| 0) };
    spi::write_atomically(&file, &reply.text, 0o600)
        .map_err(|error| Failure::new(format!("cannot write {}", file.display())).cause(error.to_string()))?;
    let end = reply
        .expires_ms
        .map(|it| format!(", which is valid until {}", output::rfc3339(it)))
        .unwrap_or_default();
    output::done(global.output, &format!("wrote {}{end}", file.display())).map(|()| 0)
}
