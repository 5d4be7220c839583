//! Decides what happens when a script or an index writes metadata.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use template::{Host, Value, Wish, Zone};

/// What happens to a write.
pub(crate) enum Writes {
    /// The plugin stores the value.
    Stored,
    /// In a dry run, only later reads of the same path see the value.
    Simulated,
    /// It fails with this reason.
    Refused(String),
}

/// A host whose metadata writes follow a rule. Everything else is passed through.
pub(crate) struct MetadataGuard<'a> {
    host: &'a dyn Host,
    writes: Writes,
    simulated: RefCell<BTreeMap<String, Value>>,
}

impl<'a> MetadataGuard<'a> {
    pub(crate) fn new(host: &'a dyn Host, writes: Writes) -> Self {
        Self { host, writes, simulated: RefCell::default() }
    }

    /// The paths that a real run would have written.
    pub(crate) fn into_simulated_paths(self) -> Vec<String> {
        self.simulated.into_inner().into_keys().collect()
    }
}

impl Host for MetadataGuard<'_> {
    fn metadata(&self, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String> {
        match (&wish, &self.writes) {
            (Wish::Write(_), Writes::Refused(why)) => Err(why.clone()),
            (Wish::Write(value), Writes::Simulated) => {
                // Through JSON, as for a plugin: this copies maps, and refuses the values that a real run refuses.
                self.simulated.borrow_mut().insert(path.to_owned(), value.to_json()?.into());
                Ok(None)
            }
            _ => match self.simulated.borrow().get(path) {
                Some(value) => Ok(Some(value.clone())),
                None => self.host.metadata(path, wish),
            },
        }
    }

    fn fetch(&self, url: &str, headers: &[(String, String)]) -> Result<String, String> {
        self.host.fetch(url, headers)
    }

    fn now(&self) -> Duration {
        self.host.now()
    }

    fn zone(&self, name: &str, at: i64) -> Option<Zone> {
        self.host.zone(name, at)
    }

    fn env(&self, name: &str) -> Option<String> {
        self.host.env(name)
    }

    fn random(&self, buffer: &mut [u8]) {
        self.host.random(buffer);
    }

    fn variable(&self, name: &str) -> Option<Value> {
        self.host.variable(name)
    }
}
