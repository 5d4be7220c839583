//! `infrakit dev`: a throwaway cluster of one manager in this process, to try things out.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::proto as pb;
use clap::Args;
use cluster_ops::plugins::served::{self, Served};
use cluster_ops::spec::declared::Declared;
use tokio::signal::unix::{SignalKind, signal};

use super::changes::{Named, Wait, about, commit_declared, deletion, wait_until_destroyed};
use super::manager::configured;
use super::{client, start_logging, up};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

/// The group of a cluster without a file.
const EXAMPLE: &str = include_str!("../../../deploy/examples/web.yaml");
/// How long the groups may take to be destroyed at the end. Creations in progress have to finish first, which can take minutes.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// The plugins that always run.
const PLUGINS: [&str; 2] = ["simulator", "vanilla"];

#[derive(Args)]
pub(crate) struct DevArgs {
    /// Spec files to apply [default: an example group of five simulated members]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Address to listen on
    #[arg(long, default_value = "127.0.0.1:7701", value_name = "HOST:PORT")]
    listen: String,
    /// Set an option of the plugins that the spec files use: KEY=VALUE, or NAME.KEY=VALUE for the plugin NAME
    /// only (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE")]
    options: Vec<String>,
    #[command(flatten)]
    reading: Reading,
}

pub(crate) async fn run(args: DevArgs, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    let dir = tempfile::Builder::new().prefix("infrakit-dev-").tempdir();
    let dir =
        dir.map_err(|error| Failure::new("cannot create a temporary directory").cause(error.to_string()))?;
    let plugins_dir = dir.path().join("plugins");
    // Before there is anything to clean up.
    let mut stopped = std::pin::pin!(stop_or_hangup());
    let files = if args.files.is_empty() { vec![example(dir.path())?] } else { args.files.clone() };
    let declared = Named::of(files).read(&args.reading).await;
    let mut kinds = declared.as_ref().map(up::plugins).unwrap_or_default();
    let has_real_instances = kinds.iter().any(|it| !PLUGINS.contains(&it.as_str()));
    kinds.extend(PLUGINS.map(str::to_owned));
    let kinds = Vec::from_iter(kinds);
    let plugins = Served::start_shielded(&kinds, &args.options, &plugins_dir).await?;
    let global =
        &Global { host: Some(args.listen.clone()), plugins_dir: Some(plugins_dir.clone()), ..global.clone() };
    let data_dir = dir.path().join("manager");
    let mut words =
        ["--bootstrap", "--adopt=none", "--name=dev", "--listen", &args.listen].map(OsStr::new).to_vec();
    words.extend([OsStr::new("--plugins-dir"), plugins_dir.as_os_str()]);
    words.extend([OsStr::new("--data-dir"), data_dir.as_os_str()]);
    let config = configured(&words)?;
    let (stop, is_stopped) = tokio::sync::oneshot::channel::<()>();
    let manager = manager::start(config, async { drop(is_stopped.await) }).await.map_err(Failure::from)?;
    let described = manager.describe();
    let mut finished = std::pin::pin!(manager.finished());
    let serves = async {
        output::line(&described)?;
        output::line(&format!(
            "data is stored in {} and is deleted on exit; press Ctrl-C to stop",
            dir.path().display()
        ))?;
        output::line("to use the cluster, run this in another terminal:")?;
        output::line(&format!(
            "  export INFRAKIT_HOST={} INFRAKIT_PLUGINS_DIR={}",
            args.listen,
            plugins_dir.display()
        ))?;
        output::line("  infrakit get groups")?;
        output::line(&format!("the dashboard is at https://{}/ui/; `infrakit ui` logs you in", args.listen))?;
        tokio::select! {
            // Whoever ends the cluster is not told that its managers go on.
            biased;
            () = &mut stopped => return Ok(()),
            committed = commit(declared, &kinds, &plugins_dir, global) => {
                // What is wrong with a file can be mended from the other terminal.
                if let Err(failure) = committed {
                    _ = report::print(&failure, global.output);
                }
            }
        }
        stopped.await;
        Ok::<(), Failure>(())
    };
    let mut result = tokio::select! {
        result = serves => result,
        ended = &mut finished => ended.map_err(Failure::from).and_then(|()| Err(Failure::new("the manager has stopped"))),
    };
    if has_real_instances && result.is_ok() {
        report::note(
            "destroying the groups, because their state is about to be removed; Ctrl-C leaves their instances behind",
        );
        result = clean_up(global).await;
    }
    if stop.send(()).is_ok() {
        finished.await?;
    }
    plugins.stop().await;
    result.map(|()| 0)
}

