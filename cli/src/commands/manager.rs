//! `infrakit manager`: runs a manager, and locks its data directory.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{Args, FromArgMatches, Subcommand, ValueEnum};
use manager::backup::Schedule;
use manager::keyfile;
use manager::{Adopt, Config, Profile as Timing, Start, Telemetry};
use model::command::Machine;
use model::{InstanceId, PluginName};

use super::served::{self, Served};
use super::token::TokenArg;
use super::{duration, matched, plugins_dir, start_logging, unlock_key, wrong};
use crate::global::Global;
use crate::output;
use crate::report::Failure;
use crate::systemd;

#[derive(Subcommand)]
pub(crate) enum ManagerVerb {
    /// Start a manager, in the foreground
    ///
    /// A restart uses the same command: --bootstrap and --join are ignored once the data directory
    /// belongs to a cluster.
    Start(Box<ManagerStart>),
    /// Lock the encryption key of a data directory: from its next start on, the manager needs the unlock key
    ///
    /// The unlock key is printed once and stored nowhere: without it the data are lost. A running manager is
    /// not affected. Locking again creates a new unlock key.
    Lock {
        /// Directory of its log and state
        #[arg(long)]
        data_dir: PathBuf,
        /// File with the current unlock key, if it is locked; `-` reads the standard input
        /// [or: $INFRAKIT_UNLOCK_KEY]
        #[arg(long, value_name = "FILE")]
        unlock_key_file: Option<PathBuf>,
    },
    /// Remove the lock of a data directory
    Unlock {
        /// Directory of its log and state
        #[arg(long)]
        data_dir: PathBuf,
        /// File with the unlock key; `-` reads the standard input [or: $INFRAKIT_UNLOCK_KEY]
        #[arg(long, value_name = "FILE")]
        unlock_key_file: Option<PathBuf>,
    },
}

#[derive(Args)]
pub(crate) struct ManagerStart {
    /// YAML file with these options as `OPTION: VALUE`; the command line takes precedence
    #[arg(long, value_name = "FILE", env = "INFRAKIT_CONFIG", hide_env_values = true)]
    #[allow(dead_code, reason = "`settings` reads it before the arguments are parsed")]
    pub(crate) config: Option<PathBuf>,
    /// The name of this manager, unique in the cluster
    #[arg(long)]
    pub(crate) name: String,
    /// Directory of its log and state
    #[arg(long)]
    pub(crate) data_dir: PathBuf,
    /// Address to listen on, for peers and clients
    #[arg(long, default_value = "127.0.0.1:7701")]
    pub(crate) listen: String,
    /// Address at which others reach it, if it is not --listen
    #[arg(long)]
    pub(crate) advertise: Option<String>,
    /// The id of the instance it runs on, which is never destroyed while this manager is a member
    #[arg(long, value_name = "ID", env = "INFRAKIT_INSTANCE", hide_env_values = true)]
    pub(crate) instance: Option<String>,
    /// The instance plugin of that instance, where several may have one with this id: NAME or NAME/TYPE
    #[arg(
        long,
        value_name = "PLUGIN",
        env = "INFRAKIT_INSTANCE_PLUGIN",
        hide_env_values = true,
        requires = "instance"
    )]
    pub(crate) instance_plugin: Option<String>,
    /// Bootstrap a new cluster
    #[arg(long, conflicts_with = "join")]
    pub(crate) bootstrap: bool,
    /// With --bootstrap: what to do with instances of another cluster that the plugins list
    ///
    /// ID, or a prefix of it, bootstraps that cluster again, if all its managers are permanently lost: its
    /// instances are adopted when their groups are committed. `none` ignores them.
    #[arg(long, value_name = "ID|none", requires = "bootstrap")]
    pub(crate) adopt: Option<String>,
    /// Join the cluster of these managers: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// Addresses of other managers: HOST:PORT[,HOST:PORT...]
    ///
    /// With --bootstrap they are asked first: if a cluster answers, none is bootstrapped. A member looks there, and at
    /// --join, for members that are not found where they were.
    #[arg(long, value_delimiter = ',')]
    pub(crate) peers: Vec<String>,
    #[command(flatten)]
    pub(crate) token: TokenArg,
    /// Election timing
    #[arg(long, value_enum, default_value_t = Profile::Default)]
    pub(crate) profile: Profile,
    /// File with the unlock key, if its data directory is locked; `-` reads the standard input
    /// [or: $INFRAKIT_UNLOCK_KEY]
    #[arg(long, value_name = "FILE")]
    pub(crate) unlock_key_file: Option<PathBuf>,
    /// Do not restart the machines of other managers while there is no leader
    ///
    /// By default, their instance plugin restarts stopped ones after 30 s without a leader
    /// (`infrakit/start-managers-after`), if it can. Set this before you stop a majority on purpose.
    #[arg(long, alias = "no-rescue")]
    pub(crate) no_restart_managers: bool,
    /// Do not serve the socket `group` in the plugin directory
    ///
    /// By it the tools of Docker's InfraKit find a manager. Whoever can open it may do everything: set this where others
    /// have the same user and directory, such as plugins in containers of their own.
    #[arg(long)]
    pub(crate) no_tools_socket: bool,
    /// Address of one HTTP port in front of all plugins, for the tools of Docker's InfraKit, such as 127.0.0.1:24864
    ///
    /// Every manager's leads to the plugins on the machine of the leader. At an address of this machine alone, all its users
    /// may do everything there. At any other it speaks TLS, with the certificates of the cluster, and takes admins only.
    #[arg(long, value_name = "HOST:PORT", env = "INFRAKIT_MUX_LISTEN", hide_env_values = true)]
    pub(crate) mux: Option<String>,
    /// Address for metrics and health endpoints (plain HTTP): /metrics, /healthz and /readyz
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) monitor: Option<String>,
    /// Directory for periodic backups, taken if something has changed; they are encrypted with backup.key in
    /// the same directory: keep a copy of the key elsewhere
    #[arg(long, value_name = "DIR")]
    pub(crate) backup_dir: Option<PathBuf>,
    /// Interval between backups
    #[arg(long, value_name = "TIME", default_value = "1h", requires = "backup_dir")]
    pub(crate) backup_every: String,
    /// Number of backups to keep
    #[arg(long, value_name = "N", default_value_t = 24, requires = "backup_dir",
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) backup_keep: u32,
    /// Built-in plugins to serve in this process, which saves the memory of another: KIND[:NAME][,KIND[:NAME]...]
    ///
    /// They start before the manager and stop after it. `infrakit plugin start --help` lists the kinds and their options.
    #[arg(long, value_name = "KIND[:NAME]", value_delimiter = ',')]
    pub(crate) plugin: Vec<String>,
    /// An option for every --plugin that supports it, as KEY=VALUE, or for one of them, as NAME.KEY=VALUE
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// Timeout of a plugin call, such as 15s
    #[arg(long, env = "INFRAKIT_CLIENT_TIMEOUT", hide_env_values = true, default_value = "15s")]
    pub(crate) plugin_timeout: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Profile {
    /// An election after 0.6 to 1.6 s without a heartbeat, by how punctual they were
    Default,
    /// 0.2 to 0.5 s, for disks that sync within 20 ms
    Fast,
    /// 5 to 13 s, for managers at different sites
    Wan,
}

