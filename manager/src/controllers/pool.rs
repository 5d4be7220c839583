//! The controller of `pool`: one owned group.

use async_trait::async_trait;
use model::objects::change::ReportedChanges;
use model::objects::pool::Pool;
use model::objects::{ObjectSpec, owned};
use model::state::Lifecycle;
use model::{GroupSpec, ObjectKey, Opaque, State};

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Progress, Status, counted};
use crate::world::World;

pub(super) struct PoolController(Pool);

impl PoolController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        Self(spec.read(Pool::read))
    }

    /// Templates and references stay in the group's spec. They are filled in for each instance.
    fn group(&self, state: &State, key: &ObjectKey, size: u32) -> GroupSpec {
        let mut extras = self.0.instance.clone();
        let properties = Opaque::from_json(extras["Properties"].take().to_string());
        extras["Pool"] = (*key.name).into();
        extras["Tags"][owned::COLLECTION_TAG] = (*key.name).into();
        let group = owned::group(
            owned::group_id(key, ""),
            size,
            &self.0.plugin,
            properties,
            Opaque::from_json(extras.to_string()),
        );
        if holds_data(&self.0, state) { group } else { GroupSpec { healing: Default::default(), ..group } }
    }
}

fn holds_data(pool: &Pool, state: &State) -> bool {
    state.holds_data(&pool.plugin, pool.holds_data)
}

#[async_trait]
impl<W: World> Controller<W> for PoolController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let (mut preview, Self(pool)) = (Preview::default(), self);
        let stored = proposal.stored().map(|it| it.read(Pool::read));
        let count = stored.as_ref().map_or(0, |it| it.count);
        if count != pool.count {
            let verb = if count < pool.count { "create" } else { "destroy" };
            preview
                .actions
                .push(format!("{verb} {}", counted(count.abs_diff(pool.count) as usize, "instance")));
        }
        let wanted = self.group(proposal.after, &proposal.spec.key, pool.count);
        let current = proposal.after.group(&wanted.id).filter(|_| stored.is_some());
        let replaces =
            current.is_some_and(|it| !owned::differ_only_in_names(&it.spec.template, &wanted.template));
        let lost = if replaces { count } else { count.saturating_sub(pool.count) };
        if lost > 0
            && stored.is_some_and(|it| holds_data(&it, proposal.after) || holds_data(pool, proposal.after))
        {
            preview.data_loss.push(counted(lost as usize, "instance"));
        }
        if replaces {
            preview.actions.push(format!(
                "replace {}, one at a time",
                counted(count.min(pool.count) as usize, "instance")
            ));
        }
        let first = serde_json::json!({"Key": format!("{}_0000", proposal.spec.key.name), "Ordinal": 0});
        if preview.check_templates("properties", &pool.instance, &first) {
            let is_complete = proposal.spec.relations.uses.is_empty();
            proposal.validate("properties", wanted, is_complete, &mut preview);
        }
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (id, mut changes) = (owned::group_id(context.key(), ""), ReportedChanges::default());
        let view = context.owned(&id);
        let group = view.as_ref().map(|it| &*it.state);
        let mut item = view
            .as_ref()
            .map_or_else(|| Progress::Converging.of("instances", "starting"), |it| it.item("instances"));
        if context.object.deleting {
            changes.deleted = group.is_none();
            changes.destroy.extend(group.filter(|it| it.lifecycle != Lifecycle::Destroying).map(|_| id));
        } else {
            let holds_data = holds_data(&self.0, &context.state);
            if context.state.level >= 4 && group.is_some_and(|it| it.holds_data) != holds_data {
                changes.holds_data.push((id, holds_data));
            }
            let counts = group.map_or([0; 3], |it| [it.desired(), it.roster.ready(), it.roster.existing()]);
            let [size, ready, existing] = counts.map(|it| it as u32);
            let wanted = self.group(&context.state, context.key(), self.0.next_size(size, ready, existing));
            if group.is_none_or(|it| *it.spec != wanted) {
                item.progress = item.progress.max(Progress::Converging);
                let template = group.map(|it| &it.spec.template).filter(|it| **it != wanted.template);
                match template.is_some_and(|it| owned::differ_only_in_names(it, &wanted.template)) {
                    true => changes.amend.push(wanted),
                    false => changes.declare.push(wanted),
                }
            }
        }
        context.write(changes).await?;
        Ok(Status::new(counted(self.0.count as usize, "instance"), vec![item]))
    }
}
