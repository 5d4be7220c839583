//! The verbs of plugins with events.

use clap::Args;
use futures_util::future::TryFutureExt;
use futures_util::stream::{self, StreamExt};
use model::Opaque;
use serde_json::{Value, json};

use super::metadata::plain;
use super::target::{Target, viewed};
use super::tree::{Listing, join};
use super::verb::{Act, Verb};
use crate::output;
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] = &[Verb::of::<Topics>("topics"), Verb::of::<Tail>("tail")];

/// List event topics
#[derive(Args)]
struct Topics {
    #[command(flatten)]
    listing: Listing,
}

impl Act for Topics {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let children = async |path: String| {
            let topic = join(target.name.subtype(), &path);
            let topic = topic.trim_end_matches('/');
            // The protocol has no empty topic here.
            target.client.topics(if topic.is_empty() { "." } else { topic }).await
        };
        self.listing.print(target, children).await
    }
}

/// Stream events: prints the data of each event, or the whole event with -o json
#[derive(Args)]
struct Tail {
    /// Topics to follow; a trailing `/` includes all subtopics [default: all]
    topics: Vec<String>,
    /// Format each event with this Go template, which can use .Topic, .Type, .ID, .Message and .Data
    #[arg(long, value_name = "TEMPLATE")]
    view: Option<String>,
}

impl Act for Tail {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let topics = if self.topics.is_empty() { vec![String::new()] } else { self.topics };
        let topics: Vec<String> = topics.iter().map(|it| join(target.name.subtype(), it)).collect();
        // A plugin may answer only with its first event, so none waits for another.
        let each = topics.iter().map(|topic| {
            let opened = target.client.events_with_data(topic);
            opened.map_ok(|events| events.map(Ok::<_, spi::Error>)).try_flatten_stream().boxed_local()
        });
        let mut events = stream::select_all(each);
        while let Some(event) = events.next().await {
            let (event, data) = event?;
            let item = as_json(&event, &data);
            if let Some(view) = &self.view {
                output::block(&viewed(view, item).await?)?;
            } else if !target.programs("PluginEvent", &item, item.clone())? {
                output::line(&brief(&item))?;
            }
        }
        report::note("the plugin closed the event stream");
        Ok(0)
    }
}

fn as_json(event: &spi::Event, data: &Opaque) -> Value {
    let data: Value = serde_json::from_str(data.as_json()).unwrap_or_default();
    let spi::Event { topic, kind, id, message } = event;
    json!({"Topic": topic, "Type": kind, "ID": id, "Message": message, "Data": data})
}

/// Its data, as Docker's InfraKit shows it; of an event that has none, what it has.
fn brief(event: &Value) -> String {
    let parts = ["Data", "Message", "ID", "Type"].map(|field| plain(&event[field]));
    parts.into_iter().find(|text| !text.is_empty() && text != "null").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_its_data_or_what_else_it_has() {
        let event = |message: &str, data: &str| {
            let [topic, kind, id, message] = ["a/b", "Found", "i-1", message].map(str::to_owned);
            brief(&as_json(&spi::Event { topic, kind, id, message }, &Opaque::from_json(data)))
        };
        assert_eq!(event("said", "500000000"), "500000000");
        assert_eq!(event("said", r#""a text""#), "a text");
        assert_eq!((event("said", "null"), event("", "null")), ("said".to_owned(), "i-1".to_owned()));
    }
}
