//! The commands, one file for each noun, and what they share.

pub(crate) mod agent;
pub(crate) mod backup;
pub(crate) mod boot;
pub(crate) mod bootstrap;
pub(crate) mod ca;
pub(crate) mod changes;
mod cloud_config;
pub(crate) mod cluster;
mod cluster_backup;
pub(crate) mod context;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod flavor;
pub(crate) mod group;
pub(crate) mod init;
pub(crate) mod instance;
pub(crate) mod inventory;
pub(crate) mod kubeconfig;
pub(crate) mod login;
pub(crate) mod manager;
pub(crate) mod node;
pub(crate) mod objects;
pub(crate) mod operator;
pub(crate) mod outage;
pub(crate) mod playbook;
pub(crate) mod plugin;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod rollout;
pub(crate) mod schema;
#[cfg(feature = "screen")]
mod screen;
pub(crate) mod secret;
pub(crate) mod status;
pub(crate) mod template;
pub(crate) mod tfstate;
pub(crate) mod token;
pub(crate) mod ui;
pub(crate) mod up;
pub(crate) mod validate;
pub(crate) mod var;
pub(crate) mod watch;
pub(crate) mod whoami;
pub(crate) mod why;
mod workloads;

use std::ffi::OsStr;
use std::future::Future;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::Client;
use clap::{ArgMatches, Args};
use cluster_ops::managers::connect::{self, LOCAL};
use cluster_ops::managers::contexts;
use cluster_ops::plugins::local;
use model::access::Secret;
use model::{Millis, PluginName};
use spi::Directory;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::global::{Global, LogFormat, PluginsFlag};
use crate::input::read_text;
use crate::output;
use crate::report::{self, Failure};

pub(crate) use cluster_ops::console::confirm;
pub(crate) use cluster_ops::managers::requests::request_id;

/// How much later than others a part of a command may hear Ctrl-C.
const HEARD_WITHIN: Duration = Duration::from_millis(50);

/// Runs a command until it ends or Ctrl-C is pressed.
pub(crate) async fn interruptible(command: impl Future<Output = Result<u8, Failure>>) -> Result<u8, Failure> {
    let mut command = std::pin::pin!(command);
    tokio::select! {
        biased;
        result = &mut command => result,
        // A command that waits for Ctrl-C itself says what it means, and may hear it a moment later than this does: a
        // signal reaches its listeners one after the other.
        _ = tokio::signal::ctrl_c() => {
            tokio::time::timeout(HEARD_WITHIN, command).await.unwrap_or(Ok(report::INTERRUPTED))
        }
    }
}

/// Waits for what the managers do anyway. Ctrl-C ends the waiting, and says that the work goes on.
pub(crate) async fn watching<T>(
    group: &str,
    waiting: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        // It listens before anything is shown that somebody could interrupt.
        biased;
        _ = tokio::signal::ctrl_c() => Err(Failure::new(format!("stopped waiting for group `{group}`"))
            .cause("interrupted; the operation continues in the cluster")
            .remedy(format!("follow its progress with `infrakit watch {group}`"))
            .exit(report::INTERRUPTED)),
        result = waiting => result,
    }
}

/// Whether a command about plugins means those of the managers, and not those in this machine's plugin directory.
///
/// `--host` always means the managers. Scripts often export `INFRAKIT_HOST` and still call local plugins directly, so the variable and
/// the default context mean the managers only if this machine has no plugins.
pub(crate) fn means_cluster_plugins(global: &Global) -> bool {
    let is_named = named_host(global).is_some();
    match global.flag_for_plugins {
        Some(PluginsFlag::Directory) => false,
        Some(PluginsFlag::Host) if is_named => true,
        _ => {
            !has_local_plugins(global)
                && (!matches!(connect::chosen_host(global.host()), Ok(None))
                    || matches!(contexts::load(contexts::DEFAULT), Ok(Some(_))))
        }
    }
}

fn has_local_plugins(global: &Global) -> bool {
    plugins_dir(global).is_ok_and(|dir| Directory::new(dir).list().is_ok_and(|it| !it.is_empty()))
}

