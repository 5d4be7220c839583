//! The commands, one file for each noun, and what they share.

pub(crate) mod backup;
pub(crate) mod boot;
pub(crate) mod bootstrap;
pub(crate) mod ca;
pub(crate) mod changes;
mod cloud_config;
pub(crate) mod cluster;
pub(crate) mod cluster_access;
mod cluster_backup;
mod cluster_endpoint;
pub(crate) mod cluster_spec;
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
mod served;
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

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::future::Future;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::{Addresses, Client};
use clap::{ArgMatches, Args};
use model::access::Secret;
use model::{Millis, PluginName};
use spi::Directory;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::contexts;
use crate::following;
use crate::global::{Global, LogFormat, PluginsFlag};
use crate::input::read_text;
use crate::output;
use crate::report::{self, Failure};
use crate::token_login;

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

/// Hears Ctrl-C from this call on, and not only when it is waited for: it has to be called before anything is shown that
/// somebody could interrupt.
pub(crate) fn interrupted() -> Result<impl Future<Output = ()>, Failure> {
    let heard = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt());
    let mut heard =
        heard.map_err(|error| Failure::new("cannot install the Ctrl-C handler").cause(error.to_string()))?;
    Ok(async move {
        heard.recv().await;
    })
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

/// The id of a request: a repeated one gets the first reply.
pub(crate) fn request_id() -> Vec<u8> {
    api::request_id_bytes(model::RequestId(rand::random()))
}

/// What scripts of Docker's InfraKit have in INFRAKIT_HOST.
pub(crate) const LOCAL: &str = "local";

/// Whether somebody who says this names managers: `local` does if it is a saved context.
fn names_managers(host: &str, is_context: impl Fn(&str) -> bool) -> bool {
    !host.is_empty() && (host != LOCAL || is_context(host))
}

/// The managers that the user named.
pub(crate) fn named_host(global: &Global) -> Option<&str> {
    // One that cannot be read is named, too: its error is told.
    let is_context = |name: &str| !matches!(contexts::load(name), Ok(None));
    global.host.as_deref().filter(|host| names_managers(host, is_context))
}

/// The managers that the user named, or else the context from `context use`.
fn chosen_host(global: &Global) -> Result<Option<String>, Failure> {
    if global.host.as_deref().is_some_and(|it| !it.is_empty()) {
        return Ok(named_host(global).map(str::to_owned));
    }
    match contexts::selected()? {
        None => Ok(None),
        Some(name) if contexts::load(&name)?.is_some() => Ok(Some(name)),
        Some(name) if name == LOCAL => Ok(Some(crate::hosts::local_managers())),
        Some(name) => Err(Failure::usage(format!("the selected context `{name}` no longer exists")).remedy(
            "select another with `infrakit context use NAME`, or run `infrakit context use default`",
        )),
    }
}

/// A client of the managers that the user named, with the saved credentials for them, or else those of `INFRAKIT_TOKEN`.
pub(crate) async fn client(global: &Global) -> Result<Client, Failure> {
    let (addresses, context) = managers(global)?;
    match context {
        Some(_) => saved_client(global),
        None => Ok(Client::new(&addresses, token_login::from_environment(&addresses).await?.as_ref())?),
    }
}

/// Like [`client`], without `INFRAKIT_TOKEN`: where a manager is started, that variable holds its join token.
pub(crate) fn saved_client(global: &Global) -> Result<Client, Failure> {
    let (addresses, context) = managers(global)?;
    let Some(context) = context else { return Ok(Client::new(&addresses, None)?) };
    let is_local = |it: &str| it.contains('/') || api::local::socket_of(it).is_some_and(|it| it.exists());
    match chosen_host(global)?.as_deref() {
        Some(name) if !is_address(name) && context.has_socket() => {
            report::warn(
                "the context connects through a local socket, so the context's role is ignored; log in at HOST:PORT instead",
            );
            Ok(Client::as_user(&addresses, &context.credentials()?)?)
        }
        Some(name) if !is_address(name) => following::client(name, context),
        // On a manager's host, a user who names no context is the local admin.
        None if !addresses.iter().any(is_local) && contexts::load(contexts::DEFAULT)?.is_some() => {
            following::client(contexts::DEFAULT, context)
        }
        _ => Ok(Client::new(&addresses, Some(&context.credentials()?))?),
    }
}

/// As opposed to the name of a context.
fn is_address(host: &str) -> bool {
    host.contains([':', ',', '/'])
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
                && (!matches!(chosen_host(global), Ok(None))
                    || matches!(contexts::load(contexts::DEFAULT), Ok(Some(_))))
        }
    }
}

fn has_local_plugins(global: &Global) -> bool {
    plugins_dir(global).is_ok_and(|dir| Directory::new(dir).list().is_ok_and(|it| !it.is_empty()))
}

/// The addresses of the managers that the user named, and the saved context for them.
fn managers(global: &Global) -> Result<(Addresses, Option<contexts::Context>), Failure> {
    let named = chosen_host(global)?;
    let named = named.as_deref();
    let context = match named {
        Some(host) if is_address(host) => None,
        Some(host) => Some(contexts::load(host)?.ok_or_else(|| {
            Failure::usage(format!("`{host}` is neither an address nor a saved context")).remedy(
                "set --host or INFRAKIT_HOST to HOST:PORT[,HOST:PORT...], or to a name from `infrakit \
                     context ls`",
            )
        })?),
        None => contexts::load(contexts::DEFAULT)?,
    };
    let local = crate::hosts::local_managers();
    let host = context.as_ref().map_or(named.unwrap_or(&local), |context| &context.managers);
    let addresses = addresses(host)?;
    let context = match context {
        Some(context) => Some(context),
        None => contexts::of(&addresses)?,
    };
    Ok((addresses, context))
}

