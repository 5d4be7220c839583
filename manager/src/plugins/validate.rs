//! Asks the plugins of a spec whether they accept it.

use model::text::Form;
use model::{GroupSpec, Part, Slot};
use spi::{Class, Flavors, Instances, interface};

use super::scope_types::Purpose;
use super::{Plugins, no_flavor};
use crate::world::Rejection;

impl Plugins {
    /// `submitted` has all specs of the request, and is empty when a stored spec is checked again. A flavor may check them against each other.
    pub(crate) async fn validate_among(&self, spec: &GroupSpec, submitted: &[GroupSpec]) -> Vec<Rejection> {
        let instance = &spec.template.instance;
        let by_instance = async {
            let known = self.plugin(&instance.plugin, interface::INSTANCE).await?;
            if spec.healing.start && !known.hello.serves(interface::START, instance.plugin.subtype()) {
                let lacks = known.hello.lacks(interface::START, instance.plugin.subtype());
                return Err(spi::Error::invalid(format!("{lacks}, but Healing.Start requires it")));
            }
            self.has_major(&instance.plugin, spec.majors.instance).await?;
            let instance = &self.for_slot(&spec.template, &Slot::Ordinal(0))?.instance;
            known
                .client
                .instances(instance.plugin.subtype())
                .validate(&self.resolve(
                    &instance.properties,
                    no_flavor::origin(&spec.template),
                    Form::Encoded,
                    None,
                )?)
                .await
        };
        let (by_instance, by_flavor) = tokio::join!(by_instance, self.validate_flavor(spec, submitted));
        by_instance
            .err()
            .map(|error| rejection(instance, false, self.redact_error(error)))
            .into_iter()
            .chain(by_flavor)
            .collect()
    }

    /// Asks the flavor of a spec whether it accepts its properties for this allocation.
    pub(crate) async fn validate_flavor(
        &self,
        spec: &GroupSpec,
        submitted: &[GroupSpec],
    ) -> Option<Rejection> {
        let flavor = &spec.template.flavor;
        if no_flavor::is_none(flavor) {
            // Its references may have no values yet.
            return self
                .properties(flavor)
                .err()
                .map(|error| rejection(&spec.template.instance, false, error));
        }
        let validate = async {
            let known = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
            self.has_major(&flavor.plugin, spec.majors.flavor).await?;
            let plugin = self.flavor(&known, flavor, Purpose::reading(spec.id.as_str(), submitted)).await;
            plugin.validate(&self.encoded_properties(flavor)?, &spec.allocation).await
        };
        validate.await.err().map(|error| rejection(flavor, true, self.redact_error(error)))
    }
}

pub(super) fn rejection(part: &Part, is_flavor: bool, error: spi::Error) -> Rejection {
    Rejection {
        flavor: is_flavor,
        plugin: part.plugin.clone(),
        absent: matches!(error.class, Class::Unavailable | Class::Unsure)
            || error.shortage() == Some(spi::Shortage::Throttled),
        message: error.message,
        problems: error.problems,
    }
}