/// The host that the user has named or selected, unless that is this machine for certain.
pub(crate) fn other_host(global: &Global) -> Option<String> {
    let named = global.host.clone().filter(|it| !it.is_empty());
    named.or_else(|| contexts::selected().ok()?).filter(|it| it != LOCAL && !it.starts_with(['/', '.']))
}

/// What a command of this program would make of these words.
pub(crate) fn matched(
    of: fn(clap::Command) -> clap::Command,
    words: &[&OsStr],
) -> Result<ArgMatches, Failure> {
    let command = of(Global::augment_args(clap::Command::new("infrakit")));
    let words = std::iter::once(OsStr::new("infrakit")).chain(words.iter().copied());
    command.try_get_matches_from(words).map_err(|error| wrong(&error))
}

pub(crate) fn wrong(error: &clap::Error) -> Failure {
    Failure::usage(error.to_string().trim_start_matches("error: ").trim_end())
}

/// A plugin by its name.
pub(crate) fn plugin(global: &Global, name: &str) -> Result<(PluginName, spi::Client), Failure> {
    let name = PluginName::check(name).map_err(|why| Failure::usage(why.to_string()))?;
    let directory = Directory::new(plugins_dir(global)?);
    if matches!(global.flag_for_plugins, Some(PluginsFlag::Host)) && named_host(global).is_some() {
        static WARNED: std::sync::Once = std::sync::Once::new();
        WARNED.call_once(|| report::warn("--host is ignored: this command calls a plugin on this machine"));
    }
    let client = local::find(&directory, &name)?;
    Ok((name, client))
}

/// A plugin by its name, if it serves the interface.
pub(crate) async fn plugin_of_kind(
    global: &Global,
    name: &str,
    interface: &str,
) -> Result<(PluginName, spi::Client), Failure> {
    let (name, client) = plugin(global, name)?;
    local::require_interface(&name, &client, interface).await?;
    Ok((name, client))
}

/// The unlock key of a data directory: from this file, or from the environment.
pub(crate) fn unlock_key(file: Option<&Path>) -> Result<Option<Secret>, Failure> {
    match file {
        Some(file) => read_text(file).map(|text| Some(Secret::new(text.into_bytes()))),
        None => {
            let said = std::env::var("INFRAKIT_UNLOCK_KEY").ok().filter(|it| !it.is_empty());
            Ok(said.map(|text| Secret::new(text.into_bytes())))
        }
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, Failure> {
    Millis::parse_go(text).map(|span| Duration::from_millis(span.0)).map_err(Failure::usage)
}

/// Sends the logs of a daemon to the standard error, in colour only on a terminal.
pub(crate) fn start_logging(global: &Global) -> Result<(), Failure> {
    let filter: Targets = format!("openraft=error,{}", global.log_level)
        .parse()
        .map_err(|error| Failure::usage(format!("--log-level: {error}")))?;
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = tracing_subscriber::fmt::layer().with_ansi(colour);
    let lines = match global.log_format {
        LogFormat::Text => {
            lines.with_writer(std::io::stderr).with_target(false).fmt_fields(kit::logging::fields()).boxed()
        }
        LogFormat::Json => lines.with_writer(|| kit::logging::EscapedStderr).json().boxed(),
    };
    tracing_subscriber::registry().with(lines.with_filter(filter)).init();
    Ok(())
}

pub(crate) fn version(global: &Global) -> Result<u8, Failure> {
    let version = env!("CARGO_PKG_VERSION");
    if !output::object(global.output, "Version", serde_json::json!({ "version": version }))? {
        output::line(&format!("infrakit {version}"))?;
    }
    Ok(0)
}

/// The managers that the user named.
pub(crate) fn named_host(global: &Global) -> Option<&str> {
    connect::named_host(global.host())
}

/// See [`connect::client`].
pub(crate) async fn client(global: &Global) -> Result<Client, Failure> {
    connect::client(global.host()).await
}

/// See [`local::plugins_dir`].
pub(crate) fn plugins_dir(global: &Global) -> Result<PathBuf, Failure> {
    local::plugins_dir(global.plugins_dir.as_deref())
}
