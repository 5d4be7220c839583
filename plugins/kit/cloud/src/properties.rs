//! Reads and checks the properties of a plugin.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use spi::{Error, Schema};
use types::problem::excerpt;
use types::{Opaque, Problem};

/// The properties of one kind of plugin.
pub trait Properties: DeserializeOwned + JsonSchema {
    /// The name of the kind, for error messages.
    const KIND: &'static str;

    /// Checks what the types of the fields cannot express.
    fn check(&self) -> Result<(), Error>;

    /// Parses and checks the properties. Unknown fields are errors.
    fn read(properties: &Opaque) -> Result<Self, Error> {
        let read: Self = spi::properties::read_opaque(Self::KIND, properties)?;
        read.check().map(|()| read)
    }
}

/// The schema of the properties, with the check that `infrakit validate` runs.
pub const fn schema<P: Properties>(version: &'static str) -> Schema {
    Schema::of::<P>(version).with_check(|it, _| P::read(it).map(|_| Vec::new()))
}

/// The error for the field at `path`.
pub fn refused(path: &str, what: impl Into<String>, remedy: &str) -> Error {
    let problem = Problem { place: None, path: excerpt(path), what: what.into(), remedy: remedy.into() };
    let message = problem.to_string();
    Error { problems: vec![problem], ..Error::invalid(message) }
}

/// Refuses the first of these fields that is empty. Each is given as its path and its value.
pub fn require(fields: &[(&str, &str)]) -> Result<(), Error> {
    match fields.iter().find(|(_, value)| value.is_empty()) {
        Some((path, _)) => Err(refused(path, "the value is missing", "set this field")),
        None => Ok(()),
    }
}
