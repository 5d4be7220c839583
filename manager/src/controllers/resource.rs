//! The controller of `resource`: one owned group of one instance for each resource.

mod frontier;
mod group;
mod in_place;
mod plan;
mod predecessors;
mod preview;
mod record;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::objects::resource::Resources;
use model::objects::{ObjectSpec, owned};
use tokio::time::Instant;

use super::context::{Context, GroupView};
use super::controller::{Controller, Preview, Proposal};
use super::status::{Item, Status, counted};
use crate::world::World;
use frontier::Frontier;
use in_place::InPlace;
use plan::{Plan, Planner};
use record::Record;

pub(super) struct ResourceController {
    spec: Resources,
    in_place: InPlace,
    frontier: Option<Frontier>,
}

impl ResourceController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        Self { spec: spec.read(Resources::read), in_place: InPlace::default(), frontier: None }
    }

    fn plan<W: World>(
        &self,
        context: &mut Context<W>,
        wanted: &Resources,
        records: &BTreeMap<String, Record>,
    ) -> (Plan, BTreeMap<String, GroupView>) {
        let (object, nothing) = (context.object.clone(), Resources::default());
        let wanted = if object.deleting { &nothing } else { wanted };
        let view =
            |name: &String| Some((name.clone(), context.owned(&owned::group_id(&object.spec.key, name))?));
        let groups = records.keys().filter_map(view).collect();
        let plan = Planner::new(&context.state, &object, wanted, records, &groups, &|it| context.user_of(it))
            .plan(&self.in_place.replaced);
        (plan, groups)
    }

    async fn full_pass<W: World>(&mut self, context: &mut Context<W>) -> Result<Vec<Arc<Item>>, String> {
        let records = Record::all(&context.object);
        let (mut plan, groups) = self.plan(context, &self.spec, &records);
        context.write(std::mem::take(&mut plan.changes)).await?;
        self.in_place.advance(context, &mut plan, &groups).await?;
        let creation =
            self.spec.0.iter().flat_map(|(name, it)| it.depends.iter().map(move |used| (used, name)));
        let deletion = records.iter().flat_map(|(name, it)| it.depends.iter().map(move |used| (name, used)));
        let items = Vec::from_iter(plan.items.into_iter().map(Arc::new));
        self.frontier = plan.unfinished.filter(|it| it.len() > 1).map(|it| match context.object.deleting {
            true => Frontier::new(it, deletion, &items),
            false => Frontier::new(it, creation, &items),
        });
        Ok(items)
    }

    /// `None` if a full pass is needed.
    async fn frontier_pass<W: World>(
        &mut self,
        context: &mut Context<W>,
    ) -> Result<Option<Vec<Arc<Item>>>, String> {
        let Some(mut frontier) = self.frontier.take().filter(Frontier::is_usable) else { return Ok(None) };
        let wanted = frontier.active.iter().filter_map(|it| Some((it.clone(), self.spec.0.get(it)?.clone())));
        let records = Record::named(&context.object, frontier.active.iter());
        let (plan, _) = self.plan(context, &Resources(wanted.collect()), &records);
        let Some(unfinished) = plan.unfinished else { return Ok(None) };
        context.write(plan.changes).await?;
        context.wake_in(match frontier.advance(plan.items, unfinished) {
            true => Duration::ZERO,
            false => frontier.expires.saturating_duration_since(Instant::now()),
        });
        // The summary names the first unfinished item.
        let (mut items, others): (Vec<_>, Vec<_>) =
            frontier.items.values().cloned().partition(|it| frontier.active.contains(&it.name));
        items.extend(others);
        self.frontier = Some(frontier);
        Ok(Some(items))
    }
}

#[async_trait]
impl<W: World> Controller<W> for ResourceController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        preview::of(&self.spec, proposal).await
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let items = match self.frontier_pass(context).await? {
            Some(items) => items,
            None => self.full_pass(context).await?,
        };
        let totals = counted(if context.object.deleting { 0 } else { self.spec.0.len() }, "resource");
        Ok(Status { totals, items, ..Status::default() })
    }
}
