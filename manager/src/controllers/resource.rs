//! The controller of `resource`: one owned group of one instance for each resource.

mod plan;
mod record;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use model::objects::resource::Resources;
use model::objects::{ObjectSpec, Target, owned};

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Status, counted};
use crate::spec_template;
use crate::world::World;
use plan::{Planner, group_of};
use record::Record;

/// The users of a resource do not announce that they are gone.
const USERS_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct ResourceController(Resources);

impl ResourceController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        Self(spec.read(Resources::read))
    }
}

#[async_trait]
impl<W: World> Controller<W> for ResourceController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let (mut preview, new, key) = (Preview::default(), &self.0, &proposal.spec.key);
        let old = proposal.stored().map(|it| it.read(Resources::read)).unwrap_or_default();
        let records = proposal.before.objects.get(key).map(|it| Record::all(it)).unwrap_or_default();
        let exists = |name: &str| records.get(name).is_some_and(|it| !it.output.is_null());
        let replaced = old.replaced_by(new);
        for name in old.in_order().into_iter().rev().filter(|it| !new.0.contains_key(*it)) {
            preview.actions.push(format!("destroy {name}"));
            preview.data_loss.extend((old.0[name].holds_data && exists(name)).then(|| name.to_owned()));
        }
        for name in new.in_order() {
            let resource = &new.0[name];
            if replaced.contains(name) && exists(name) {
                preview.actions.push(format!("replace {name} ({})", resource.plugin));
                preview
                    .data_loss
                    .extend((resource.holds_data || old.0[name].holds_data).then(|| name.to_owned()));
                let target = Target { key: key.clone(), part: Some(name.to_owned()) };
                if let Some(user) = proposal.after.declared_users(&target).next() {
                    preview.problems.push(format!(
                        "{name}: the change would replace it, but {} uses it; declare the new resource under another name, and change the user to that",
                        user.path()
                    ));
                }
            } else if replaced.contains(name) || !old.0.contains_key(name) {
                preview.actions.push(format!("create {name} ({})", resource.plugin));
            } else {
                continue;
            }
            if let Err(why) = spec_template::check_all(&resource.instance) {
                preview.problems.push(format!("{name}: {why}"));
                continue;
            }
            match group_of(proposal.after, key, name, resource) {
                Ok(group) => proposal.validate(name, group, true, &mut preview).await,
                Err(_) => proposal.find_plugin(name, &resource.plugin, &mut preview).await,
            }
        }
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (object, nothing) = (context.object.clone(), Resources::default());
        let (wanted, records) = (if object.deleting { &nothing } else { &self.0 }, Record::all(&object));
        let view =
            |name: &String| Some((name.clone(), context.owned(&owned::group_id(&object.spec.key, name))?));
        let groups: BTreeMap<_, _> = records.keys().filter_map(view).collect();
        let plan = Planner::new(&context.state, &object, wanted, &records, &groups).plan();
        if plan.waits_for_users {
            context.wake_in(USERS_INTERVAL);
        }
        context.write(plan.changes).await?;
        Ok(Status::new(counted(wanted.0.len(), "resource"), plan.items))
    }
}
