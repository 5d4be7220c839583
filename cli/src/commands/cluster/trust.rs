//! `infrakit cluster trust`: stores SSH host keys that the user has verified.

use clap::Args;
use spi::ssh_keys::Fingerprint;

use super::source::Source;
use crate::commands::cluster_access::{home, host_keys};
use crate::commands::cluster_endpoint;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct TrustArgs {
    #[command(flatten)]
    source: Source,
    /// A machine's instance ID, and the fingerprint of its host key
    #[arg(required = true, value_name = "INSTANCE=FINGERPRINT", value_parser = read_key)]
    keys: Vec<(String, Fingerprint)>,
}

fn read_key(text: &str) -> Result<(String, Fingerprint), &'static str> {
    let read = || {
        let (instance, fingerprint) = text.rsplit_once('=').filter(|(instance, _)| !instance.is_empty())?;
        Some((instance.to_owned(), Fingerprint::parse(fingerprint)?))
    };
    read().ok_or("expected INSTANCE=SHA256:…, with the whole fingerprint that `ssh-keygen -l` prints")
}

pub(super) async fn run(args: TrustArgs, global: &Global) -> Result<(), Failure> {
    let file = args.source.read().await?;
    if file.blueprint.features().hosts {
        return Err(Failure::usage("the keys of these hosts are declared in the cluster's file")
            .remedy("change host_key in Provider.Hosts; nothing was changed"));
    }
    let directory = home::directory(&file.name)?;
    for (instance, key) in &args.keys {
        host_keys::confirm(&directory, instance, *key)?;
    }
    cluster_endpoint::renew_at_next_use(&file.name)?;
    output::done(global.output, &format!("stored the host keys in {}", directory.display()))
}
