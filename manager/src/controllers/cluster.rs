//! `kind: cluster`: reports the state of the cluster's groups. The groups and the other objects do all the work.

use async_trait::async_trait;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Item, Status, counted};
use crate::world::World;

pub(super) struct ClusterController;

#[async_trait]
impl<W: World> Controller<W> for ClusterController {
    async fn preview(&self, _: &Proposal<'_, W>) -> Preview {
        Preview::default()
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let object = context.object.clone();
        if object.deleting {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        let (mut items, mut machines) = (Vec::new(), 0);
        for id in object.spec.relations.uses.iter().filter_map(|it| it.key.as_group()) {
            if let Some(group) = context.group(&id) {
                machines += group.state.running();
                items.push(Item { instance: None, ..group.item(id.as_str()) });
            }
        }
        Ok(Status::new(counted(machines, "machine"), items))
    }
}
