//! Redacts text from plugins and guests.
//!
//! A plugin may quote in any call what it was given in another, or what another plugin put into a boot script. Every text is
//! therefore searched for all secrets of the cluster, their former values and join tokens, whichever call it comes from.
//! Only a member's log, into which strangers can write, is searched for that member's secrets alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::literals::hide_in_message;
use model::redaction::Redactor;
use model::secret::named_in;
use model::{InstanceRef, Outcome, Problem};

use super::Plugins;

fn redacted(redactor: &Redactor, text: &str) -> String {
    hide_in_message(&redactor.redacted(text))
}

pub(super) fn redacted_error(redactor: &Redactor, error: spi::Error) -> spi::Error {
    let redact = |problem: Problem| Problem {
        path: redacted(redactor, &problem.path),
        what: redacted(redactor, &problem.what),
        remedy: redacted(redactor, &problem.remedy),
        place: problem.place,
    };
    let problems = error.problems.into_iter().map(redact).collect();
    spi::Error { message: redacted(redactor, &error.message), problems, class: error.class }
}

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
        if text.is_empty() { String::new() } else { redacted(&self.redactor(), text) }
    }

    /// For the secrets that a member may have been given. A log that hid any other would confirm a guess of that secret.
    pub(super) async fn redactor_of(&self, member: &InstanceRef) -> Arc<Redactor> {
        let state = self.state();
        let Some(group) = state.groups.values().find(|it| it.roster.slot_of(member).is_some()) else {
            return self.redactor();
        };
        let mut scopes = Vec::new();
        for known in group.templates.values() {
            let Ok(own) = self.scopes(&known.template.flavor).await else { return self.redactor() };
            scopes.extend(own);
        }
        // A member that was updated in place has had earlier templates.
        let earlier = group.revisions.values().map(|it| &it.spec.template);
        let templates = group.templates.values().map(|it| &it.template).chain(earlier);
        let parts = templates.flat_map(|it| [&it.instance, &it.flavor]);
        let named = BTreeSet::from_iter(parts.flat_map(|it| named_in(&it.properties)));
        let given = state
            .secrets
            .iter()
            .filter(|(name, _)| named.contains(*name) || scopes.iter().any(|it| it.owns(name.as_str())));
        Arc::new(Redactor::of(given.flat_map(|(name, stored)| stored.values().map(move |it| (name, it)))))
    }

    pub(super) fn redact_error(&self, error: spi::Error) -> spi::Error {
        redacted_error(&self.redactor(), error)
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
