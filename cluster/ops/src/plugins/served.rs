//! The plugins that one process serves: built-in plugins, and external programs that run as its children.

use std::collections::BTreeMap;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::Command;

use futures_util::FutureExt;
use rustix::process::{Pid, Signal, kill_process};
use spi::{CALLS_END, NotMade, stop_signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::local::{plugin_options, use_small_pages};
use crate::failure::Failure;

type Options = BTreeMap<String, String>;

/// Plugins that are served until this is stopped or dropped.
#[derive(Default)]
pub struct Served {
    built_in: Vec<spi::Running>,
    others: JoinSet<Result<(), Failure>>,
    stop_others: watch::Sender<()>,
}

impl Served {
    /// Serves each `KIND[:NAME]`, with those of the options (`KEY=VALUE`) that it takes. An option that none takes is an error.
    pub async fn start(desired: &[String], options: &[String], directory: &Path) -> Result<Self, Failure> {
        Self::start_with(desired, options, directory, |_| {}).await
    }

    /// Like [`start`](Self::start), for a caller that still needs the plugins after Ctrl-C. A terminal sends that signal to the whole
    /// process group.
    pub async fn start_shielded(
        desired: &[String],
        options: &[String],
        directory: &Path,
    ) -> Result<Self, Failure> {
        Self::start_with(desired, options, directory, |command| {
            command.process_group(0);
        })
        .await
    }

    async fn start_with(
        desired: &[String],
        options: &[String],
        directory: &Path,
        prepare: fn(&mut Command),
    ) -> Result<Self, Failure> {
        let own = check(desired, options)?;
        let mut served = Self::default();
        for (entry, own) in desired.iter().zip(own) {
            let (kind, name) = read(entry)?;
            let Some(kind) = builtin::kind(kind) else {
                let mut command = external(kind, name, &own, directory);
                let stop = served.stop_others.subscribe();
                prepare(&mut command);
                served.others.spawn(beside(kind.to_owned(), name.to_owned(), command, stop));
                continue;
            };
            let cannot_start = || format!("cannot start plugin `{name}`");
            let made = builtin::plugin(kind, name, directory, own, |name| std::env::var(name).ok()).await;
            let plugin = made.map_err(|error| match error {
                NotMade::Options(why) => Failure::usage(why),
                NotMade::Failed(why) => Failure::new(cannot_start()).cause(why),
            })?;
            let running = spi::serve_soon(directory, name, plugin)
                .await
                .map_err(|error| Failure::new(cannot_start()).cause(error.to_string()))?;
            tracing::info!(plugin = name, socket = %running.socket().display(), "serving");
            served.built_in.push(running);
        }
        Ok(served)
    }

    /// Waits until an external plugin fails. Returns `None` if all have exited successfully.
    pub async fn failure(&mut self) -> Option<Failure> {
        loop {
            if let Ok(Err(failure)) = self.others.join_next().await? {
                return Some(failure);
            }
        }
    }

    /// Stops all plugins concurrently, because a call to one may be waiting for another. A second signal ends the wait for open calls.
    pub async fn stop(self) {
        let again = stop_signal();
        let patience = async move { drop(tokio::time::timeout(CALLS_END, again).await) }.shared();
        drop(self.stop_others);
        futures_util::future::join_all(self.built_in.into_iter().map(|it| it.stop(patience.clone()))).await;
        futures_util::future::select(Box::pin(self.others.join_all()), patience).await;
    }
}

/// The options of each plugin. Fails for an option that none of them takes.
pub fn check(desired: &[String], options: &[String]) -> Result<Vec<Options>, Failure> {
    let all = plugin_options(options)?;
    let (own, unused) = share(&all, desired)?;
    if let Some(key) = unused.first() {
        return Err(Failure::usage(format!(
            "--set {key}: none of the plugins being started has this option"
        )));
    }
    Ok(own)
}

/// The kind and the name in `KIND[:NAME]`.
fn read(entry: &str) -> Result<(&str, &str), Failure> {
    let (kind, name) = entry.split_once(':').unwrap_or((entry, entry));
    if name.is_empty() || name.contains('/') {
        return Err(Failure::usage(format!(
            "invalid plugin `{entry}`: expected KIND or KIND:NAME, where NAME is not empty and contains no \
             `/`"
        )));
    }
    Ok((kind, name))
}

/// Checks that a manager may serve these plugins. The exit of an external plugin would stop the manager, and every program that a
/// plugin runs inherits the manager's environment.
pub fn fit_a_manager(desired: &[String]) -> Result<(), Failure> {
    let is_set =
        |variable: &str| !desired.is_empty() && std::env::var_os(variable).is_some_and(|it| !it.is_empty());
    for (variable, option) in
        [("INFRAKIT_UNLOCK_KEY", "--unlock-key-file"), ("INFRAKIT_TOKEN", "--token-file")]
    {
        if is_set(variable) {
            return Err(Failure::usage(format!("--plugin cannot be used while {variable} is set"))
                .cause(
                    "every program that a plugin runs would inherit the secret in this environment variable",
                )
                .remedy(format!("unset the variable and use {option} instead")));
        }
    }
    for entry in desired {
        let (kind, _) = read(entry)?;
        if builtin::kind(kind).is_none() {
            return Err(Failure::usage(format!("--plugin {entry}: the kind `{kind}` is not built in"))
                .cause(format!("the built-in kinds are {}", names()))
                .remedy("run external plugins in a separate process with `infrakit plugin start`"));
        }
    }
    Ok(())
}

/// Disables huge pages, unless an external plugin would inherit that setting.
pub fn choose_pages(desired: &[String]) {
    if built_in_kinds(desired).filter(|kind| kind.name != "exec").count() == desired.len() {
        use_small_pages();
    }
}

/// Replaces this process with the plugin if that is external, so that signals reach the plugin directly.
pub fn become_external(entry: &str, options: &[String], directory: &Path) -> Result<(), Failure> {
    let (kind, name) = read(entry)?;
    if builtin::kind(kind).is_some() {
        return Ok(());
    }
    let mut command = external(kind, name, &options_of(entry, &plugin_options(options)?)?, directory);
    Err(unknown(kind, &command.exec(), &command))
}

fn built_in_kinds(desired: &[String]) -> impl Iterator<Item = &'static spi::Kind> {
    desired
        .iter()
        .filter_map(|entry| builtin::kind(entry.split_once(':').map_or(entry.as_str(), |(kind, _)| kind)))
}

