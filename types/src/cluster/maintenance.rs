//! When a cluster's machines get security updates and reboot.

use crate::field::Field;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Maintenance {
    /// As written, such as `Sun 03:00-06:00`.
    pub windows: Vec<String>,
    /// Whether an only manager, or a node with data, may reboot.
    pub allows_downtime: bool,
}

impl Maintenance {
    pub(super) fn read(field: Field<'_>) -> Option<Self> {
        let field = field.with_only(&["Windows", "AllowDowntime"]);
        (!field.is_absent()).then(|| Self {
            windows: field.get("Windows").texts(),
            allows_downtime: field.get("AllowDowntime").flag().unwrap_or(false),
        })
    }
}
