//! Redacts text from plugins and guests.
//!
//! A plugin may quote in any call what it was given in another, or what another plugin put into a boot script. Every text is
//! therefore searched for all secrets of the cluster, their former values and join tokens, whichever call it comes from.

use std::sync::Arc;

use model::redaction::Redactor;
use model::{Outcome, Problem};

use super::Plugins;

impl Plugins {
    pub(super) fn redactor(&self) -> Arc<Redactor> {
        let secrets = self.secrets.borrow().state.secrets.clone();
        let mut cached = self.redaction.lock();
        if !cached.0.ptr_eq(&secrets) && cached.0 != secrets {
            let values = secrets.iter().flat_map(|(name, stored)| stored.values().map(move |it| (name, it)));
            cached.1 = Arc::new(Redactor::of(values));
        }
        cached.0 = secrets;
        cached.1.clone()
    }

    pub(crate) fn redact(&self, text: &str) -> String {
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
