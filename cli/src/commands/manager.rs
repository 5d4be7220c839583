//! `infrakit manager`: runs a manager, and locks its data directory.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{Args, FromArgMatches, Subcommand, ValueEnum};
use cluster_ops::managers::connect::manager_address;
use cluster_ops::plugins::served::{self, Served};
use manager::backup::Schedule;
use manager::{Adopt, CertificateFiles, Config, Https, Profile as Timing, Start, Telemetry, keyfile};
use model::command::Machine;
use model::{InstanceId, PluginName};

use super::token::TokenArg;
use super::{duration, matched, plugins_dir, start_logging, unlock_key, wrong};
use crate::global::Global;
use crate::report::Failure;
use crate::{output, systemd};

#[derive(Subcommand)]
pub(crate) enum ManagerVerb {
    #[command(flatten)]
    Membership(super::node::NodeVerb),
    /// Start a manager in the foreground
    ///
    /// For the first start, pass --bootstrap to create a cluster or --join to join one. You can restart the
    /// manager with the same command: once the data directory belongs to a cluster, the manager resumes its
    /// place in that cluster.
    Start(Box<ManagerStart>),
    /// Protect a data directory's encryption key with an unlock key
    ///
    /// A manager encrypts its data with a key that is stored in its data directory. This command encrypts
    /// that key with a new unlock key, which the manager then needs at every start. A running manager is not
    /// affected.
    ///
    /// The unlock key is printed once and is not stored. If you lose the unlock key, the data cannot be
    /// recovered. Running the command again generates a new unlock key.
    Lock {
        /// The manager's data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// File containing the current unlock key, if already locked; `-` for standard input [or:
        /// $INFRAKIT_UNLOCK_KEY]
        #[arg(long, value_name = "KEY_FILE")]
        unlock_key_file: Option<PathBuf>,
    },
    /// Undo `manager lock`, so that the manager starts without an unlock key
    Unlock {
        /// The manager's data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// File containing the unlock key; `-` for standard input [or: $INFRAKIT_UNLOCK_KEY]
        #[arg(long, value_name = "KEY_FILE")]
        unlock_key_file: Option<PathBuf>,
    },
}