/// Closing the terminal ends the cluster as Ctrl-C does.
fn stop_or_hangup() -> impl Future<Output = ()> {
    let (stop, hangup) = (spi::stop_signal(), signal(SignalKind::hangup()));
    async move {
        let Ok(mut hangup) = hangup else { return stop.await };
        tokio::select! {
            () = stop => {}
            _ = hangup.recv() => {}
        }
    }
}

fn example(dir: &Path) -> Result<PathBuf, Failure> {
    let file = dir.join("web.yaml");
    std::fs::write(&file, EXAMPLE)
        .map_err(|error| Failure::new(format!("cannot write {}", file.display())).cause(error.to_string()))?;
    Ok(file)
}

async fn commit(
    declared: Result<Declared, Failure>,
    kinds: &[String],
    plugins_dir: &Path,
    global: &Global,
) -> Result<u8, Failure> {
    let declared = declared?;
    let programs: Vec<String> = kinds.iter().filter(|it| served::is_installed(it)).cloned().collect();
    up::wait_for_plugins(&spi::Directory::new(plugins_dir), &programs).await;
    commit_declared(&declared, &Wait { wait: true, timeout: "10m".to_owned() }, global).await
}

/// Destroys everything, or names what is left. The cluster's state is the only record of it.
async fn clean_up(global: &Global) -> Result<(), Failure> {
    let (exit, cause) = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => (report::INTERRUPTED, "the cleanup was interrupted".to_owned()),
        result = destroy_groups(global) => match result {
            Ok(()) => return Ok(()),
            Err(failure) if failure.exit == report::DEADLINE => {
                (report::FAILED, format!("the cleanup timed out. {}", failure.cause))
            }
            Err(failure) => (report::FAILED, failure.what),
        },
    };
    let left = leftovers(global)
        .await
        .unwrap_or_else(|it| vec![format!("unknown, because the listing failed ({})", it.what)]);
    if left.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "instances may be left at the provider: {}",
        kit::escape::line(&left.join("; "))
    ))
    .cause(kit::escape::line(&cause))
    .remedy("delete them with the provider's own tools, including those that are still being created")
    .exit(exit))
}

/// The remaining objects, and the remaining groups with their members.
async fn leftovers(global: &Global) -> Result<Vec<String>, Failure> {
    let client = client(global).await?;
    let mut left: Vec<String> =
        diagnosis::reads::objects(&client, "").await?.iter().map(|it| it.name.clone()).collect();
    for group in client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups {
        let described = client.call(async |c| c.groups().describe(about(&group.id)).await).await;
        let name = |slot: pb::Slot| match slot.instance.as_str() {
            "" => format!("slot {} ({})", slot.slot, format!("{} {}", slot.state, slot.message).trim()),
            _ => slot.instance,
        };
        let members: Vec<String> = described.unwrap_or_default().slots.into_iter().map(name).collect();
        left.push(format!("group `{}` [{}]", group.id, members.join(", ")));
    }
    Ok(left)
}

async fn destroy_groups(global: &Global) -> Result<(), Failure> {
    let client = client(global).await?;
    let list = async || client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await;
    let mut keys: Vec<_> = diagnosis::reads::objects(&client, "")
        .await?
        .iter()
        .filter_map(|it| model::objects::key(&it.name).ok())
        .collect();
    if !keys.is_empty() {
        // They may use each other, so they are deleted together.
        let own = list().await?.groups.into_iter().filter(|it| !cluster_ops::managers::members::is_owned(it));
        keys.extend(own.map(|it| model::ObjectKey::group(&it.id.into())));
        deletion::start(&client, &keys, false).await?;
        return deletion::until_gone(&client, &keys, CLEANUP_TIMEOUT).await;
    }
    let groups = list().await?.groups;
    let (mut destroying, mut result) = (Vec::new(), Ok(()));
    for group in &groups {
        let request = about(&group.id);
        match client.call(async |c| c.groups().destroy(request.clone()).await).await {
            Ok(_) => destroying.push(&group.id),
            Err(error) => result = Err(Failure::from(error)),
        }
    }
    for name in destroying {
        wait_until_destroyed(&client, name, CLEANUP_TIMEOUT).await?;
    }
    result
}
