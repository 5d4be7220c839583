//! Passes the events of the choices on, so that the managers list again at once.

use std::time::Duration;

use futures_util::StreamExt;
use spi::{Directory, Event, Events};
use tokio::task::JoinSet;

use crate::choices::id_of;
use crate::options::{Choice, Rule};

/// The pause before a stream that ended, or that is not there, is tried again.
const AGAIN: Duration = Duration::from_secs(1);

/// The last parts of the topics; every other is a change.
const TOPICS: [&str; 4] = ["found", "lost", "changed", "interrupted"];

/// The publisher of the events of these selectors.
pub(crate) fn of(rules: impl Iterator<Item = Rule>) -> Events {
    Events::new(rules.flat_map(|rule| TOPICS.map(|what| topic(rule, what))))
}

fn topic(rule: Rule, what: &str) -> String {
    format!("{}/{what}", rule.name())
}

/// Follows every choice, until the tasks are dropped.
pub(crate) fn follow(directory: &Directory, rule: Rule, choices: &[Choice], events: &Events) -> JoinSet<()> {
    let mut following = JoinSet::new();
    for choice in choices {
        following.spawn(follow_one(directory.clone(), rule, choice.clone(), events.clone()));
    }
    following
}

async fn follow_one(directory: Directory, rule: Rule, choice: Choice, events: Events) {
    let subtype = choice.name.subtype();
    let of_choice = if subtype.is_empty() { String::new() } else { format!("{subtype}/") };
    loop {
        if let Ok(found) = directory.find(&choice.name)
            && let Ok(stream) = found.client().events(&of_choice).await
        {
            let mut stream = std::pin::pin!(stream);
            // What happened before is shown by a listing only.
            let (kind, id, message) = ("Changed".to_owned(), String::new(), String::new());
            events.publish(Event { topic: topic(rule, "changed"), kind, id, message });
            while let Some(event) = stream.next().await {
                events.publish(of_selector(rule, &choice, event));
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
}

fn of_selector(rule: Rule, choice: &Choice, event: Event) -> Event {
    let last = event.topic.rsplit('/').next().unwrap_or_default();
    let what = TOPICS.into_iter().find(|it| it.eq_ignore_ascii_case(last)).unwrap_or("changed");
    let id = if event.id.is_empty() { event.id } else { id_of(choice, &event.id.into()).to_string() };
    Event { topic: topic(rule, what), id, ..event }
}