#[derive(Args)]
pub(crate) struct ManagerStart {
    /// YAML file that sets these options as `OPTION: VALUE`; flags and environment variables take precedence
    #[arg(long, value_name = "FILE", env = "INFRAKIT_CONFIG", hide_env_values = true)]
    #[allow(dead_code, reason = "`settings` reads it before the arguments are parsed")]
    pub(crate) config: Option<PathBuf>,
    /// Validate the options and the configuration file, then exit without starting the manager
    #[arg(long)]
    pub(crate) check: bool,
    /// Name of this manager; must be unique in the cluster
    #[arg(long)]
    pub(crate) name: String,
    /// Directory for this manager's Raft log and state
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Address to listen on for other managers, clients and the dashboard
    #[arg(long, default_value = "127.0.0.1:7701", value_name = "HOST:PORT")]
    pub(crate) listen: String,
    /// Address that other managers and clients use to reach this manager [default: the --listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// ID of the instance that this manager runs on
    ///
    /// The instance is never destroyed while this manager belongs to the cluster.
    #[arg(long, value_name = "ID", env = "INFRAKIT_INSTANCE", hide_env_values = true)]
    pub(crate) instance: Option<String>,
    /// Instance plugin that manages the instance in --instance, as NAME or NAME/TYPE; needed if several
    /// plugins could use the same instance ID
    #[arg(
        long,
        value_name = "PLUGIN",
        env = "INFRAKIT_INSTANCE_PLUGIN",
        hide_env_values = true,
        requires = "instance"
    )]
    pub(crate) instance_plugin: Option<String>,
    /// Create a new cluster with this manager as its first manager
    #[arg(long, conflicts_with = "join")]
    pub(crate) bootstrap: bool,
    /// With --bootstrap: adopt or ignore existing instances that belong to another cluster
    ///
    /// --bootstrap fails if the plugins report instances that another cluster created. To leave those
    /// instances alone, pass `none`. To take them over because the other cluster has permanently lost all its
    /// managers, pass that cluster's ID (or a prefix of the ID). Each group then adopts its instances when
    /// you apply its spec.
    #[arg(long, value_name = "ID|none", requires = "bootstrap")]
    pub(crate) adopt: Option<String>,
    /// Join an existing cluster through these managers (comma-separated)
    ///
    /// Joining requires a token (--token or --token-file), unless both managers run on the same machine as
    /// the same user.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    pub(crate) join: Vec<String>,
    /// Addresses of other managers, used for discovery (comma-separated)
    ///
    /// With --bootstrap, these addresses are checked first, and no new cluster is created if a cluster
    /// responds at any of them. A running manager also tries these addresses, and those in --join, to find
    /// managers whose address has changed.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    pub(crate) peers: Vec<String>,
    #[command(flatten)]
    pub(crate) token: TokenArg,
    /// Raft heartbeat and election timeout profile
    #[arg(long, value_enum, default_value_t = Profile::Default)]
    pub(crate) profile: Profile,
    /// File containing the unlock key of a locked data directory; `-` for standard input [or:
    /// $INFRAKIT_UNLOCK_KEY]
    #[arg(long, value_name = "KEY_FILE")]
    pub(crate) unlock_key_file: Option<PathBuf>,
    /// Do not restart other managers' machines when the cluster has no leader
    ///
    /// By default, after 30 s without a leader (the setting `infrakit/start-managers-after`), stopped manager
    /// machines are started through their instance plugin, if the plugin supports it. Set this flag before
    /// you deliberately stop a majority of the managers.
    #[arg(long)]
    pub(crate) no_restart_managers: bool,
    /// Reconcile nothing while this manager is the leader
    ///
    /// The API still works, so you can pause, correct or remove an object that keeps the leader from running.
    /// Nothing is created, healed or deleted until a manager without this flag leads.
    #[arg(long)]
    pause_controllers: bool,
    /// Do not create the `group` socket in the plugin directory
    ///
    /// The tools of Docker's InfraKit use this socket to reach the manager. Any process that can open the
    /// socket has full access to the cluster. Set this flag if less trusted processes, such as plugins in
    /// their own containers, run as the same user and can access the plugin directory.
    #[arg(long)]
    pub(crate) no_tools_socket: bool,
    /// Address of an HTTP proxy to all plugins, for the tools of Docker's InfraKit (such as 127.0.0.1:24864)
    ///
    /// On every manager, the proxy forwards to the plugins on the leader's machine. On a loopback address the
    /// proxy has no authentication, so every local user has full access. On any other address the proxy
    /// requires TLS and an admin certificate issued by the cluster.
    #[arg(long, value_name = "HOST:PORT", env = "INFRAKIT_MUX_LISTEN", hide_env_values = true)]
    pub(crate) mux: Option<String>,
    /// Further DNS names or IP addresses for this manager's certificate, such as a load balancer's
    /// (comma-separated)
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub(crate) tls_name: Vec<String>,
    /// PEM certificate chain to present to browsers and other HTTP clients [default: the cluster's own]
    ///
    /// The files are read again when they change. Managers and gRPC clients always get the certificate that
    /// the cluster has issued.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Address to serve /metrics, /healthz and /readyz on, over plain HTTP
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) monitor: Option<String>,
    /// Directory for periodic backups
    ///
    /// A backup is taken only if the state has changed. Backups are encrypted with the cluster's backup key.
    /// Save a copy of that key with `infrakit backup --export-key KEY_FILE`.
    #[arg(long, value_name = "DIR")]
    pub(crate) backup_dir: Option<PathBuf>,
    /// Interval between periodic backups
    #[arg(long, value_name = "TIME", default_value = "1h", requires = "backup_dir")]
    pub(crate) backup_every: String,
    /// Number of periodic backups to keep
    #[arg(long, value_name = "N", default_value_t = 24, requires = "backup_dir",
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) backup_keep: u32,
    /// Built-in plugins to run inside the manager's process, to save memory (comma-separated)
    ///
    /// The plugins start before the manager and stop after it. `infrakit plugin kinds` lists the kinds
    /// and their options.
    #[arg(long, value_name = "KIND[:NAME]", value_delimiter = ',')]
    pub(crate) plugin: Vec<String>,
    /// Set an option of the plugins in --plugin: KEY=VALUE for every plugin that has the option, or
    /// NAME.KEY=VALUE for the plugin NAME only
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// Timeout for each plugin call; at most 15s
    #[arg(
        long,
        env = "INFRAKIT_CLIENT_TIMEOUT",
        hide_env_values = true,
        default_value = "15s",
        value_name = "TIME"
    )]
    pub(crate) plugin_timeout: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Profile {
    /// Election timeout of 0.6 to 1.6 s, adapted to how regularly heartbeats arrive
    Default,
    /// Election timeout of 0.2 to 0.5 s, for disks that sync within 20 ms
    Fast,
    /// Election timeout of 5 to 13 s, for managers at different sites
    Wan,
}

