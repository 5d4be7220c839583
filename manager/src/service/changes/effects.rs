//! What a change does to running machines: which fields cause it, and where it means downtime.

use std::collections::{BTreeMap, BTreeSet};

use api::{Code, Error, proto as pb};
use model::command::Declaration;
use model::forecast::Why;
use model::objects::cluster::Requirement;
use model::problem::excerpt;
use model::remediation::Effect;
use model::{GroupSpec, GroupState, Opaque, Part, Revision, Spec, State};
use serde_json::Value;

use crate::cluster_file::field_of_property;
use crate::service::Service;
use crate::world::World;

/// Each field costs a few calls of the flavor.
const MAX_PROBED_FIELDS: usize = 16;
const MAX_SHOWN_FIELDS: usize = 2;
/// Below these properties, the keys are the user's own.
const MAPS: [&str; 6] = ["Files", "Sysctls", "EngineLabels", "NodeLabels", "Environment", "Config"];

/// A field in which two documents differ, and the old document with the new value of only this field.
type FieldChange = (String, Value);

fn single_changes(old: &Value, new: &Value) -> Vec<FieldChange> {
    let join =
        |name: &str, path: String| if path.is_empty() { name.to_owned() } else { format!("{name}.{path}") };
    let mut changes = Vec::new();
    match (old, new) {
        _ if old == new => {}
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let names = BTreeSet::from_iter(
                [old, new].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys()),
            );
            for name in names.into_iter().filter(|it| old[*it] != new[*it]) {
                let below = match MAPS.contains(&name.as_str()) {
                    true => vec![(String::new(), new[name].clone())],
                    false => single_changes(&old[name], &new[name]),
                };
                for (path, value) in below {
                    let mut fields = old.as_object().cloned().unwrap_or_default();
                    fields.insert(name.clone(), value);
                    fields.retain(|key, value| key != name || !value.is_null());
                    changes.push((join(name, path), fields.into()));
                }
            }
        }
        // The children of a `combo`.
        (Value::Array(before), Value::Array(after))
            if before.len() == after.len() && before.iter().all(|it| it.get("Plugin").is_some()) =>
        {
            for (at, (before, after)) in before.iter().zip(after).enumerate() {
                for (path, value) in single_changes(before, after) {
                    let mut items = old.clone();
                    items[at] = value;
                    changes.push((join(&at.to_string(), path), items));
                }
            }
        }
        _ => changes.push((String::new(), new.clone())),
    }
    changes
}

fn changes_between(old: &Part, new: &Part) -> Vec<FieldChange> {
    let [old, new] = [old, new].map(|it| serde_json::from_str(it.properties.as_json()).unwrap_or_default());
    single_changes(&old, &new)
}

/// The members that a change drains although their work cannot move.
#[derive(Default)]
pub(super) struct Downtime(BTreeMap<String, Vec<String>>);

impl Downtime {
    fn describe<'a>(members: impl IntoIterator<Item = &'a String>) -> String {
        let members = Vec::from_iter(members.into_iter().map(String::as_str));
        format!("the change means downtime, because it drains {}", excerpt(&members.join("; ")))
    }

    pub(super) fn warning(&self, group: &str) -> Option<String> {
        self.0.get(group).map(Self::describe)
    }

    pub(super) fn need(&self) -> Option<pb::Need> {
        (!self.0.is_empty()).then(|| pb::Need {
            code: Requirement::Downtime.code().to_owned(),
            reason: Self::describe(self.0.values().flatten()),
            met_by: "user".to_owned(),
            secrets: Vec::new(),
        })
    }

    pub(super) fn refusal(&self) -> Option<Error> {
        let remedy =
            format!("confirm `{}` in the request; nothing was changed", Requirement::Downtime.code());
        Some(Error::new(Code::Guarded, self.need()?.reason).remedy(remedy))
    }
}

impl Service {
    /// A flavor that does not answer counts as asking for a replacement.
    pub(super) async fn effect(&self, group: &GroupState, template: Revision, spec: &GroupSpec) -> Effect {
        if !group.differs_by_flavor_from(template, &spec.template) {
            return Effect::Replace;
        }
        let old = &group.template_of(template).template.flavor;
        self.world.can_update(&spec.id, old, &spec.template.flavor).await.unwrap_or(Effect::Replace)
    }

