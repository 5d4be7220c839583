//! An [`Allocation`] on the wire. The module can be named in `#[serde(with)]`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::limits::MAX_MEMBERS;
use types::{Allocation, LogicalId};

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct AllocationMethod {
    #[serde(rename = "Size")]
    size: u32,
    #[serde(rename = "LogicalIDs")]
    logical_ids: Option<Vec<String>>,
}

impl From<&Allocation> for AllocationMethod {
    fn from(allocation: &Allocation) -> Self {
        match allocation {
            Allocation::Size(size) => AllocationMethod { size: *size, logical_ids: None },
            Allocation::LogicalIds(ids) => AllocationMethod {
                size: 0,
                logical_ids: Some(ids.iter().map(LogicalId::to_string).collect()),
            },
        }
    }
}

impl From<AllocationMethod> for Allocation {
    fn from(allocation: AllocationMethod) -> Self {
        match allocation.logical_ids {
            Some(ids) if !ids.is_empty() => {
                Allocation::LogicalIds(ids.into_iter().map(LogicalId::from).collect())
            }
            Some(_) | None => Allocation::Size(allocation.size.min(MAX_MEMBERS)),
        }
    }
}

pub(crate) fn serialize<S: Serializer>(allocation: &Allocation, to: S) -> Result<S::Ok, S::Error> {
    AllocationMethod::from(allocation).serialize(to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Allocation, D::Error> {
    AllocationMethod::deserialize(from).map(Allocation::from)
}
