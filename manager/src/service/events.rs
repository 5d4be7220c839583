//! Events as clients see them.

use api::proto as pb;
use model::event::Event;
use model::{GroupId, ObjectKey, State};

/// The event of an owned group names its object, and no slot.
pub(super) fn shown(state: &State, event: &Event) -> pb::Event {
    let mut shown = api::event(event);
    if let Some(owner) = event.group.as_ref().and_then(|it| owner(state, it)) {
        shown.owner = owner.path();
        if !shown.slot.is_empty() {
            shown.message = shown.message.replacen(&format!(" in slot {}", shown.slot), "", 1);
        }
    }
    shown
}

fn owner(state: &State, group: &GroupId) -> Option<ObjectKey> {
    if state.group(group).is_some() {
        return state.owners.get(group).cloned();
    }
    // Events outlive their group, whose name was `KIND.NAME.PART`.
    let mut words = group.as_str().split('.');
    let key = model::objects::key(&format!("{}/{}", words.next()?, words.next()?)).ok()?;
    (key.as_group().is_none() && state.revisions.contains_key(&key)).then_some(key)
}