/// The options of each plugin, and the keys that none takes.
///
/// `NAME.KEY` applies only to the plugin of that name, and takes precedence. A plain key applies to all built-in kinds that take it,
/// or else to the external plugins, which check it themselves.
fn share<'a>(all: &'a Options, desired: &[String]) -> Result<(Vec<Options>, Vec<&'a str>), Failure> {
    let plugins = desired.iter().map(|entry| read(entry)).collect::<Result<Vec<_>, _>>()?;
    let below = |key: &'a str, name: &str| key.strip_prefix(name)?.strip_prefix('.');
    let (mut own, mut unused) = (vec![Options::new(); plugins.len()], Vec::new());
    for (key, value) in all {
        let is_addressed = plugins.iter().any(|(_, name)| below(key, name).is_some());
        let is_built_in = built_in_kinds(desired).any(|kind| kind.takes(key));
        let mut is_used = false;
        for ((kind, name), own) in plugins.iter().zip(&mut own) {
            let kind = builtin::kind(kind);
            match below(key, name) {
                Some(key) if kind.is_none_or(|kind| kind.takes(key)) => {
                    drop(own.insert(key.to_owned(), value.clone()))
                }
                None if !is_addressed && kind.map_or(!is_built_in, |kind| kind.takes(key)) => {
                    own.entry(key.clone()).or_insert_with(|| value.clone());
                }
                _ => continue,
            }
            is_used = true;
        }
        if !is_used {
            unused.push(key.as_str());
        }
    }
    Ok((own, unused))
}

