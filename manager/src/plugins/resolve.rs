//! Fills in the secrets and the resources that the properties of a spec reference.

use model::objects::reference;
use model::secret::{self, Missing, SecretName};
use model::{Opaque, Part};
use spi::Class;

use super::Plugins;

impl Plugins {
    /// The properties of a part, with the values of its secrets.
    pub(super) fn properties(&self, part: &Part) -> Result<Opaque, spi::Error> {
        self.filled(part, str::to_owned)
    }

    /// The same for a call in which a plugin may parse its properties as a template: see [`spi::secrets`].
    pub(super) fn encoded_properties(&self, part: &Part) -> Result<Opaque, spi::Error> {
        self.filled(part, spi::secrets::encode)
    }

    fn filled(&self, part: &Part, encode: fn(&str) -> String) -> Result<Opaque, spi::Error> {
        let state = self.secrets.borrow().state.clone();
        // Resources first: the value of a secret must not be searched for references.
        let properties = reference::fill(part.properties.as_json(), |it| state.resolve(it, None));
        let properties =
            Opaque::from_json(properties.map_err(|why| spi::Error::new(Class::Unavailable, why))?);
        let part = &Part { plugin: part.plugin.clone(), properties };
        let value = |name: &SecretName| state.secrets.get(name).map(|it| &it.value);
        let (part, _) = secret::filled_as(part, value, encode).map_err(|Missing(name)| {
            // Only a state that lags lacks a secret that a spec references.
            spi::Error::new(Class::Exhausted, format!("secret `{name}` not found"))
        })?;
        Ok(part.properties)
    }
}
