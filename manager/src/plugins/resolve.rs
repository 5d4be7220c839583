//! What stands for something else in the parts of a spec: the secrets that it references.

use std::cell::LazyCell;
use std::sync::Arc;

use model::access::Secret;
use model::observed::{InstanceState, Item, Items};
use model::secret::{self, Missing, Redactor, SecretName, redacted};
use model::{Part, Problem};
use spi::Class;

use super::Plugins;

/// A part of a spec with its secrets filled in.
pub(super) struct ResolvedPart {
    pub(super) part: Part,
    pub(super) held: Vec<(SecretName, Secret)>,
}

impl ResolvedPart {
    /// The error of the plugin, with the secrets redacted.
    pub(super) fn clean(&self, error: spi::Error) -> spi::Error {
        let clean = |it: Problem| Problem {
            what: redacted(&it.what, &self.held),
            remedy: redacted(&it.remedy, &self.held),
            ..it
        };
        let problems = error.problems.into_iter().map(clean).collect();
        spi::Error { message: redacted(&error.message, &self.held), problems, class: error.class }
    }
}

impl Plugins {
    /// A listing with the secrets redacted from what it says of each instance's state, which may be the output of a boot script.
    pub(super) fn without_secrets(&self, items: Items) -> Items {
        let secrets = self.secrets.borrow().state.secrets.clone();
        if secrets.is_empty() {
            return items;
        }
        let redactor = LazyCell::new(|| Redactor::of(secrets.iter().map(|(name, it)| (name, &it.value))));
        let mut clean = items.clone();
        for (id, item) in &items {
            let Some(said) = item.state.as_deref().filter(|it| !it.message.is_empty()) else { continue };
            let message = redactor.redacted(&said.message);
            if message != said.message {
                let state = Some(Arc::new(InstanceState { message, ..said.clone() }));
                clean.insert(id.clone(), Arc::new(Item { state, ..(**item).clone() }));
            }
        }
        clean
    }

    /// The part for this plugin, with the secrets that its properties reference and no others.
    pub(super) fn resolve(&self, part: &Part) -> Result<ResolvedPart, spi::Error> {
        let state = self.secrets.borrow().state.clone();
        let value = |name: &SecretName| state.secrets.get(name).map(|it| &it.value);
        let (part, held) = secret::filled(part, value).map_err(|Missing(name)| {
            // Only a state that lags lacks a secret that a spec references.
            spi::Error::new(Class::Exhausted, format!("secret `{name}` not found"))
        })?;
        Ok(ResolvedPart { part, held })
    }

    /// What a plugin says in a call in which it is told nothing in confidence: it may remember what it was told
    /// when it made the instance.
    pub(super) fn clean(&self, part: &Part, error: spi::Error) -> spi::Error {
        match self.resolve(part) {
            Ok(resolved) => resolved.clean(error),
            // A secret that is not known here any more cannot be found in it.
            Err(_) => error,
        }
    }
}