pub(crate) async fn run(verb: ManagerVerb, global: &Global) -> Result<u8, Failure> {
    let start = match verb {
        ManagerVerb::Membership(verb) => return super::interruptible(super::node::run(verb, global)).await,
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
    let (only_checks, is_paused) = (start.check, start.pause_controllers);
    let files = start.tls_cert.clone().zip(start.tls_key.clone());
    let https = Https {
        names: start.tls_name.clone(),
        certificate: files.map(|(chain, key)| CertificateFiles { chain, key }),
    };
    https.check().map_err(|error| Failure::from(error).exit(crate::report::USAGE))?;
    let config = configure(*start, global)?;
    if only_checks {
        served::check(&plugins, &options)?;
        check_files(&config)?;
        return output::done(global.output, "the configuration is valid").map(|()| 0);
    }
    let mut stopped = std::pin::pin!(spi::stop_signal());
    let served = tokio::select! {
        served = Served::start(&plugins, &options, &config.plugins_dir) => served?,
        () = &mut stopped => return Ok(0),
    };
    let ended = manage(config, https, is_paused, stopped).await;
    served.stop().await;
    ended.map(|()| 0)
}

/// Checks what the configuration says about files, without changing any. It is safe while the manager runs.
fn check_files(config: &Config) -> Result<(), Failure> {
    let backup_dir = config.backups.as_ref().map(|it| ("--backup-dir", &it.dir));
    for (option, dir) in [("--data-dir", &config.data_dir)].into_iter().chain(backup_dir) {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.clone());
        let existing = dir.ancestors().find(|it| it.exists()).unwrap_or(&dir);
        if !existing.is_dir() || rustix::fs::access(existing, rustix::fs::Access::WRITE_OK).is_err() {
            return Err(Failure::usage(format!(
                "{option}: {} is not a directory that this user can write to",
                existing.display()
            )));
        }
    }
    // A member ignores its token, whose file may have been removed since it joined.
    let is_new = std::fs::read_dir(&config.data_dir).map_or(true, |mut it| it.next().is_none());
    match (&config.start, &config.token) {
        (Start::Restart, _) if is_new => {
            Err(Failure::usage("the data directory is empty, so --bootstrap or --join is required"))
        }
        (Start::Join(_), Some(token)) if is_new => {
            token.read().map(drop).map_err(|why| Failure::usage("the join token cannot be used").cause(why))
        }
        _ => Ok(()),
    }
}

/// Runs a manager until it is told to stop. One that joins may wait for a minute: `before` ends that.
async fn manage(
    config: Config,
    https: Https,
    is_paused: bool,
    before: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let telemetry = Telemetry::start();
    let probe = Arc::new(OnceLock::new());
    let notifying = tokio::spawn(systemd::report(Arc::clone(&probe)));
    let start = async {
        match is_paused {
            true => manager::start_paused(config, https, stop()).await,
            false => manager::start_with(config, https, stop()).await,
        }
    };
    let running = tokio::select! {
        running = start => running.map_err(Failure::from)?,
        () = before => {
            tracing::info!("stopped before joining the cluster");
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
    Failure::new("cannot access the data directory's encryption key").cause(error.to_string()).remedy(
        "check that --data-dir is a manager's data directory, and pass --unlock-key-file if it is locked; \
         nothing was changed",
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
        *text = manager_address(text)?;
    }
    let unspecified = start.listen.starts_with("0.0.0.0:") || start.listen.starts_with("[::]:");
    if unspecified && start.advertise.is_none() {
        return Err(Failure::usage(format!(
            "other managers cannot connect to the wildcard address {}",
            start.listen
        ))
        .remedy("pass --advertise HOST:PORT with an address that they can reach"));
    }
    Ok(())
}

/// What `infrakit manager start` makes of these options.
pub(super) fn configured(words: &[&OsStr]) -> Result<Config, Failure> {
    let matches = matched(ManagerStart::augment_args, words)?;
    let (start, global) = (ManagerStart::from_arg_matches(&matches), Global::from_arg_matches(&matches));
    configure(start.map_err(|error| wrong(&error))?, &global.map_err(|error| wrong(&error))?)
}

fn of_option(name: &str) -> impl Fn(Failure) -> Failure {
    move |failure| Failure { what: format!("{name}: {}", failure.what), ..failure }
}

fn configure(mut start: ManagerStart, global: &Global) -> Result<Config, Failure> {
    if start.name.trim().is_empty() {
        return Err(Failure::usage("--name is empty"));
    }
    check_addresses(&mut start)?;
    let plugin_deadline = duration(&start.plugin_timeout).map_err(of_option("--plugin-timeout"))?;
    if plugin_deadline > spi::Directory::DEADLINE || plugin_deadline.is_zero() {
        return Err(Failure::usage("--plugin-timeout must be greater than 0 and at most 15s").remedy(
            "choose a value in that range; safe retries of timed-out calls depend on the 15s limit",
        ));
    }
    let unlock = unlock_key(start.unlock_key_file.as_deref())?;
    let backups = match start.backup_dir {
        None => None,
        Some(dir) => {
            let every = duration(&start.backup_every).map_err(of_option("--backup-every"))?;
            if every < Duration::from_secs(1) {
                return Err(Failure::usage("--backup-every must be at least 1s"));
            }
            let key_copy = unlock.is_none().then(|| start.data_dir.join(manager::backup::KEY_COPY));
            Some(Schedule { dir, every, keep: start.backup_keep as usize, key_copy })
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
        unlock,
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
        plugin_schemas: builtin::SCHEMAS,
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
