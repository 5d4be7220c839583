//! `infrakit plugin`: runs, lists and tests plugins.

mod kinds;
mod list;
mod single;
mod stop;

use clap::Subcommand;
use cluster_ops::plugins::served::{self, Served};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Opaque;
use serde_json::json;
use spi::{interface, stop_signal};

use super::{plugins_dir, start_logging};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum PluginVerb {
    /// Start plugins in this process, in the foreground
    ///
    /// KIND selects the plugin to run: `infrakit plugin kinds` lists the built-in kinds, and `infrakit plugin kinds KIND` their
    /// options. NAME is the name by which specs refer to the plugin, and defaults to KIND. The kind `manager` runs a
    /// single-manager cluster that stores its state in $INFRAKIT_HOME/manager.
    ///
    /// If KIND is not built in, the command runs the program infrakit-plugin-KIND. That program receives each --set option that no
    /// built-in plugin in the same command accepts.
    Start {
        /// Plugin kinds to start, each optionally followed by the name to serve it under
        #[arg(required = true, value_name = "KIND[:NAME]")]
        plugins: Vec<String>,
        /// Set a plugin option: KEY=VALUE for every plugin that has the option, or NAME.KEY=VALUE for the
        /// plugin NAME only
        #[arg(long = "set", value_name = "KEY=VALUE")]
        options: Vec<String>,
    },
    /// List the built-in plugins, or the options of one
    Kinds {
        /// The plugin whose options are listed
        kind: Option<String>,
    },
    /// Stop plugin processes on this machine
    ///
    /// If a process serves several plugins, all of them stop.
    Stop {
        /// Names of the plugins to stop
        #[arg(required_unless_present = "all", value_name = "NAME")]
        plugins: Vec<String>,
        /// Stop every plugin in the plugin directory, and also the manager, which appears there as the plugin
        /// `group`
        #[arg(long, conflicts_with = "plugins")]
        all: bool,
    },
    /// List the plugins in the plugin directory, including unresponsive ones
    ///
    /// The plugin directory (--plugins-dir) holds a socket for each plugin on this machine. With --host, the
    /// command lists the plugins of every manager in that cluster instead. `-o wide` lists every interface.
    #[command(alias = "list")]
    Ls,
    /// Test whether a plugin follows the plugin protocol (creates and destroys real instances)
    Test {
        /// Plugin to test, as NAME, or as NAME/TYPE if a plugin offers several types
        plugin: String,
        /// Properties for the test instances, as JSON
        #[arg(long, value_name = "JSON", default_value = "{}")]
        properties: String,
    },
}

pub(crate) async fn run(verb: PluginVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        PluginVerb::Start { plugins, options } => start(&plugins, &options, global, async { Ok(()) }).await,
        PluginVerb::Stop { plugins, all } => stop::run(if all { &[] } else { &plugins }, global).await,
        PluginVerb::Kinds { kind } => kinds::run(kind.as_deref(), global).map(|()| 0),
        PluginVerb::Ls => list::run(global).await,
        PluginVerb::Test { plugin, properties } => test(&plugin, &properties, global).await,
    }
}

/// Serves plugins until it is told to stop. `then` is done once they are served; if it fails, they are stopped.
pub(super) async fn start(
    desired: &[String],
    options: &[String],
    global: &Global,
    then: impl Future<Output = Result<(), Failure>>,
) -> Result<u8, Failure> {
    start_logging(global)?;
    let is_manager = |entry: &String| single::KINDS.contains(&entry.split(':').next().unwrap_or_default());
    let (managers, desired): (Vec<_>, Vec<_>) = desired.iter().cloned().partition(is_manager);
    let desired = &desired[..];
    served::choose_pages(desired);
    let directory = plugins_dir(global)?;
    if let Some(named) = managers.iter().find(|it| it.contains(':') && !it.ends_with(":group")) {
        report::warn(&format!(
            "`{named}`: the name is ignored because a manager's socket is always named `group`"
        ));
    }
    let config = managers.first().map(|_| single::config(&directory)).transpose()?;
    if let ([entry], None) = (desired, &config) {
        served::become_external(entry, options, &directory)?;
    }
    // Before there is anything to clean up.
    let mut stopped = std::pin::pin!(stop_signal());
    let mut served = tokio::select! {
        served = Served::start(desired, options, &directory) => served?,
        () = &mut stopped => return Ok(0),
    };
    let (stop_manager, is_told) = tokio::sync::oneshot::channel::<()>();
    let manager = match config {
        Some(config) => Some(manager::start(config, async { drop(is_told.await) }).await?),
        None => None,
    };
    manager.iter().for_each(|it| tracing::info!("{}", it.describe()));
    let mut manager: FuturesUnordered<_> = manager.into_iter().map(|it| it.finished()).collect();
    let mut failed = tokio::select! {
        biased;
        () = &mut stopped => None,
        Some(failure) = served.failure() => Some(failure),
        Some(ended) = manager.next() => ended.err().map(Failure::from),
        Err(failure) = then => Some(failure),
    };
    // Before the plugins that it calls.
    drop(stop_manager);
    if let Some(Err(error)) = manager.next().await {
        failed.get_or_insert(error.into());
    }
    served.stop().await;
    failed.map_or(Ok(0), Err)
}

async fn test(name: &str, properties: &str, global: &Global) -> Result<u8, Failure> {
    if let Err(error) = serde_json::from_str::<serde::de::IgnoredAny>(properties) {
        return Err(Failure::usage("--properties is not valid JSON").cause(error.to_string()));
    }
    let (name, client) = super::plugin(global, name)?;
    let properties = Opaque::from_json(properties);
    let hello = client.hello().await?;
    let is_text = !matches!(global.output, Format::Json | Format::Yaml);
    let tell = |check: &str, outcome: &spi::conformance::Outcome| {
        if is_text {
            output::line_of_work(&outcome.line(check));
        }
    };
    let mut checks = Vec::new();
    let mut class = None;
    if hello.serves(interface::INSTANCE, name.subtype()) {
        let report = spi::conformance::instances_telling(&client, name.subtype(), &properties, &tell).await;
        checks.extend(report.checks);
        class = report.class;
    }
    if hello.serves(interface::FLAVOR, name.subtype()) {
        let report = spi::conformance::flavors(&client, name.subtype(), &properties).await;
        report.checks.iter().for_each(|(check, outcome)| tell(check, outcome));
        checks.extend(report.checks);
    }
    if checks.is_empty() {
        let known: Vec<&str> = hello.interfaces.keys().map(String::as_str).collect();
        return Err(Failure::new(format!("`{name}` is neither an instance plugin nor a flavor plugin"))
            .cause(format!("it implements {}", known.join(", ")))
            .exit(report::NOT_FOUND));
    }
    let whole = spi::conformance::Report { checks, class };
    if is_text {
        whole.class.map(|class| output::line(&format!("class {class}"))).transpose()?;
    } else {
        let items: Vec<_> = whole
            .checks
            .iter()
            .map(|(check, outcome)| match outcome {
                spi::conformance::Outcome::Passed => json!({"check": check, "outcome": "Passed"}),
                spi::conformance::Outcome::Failed(why) => {
                    json!({"check": check, "outcome": "Failed", "message": why})
                }
                spi::conformance::Outcome::Skipped(why) => {
                    json!({"check": check, "outcome": "Skipped", "message": why})
                }
            })
            .collect();
        let class = whole.class.map(|class| format!("{class:?}"));
        let value = json!({ "plugin": name.as_str(), "class": class, "items": items });
        output::object(global.output, "PluginTest", value)?;
    }
    Ok(if whole.passed() { 0 } else { report::FAILED })
}
