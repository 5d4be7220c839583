//! `infrakit util`: helpers for scripts.

mod fileserver;
mod track;

use std::net::SocketAddr;

use clap::{Args, Subcommand};
use cluster_ops::bootstrap;
use cluster_ops::spec::declared::Declared;
use spi::Directory;
use spi::mux::Mux;
use tokio::net::TcpListener;

use crate::commands::changes::Named;
use crate::commands::{plugins_dir, start_logging};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum UtilVerb {
    /// Print a boot script that bootstraps a cluster on its first machine
    ///
    /// Use the script as cloud-init user data, or run it in a shell. It embeds the given spec files and runs
    /// `infrakit bootstrap` on them. The infrakit binary must be installed on the machine.
    Init(InitArgs),
    /// Poll instance plugins and publish an event when an instance appears or disappears
    ///
    /// Use this command if an instance plugin publishes no events of its own. The command keeps running as an
    /// event plugin, named `track` by default. Its event topics are `PLUGIN/found`, `PLUGIN/lost` and
    /// `PLUGIN/error`. Print the events with `infrakit local track tail`.
    Track(track::TrackArgs),
    /// Serve a directory over HTTP, for example to provide boot scripts and images
    ///
    /// There is no authentication: anyone who can reach the address can read the files. Symbolic links that
    /// point outside the directory are not followed.
    Fileserver(fileserver::FileserverArgs),
    /// Serve all local plugins through one HTTP proxy, for the tools of Docker's InfraKit
    ///
    /// The proxy listens on a loopback address only and has no authentication, so every local user has full
    /// access to the plugins. To reach a cluster's plugins from other machines, use `manager start --mux`.
    #[command(visible_alias = "proxy")]
    Mux {
        /// Address to listen on
        #[arg(short, long, value_name = "HOST:PORT", env = "INFRAKIT_MUX_LISTEN", hide_env_values = true,
            default_value = spi::mux::ADDRESS)]
        listen: String,
    },
}

#[derive(Args)]
pub(crate) struct InitArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// Replace the first machine with a newly provisioned one once all members are ready
    #[arg(long)]
    disposable_seed: bool,
    /// Instead of the bootstrap script, print the boot script of one member of this group, as Docker's
    /// InfraKit did
    #[arg(long, value_name = "GROUP", conflicts_with = "disposable_seed")]
    group_id: Option<String>,
    /// With --group-id: index of the member, starting at 0
    #[arg(long, value_name = "N", default_value_t = 0, requires = "group_id")]
    sequence: u32,
}

/// What providers take as user data at most: OpenStack 64 KiB, AWS 16 KiB, of which its script is a part.
const LARGEST: usize = 16 << 10;

pub(crate) async fn run(verb: UtilVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        UtilVerb::Init(args) => init(args, global).await,
        UtilVerb::Track(args) => track::run(args, global).await,
        UtilVerb::Fileserver(args) => fileserver::run(args, global).await,
        UtilVerb::Mux { listen } => mux(&listen, global).await,
    }
}

async fn mux(listen: &str, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    let cannot = |why: std::io::Error| {
        Failure::new(format!("cannot listen on {listen}"))
            .cause(why.to_string())
            .remedy("choose another address with --listen")
    };
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host(listen).await.map_err(cannot)?.collect();
    if !addresses.iter().all(|it| it.ip().is_loopback()) {
        return Err(Failure::usage(format!(
            "refusing to listen on {listen}, which is not a loopback address"
        ))
        .cause(
            "the proxy has no authentication, so anyone who can reach the address would have full \
                 access to the plugins",
        )
        .remedy(format!(
            "listen on {}, or start a manager with `--mux {listen}`, which requires client certificates",
            spi::mux::ADDRESS
        )));
    }
    let listener = TcpListener::bind(&addresses[..]).await.map_err(cannot)?;
    let plugins = Directory::new(plugins_dir(global)?);
    tracing::info!("serving the plugins in {} on {listen}", plugins.path().display());
    tokio::select! {
        () = Mux::new(plugins).serve(listener) => {}
        () = spi::stop_signal() => {}
    }
    Ok(0)
}

async fn init(args: InitArgs, global: &Global) -> Result<u8, Failure> {
    let texts = args.named.texts(&args.reading).await?;
    // What is wrong with them is found here, and not on the machine.
    let declared = Declared::in_texts(&texts, args.reading.version())?;
    if let Some(id) = &args.group_id {
        let group = declared.specs.iter().find(|it| it.id.as_str() == id);
        let group = group.ok_or_else(|| {
            Failure::new(format!("the files do not define group `{id}`")).exit(report::NOT_FOUND)
        })?;
        if group.template.makes_managers() {
            return Err(Failure::usage(format!(
                "the boot script of group `{id}` needs a join token from a running cluster"
            ))
            .remedy("omit --group-id to print the script for the cluster's first machine"));
        }
        return output::raw(
            bootstrap::init_of(group, args.sequence, global.plugins_dir.as_deref()).await?.as_bytes(),
        )
        .map(|()| 0);
    }
    let documents: Vec<String> =
        texts.iter().map(|(_, text)| String::from_utf8_lossy(text).into_owned()).collect();
    let script = bootstrap::user_data::script(&documents, args.disposable_seed);
    if script.len() > LARGEST {
        report::warn(&format!(
            "the script is {} bytes, but some providers limit user data to 16384 bytes; compress it with \
             gzip, which cloud-init supports",
            script.len()
        ));
    }
    output::raw(script.as_bytes())?;
    Ok(0)
}
