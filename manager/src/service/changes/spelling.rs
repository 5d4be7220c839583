//! Reads the specs in a request as they would be read from a file.

use api::Error;
use model::command::Declaration;
use model::draft::{PluginSchemas, properties_from_json};
use model::objects::ObjectSpec;
use model::objects::change::ObjectDeclaration;
use model::{GroupSpec, Opaque, Spec, State};

use super::set::ChangeSet;

/// Gives plugins' properties the types of their schemas. What differs from the stored spec only in its spelling is unchanged, because
/// earlier releases stored specs as they were typed.
pub(super) fn conform(state: &State, set: &mut ChangeSet, plugins: PluginSchemas) -> Result<(), Error> {
    for ObjectDeclaration { spec, .. } in &mut set.objects {
        *spec = api::object_spec_with(&api::object_spec(spec), plugins)?;
        if let Some(stored) = state.objects.get(&spec.key).filter(|it| is_respelled(&it.spec, spec, plugins))
        {
            spec.document = stored.spec.document.clone();
        }
    }
    for Declaration { spec: Spec::Group(spec), .. } in &mut set.groups {
        let stored = state.group(&spec.id).map(|it| &it.spec.template);
        let parts = [
            (&mut spec.template.instance, stored.map(|it| &it.instance)),
            (&mut spec.template.flavor, stored.map(|it| &it.flavor)),
        ];
        for (part, stored) in parts {
            let json = part.properties.as_json();
            if json.len() <= GroupSpec::LARGEST
                && stored.is_none_or(|it| it.properties != part.properties)
                && let Some(properties) = properties_from_json(part.plugin.as_str(), json, plugins)
            {
                part.properties = Opaque::from_json(properties);
            }
        }
    }
    Ok(())
}

fn is_respelled(stored: &ObjectSpec, new: &ObjectSpec, plugins: PluginSchemas) -> bool {
    // The work must not grow beyond the size of the request.
    stored.document.as_json().len() <= 2 * new.document.as_json().len()
        && stored.document != new.document
        && api::object_spec_with(&api::object_spec(stored), plugins)
            .is_ok_and(|it| it.document == new.document)
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use api::proto as pb;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_file_of_an_object_that_an_earlier_release_stored_is_no_change() {
        let key = model::objects::key("pool/p").unwrap();
        let properties = json!({"Plugin": "a", "Count": 2, "Tags": {"v": 1.1}});
        let (stored, _) = model::objects::check(key.clone(), properties.clone(), Value::Null).unwrap();
        let read = |text: &str| model::draft::object_from_json(&key, text, "", |_| None).unwrap();
        assert!(is_respelled(&stored, &read(&properties.to_string()), |_| None));
        assert!(!is_respelled(&stored, &read(&properties.to_string().replace("1.1", "1.10")), |_| None));
    }

    #[test]
    fn a_request_gives_a_plugin_the_types_that_a_file_would() {
        static SCHEMA: LazyLock<Value> =
            LazyLock::new(|| json!({"type": "object", "properties": {"size": {"type": "integer"}}}));
        let mut group = crate::alone::group("g", 1, "v1");
        group.template.instance.properties = Opaque::from_json(r#"{"size":"10"}"#);
        group.template.flavor.properties = Opaque::null();
        let pool = pb::ObjectSpec {
            name: "pool/p".into(),
            properties: r#"{"Plugin":"a","Count":1,"Properties":{"size":"10"}}"#.into(),
            ..Default::default()
        };
        let mut set =
            ChangeSet::of(pb::ApplyObjectsRequest { objects: vec![pool], ..Default::default() }).unwrap();
        set.groups.push(Declaration::of(group));
        conform(&State::default(), &mut set, |_| Some(&SCHEMA)).unwrap();
        let Spec::Group(group) = &set.groups[0].spec;
        assert_eq!(group.template.instance.properties.as_json(), r#"{"size":10}"#);
        assert!(group.template.flavor.properties.is_null());
        assert!(set.objects[0].spec.document.as_json().contains(r#"{"size":10}"#));
    }
}
