//! The events of the cluster for tools: a topic for each group, and one for the cluster itself.

use std::sync::Arc;

use model::event::Event;
use raft::Replica;
use tokio::sync::broadcast::error::RecvError;

/// The topic of what concerns no single group.
const CLUSTER: &str = "cluster";
/// The topic of a group is below this one.
const GROUPS: &str = "groups";

/// Events of the topics that there are at the moment.
pub(super) fn of(replica: &Replica) -> spi::Events {
    let replica = replica.clone();
    spi::Events::of_topics(move || {
        let state = replica.published().state;
        let groups = state.groups.keys().map(|id| format!("{GROUPS}/{id}"));
        std::iter::once(CLUSTER.to_owned()).chain(groups).collect()
    })
}

/// Publishes what happens, whoever leads, until the replica ends.
pub(super) async fn publish(replica: &Replica, events: &spi::Events) {
    let (_, mut live) = replica.events();
    loop {
        match live.recv().await {
            Ok(event) => events.publish(told(&event)),
            Err(RecvError::Lagged(lost)) => tracing::warn!(
                lost,
                "events were dropped, because they arrived faster than they could be published to plugin \
                 clients"
            ),
            Err(RecvError::Closed) => return,
        }
    }
}

fn told(event: &Arc<Event>) -> spi::Event {
    let topic = event.group.as_ref().map_or_else(|| CLUSTER.to_owned(), |id| format!("{GROUPS}/{id}"));
    let subject = event.about.instance.as_ref().map(ToString::to_string);
    spi::Event {
        topic,
        kind: event.kind.as_str().to_owned(),
        id: subject.or_else(|| event.group.as_ref().map(ToString::to_string)).unwrap_or_default(),
        message: event.message.clone(),
    }
}
