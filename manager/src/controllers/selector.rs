//! Key selectors: templates that derive a key from an instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::InstanceId;
use model::observed::Item as Instance;
use serde_json::Value;

use crate::budget;
use crate::spec_template::{self, describe};

/// Remembers a value for each instance until the instance's description changes.
pub(super) struct PerInstance<T>(BTreeMap<InstanceId, (Arc<Instance>, T)>);

impl<T> Default for PerInstance<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Clone> PerInstance<T> {
    pub(super) fn get(&mut self, instance: &Arc<Instance>, derive: impl FnOnce() -> T) -> T {
        if let Some((_, value)) = self.0.get(&instance.id).filter(|(known, _)| Arc::ptr_eq(known, instance)) {
            return value.clone();
        }
        if self.0.len().is_power_of_two() {
            self.0.retain(|_, (known, _)| Arc::strong_count(known) > 1);
        }
        let (is_cacheable, value) = (budget::check().is_ok(), derive());
        if is_cacheable {
            self.0.insert(instance.id.clone(), (instance.clone(), value.clone()));
        }
        value
    }
}

/// Without a template, the key is the instance's ID.
pub(super) struct KeySelector {
    template: Option<String>,
    /// The selector of an ingress gets `.Properties` as JSON text, as in Docker's InfraKit.
    raw_properties: bool,
    known: PerInstance<Result<String, String>>,
}

impl KeySelector {
    pub(super) fn new(template: Option<String>) -> Self {
        Self { template, raw_properties: false, known: PerInstance::default() }
    }

    pub(super) fn with_raw_properties(self) -> Self {
        Self { raw_properties: true, ..self }
    }

    /// The syntax error of the template, if it has one.
    pub(super) fn problem(&self) -> Option<String> {
        spec_template::check(self.template.as_ref()?)
            .err()
            .map(|why| format!("the key selector is invalid: {why}"))
    }

    pub(super) fn key(&mut self, instance: &Arc<Instance>) -> Result<String, String> {
        let Some(template) = &self.template else { return Ok(instance.id.to_string()) };
        self.known.get(instance, || {
            budget::check()?;
            let mut context = describe(&instance.unpack());
            if self.raw_properties {
                context["Properties"] = Value::String(context["Properties"].to_string());
            }
            match spec_template::render(template, &context)?.trim() {
                "" | spec_template::NO_VALUE => {
                    Err("the key selector has no value for this instance; check that the tag or field in its template exists".to_owned())
                }
                key if key.len() > spi::LONGEST_ID || key.contains(char::is_control) => {
                    Err("the key selector's value is too long or has control characters".to_owned())
                }
                key => Ok(key.to_owned()),
            }
        })
    }
}
