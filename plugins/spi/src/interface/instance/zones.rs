//! The extension `Zones/0.1.0`, for plugins whose instance ids have the form `ZONE::ID`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::tags::Tags;
use types::{Description, PluginName};

/// The tag that carries a [`Placement`] in a request. The plugin removes it: it is not a tag of the instance.
const TAG: &str = "infrakit.placement";

/// The instances of all zones that could be listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartialListing {
    /// Every instance of the reachable zones.
    pub instances: Vec<Description>,
    /// The other zones, each with its error.
    pub unreachable: BTreeMap<PluginName, String>,
}

/// What the managers know about where an instance belongs. Every attempt of one token has the same placement, except for `repeat`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Placement {
    /// An earlier attempt with this token may have created the instance.
    pub repeat: bool,
    /// How many zones have refused this slot for lack of capacity. The plugin should skip that many.
    pub detour: u32,
    /// The position of the instance's logical ID in its group, from 0.
    pub position: Option<u32>,
    /// The id of the slot's previous instance, if the new one must be in the same zone.
    pub previous: Option<String>,
}

impl Placement {
    /// Adds it to the tags of a `Provision` request.
    pub fn add_to(&self, tags: &mut Tags) {
        tags.insert(TAG.to_owned(), serde_json::to_string(self).expect("it has only numbers and strings"));
    }

    /// Removes it from the tags of a request; none if the caller sent none that can be read.
    pub fn take_from(tags: &mut Tags) -> Option<Self> {
        serde_json::from_str(&tags.remove(TAG)?).ok()
    }
}
