//! `infrakit util track`: events of instance plugins that publish none.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use model::tags::Tags;
use model::{Description, InstanceId, Opaque, PluginName};
use spi::{CALLS_END, Directory, Event, Events, Instances, Plugin, stop_signal};

use crate::commands::instance::tags_of;
use crate::commands::{duration, plugins_dir, start_logging};
use crate::global::Global;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct TrackArgs {
    /// Instance plugins to poll, as NAME, or as NAME/TYPE if a plugin offers several types (comma-separated)
    #[arg(short = 'n', long = "instance", required = true, value_name = "PLUGIN", value_delimiter = ',')]
    plugins: Vec<String>,
    /// Name to serve the event plugin under
    #[arg(long, default_value = "track")]
    name: String,
    /// Polling interval
    #[arg(short, long, default_value = "3s", value_name = "DURATION")]
    interval: String,
    /// Track only instances that have this tag (repeatable)
    #[arg(short, long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
}

/// The last parts of the topics.
const FOUND: &str = "found";
const LOST: &str = "lost";
const ERROR: &str = "error";

/// Who is listed, by their ids.
type Listed = BTreeMap<InstanceId, Description>;

struct Tracker {
    directory: PathBuf,
    tags: Tags,
    every: Duration,
    events: Events,
}

pub(super) async fn run(args: TrackArgs, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    // Before there is anything to clean up.
    let mut stopped = pin!(stop_signal());
    let names = args.plugins.iter().map(|name| PluginName::check(name));
    let names = names.collect::<Result<Vec<_>, _>>().map_err(|why| Failure::usage(why.to_string()))?;
    let topics = args.plugins.iter().flat_map(|name| [FOUND, LOST, ERROR].map(|it| format!("{name}/{it}")));
    let tracker = Tracker {
        directory: plugins_dir(global)?,
        tags: tags_of(&args.tags)?,
        every: duration(&args.interval)?.max(Duration::from_millis(100)),
        events: Events::new(topics),
    };
    let plugin = Plugin::default().with_events(tracker.events.clone());
    let served = spi::serve_soon(&tracker.directory, &args.name, plugin).await.map_err(|error| {
        Failure::new(format!("cannot start plugin `{}`", args.name)).cause(error.to_string())
    })?;
    tracing::info!(plugin = args.name, socket = %served.socket().display(), "serving");
    tokio::select! {
        _ = join_all(names.iter().map(|name| tracker.follow(name))) => {}
        () = &mut stopped => {}
    }
    served.stop(tokio::time::sleep(CALLS_END)).await;
    Ok(0)
}

impl Tracker {
    /// Publishes what changes from one listing of a plugin to the next, for ever. Whoever is there at first is no news.
    async fn follow(&self, name: &PluginName) {
        let mut before: Option<Listed> = None;
        let mut last_error = String::new();
        loop {
            match self.list(name).await {
                Ok(now) => {
                    for (what, it) in before.iter().flat_map(|before| changes(before, &now)) {
                        tracing::info!(plugin = %name, instance = %it.id, "{what}");
                        let data = Opaque::from_json(spi::description_to_json(it));
                        self.events.publish_with_data(event(name, what, it.id.as_str(), ""), data);
                    }
                    last_error.clear();
                    before = Some(now);
                }
                Err(error) => {
                    if last_error != error.message {
                        tracing::warn!(plugin = %name, %error, "cannot list the plugin's instances");
                        self.events.publish(event(name, ERROR, "", &error.message));
                    }
                    last_error = error.message;
                }
            }
            tokio::time::sleep(self.every).await;
        }
    }

    async fn list(&self, name: &PluginName) -> Result<Listed, spi::Error> {
        let client = Directory::new(&self.directory).find(name)?.client();
        let found = client.instances(name.subtype()).describe(&self.tags, false).await?;
        Ok(found.into_iter().map(|it| (it.id.clone(), it)).collect())
    }
}

fn event(plugin: &PluginName, what: &str, id: &str, message: &str) -> Event {
    let [kind, id, message] = [what, id, message].map(str::to_owned);
    Event { topic: format!("{plugin}/{what}"), kind, id, message }
}

/// Who came, and who is gone.
fn changes<'a>(before: &'a Listed, now: &'a Listed) -> Vec<(&'static str, &'a Description)> {
    let not_in = |other: &'a Listed| move |(id, _): &(&InstanceId, &Description)| !other.contains_key(*id);
    let found = now.iter().filter(not_in(before)).map(|(_, it)| (FOUND, it));
    let lost = before.iter().filter(not_in(now)).map(|(_, it)| (LOST, it));
    found.chain(lost).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(ids: &[&str]) -> Listed {
        let it = |id: &&str| Description {
            id: (*id).into(),
            logical_id: None,
            tags: Tags::new(),
            properties: None,
            state: None,
        };
        ids.iter().map(|id| ((*id).into(), it(id))).collect()
    }

    #[test]
    fn who_comes_is_found_and_who_is_listed_no_more_is_lost() {
        let (before, now) = (listed(&["a", "b"]), listed(&["b", "c"]));
        let changes = changes(&before, &now);
        let told: Vec<_> = changes.iter().map(|(what, it)| (*what, it.id.as_str())).collect();
        assert_eq!(told, [(FOUND, "c"), (LOST, "a")]);
    }
}
