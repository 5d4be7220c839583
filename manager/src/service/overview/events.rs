//! Searches the retained events.

use std::sync::Arc;

use api::{Code, Error, proto as pb};
use model::State;
use model::event::Event;

use crate::service::events::shown;

const DEFAULT_PAGE: usize = 100;
const MAX_PAGE: usize = 1000;

/// `events` are oldest first. The page token is the log index before which the page starts, and is valid at every manager.
pub(super) fn search(
    state: &State,
    events: &[Arc<Event>],
    request: &pb::SearchEventsRequest,
) -> Result<pb::EventList, Error> {
    let before = match request.page_token.as_str() {
        "" => u64::MAX,
        token => token.parse().map_err(|_| {
            Error::new(Code::Invalid, "the page token is not valid").remedy("start again from the first page")
        })?,
    };
    let size = if request.page_size == 0 { DEFAULT_PAGE } else { MAX_PAGE.min(request.page_size as usize) };
    let (actor, kind) = (request.actor.to_lowercase(), request.r#type.to_lowercase());
    let (group, prefix) =
        (request.object.strip_prefix("group/").unwrap_or(&request.object), format!("{}: ", request.object));
    let is_selected = |it: &pb::Event| {
        let is_about_object = it.kind.starts_with("Object") && it.message.starts_with(&prefix);
        (request.object.is_empty() || it.group == group || it.owner == request.object || is_about_object)
            && it.by.to_lowercase().contains(&actor)
            && it.kind.to_lowercase().contains(&kind)
            && (request.slot.is_empty() || it.slot == request.slot)
    };
    let in_range =
        |it: &&Arc<Event>| it.index.0 < before && request.index.is_none_or(|index| it.index.0 == index);
    let mut page = pb::EventList::default();
    for event in events.iter().rev().filter(in_range).map(|it| shown(state, it)).filter(is_selected) {
        if let Some(last) =
            page.events.last().filter(|last| page.events.len() >= size && last.index != event.index)
        {
            page.next_page_token = last.index.to_string();
            break;
        }
        page.events.push(event);
    }
    Ok(page)
}
