//! Where a spec gets instances from: a group, or the listing of a plugin.

use types::field::Field;

use super::owned;
use crate::ids::{GroupId, ObjectKey, ObjectKind, PluginName};
use crate::planner::observed::Item;
use crate::tags::Tags;

/// A group or a pool, written as `NAME`, `group/NAME` or `pool/NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSource {
    /// The object that the spec names.
    pub key: ObjectKey,
    /// The group that has the members.
    pub group: GroupId,
}

impl GroupSource {
    pub(super) fn read(field: &Field<'_>) -> Option<Self> {
        let text = field.clone().required().text().unwrap_or_default();
        // Docker's InfraKit has the name of a socket before the slash.
        let (socket, name) = text.rsplit_once('/').unwrap_or(("group", &text));
        let group = GroupId::check(name).map_err(|why| field.wrong(why.to_string(), "")).ok()?;
        if socket != "pool" {
            return Some(Self { key: ObjectKey::group(&group), group });
        }
        let key = ObjectKey { kind: ObjectKind::Other("pool"), name: name.into() };
        Some(Self { group: owned::group_id(&key, ""), key })
    }
}

/// The instances of a plugin that have some tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observer {
    pub plugin: PluginName,
    pub select: Tags,
    /// A template that gives the key of an instance.
    pub key_selector: Option<String>,
}

impl Observer {
    /// The last two have no effect: all objects and groups share one listing of each plugin.
    pub(super) const KEYS: &[&str] =
        &["plugin", "Select", "KeySelector", "ObserveInterval", "CacheDescribeInstances"];

    /// The tuning options of Docker's InfraKit, which have no effect.
    pub(super) const TUNING: &[&str] = &[
        "WaitBeforeProvision",
        "MinWaitBeforeProvision",
        "WaitBeforeDestroy",
        "ProvisionDeadline",
        "DestroyDeadline",
        "ChannelBufferSize",
        "MinChannelBufferSize",
        "BufferSize",
        "PluginRetryInterval",
        "TickUnit",
    ];

    /// `defaults` supplies the fields that `field` lacks.
    pub(super) fn read(field: &Field<'_>, defaults: &Field<'_>) -> Self {
        let get = |name| field.get(name).or(defaults.get(name));
        Self {
            plugin: get("plugin").plugin(),
            select: get("Select").tags(),
            key_selector: get("KeySelector").text(),
        }
    }

    pub fn selects(&self, instance: &Item) -> bool {
        self.select.iter().all(|(key, value)| instance.tags.get(key) == Some(value))
    }
}
