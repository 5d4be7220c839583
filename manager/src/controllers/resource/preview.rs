//! What applying a `resource` object would do.

use std::collections::BTreeSet;

use model::objects::resource::{Resource, Resources};
use model::objects::{Target, owned};
use model::{GroupState, InstanceRef, Template};
use spi::Class;

use super::group::group_of;
use super::plan::{creates_first, is_amendable};
use super::predecessors;
use super::record::Record;
use crate::controllers::controller::{Preview, Proposal};
use crate::world::{ChangeMethod, World};

pub(super) async fn of<W: World>(new: &Resources, proposal: &Proposal<'_, W>) -> Preview {
    let (mut preview, key) = (Preview::default(), &proposal.spec.key);
    let old = proposal.stored().map(|it| it.read(Resources::read)).unwrap_or_default();
    // In this state, renamed resources have their new names.
    let (state, object) = (proposal.after, &proposal.after.objects[key]);
    let records = Record::all(object);
    // The current instance of a resource, and then its predecessors.
    let instances = |name: &str| {
        let names = [name].into_iter().chain(predecessors::of(name, &records));
        let created = names.filter_map(|it| Some((records.get(it).filter(|it| !it.output.is_null())?, it)));
        Vec::from_iter(
            created.filter_map(|(record, it)| {
                Some((&**state.group(&owned::group_id(key, it))?, record.holds_data))
            }),
        )
    };
    for name in
        old.in_order().into_iter().rev().filter(|it| !new.0.contains_key(*it) && records.contains_key(*it))
    {
        preview.actions.push(format!("destroy {name}"));
        preview.data_loss.extend(instances(name).iter().any(|it| it.1).then(|| name.to_owned()));
    }
    // The resources that get another instance. Until then, references to them have the values of the old one.
    let mut renewed = BTreeSet::new();
    for name in new.in_order() {
        let (resource, group) = (&new.0[name], group_of(proposal.after, key, name, &new.0[name]));
        let follows = resource.depends.iter().any(|it| renewed.contains(it.as_str()));
        // The stored spec may have a change that never took effect.
        let matches = |it: &GroupState| group.as_ref().is_ok_and(|group| is_amendable(it, &group.template));
        let is_stored = |it: &Resource| (&it.plugin, &it.instance) == (&resource.plugin, &resource.instance);
        let existing = instances(name);
        let held_data = existing.iter().any(|it| it.1);
        if held_data && resource.holds_data == Some(false) && state.protected.contains(key) {
            preview.problems.push(format!(
                "{name}: `HoldsData: false` would end its deletion protection; run `infrakit unprotect` first"
            ));
        }
        let import = object.imports.get(&owned::group_id(key, name));
        let wanted = Vec::from_iter(group.iter().map(|it| &it.template));
        match existing.first().map(|it| it.0) {
            _ if import.is_some() => {
                renewed.insert(name);
                add_drift(name, import, &wanted, proposal, &mut preview).await;
            }
            Some(current) if !follows && matches(current) => {
                add_drift(name, current.members().next(), &wanted, proposal, &mut preview).await;
                continue;
            }
            _ if !follows && old.0.get(name).is_some_and(is_stored) => continue,
            Some(_) if !follows && existing.iter().any(|it| matches(it.0)) => {
                preview
                    .actions
                    .push(format!("return {name} to its previous instance, and destroy the new one"));
                renewed.insert(name);
                check_replacement(name, resource, held_data, proposal, &mut preview);
            }
            Some(current) => {
                let method = match (proposal.world, &group) {
                    (Some(world), Ok(group)) if !follows => {
                        world.plan_change(&current.spec.template, &group.template).await
                    }
                    _ => Ok(ChangeMethod::DestroyFirst),
                };
                match method {
                    Ok(ChangeMethod::InPlace) if proposal.before.level >= 4 => {
                        preview.actions.push(format!("update {name} in place ({})", resource.plugin));
                        let both = [wanted, vec![&current.spec.template]].concat();
                        add_drift(name, current.members().next(), &both, proposal, &mut preview).await;
                    }
                    Err(error) if error.class == Class::InvalidSpec => {
                        preview.problems.push(format!(
                            "{name}: plugin `{}` rejects the change: {error}",
                            resource.plugin
                        ));
                        continue;
                    }
                    other => {
                        let is_first =
                            !follows && other.as_ref().is_ok_and(|it| creates_first(resource, *it, state));
                        let order = if is_first { ", creating the new one first" } else { "" };
                        preview.actions.push(format!("replace {name} ({}){order}", resource.plugin));
                        if let Err(error) = other {
                            let what = format!("{name}: cannot tell whether it can change in place");
                            preview.add_absent(&resource.plugin, what, error.to_string());
                        }
                        renewed.insert(name);
                        check_replacement(name, resource, held_data, proposal, &mut preview);
                    }
                }
            }
            None => {
                renewed.insert(name);
                preview.actions.push(format!("create {name} ({})", resource.plugin));
            }
        }
        if !preview.check_templates(name, &resource.instance, &serde_json::json!({"Key": name})) {
            continue;
        }
        match group {
            Ok(group) => proposal.validate(name, group, true, &mut preview),
            Err(_) => proposal.find_plugin(name, &resource.plugin, &mut preview),
        }
    }
    preview
}

fn check_replacement<W: World>(
    name: &str,
    resource: &Resource,
    held_data: bool,
    proposal: &Proposal<'_, W>,
    preview: &mut Preview,
) {
    preview.data_loss.extend(
        (held_data || proposal.after.holds_data(&resource.plugin, resource.holds_data))
            .then(|| name.to_owned()),
    );
    let target = Target { key: proposal.spec.key.clone(), part: Some(name.to_owned()) };
    if let Some(user) = proposal.after.declared_users(&target).next() {
        preview.problems.push(format!(
            "{name}: the change would replace it, but {} uses it; declare the new resource under another name, and update the reference to that name",
            user.path()
        ));
    }
}

/// Adds where the instance differs from each of the templates. A check that fails finds nothing, so
/// that an unchanged spec can be applied while its provider is down.
async fn add_drift<W: World>(
    name: &str,
    member: Option<&InstanceRef>,
    templates: &[&Template],
    proposal: &Proposal<'_, W>,
    preview: &mut Preview,
) {
    let (Some(world), Some(member), 4..) = (proposal.world, member, proposal.before.level) else {
        return;
    };
    let mut all = Vec::new();
    for template in templates {
        all.push(world.drift(member, template).await.unwrap_or_default());
    }
    for difference in all.pop().into_iter().flatten().filter(|it| all.iter().all(|other| other.contains(it)))
    {
        preview.actions.push(format!("repair {name}, which has drifted: {difference}"));
        preview.has_drift = true;
    }
}
