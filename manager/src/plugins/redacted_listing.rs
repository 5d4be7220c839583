//! Redacts the state messages of a listing.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use model::observed::{InstanceState, Item, Items};
use model::redaction::Redactor;

/// A listing with redacted state messages, which may hold the output of a boot script. An update costs only what has changed.
#[derive(Clone, Default)]
pub(super) struct RedactedListing {
    original: Items,
    /// The items that had a secret.
    redacted: Items,
    redactor: Arc<Redactor>,
}

impl RedactedListing {
    /// The redacted form of the next listing.
    pub(super) fn update(&mut self, items: Items, redactor: Arc<Redactor>) -> Items {
        if !Arc::ptr_eq(&self.redactor, &redactor) {
            *self = Self { redactor, ..Self::default() };
        }
        for change in self.original.diff(&items) {
            let (id, item) = match change {
                DiffItem::Add(id, item) | DiffItem::Update { new: (id, item), .. } => (id, self.redact(item)),
                DiffItem::Remove(id, _) => (id, None),
            };
            match item {
                Some(item) => self.redacted.insert(id.clone(), item),
                None => self.redacted.remove(id),
            };
        }
        self.original = items.clone();
        let mut all = items;
        all.extend(self.redacted.clone());
        all
    }

    /// An item of the latest listing, with its state message as the plugin has sent it.
    pub(super) fn original(&self, id: &model::InstanceId) -> Option<Arc<Item>> {
        self.original.get(id).cloned()
    }

    /// None if the item has no secret.
    fn redact(&self, item: &Item) -> Option<Arc<Item>> {
        let state = item.state.as_deref()?;
        let message = api::literals::hide_in_message(&self.redactor.redacted(&state.message));
        let is_changed = message != state.message;
        is_changed.then(|| {
            Arc::new(Item {
                state: Some(Arc::new(InstanceState { message, ..state.clone() })),
                ..item.clone()
            })
        })
    }
}
