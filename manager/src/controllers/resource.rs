//! The controller of `resource`: one owned group of one instance for each resource.

mod in_place;
mod plan;
mod predecessors;
mod preview;
mod record;

use std::collections::BTreeMap;

use async_trait::async_trait;
use model::objects::resource::Resources;
use model::objects::{ObjectSpec, owned};

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Status, counted};
use crate::world::World;
use in_place::InPlace;
use plan::Planner;
use record::Record;

pub(super) struct ResourceController {
    spec: Resources,
    in_place: InPlace,
}

impl ResourceController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        Self { spec: spec.read(Resources::read), in_place: InPlace::default() }
    }
}

#[async_trait]
impl<W: World> Controller<W> for ResourceController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        preview::of(&self.spec, proposal).await
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (object, nothing) = (context.object.clone(), Resources::default());
        let (wanted, records) = (if object.deleting { &nothing } else { &self.spec }, Record::all(&object));
        let view =
            |name: &String| Some((name.clone(), context.owned(&owned::group_id(&object.spec.key, name))?));
        let groups: BTreeMap<_, _> = records.keys().filter_map(view).collect();
        let mut plan =
            Planner::new(&context.state, &object, wanted, &records, &groups, &|it| context.user_of(it))
                .plan(&self.in_place.replaced);
        context.write(std::mem::take(&mut plan.changes)).await?;
        self.in_place.advance(context, &mut plan, &groups).await?;
        Ok(Status::new(counted(wanted.0.len(), "resource"), plan.items))
    }
}