/// The options of one `KIND[:NAME]`; the others are for other plugins.
pub(crate) fn options_of(entry: &str, all: &Options) -> Result<Options, Failure> {
    Ok(share(all, &[entry.to_owned()])?.0.remove(0))
}

fn names() -> String {
    let names: Vec<&str> = builtin::KINDS.iter().map(|kind| kind.name).collect();
    names.join(", ")
}

/// Whether the program of a kind that is not built in exists.
pub fn is_installed(kind: &str) -> bool {
    let program = external(kind, kind, &Options::new(), Path::new("")).get_program().to_owned();
    // Joining an absolute path gives that path.
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .any(|dir| dir.join(&program).exists())
}

/// What runs `infrakit-plugin-KIND`, beside this program or on the PATH.
fn external(kind: &str, name: &str, options: &Options, directory: &Path) -> Command {
    let program = format!("infrakit-plugin-{kind}");
    let beside = std::env::current_exe().ok().and_then(|exe| Some(exe.parent()?.join(&program)));
    let program = beside.filter(|path| path.exists()).unwrap_or_else(|| program.into());
    let mut command = Command::new(program);
    command.env("INFRAKIT_PLUGINS_DIR", directory).arg(name);
    command.args(options.iter().map(|(key, value)| format!("--set={key}={value}")));
    command
}

fn unknown(kind: &str, error: &std::io::Error, command: &Command) -> Failure {
    Failure::usage(format!("unknown plugin kind `{kind}`"))
        .cause(format!("{}: {error}", command.get_program().display()))
        .remedy(
            crate::plugins::tips::for_plugin_name(kind)
                .unwrap_or_else(|| format!("the built-in kinds are {}", names())),
        )
}

/// Runs an external plugin as a child, and terminates it when the sender of `stop` is dropped.
async fn beside(
    kind: String,
    name: String,
    command: Command,
    mut stop: watch::Receiver<()>,
) -> Result<(), Failure> {
    let mut command = tokio::process::Command::from(command);
    let ended = async {
        let mut child = command.kill_on_drop(true).spawn()?;
        tokio::select! {
            ended = child.wait() => return ended,
            _ = stop.changed() => {}
        }
        if let Some(pid) = child.id().and_then(|it| Pid::from_raw(it.cast_signed())) {
            kill_process(pid, Signal::TERM)?;
        }
        child.wait().await
    };
    match ended.await {
        Ok(status) if status.success() || status.signal() == Some(Signal::TERM.as_raw()) => Ok(()),
        Ok(status) => Err(Failure::new(format!("plugin `{name}` exited")).cause(status.to_string())),
        Err(error) => Err(unknown(&kind, &error, command.as_std())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(desired: &[&str], options: &[&str]) -> (Vec<String>, Vec<String>) {
        let owned = |words: &[&str]| words.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        let all = plugin_options(&owned(options)).expect("options");
        let (own, unused) = share(&all, &owned(desired)).expect("plugins");
        let written =
            |own: &Options| own.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>();
        (own.iter().map(|it| written(it).join(" ")).collect(), owned(&unused))
    }

    #[test]
    fn an_option_with_the_name_of_a_plugin_is_for_that_one_alone() {
        let plugins = ["vanilla:a", "vanilla:z", "combo", "foreign"];
        let (own, unused) =
            shared(&plugins, &["scripts=all", "a.scripts=a", "z.commands=true", "foreign.scripts=f", "x=1"]);
        assert_eq!(own, ["scripts=a", "commands=true scripts=all", "", "scripts=f x=1"]);
        assert!(unused.is_empty(), "{unused:?}");
        assert_eq!(shared(&plugins, &["scripts=all", "z.scripts=z"]).0, ["scripts=all", "scripts=z", "", ""]);
        assert_eq!(shared(&plugins, &["combo.scripts=c"]).1, ["combo.scripts"]);
        assert_eq!(shared(&plugins[..3], &["b.scripts=b"]).1, ["b.scripts"]);
    }
}
