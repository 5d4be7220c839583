//! The owned group of a resource.

use model::objects::owned;
use model::objects::reference::{self, Reference};
use model::objects::resource::{Resource, Resources};
use model::text::{self, Form, Origin, Unresolved};
use model::{GroupSpec, ObjectKey, Opaque, State, secret};
use serde_json::{Value, json};

use crate::budget;
use crate::spec_template::{NEEDS_UPGRADE, Renderer};

/// What one byte of a group is charged as, because every manager holds it in memory.
const STORAGE_COST: usize = 4;

/// Why a resource has no group at the moment.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoGroup {
    /// It needs another resource, or a value of one.
    #[error("{0}")]
    Waiting(String),
    /// It needs an operator.
    #[error("{0}")]
    Invalid(String),
}

impl From<String> for NoGroup {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}

impl From<budget::Exceeded> for NoGroup {
    fn from(why: budget::Exceeded) -> Self {
        Self::Invalid(why.into())
    }
}

impl From<Unresolved> for NoGroup {
    fn from(why: Unresolved) -> Self {
        match why {
            Unresolved::Resource(why) => Self::Waiting(why),
            Unresolved::Secret(_) | Unresolved::TooLarge => Self::Invalid(why.to_string()),
        }
    }
}

/// The group of a resource, with the current values of its references.
pub(super) fn group_of(
    state: &State,
    key: &ObjectKey,
    name: &str,
    resource: &Resource,
) -> Result<GroupSpec, NoGroup> {
    let (id, mut extras, context) =
        (owned::group_id(key, name), resource.instance.clone(), json!({"Key": name}));
    let properties = extras["Properties"].take();
    extras["Tags"][owned::COLLECTION_TAG] = (*key.name).into();
    extras["Tags"][owned::ENTRY_TAG] = name.into();
    let filled = |json: &str| {
        // Each reference parses the record of its resource.
        let record = |it: Reference| {
            Some(state.objects.get(it.object.as_ref().unwrap_or(key))?.records.get(&it.name)?.len())
        };
        budget::charge_processed(reference::all_in(json).filter_map(record).sum())?;
        let filled = state.with_references(json, Some(key))?;
        budget::charge_processed(filled.len() * STORAGE_COST)?;
        Ok::<_, NoGroup>(Opaque::from_json(filled))
    };
    let group = |properties, extras| owned::group(id.clone(), 1, &resource.plugin, properties, extras);
    let renderer = Renderer::new(&context, None);
    let render = |value: &Value| filled(renderer.render(&value.to_string())?.as_json());
    let rendered = render(&properties).and_then(|it| Ok(group(it, render(&extras)?)));
    let secrets = |it: &GroupSpec| {
        [&it.template.instance, &it.template.flavor].map(|it| secret::named_in(&it.properties))
    };
    // Release 0.4.0 escaped other characters, and gave actions no values. An upgrade must not replace what it created.
    match (state.group(&id).map(|it| &*it.spec), &rendered) {
        (Some(stored), Ok(new))
            if owned::differ_only_in_names(&stored.template, &new.template)
                && secrets(stored) == secrets(new)
                && !(renderer.needs_values() && was_edited(state, key, name, resource)?) =>
        {
            return if state.level < 4 { Ok(stored.clone()) } else { rendered };
        }
        _ if !renderer.needs_values() => {
            return if state.level < 4 { Ok(unmarked(rendered?)?) } else { rendered };
        }
        _ if state.level < 4 => return Err(NoGroup::Invalid(NEEDS_UPGRADE.to_owned())),
        _ => {}
    }
    // The group's allocation needs it now.
    extras["LogicalID"] =
        serde_json::from_str(render(&extras["LogicalID"])?.as_json()).map_err(|why| why.to_string())?;
    extras["Context"] = context.clone();
    Ok(group(filled(&properties.to_string())?, filled(&extras.to_string())?))
}

/// Whether the latest revision has changed the resource. The history begins at feature level 4.
fn was_edited(
    state: &State,
    key: &ObjectKey,
    name: &str,
    resource: &Resource,
) -> Result<bool, budget::Exceeded> {
    let Some((_, previous)) = state.objects.get(key).and_then(|it| it.history.get_max()) else {
        return Ok(false);
    };
    budget::charge_processed(previous.spec.document.as_json().len())?;
    Ok(previous.spec.read(Resources::read).0.get(name).is_some_and(|it| it.instance != resource.instance))
}

/// The bytes that a leader of release 0.4.0 would write. It replaces a resource that has any others.
fn unmarked(mut group: GroupSpec) -> Result<GroupSpec, String> {
    let plain = |json: &str| {
        let mut placeholders = 0;
        let plain = text::resolve(json, Origin::Controller, Form::Plain, |_| {
            placeholders += 1;
            Ok::<_, String>(None)
        });
        plain.map(|it| (it, placeholders))
    };
    for part in [&mut group.template.instance, &mut group.template.flavor] {
        let (json, placeholders) = plain(part.properties.as_json())?;
        if plain(&json)?.1 != placeholders {
            return Err(
                "a value inserted by a reference itself looks like a reference, which needs release 0.5.0 on all managers"
                    .to_owned(),
            );
        }
        part.properties = Opaque::from_json(json);
    }
    Ok(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reference_without_a_value_is_a_wait() {
        assert!(matches!(NoGroup::from(Unresolved::Resource("any words".into())), NoGroup::Waiting(_)));
        assert!(matches!(NoGroup::from(Unresolved::TooLarge), NoGroup::Invalid(_)));
        assert!(matches!(NoGroup::from("waiting is not allowed".to_owned()), NoGroup::Invalid(_)));
    }

    #[test]
    fn marks_are_removed_for_an_old_leader_only_if_data_stays_data() {
        let group =
            |json: &str| owned::group("a".into(), 1, &"b".into(), Opaque::from_json(json), Opaque::null());
        assert_eq!(unmarked(group(r#""${A} secret://a 0\u002f16""#)), Ok(group(r#""${A} secret://a 0/16""#)));
        assert!(unmarked(group(r#""secret:\u002f/a""#)).is_err());
    }
}
