//! Shows in a plan what an instance plugin has resolved, such as the name of an image.

use api::proto as pb;
use model::command::Declaration;
use model::{GroupSpec, Revision, Spec, State};
use serde_json::Value;

/// Adds the resolved spec to a plan, so that a saved plan commits what was planned. If the resolved properties change the group, a
/// warning says to what, because the user's file may not have changed at all.
pub(crate) fn add_to(planned: &mut pb::Planned, mut written: GroupSpec, item: &Declaration, state: &State) {
    let Spec::Group(spec) = &item.spec;
    let resolved = &spec.template.instance.properties;
    let before = std::mem::replace(&mut written.template.instance.properties, resolved.clone());
    if before == *resolved {
        return;
    }
    if state.group(&spec.id).is_some_and(|it| it.spec.template.instance.properties != *resolved) {
        let [before, resolved] =
            [&before, resolved].map(|it| serde_json::from_str::<Value>(it.as_json()).unwrap_or_default());
        describe(&before, &resolved, &mut planned.warnings);
    }
    planned.resolved = Some(api::spec(&written, Revision(0)));
}

fn describe(written: &Value, resolved: &Value, lines: &mut Vec<String>) {
    match (written, resolved) {
        (Value::Object(fields), Value::Object(all)) => {
            fields.iter().for_each(|(key, it)| describe(it, &resolved[key], lines));
            let added = all.iter().filter(|(key, _)| !fields.contains_key(*key));
            lines.extend(added.map(|(key, it)| format!("{key} now resolves to {it}")));
        }
        _ if written != resolved => lines.push(format!("{written} now resolves to {resolved}")),
        _ => {}
    }
}
