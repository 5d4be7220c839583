//! Explains an object other than a group.

use api::proto as pb;

const MAX_EVENTS: usize = 10;

/// `events` are all events of the cluster, oldest first.
pub(super) fn explain(object: pb::Object, events: Vec<pb::Event>) -> pb::Explanation {
    let prefix = format!("{}: ", object.name);
    let mut own: Vec<_> = events
        .into_iter()
        .filter(|it| it.kind.starts_with("Object"))
        .filter_map(|it| Some(pb::Event { message: it.message.strip_prefix(&prefix)?.to_owned(), ..it }))
        .collect();
    let events = own.split_off(own.len().saturating_sub(MAX_EVENTS));
    // The items of an autoscaler are its reasons, also when nothing is in progress.
    let shows_all = object.name.starts_with("autoscaler/");
    let items: Vec<_> = object.items.into_iter().filter(|it| shows_all || it.state != "Converged").collect();
    let next = items
        .iter()
        .filter(|it| !it.group.is_empty() && it.state != "Converged")
        .max_by_key(|it| it.state == "Stalled")
        .map(|it| format!("infrakit why {}", it.group))
        .unwrap_or_default();
    pb::Explanation {
        summary: object.summary,
        object: Some(pb::ObjectExplanation { name: object.name, state: object.state, events, items, next }),
        ..Default::default()
    }
}
