//! Redacts text from plugins and guests.
//!
//! A plugin may quote in any call what it was given in another, or what another plugin put into a boot script. Every text is
//! therefore searched for all secrets of the cluster, their former values and join tokens, whichever call it comes from.

use std::sync::{Arc, Mutex};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::observed::{InstanceState, Item, Items};
use model::redaction::Redactor;
use model::secret::SecretName;
use model::state::StoredSecret;
use model::{Outcome, Problem};

use super::Plugins;

/// The redactor for the secrets of the latest state.
#[derive(Default)]
pub(super) struct Redaction(Mutex<(OrdMap<SecretName, StoredSecret>, Arc<Redactor>)>);

impl Plugins {
    pub(super) fn redactor(&self) -> Arc<Redactor> {
        let secrets = self.secrets.borrow().state.secrets.clone();
        let mut cached = self.redaction.0.lock().expect("the lock is not poisoned");
        if !cached.0.ptr_eq(&secrets) && cached.0 != secrets {
            let values = secrets.iter().flat_map(|(name, stored)| {
                stored.former.iter().map(|it| &it.value).chain([&stored.value]).map(move |it| (name, it))
            });
            cached.1 = Arc::new(Redactor::of(values));
        }
        cached.0 = secrets;
        cached.1.clone()
    }

    pub(super) fn redact(&self, text: &str) -> String {
        if text.is_empty() { String::new() } else { self.redactor().redacted(text) }
    }

    pub(super) fn redact_error(&self, error: spi::Error) -> spi::Error {
        let problem = |it: Problem| Problem {
            path: self.redact(&it.path),
            what: self.redact(&it.what),
            remedy: self.redact(&it.remedy),
            place: it.place,
        };
        let problems = error.problems.into_iter().map(problem).collect();
        spi::Error { message: self.redact(&error.message), problems, class: error.class }
    }

    pub(super) fn redact_outcome(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Done(instance) => Outcome::Done(instance),
            Outcome::Refused { message, retryable } => {
                Outcome::Refused { message: self.redact(&message), retryable }
            }
            Outcome::Unsure { message } => Outcome::Unsure { message: self.redact(&message) },
        }
    }
}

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

    /// None if the item has no secret.
    fn redact(&self, item: &Item) -> Option<Arc<Item>> {
        let state = item.state.as_deref()?;
        let message = self.redactor.redacted(&state.message);
        let is_changed = message != state.message;
        is_changed.then(|| {
            Arc::new(Item {
                state: Some(Arc::new(InstanceState { message, ..state.clone() })),
                ..item.clone()
            })
        })
    }
}
