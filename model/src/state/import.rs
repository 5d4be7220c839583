//! Makes existing instances members of a group. Since feature level 4.
//!
//! An imported member counts as an instance of the target template, so no rollout replaces it. It starts as ready, because the leader
//! has checked it before the import.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::slot::Verdict;
use crate::answer::{ObjectRefusal, Refusal};
use crate::event::{Kind, Sentence};
use crate::group::spec::Allocation;
use crate::ids::{GroupId, InstanceRef, Slot};
use crate::objects::takeover::Import;
use crate::problem::excerpt;

impl State {
    /// The caller undoes the change if it is refused.
    pub(super) fn import(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        imports: &[Import],
    ) -> Result<(), Refusal> {
        for import in imports {
            self.import_one(context, id, import).map_err(|why| {
                let instance = excerpt(import.instance.as_str());
                ObjectRefusal::Conflict
                    .because(format!("`{instance}` cannot be imported into group/{id}: {why}"))
            })?;
        }
        if !imports.is_empty() {
            self.knows_its_machines();
        }
        Ok(())
    }

    fn import_one(&mut self, context: &mut Context<'_>, id: &GroupId, import: &Import) -> Result<(), String> {
        let group = &self.groups[id];
        let instance = InstanceRef::new(group.plugin_of(group.target), &import.instance);
        if let Some(other) = self.groups.values().find(|it| it.manages(&instance)) {
            return Err(format!("it belongs to group/{}", other.spec.id));
        }
        let slot = match (&group.spec.allocation, &import.logical_id) {
            (Allocation::Size(_), _) => group
                .roster
                .free()
                .next()
                .filter(|_| !group.has_enough())
                .ok_or("the group is full, so raise Allocation.Size")?,
            (Allocation::LogicalIds(_), Some(name)) => Slot::Logical(name.clone()),
            (Allocation::LogicalIds(_), None) => {
                return Err("it has no logical ID, so write `import: {LOGICAL_ID: INSTANCE_ID}`".to_owned());
            }
        };
        if !group.wants(&slot) || !group.roster.is_free(&slot) {
            return Err(format!(
                "`{}` is not an unused entry of Allocation.LogicalIDs",
                excerpt(&slot.to_string())
            ));
        }
        let Some(group) = self.groups.get_mut(id).map(Arc::make_mut) else { return Ok(()) };
        group.record_adopted(context, &slot, instance.clone(), group.target);
        group.roster.update_instance(&instance, |it| it.health = Verdict::Ready);
        group.vacated.remove(&slot);
        group.changed = context.log.index;
        let what = Sentence::about(format!("{instance} in slot {slot}"), Some(&slot), Some(&instance.id));
        context.emit(Some(id), Kind::InstanceImported, what);
        group.inherited.insert(instance);
        Ok(())
    }
}
