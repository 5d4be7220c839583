//! `infrakit bootstrap`.

use super::changes::Named;
use super::{duration, unlock_key};
use crate::files::Reading;
use crate::global::Global;
use crate::input::read_text;
use crate::output;
use crate::report::Failure;
use clap::Args;
use cluster_ops::bootstrap::{self, Options};
use model::secret::{LARGEST, SecretName};
use spi::SecretValues;
use std::path::{Path, PathBuf};
use std::time::Instant;

#[derive(Args)]
pub(crate) struct BootstrapArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// Which entry of the manager group's LogicalIDs this machine is [default: the entry that matches an IP
    /// address of this machine]
    #[arg(long, value_name = "ID")]
    logical_id: Option<String>,
    /// With BootService.Manager: this machine's instance ID [default: the instance with this machine's address
    /// and name]
    #[arg(long, value_name = "ID", conflicts_with = "outside")]
    instance: Option<String>,
    /// Addresses to check for an existing cluster (comma-separated)
    ///
    /// If a cluster responds at one of these addresses, no new cluster is created. By default, the command
    /// checks port 7701 on every IP address in the manager group's LogicalIDs.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    peers: Vec<String>,
    /// Replace this machine with a newly provisioned one once all members are ready
    #[arg(long)]
    disposable_seed: bool,
    /// Bootstrap from a machine that will not be part of the cluster
    ///
    /// A temporary manager runs on this machine until the group's managers have joined. The temporary manager
    /// then transfers leadership and leaves the cluster.
    #[arg(long, conflicts_with_all = ["logical_id", "disposable_seed"])]
    outside: bool,
    /// With --outside: address that the new managers use to reach this machine
    ///
    /// Defaults to port 7701 on the local IP address that has a route to the new managers.
    #[arg(long, value_name = "HOST:PORT", requires = "outside")]
    advertise: Option<String>,
    /// Directory for the bootstrap progress and the boot script's log
    #[arg(long, value_name = "DIR", default_value = "/var/lib/infrakit-bootstrap")]
    state_dir: PathBuf,
    /// Set a plugin option; applies to every built-in plugin that this command starts and that has the option
    #[arg(long = "set", value_name = "KEY=VALUE")]
    options: Vec<String>,
    /// Store the content of FILE as the secret NAME before the specs are applied; can be repeated
    ///
    /// Use this for secrets that the specs reference as `secret://NAME`, and for your own Kubernetes certificate
    /// authorities. A secret that the cluster already has is not changed.
    #[arg(long = "secret", value_name = "NAME=FILE")]
    secrets: Vec<String>,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "30m", value_name = "TIME")]
    timeout: String,
}

pub(crate) async fn run(args: BootstrapArgs, global: &Global) -> Result<u8, Failure> {
    let until = Instant::now() + duration(&args.timeout)?;
    let declared = args.named.read(&args.reading).await?;
    let options = Options {
        logical_id: args.logical_id,
        instance: args.instance,
        peers: args.peers,
        disposable_seed: args.disposable_seed,
        outside: args.outside,
        advertise: args.advertise,
        state_dir: args.state_dir,
        plugin_options: args.options,
        secrets: read_secrets(&args.secrets)?,
        host: global.host.clone(),
        plugins_dir: global.plugins_dir.clone(),
        unlock_key: unlock_key(None)?,
    };
    output::done(global.output, &Box::pin(bootstrap::run(&declared, options, until)).await?)?;
    Ok(0)
}

/// Reads the arguments of `--secret`.
fn read_secrets(arguments: &[String]) -> Result<SecretValues, Failure> {
    let mut values = SecretValues::new();
    for argument in arguments {
        let Some((name, file)) = argument.split_once('=') else {
            return Err(Failure::usage("--secret needs a name and a file").remedy("write --secret NAME=FILE"));
        };
        SecretName::check(name).map_err(|why| Failure::usage(format!("--secret: {why}")))?;
        let bytes = super::secret::without_line_ending(read_text(Path::new(file))?.into_bytes());
        let text = String::from_utf8(bytes).ok().filter(|it| (1..=LARGEST).contains(&it.len()));
        let text = text.ok_or_else(|| {
            Failure::usage(format!("--secret {name}: the file must have 1 to {LARGEST} bytes of UTF-8 text"))
        })?;
        if values.insert(name.to_owned(), text).is_some() {
            return Err(Failure::usage(format!("--secret {name} is given twice")));
        }
    }
    Ok(values)
}