pub(crate) async fn run(verb: ManagerVerb, global: &Global) -> Result<u8, Failure> {
    let start = match verb {
        ManagerVerb::Start(start) => start,
        ManagerVerb::Lock { data_dir, unlock_key_file } => {
            let unlock = unlock_key(unlock_key_file.as_deref())?;
            let unlocking = keyfile::lock(&data_dir, unlock.as_ref()).map_err(|error| cannot_lock(&error))?;
            if !output::object(
                global.output,
                "UnlockKey",
                serde_json::json!({ "unlockKey": unlocking.trim() }),
            )? {
                output::line(&unlocking)?;
            }
            return Ok(0);
        }
        ManagerVerb::Unlock { data_dir, unlock_key_file } => {
            let unlock = unlock_key(unlock_key_file.as_deref())?;
            keyfile::unlock(&data_dir, unlock.as_ref()).map_err(|error| cannot_lock(&error))?;
            output::done(global.output, &format!("{}: unlocked", data_dir.display()))?;
            return Ok(0);
        }
    };
    start_logging(global)?;
    let (plugins, options) = (start.plugin.clone(), start.set.clone());
    served::fit_a_manager(&plugins)?;
    served::choose_pages(&plugins);
    let config = configure(*start, global)?;
    let mut stopped = std::pin::pin!(spi::stop_signal());
    let served = tokio::select! {
        served = Served::start(&plugins, &options, &config.plugins_dir) => served?,
        () = &mut stopped => return Ok(0),
    };
    let ended = manage(config, stopped).await;
    served.stop().await;
    ended.map(|()| 0)
}

/// Runs a manager until it is told to stop. One that joins may wait for a minute: `before` ends that.
async fn manage(config: Config, before: impl Future<Output = ()>) -> Result<(), Failure> {
    let telemetry = Telemetry::start();
    let probe = Arc::new(OnceLock::new());
    let notifying = tokio::spawn(systemd::report(Arc::clone(&probe)));
    let running = tokio::select! {
        running = manager::start(config, stop()) => running.map_err(Failure::from)?,
        () = before => {
            tracing::info!("stopped before it was a member");
            return Ok(());
        }
    };
    tracing::info!("{}", running.describe());
    probe.get_or_init(|| running.probe());
    let finished = running.finished().await;
    notifying.abort();
    if let Some(telemetry) = telemetry {
        // It waits for its own thread.
        let _ = tokio::task::spawn_blocking(|| telemetry.stop()).await;
    }
    finished?;
    tracing::info!("stopped");
    Ok(())
}

