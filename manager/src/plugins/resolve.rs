//! Replaces the placeholders of a spec for a plugin call.

use model::joining::Joining;
use model::text::{self, Form, Origin, Placeholder, Unresolved};
use model::{Opaque, Part};
use spi::{Class, Error};

use super::Plugins;

pub(super) fn unresolved(why: Unresolved) -> Error {
    let class = match why {
        Unresolved::Resource(_) => Class::Unavailable,
        // Only a state that lags lacks a secret that a spec references.
        Unresolved::Secret(_) => Class::Exhausted,
        Unresolved::TooLarge => Class::InvalidSpec,
    };
    Error::new(class, why.to_string())
}

impl Plugins {
    /// The properties of a part, with the values of its secrets and references.
    pub(super) fn properties(&self, part: &Part) -> Result<Opaque, Error> {
        self.resolve(&part.properties, Origin::Author, Form::Plain, None)
    }

    /// The same for a call in which a flavor may parse its properties as a template: see [`spi::secrets`].
    pub(super) fn encoded_properties(&self, flavor: &Part) -> Result<Opaque, Error> {
        self.resolve(&flavor.properties, Origin::Author, Form::Encoded, None)
    }

    /// Without `joining`, its placeholders stay.
    pub(super) fn resolve(
        &self,
        properties: &Opaque,
        origin: Origin,
        form: Form,
        joining: Option<&Joining>,
    ) -> Result<Opaque, Error> {
        let state = self.state();
        let value = |it: &Placeholder| match joining.and_then(|joining| joining.value_of(it)) {
            None => state.value_of(it),
            value => Ok(value),
        };
        text::resolve(properties.as_json(), origin, form, text::bounded(value))
            .map(Opaque::from_json)
            .map_err(unresolved)
    }
}
