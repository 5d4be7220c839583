//! Forwards `Preflight/0.1.0` to the choices.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use spi::interface::PREFLIGHT;
use spi::{Class, Error, Finding, InstanceSpec, Preflight};
use types::Opaque;

use crate::choices::causes;
use crate::options::{Choice, Rule};
use crate::properties::{ByChoice, spec_for};
use crate::selector::{Selector, Selectors};

/// `infrakit doctor` waits four seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

// A default method would hide an extension of the wrapped plugins.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Preflight for Selectors {
    /// Pinning needs an option for two reasons. It changes the template of an existing group, which replaces all members. And it
    /// must fail while a zone is down, because leaving that zone's image unpinned would change the template too.
    async fn resolve(&self, subtype: &str, properties: &Opaque) -> Result<Opaque, Error> {
        // Properties that cannot be read are left to the validation.
        let Some(by_choice) = ByChoice::read(properties).ok().filter(|_| self.pins_images) else {
            return Ok(properties.clone());
        };
        let selector = self.named(subtype)?;
        let all = &selector.choices.all;
        let results = join_all(all.iter().map(|it| selector.resolve_in(it, &by_choice))).await;
        let mut entries = Vec::new();
        for (choice, result) in all.iter().zip(results) {
            match result {
                Ok(pinned) => entries.extend(pinned.map(|it| (choice.name.to_string(), it))),
                Err(error) if error.class == Class::InvalidSpec && choice.weight == 0 => {}
                Err(error) => return Err(error.of(&choice.name, by_choice.key(&choice.name))),
            }
        }
        Ok(if entries.is_empty() { properties.clone() } else { by_choice.with_entries(entries) })
    }

    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error> {
        let selector = self.named(subtype)?;
        let open: Vec<&Choice> = selector.choices.all.iter().filter(|it| it.weight > 0).collect();
        let results = join_all(open.iter().map(|it| selector.check_in(it, spec))).await;
        let errors = open.iter().zip(results).filter_map(|(it, result)| Some((&it.name, result.err()?)));
        let objections: Vec<_> = errors.filter(|(_, it)| it.class == Class::InvalidSpec).collect();
        // A tier that objects is skipped, and the address or disk of a logical ID fits only its own zone.
        let needs_one = selector.rule == Rule::Tiered || spec.logical_id.is_some();
        if objections.is_empty() || needs_one && objections.len() < open.len() {
            return Ok(());
        }
        Err(Error::invalid(causes(&objections)))
    }

    /// A successor may be placed in any open choice.
    async fn probe(&self, subtype: &str, spec: &InstanceSpec, script: &str) -> Result<(), Error> {
        let selector = self.named(subtype)?;
        let open = selector.choices.all.iter().filter(|it| it.weight > 0);
        let results = join_all(open.map(|it| selector.probe_in(it, spec, script))).await;
        // As in `check`, a zone that is down must not refuse a change.
        let is_verdict = |it: &Error| matches!(it.class, Class::InvalidSpec | Class::Unsure);
        results.into_iter().filter_map(Result::err).find(is_verdict).map_or(Ok(()), Err)
    }

    /// Reports the choices that do not answer. `infrakit doctor` gets the findings of the others from those plugins.
    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        let mut greetings = BTreeMap::new();
        for selector in &self.all {
            for choice in &selector.choices.all {
                greetings.insert(choice.name.clone(), selector.diagnose_choice(choice));
            }
        }
        Ok(join_all(greetings.into_values()).await.into_iter().flatten().collect())
    }
}

impl Selector {
    /// The properties of a choice, if resolving changes them.
    async fn resolve_in(&self, choice: &Choice, by_choice: &ByChoice) -> Result<Option<Opaque>, Error> {
        let Some(own) = by_choice.of(&choice.name).ok().filter(|it| !it.is_null()) else { return Ok(None) };
        let Some(client) = self.choices.serving(choice, PREFLIGHT).await? else { return Ok(None) };
        let resolved = client.resolve(choice.name.subtype(), &own).await?;
        Ok((resolved != own).then_some(resolved))
    }

    async fn check_in(&self, choice: &Choice, spec: &InstanceSpec) -> Result<(), Error> {
        let Some(client) = self.choices.serving(choice, PREFLIGHT).await? else { return Ok(()) };
        client.check(choice.name.subtype(), &spec_for(choice, spec)?).await
    }

    async fn probe_in(&self, choice: &Choice, spec: &InstanceSpec, script: &str) -> Result<(), Error> {
        let Ok(Some(client)) = self.choices.serving(choice, PREFLIGHT).await else { return Ok(()) };
        let Ok(spec) = spec_for(choice, spec) else { return Ok(()) };
        client.probe(choice.name.subtype(), &spec, script).await
    }

    async fn diagnose_choice(&self, choice: &Choice) -> Option<Finding> {
        let error = self.choices.greet(choice, DIAGNOSIS_TIMEOUT).await.err()?;
        Some(Finding::bad(
            format!("the underlying plugin `{}` does not answer: {error}", choice.name),
            "start that plugin, or correct its name in the selector's options",
        ))
    }
}