fn cannot_lock(error: &std::io::Error) -> Failure {
    Failure::new("the key of the data directory cannot be used").cause(error.to_string()).remedy(
        "name the data directory of a manager, and give its unlock key if it is locked; nothing was changed",
    )
}

/// Waits for the stop signal, and notifies the service manager.
fn stop() -> impl Future<Output = ()> + Send + 'static {
    let stopped = spi::stop_signal();
    async {
        stopped.await;
        systemd::report_stopping();
    }
}

/// A host and a port, which may be written as a URL.
fn address(text: &str) -> Result<String, Failure> {
    let wrong = || Failure::usage(format!("`{text}` is not an address")).remedy("write HOST:PORT");
    // Whoever listens at port 0 gets a free one.
    let (whole, is_any) = match text.strip_suffix(":0") {
        Some(host) => (format!("{host}:1"), true),
        None => (text.to_owned(), false),
    };
    let parsed = api::Addresses::parse(&whole).map_err(|_| wrong())?;
    match parsed.iter().collect::<Vec<_>>()[..] {
        [one] if !one.contains('/') && is_any => Ok(format!("{}:0", one.trim_end_matches(":1"))),
        [one] if !one.contains('/') => Ok(one.to_owned()),
        _ => Err(wrong()),
    }
}

/// Reads every address, and finds out whether others can reach this manager.
fn check_addresses(start: &mut ManagerStart) -> Result<(), Failure> {
    // An empty variable says nothing.
    start.mux = start.mux.take().filter(|it| !it.is_empty());
    let told = start.join.iter_mut().chain(&mut start.peers);
    for text in told
        .chain(&mut start.advertise)
        .chain(&mut start.monitor)
        .chain(&mut start.mux)
        .chain([&mut start.listen])
    {
        *text = address(text)?;
    }
    let unspecified = start.listen.starts_with("0.0.0.0:") || start.listen.starts_with("[::]:");
    if unspecified && start.advertise.is_none() {
        return Err(Failure::usage(format!("other managers cannot connect to {}", start.listen))
            .remedy("give --advertise HOST:PORT"));
    }
    Ok(())
}

/// What `infrakit manager start` makes of these options.
pub(super) fn configured(words: &[&OsStr]) -> Result<Config, Failure> {
    let matches = matched(ManagerStart::augment_args, words)?;
    let (start, global) = (ManagerStart::from_arg_matches(&matches), Global::from_arg_matches(&matches));
    configure(start.map_err(|error| wrong(&error))?, &global.map_err(|error| wrong(&error))?)
}

fn configure(mut start: ManagerStart, global: &Global) -> Result<Config, Failure> {
    if start.name.trim().is_empty() {
        return Err(Failure::usage("--name is empty"));
    }
    check_addresses(&mut start)?;
    let plugin_deadline = duration(&start.plugin_timeout)?;
    if plugin_deadline > spi::Directory::DEADLINE || plugin_deadline.is_zero() {
        return Err(Failure::usage("--plugin-timeout must be more than 0 and at most 15s")
            .remedy("retries of lost calls rely on this limit"));
    }
    let backups = match start.backup_dir {
        None => None,
        Some(dir) => {
            let every = duration(&start.backup_every)?;
            if every < Duration::from_secs(1) {
                return Err(Failure::usage("--backup-every must be at least 1s"));
            }
            Some(Schedule { dir, every, keep: start.backup_keep as usize })
        }
    };
    let instance_plugin = start.instance_plugin.as_deref().map(PluginName::check).transpose();
    let instance_plugin =
        instance_plugin.map_err(|why| Failure::usage(format!("--instance-plugin: {why}")))?;
    let token = start.token.given();
    // The boot script of a group's managers serves the first one, too: see `bootstrap`.
    let bootstraps = start.bootstrap || token.as_ref().is_some_and(api::TokenFrom::is_for_the_first);
    Ok(Config {
        restart_managers: !start.no_restart_managers,
        serves_tools: !start.no_tools_socket,
        unlock: unlock_key(start.unlock_key_file.as_deref())?,
        monitor: start.monitor,
        mux: start.mux,
        backups,
        name: start.name,
        data_dir: start.data_dir,
        listen: start.listen,
        advertise: start.advertise,
        instance: start.instance.map(|id| Machine::new(InstanceId::new(id), instance_plugin)),
        plugins_dir: plugins_dir(global)?,
        plugin_deadline,
        profile: match start.profile {
            Profile::Default => Timing::Default,
            Profile::Fast => Timing::Fast,
            Profile::Wan => Timing::Wan,
        },
        peers: start.peers.into_iter().chain(start.join.iter().cloned()).collect(),
        start: match (bootstraps, start.join.is_empty()) {
            (true, _) => Start::Bootstrap {
                adopt: start.adopt.map(|cluster| match cluster.as_str() {
                    "none" => Adopt::Nobody,
                    _ => Adopt::Cluster(cluster),
                }),
            },
            (false, false) => Start::Join(start.join),
            (false, true) => Start::Restart,
        },
        token,
    })
}
