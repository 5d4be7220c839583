//! What Terraform reads: resources in its JSON syntax, and a note of this plugin that it skips.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::tags::Tags;

use crate::machine::{Arguments, Machine, MachineFields, machine};

/// Resources by their type and name.
pub(crate) type Resources = BTreeMap<String, BTreeMap<String, Arguments>>;

/// The Terraform resources to create for each instance.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Fragment {
    /// The Terraform resources of each instance, by type and then by name, in Terraform's JSON syntax.
    /// Exactly one resource must be the machine, which receives the instance's tags and boot data (the boot
    /// script or cloud-init data from the plugin in `Flavor`). Common machine types such as `aws_instance`
    /// are recognized. For another type, add a `@machine` key that names the arguments for the tags and the
    /// boot data: `@machine: {tags: ARGUMENT, user_data: ARGUMENT, base64: false}`. Every other resource,
    /// such as a disk, can set its lifetime with a `@scope` key. With `@default` (the default), the resource
    /// is created and destroyed with the machine. With `@dedicated` or `@dedicated-NAME`, it is retained for
    /// the machine's replacement. With any other value, it is shared by all machines that use the same value.
    /// `count` and `for_each` are not supported.
    pub(crate) resource: Resources,
}

/// A file of Terraform's JSON syntax.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Configuration {
    /// Terraform skips what has this name.
    #[serde(rename = "//", default, skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<Note>,
    #[serde(default)]
    pub(crate) resource: Resources,
}

/// What the plugin knows of a machine. Files of Docker's InfraKit have none: the tags are in the arguments.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) tags: Tags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) logical_id: Option<String>,
    /// The `@machine` of its spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fields: Option<MachineFields>,
    /// Files that others may share or take over, by their names, until they are written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) beside: BTreeMap<String, Resources>,
}

/// The tag with the names of the files beside a machine's own.
pub(crate) const ATTACH: &str = "infrakit.attach";

/// Whether it has the form of the names that this plugin and Docker's InfraKit give to machines.
pub(crate) fn is_id(name: &str) -> bool {
    let number = name.strip_prefix("instance-").unwrap_or_default();
    !number.is_empty() && number.bytes().all(|it| it.is_ascii_digit())
}

/// How Terraform calls a resource.
pub(crate) fn address(kind: &str, name: &str) -> String {
    format!("{kind}.{name}")
}

pub(crate) fn addresses(resources: &Resources) -> impl Iterator<Item = String> + '_ {
    resources.iter().flat_map(|(kind, named)| named.keys().map(|name| address(kind, name)))
}

impl Configuration {
    /// The machine in it: the one that is called after the instance.
    pub(crate) fn machine(&self) -> Option<(Machine<'_>, &str, &Arguments)> {
        let fields = self.note.as_ref().and_then(|it| it.fields.as_ref());
        self.resource.iter().find_map(|(kind, named)| {
            let (name, arguments) = named.iter().find(|(name, _)| is_id(name))?;
            Some((machine(kind, fields)?, name.as_str(), arguments))
        })
    }

    /// The same, to change it.
    pub(crate) fn machine_mut(&mut self) -> Option<(Machine<'_>, &mut Arguments)> {
        let fields = self.note.as_ref().and_then(|it| it.fields.as_ref());
        self.resource.iter_mut().find_map(|(kind, named)| {
            let (_, arguments) = named.iter_mut().find(|(name, _)| is_id(name))?;
            Some((machine(kind, fields)?, arguments))
        })
    }

    /// Its address.
    pub(crate) fn address(&self) -> Option<String> {
        self.machine().map(|(machine, name, _)| address(machine.name, name))
    }

    pub(crate) fn tags(&self) -> Tags {
        self.note.as_ref().map_or_else(|| self.tags_in_arguments(), |note| note.tags.clone())
    }

    pub(crate) fn tags_in_arguments(&self) -> Tags {
        self.machine().map(|(machine, _, arguments)| machine.tags(arguments)).unwrap_or_default()
    }

    /// The names of the files beside it.
    pub(crate) fn attached(&self) -> BTreeSet<String> {
        let tags = self.tags();
        let names = tags.get(ATTACH).into_iter().flat_map(|it| it.split([',', ' ']));
        names.filter(|it| !it.is_empty()).map(str::to_owned).collect()
    }
}
