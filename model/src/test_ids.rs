//! IDs for tests.

use crate::ids::InstanceRef;

/// An instance of the plugin that most tests have.
pub(crate) fn instance_ref(id: &str) -> InstanceRef {
    InstanceRef::new(&"simulator/compute".into(), &id.into())
}
