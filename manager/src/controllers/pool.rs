//! The controller of `pool`: one owned group.

use async_trait::async_trait;
use model::objects::change::ReportedChanges;
use model::objects::pool::Pool;
use model::objects::{ObjectSpec, owned};
use model::state::Lifecycle;
use model::{GroupSpec, ObjectKey, Opaque};

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Progress, Status, counted};
use crate::spec_template;
use crate::world::World;

pub(super) struct PoolController(Pool);

impl PoolController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        Self(spec.read(Pool::read))
    }

    /// Templates and references stay in the group's spec. They are filled in for each instance.
    fn group(&self, key: &ObjectKey, size: u32) -> GroupSpec {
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
        if self.0.holds_data { group } else { GroupSpec { healing: Default::default(), ..group } }
    }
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
        let replaces =
            stored.as_ref().is_some_and(|it| (&it.plugin, &it.instance) != (&pool.plugin, &pool.instance));
        let lost = if replaces { count } else { count.saturating_sub(pool.count) };
        if lost > 0 && stored.is_some_and(|it| it.holds_data || pool.holds_data) {
            preview.data_loss.push(counted(lost as usize, "instance"));
        }
        if replaces {
            preview.actions.push(format!(
                "replace {}, one at a time",
                counted(count.min(pool.count) as usize, "instance")
            ));
        }
        match spec_template::check_all(&pool.instance) {
            Ok(()) => {
                let is_complete = proposal.spec.relations.uses.is_empty();
                proposal
                    .validate(
                        "properties",
                        self.group(&proposal.spec.key, pool.count),
                        is_complete,
                        &mut preview,
                    )
                    .await;
            }
            Err(why) => preview.problems.push(why),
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
            if context.state.level >= 4 && group.is_some_and(|it| it.holds_data) != self.0.holds_data {
                changes.holds_data.push((id, self.0.holds_data));
            }
            let counts = group.map_or([0; 3], |it| [it.desired(), it.roster.ready(), it.roster.existing()]);
            let [size, ready, existing] = counts.map(|it| it as u32);
            let wanted = self.group(context.key(), self.0.next_size(size, ready, existing));
            if group.is_none_or(|it| *it.spec != wanted) {
                item.progress = item.progress.max(Progress::Converging);
                changes.declare.push(wanted);
            }
        }
        context.write(changes).await?;
        Ok(Status::new(counted(self.0.count as usize, "instance"), vec![item]))
    }
}
