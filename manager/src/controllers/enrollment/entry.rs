//! The name and the owned group of an entry.

use data_encoding::HEXLOWER;
use model::objects::enrollment::Enrollment;
use model::objects::owned;
use model::observed::Item as Instance;
use model::text::{self, Form};
use model::{GroupSpec, GroupState, ObjectKey, Opaque};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::budget::{self, size};
use crate::controllers::context::Context;
use crate::spec_template::{NEEDS_UPGRADE, Renderer, describe};
use crate::world::World;

/// Every manager holds the specs of all entries in memory.
const MAX_STORED_BYTES: usize = 32 << 20;

fn as_data(value: &Value) -> Opaque {
    Opaque::from_json(text::data(value, Form::Stored))
}

/// The name of the entry with this key. Viewers see it, so a key with a secret in it gets a keyed digest. An existing entry keeps its
/// name when secrets change.
pub(super) fn name<W: World>(key: &str, member: &Instance, context: &Context<W>) -> Result<String, String> {
    let exists = |name: &str| context.object.records.contains_key(name);
    if key == member.id.as_str() || exists(key) {
        return Ok(key.to_owned());
    }
    let digest = context.state.backup_key.as_ref().map(|it| {
        let digest = Sha256::new_with_prefix("infrakit entry name\0")
            .chain_update(it.first().expose())
            .chain_update(key);
        format!("redacted-{}", HEXLOWER.encode(&digest.finalize()[..8]))
    });
    match digest {
        Some(name) if exists(&name) => Ok(name),
        _ if context.world().redacted(key) == key => Ok(key.to_owned()),
        Some(name) if context.state.level >= 4 => Ok(name),
        _ => Err("SourceKeySelector gives this member a key that contains a secret; choose another key, or upgrade all managers to 0.5.0".to_owned()),
    }
}

/// Why the templates cannot be rendered for this member.
pub(super) fn problem(spec: &Enrollment, member: &Instance) -> Option<String> {
    let member = describe(&member.unpack());
    let renderer = Renderer::new(&member, None);
    renderer.render(&spec.properties.to_string()).err().filter(|_| !renderer.needs_values())
}

/// Builds the groups of the new entries of one pass.
pub(super) struct Builder {
    owner: ObjectKey,
    level: u32,
    stored_bytes: usize,
}

impl Builder {
    pub(super) fn new<W: World>(context: &Context<W>) -> Self {
        let groups = context.object.owned.iter().filter_map(|it| context.state.group(it));
        Self {
            owner: context.key().clone(),
            level: context.state.level,
            stored_bytes: groups.map(|it| size(&it.spec)).sum(),
        }
    }

    pub(super) fn group(
        &mut self,
        spec: &Enrollment,
        name: &str,
        key: &str,
        member: &Instance,
    ) -> Result<GroupSpec, String> {
        if self.stored_bytes > MAX_STORED_BYTES {
            return Err(format!(
                "the properties of all entries exceed the limit of {} MiB",
                MAX_STORED_BYTES >> 20
            ));
        }
        let (member, template) = (describe(&member.unpack()), spec.properties.to_string());
        let mut extras = json!({"Tags": spec.labels});
        extras["Tags"]["infrakit.enrollment.sourceID"] = key.into();
        extras["Tags"][owned::ENROLLMENT_TAG] = (*self.owner.name).into();
        let renderer = Renderer::new(&member, None);
        let properties = match renderer.render(&template) {
            _ if spec.properties.is_null() => as_data(&member),
            rendered if !renderer.needs_values() => rendered?,
            _ if self.level < 4 => return Err(NEEDS_UPGRADE.to_owned()),
            _ => {
                extras["Context"] = member.clone();
                Opaque::from_json(template)
            }
        };
        let group =
            owned::group(owned::group_id(&self.owner, name), 1, &spec.plugin, properties, as_data(&extras));
        budget::charge_output(size(&group));
        owned::check_limits(&group, None).map_err(|why| why.to_string())?;
        self.stored_bytes += size(&group);
        Ok(group)
    }
}

/// The entry's spec with the current name of its enrollment, if it has a former one.
pub(super) fn with_name_of(owner: &ObjectKey, entry: &GroupState) -> Option<GroupSpec> {
    if entry.inherited.is_empty() || !entry.intents.is_empty() || !budget::has_room() {
        return None;
    }
    let template = &entry.spec.template;
    let (mut extras, mut spec) = (owned::extras_of(template), (*entry.spec).clone());
    extras["Tags"][owned::ENROLLMENT_TAG] = (*owner.name).into();
    spec.template.flavor.properties = as_data(&extras);
    Some(spec).filter(|it| it.template != *template).inspect(|it| budget::charge_output(size(it)))
}
