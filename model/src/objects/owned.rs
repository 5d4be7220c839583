//! The groups through which objects create instances. Intents, evidence and healing then apply to those instances too.

use std::fmt;

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha1::{Digest, Sha1};
use types::field::Field;

use crate::group::spec::{Allocation, GroupSpec, Healing, SpecError, Template, Updating};
use crate::ids::{GroupId, ObjectKey, PluginName};
use crate::part::{Opaque, Part};
use crate::tags::Tags;

/// The flavor of an owned group, which the managers implement themselves. No plugin can have this name.
pub const NO_FLAVOR: &str = "no flavor";

/// The tags with which Docker's InfraKit named the object and the entry of an instance.
pub const COLLECTION_TAG: &str = "infrakit_collection";
pub const ENTRY_TAG: &str = "infrakit_instance";
pub const ENROLLMENT_TAG: &str = "infrakit.enrollment.name";

/// `KIND.NAME.PART`, or `KIND.NAME` without a part. A name that is too long, invalid or ambiguous ends in a digest.
pub fn group_id(owner: &ObjectKey, part: &str) -> GroupId {
    let name =
        format!("{}.{}{}{part}", owner.kind.as_str(), owner.name, if part.is_empty() { "" } else { "." });
    GroupId::check(&name).ok().filter(|_| !owner.name.contains('.')).unwrap_or_else(|| {
        let digest = HEXLOWER.encode(&Sha1::digest(format!("{}/{part}", owner.path())));
        let start: String =
            name.chars().filter(|it| it.is_ascii_alphanumeric() || ".-_".contains(*it)).take(46).collect();
        GroupId::new(format!("{start}-{}", &digest[..16]))
    })
}

/// Reads the instance spec of a resource or a pool as `{Properties, Tags, Init, LogicalID, Attachments}`. Its instances also get
/// the tags `selected`.
pub(super) fn read_instance(field: &Field<'_>, selected: &Tags) -> Value {
    let attachment = |it: Field<'_>| {
        let it = it.with_keys(&[&["ID", "Type"]]);
        json!({"ID": it.get("ID").required().text(), "Type": it.get("Type").text().unwrap_or_default()})
    };
    let mut tags = field.get("tags").tags();
    tags.extend(selected.clone());
    json!({
        "Properties": field.get("properties").value,
        "Tags": tags,
        "Init": field.get("init").text(),
        "LogicalID": field.get("LogicalID").text(),
        "Attachments": field.get("Attachments").items().into_iter().map(attachment).collect::<Vec<_>>(),
    })
}

pub(super) const INSTANCE_KEYS: &[&str] = &["properties", "tags", "init", "LogicalID", "Attachments"];

/// A group of `size` instances. `extras` has what a flavor would add: `Tags`, `Init`, `LogicalID` and `Attachments`.
pub fn group(id: GroupId, size: u32, plugin: &PluginName, properties: Opaque, extras: Opaque) -> GroupSpec {
    let parsed: Value = serde_json::from_str(extras.as_json()).unwrap_or_default();
    GroupSpec {
        id,
        allocation: match parsed["LogicalID"].as_str() {
            Some(id) => Allocation::LogicalIds(vec![id.into()]),
            None => Allocation::Size(size),
        },
        template: Template {
            instance: Part { plugin: plugin.clone(), properties },
            flavor: Part { plugin: NO_FLAVOR.into(), properties: extras },
        },
        updating: Updating::default(),
        // An instance that is listed as failed may still hold data. Only a lost one is created again.
        healing: Healing { replace: Some(false), ..Healing::default() },
        size_limits: Default::default(),
        majors: Default::default(),
        discards_data: false,
    }
}

/// An owned group that breaks a limit of all groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeyondLimits(SpecError);

impl fmt::Display for BeyondLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.0, self.0.remedy())
    }
}

impl std::error::Error for BeyondLimits {}

/// Checks an owned group with the constructors of a declared group. Releases before 0.6.0 did not, so the template of the `stored`
/// group stays valid.
pub fn check_limits(spec: &GroupSpec, stored: Option<&GroupSpec>) -> Result<(), BeyondLimits> {
    let GroupSpec { id, allocation, template, updating, healing, .. } = spec.clone();
    let allocation = match allocation {
        Allocation::Size(size) => crate::group::spec::check_allocation(Some(size), Vec::new()),
        Allocation::LogicalIds(ids) => crate::group::spec::check_allocation(None, ids),
    };
    let checked = allocation.and_then(|it| GroupSpec::new(id, it, template, updating, healing));
    let Some(error) = checked.err().into_iter().flatten().next() else { return Ok(()) };
    match stored.is_some_and(|it| differ_only_in_names(&it.template, &spec.template)) {
        true => Ok(()),
        false => Err(BeyondLimits(error)),
    }
}

/// Whether the group stands for a resource or an entry, which only its owner may replace.
pub(crate) fn is_irreplaceable(spec: &GroupSpec) -> bool {
    spec.template.flavor.plugin.as_str() == NO_FLAVOR && spec.healing.replace == Some(false)
}

/// The tags of an owned template that name its object and its entry. A pool names each entry only when it creates the instance.
pub fn name_tags(template: &Template) -> Tags {
    if template.flavor.plugin.as_str() != NO_FLAVOR {
        return Tags::new();
    }
    let extras = extras_of(template);
    let tag = |key: &str| Some((key.to_owned(), extras["Tags"][key].as_str()?.to_owned()));
    [COLLECTION_TAG, ENTRY_TAG, ENROLLMENT_TAG].into_iter().filter_map(tag).collect()
}

/// Whether two owned templates are equal apart from the names of their objects and entries.
pub fn differ_only_in_names(one: &Template, other: &Template) -> bool {
    let nameless = |it: &Template| {
        let mut extras = extras_of(it);
        // `.Key` has the pool's name.
        if [&it.instance, &it.flavor].iter().all(|it| !it.properties.as_json().contains(".Key")) {
            extras["Pool"].take();
            extras["Context"].take();
        }
        extras["Tags"][COLLECTION_TAG].take();
        extras["Tags"][ENTRY_TAG].take();
        extras
    };
    // Releases differ in which characters they escape.
    let values = |it: &Part| {
        serde_json::from_str::<Value>(it.properties.as_json()).ok().map(|json| (it.plugin.clone(), json))
    };
    (one.instance == other.instance
        || values(&one.instance).is_some_and(|it| Some(it) == values(&other.instance)))
        && (one.flavor == other.flavor || nameless(one) == nameless(other))
}

/// What a flavor would add to the instances of an owned template.
pub fn extras_of(template: &Template) -> Value {
    serde_json::from_str(template.flavor.properties.as_json()).unwrap_or_default()
}