/// The host that the user has named or selected, unless that is this machine for certain.
pub(crate) fn other_host(global: &Global) -> Option<String> {
    let named = global.host.clone().filter(|it| !it.is_empty());
    named.or_else(|| contexts::selected().ok()?).filter(|it| it != LOCAL && !it.starts_with(['/', '.']))
}

pub(crate) fn addresses(host: &str) -> Result<Addresses, Failure> {
    Addresses::parse(host).map_err(|error| Failure::from(error).exit(report::USAGE))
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

/// The plugin directory: `--plugins-dir`, or as the environment says.
pub(crate) fn plugins_dir(global: &Global) -> Result<PathBuf, Failure> {
    if let Some(path) = global.plugins_dir.clone().filter(|path| !path.as_os_str().is_empty()) {
        return Ok(path);
    }
    Directory::by_environment(|name| std::env::var(name).ok(), std::env::home_dir()).ok_or_else(|| {
        Failure::usage("no plugin directory is set").remedy("pass --plugins-dir or set INFRAKIT_PLUGINS_DIR")
    })
}

/// What `--set KEY=VALUE` says.
pub(crate) fn plugin_options(written: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let pair = |option: &String| match option.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(Failure::usage(format!("--set {option}: expected KEY=VALUE"))),
    };
    written.iter().map(pair).collect()
}

/// Serves a plugin of a kind that is built in, by this process.
pub(crate) async fn serve_built_in(
    name: &str,
    directory: &Path,
    options: BTreeMap<String, String>,
) -> Result<spi::Running, Failure> {
    let cannot = |why: String| Failure::new(format!("cannot start plugin `{name}`")).cause(why);
    let kind = builtin::kind(name).ok_or_else(|| cannot("it is not a built-in plugin".to_owned()))?;
    // What the environment says of plugins is meant for others.
    let made = builtin::plugin(kind, name, directory, options, |_| None).await;
    let plugin = made.map_err(|error| cannot(error.to_string()))?;
    spi::serve(directory, name, plugin).map_err(|error| cannot(error.to_string()))
}

/// A plugin by its name.
pub(crate) fn plugin(global: &Global, name: &str) -> Result<(PluginName, spi::Client), Failure> {
    let name = PluginName::check(name).map_err(|why| Failure::usage(why.to_string()))?;
    let directory = Directory::new(plugins_dir(global)?);
    if matches!(global.flag_for_plugins, Some(PluginsFlag::Host)) && named_host(global).is_some() {
        static WARNED: std::sync::Once = std::sync::Once::new();
        WARNED.call_once(|| report::warn("--host is ignored: this command calls a plugin on this machine"));
    }
    let found = directory.find(&name).map_err(|error| {
        Failure::from(error)
            .cause(format!("no plugin with that name was found in {}", directory.path().display()))
            .remedy("run `infrakit plugin ls` to list the plugins")
    })?;
    Ok((name, found.client()))
}

/// A plugin by its name, if it serves the interface.
pub(crate) async fn plugin_of_kind(
    global: &Global,
    name: &str,
    interface: &str,
) -> Result<(PluginName, spi::Client), Failure> {
    let (name, client) = plugin(global, name)?;
    let hello = client.hello().await?;
    if hello.serves(interface, name.subtype()) {
        return Ok((name, client));
    }
    Err(Failure::usage(format!("plugin `{name}` does not implement {interface}"))
        .cause(hello.lacks(interface, name.subtype()))
        .remedy("run `infrakit plugin ls` to list each plugin's interfaces"))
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

/// Asks for confirmation. Without a terminal and without --yes it fails.
#[allow(clippy::print_stderr)]
pub(crate) async fn confirm(yes: bool, effect: &str, name: &str) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    let refuse = |what: &str| Failure::new(what).exit(report::REFUSED);
    if !std::io::stdin().is_terminal() {
        return Err(refuse(&format!("{effect}: confirmation required"))
            .remedy("pass --yes, or run the command in a terminal; nothing was changed"));
    }
    let interrupted = interrupted()?;
    eprint!("{effect}.\nType `{name}` to continue: ");
    let _ = std::io::stderr().flush();
    // Whoever is asked may press Ctrl-C instead, so the terminal is read on a thread of its own.
    let reading = tokio::task::spawn_blocking(|| {
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).map(|_| answer)
    });
    let answer = tokio::select! {
        answer = reading => answer,
        () = interrupted => {
            eprintln!();
            return Err(refuse("interrupted; nothing was changed").exit(report::INTERRUPTED));
        }
    };
    match answer {
        Ok(Ok(answer)) if answer.trim() == name => Ok(()),
        _ => Err(refuse("not confirmed; nothing was changed")),
    }
}

/// Uses no huge pages: at rest, a third of what a daemon has in them is empty. Programs that it starts inherit that.
pub(crate) fn use_small_pages() {
    // Where the kernel cannot, it stays as it is.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_old_scripts_export_means_the_default() {
        for (host, is_context, names) in [
            ("local", false, false),
            ("local", true, true),
            ("", false, false),
            ("m1:7701", false, true),
            ("prod", false, true),
        ] {
            assert_eq!(names_managers(host, |_| is_context), names, "{host} {is_context}");
        }
    }
}