    /// The downtime of a rollout that is under way was accepted before.
    pub(super) async fn downtime(&self, state: &State, groups: &[Declaration]) -> Downtime {
        let mut downtime = Downtime::default();
        for Declaration { spec: Spec::Group(spec), .. } in groups {
            let Some(group) = state.group(&spec.id).filter(|it| it.spec.template != spec.template) else {
                continue;
            };
            let mut effects = BTreeMap::new();
            for member in
                group.members().filter(|it| spec.allocation.count() == 1 || group.keeps_volumes_on(it))
            {
                let Some(template) = group.occupied(member).map(|it| it.template) else { continue };
                let effect = match effects.get(&template) {
                    Some(known) => *known,
                    None => self.effect(group, template, spec).await,
                };
                effects.insert(template, effect);
                if effect == Effect::Drain {
                    let why = match group.keeps_volumes_on(member) {
                        true => format!("{}, which holds {}", member.id, group.volumes.describe(member)),
                        false => format!("{}, the only machine of `{}`", member.id, spec.id),
                    };
                    downtime.0.entry(spec.id.to_string()).or_default().push(why);
                }
            }
        }
        downtime
    }

    /// The fields of the cluster's file that decide what happens to the members of this template.
    async fn causes(&self, group: &GroupState, template: Revision, spec: &GroupSpec) -> Vec<String> {
        let (old, new) = (&group.template_of(template).template, &spec.template);
        if !old.has_instance_of(new) {
            let changes = changes_between(&old.instance, &new.instance).into_iter();
            return changes.map(|(path, _)| field_of_property(false, &path)).collect();
        }
        let effect = self.effect(group, template, spec).await;
        let changes = changes_between(&old.flavor, &new.flavor);
        let mut causes = Vec::new();
        if effect != Effect::Live && (2..=MAX_PROBED_FIELDS).contains(&changes.len()) {
            for (path, properties) in &changes {
                let probe =
                    Part { properties: Opaque::from_json(properties.to_string()), ..old.flavor.clone() };
                if self.world.can_update(&spec.id, &old.flavor, &probe).await == Ok(effect) {
                    causes.push(path.clone());
                }
            }
        }
        if causes.is_empty() {
            causes.extend(changes.into_iter().map(|(path, _)| path));
        }
        // A pool with one flavor has no `combo`.
        let field = |path: &String| match path.contains(".Properties.") {
            true => field_of_property(true, path),
            false => field_of_property(true, &format!(".Properties.{path}")),
        };
        Vec::from_iter(BTreeSet::from_iter(causes.iter().map(field)))
    }

    /// Gives each action on an outdated machine of a cluster the fields that cause it.
    pub(super) async fn name_causes(
        &self,
        state: &State,
        spec: &GroupSpec,
        actions: &mut [pb::PlannedAction],
    ) {
        let Some(group) = state.group(&spec.id).filter(|_| state.cluster_with([&spec.id]).is_some()) else {
            return;
        };
        let mut messages = BTreeMap::new();
        for action in actions.iter_mut().filter(|it| it.reason == Why::Outdated.reason()) {
            let member =
                group.roster.with_id(&action.instance.as_str().into()).find_map(|it| group.occupied(it));
            let Some(template) = member.map(|it| it.template) else { continue };
            let causes: &Vec<String> = match messages.get(&template) {
                Some(known) => known,
                None => {
                    let causes = self.causes(group, template, spec).await;
                    messages.entry(template).or_insert(causes)
                }
            };
            let (shown, others) = causes.split_at(causes.len().min(MAX_SHOWN_FIELDS));
            match others.len() {
                _ if shown.is_empty() => {}
                0 => action.message = shown.join(", "),
                more => action.message = format!("{}, and {more} more", shown.join(", ")),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_changed_field_is_applied_alone() {
        let combo = |properties: Value| json!([{"Plugin": "swarm", "Properties": properties}]);
        let old = combo(json!({"Engine": {"Version": "26"}, "EngineLabels": {"a.b": "1"}}));
        let new = combo(json!({"Engine": {"Version": "28"}, "BootService": {"Sysctls": {"vm.x": "1"}}}));
        let expected = [
            (
                "0.Properties.BootService.Sysctls",
                json!({"Engine": {"Version": "26"}, "EngineLabels": {"a.b": "1"}, "BootService": {"Sysctls": {"vm.x": "1"}}}),
            ),
            (
                "0.Properties.Engine.Version",
                json!({"Engine": {"Version": "28"}, "EngineLabels": {"a.b": "1"}}),
            ),
            ("0.Properties.EngineLabels", json!({"Engine": {"Version": "26"}})),
        ];
        assert_eq!(single_changes(&old, &new), expected.map(|(path, it)| (path.to_owned(), combo(it))));
    }
}
