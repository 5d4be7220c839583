//! Changes resources in place, and finds and repairs their drift.
//!
//! The stored spec is the intent of such a change. The group gets its new template only after the call has succeeded, so a new
//! leader repeats the call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::objects::change::ReportedChanges;
use model::observed::Item as Instance;
use model::{GroupSpec, InstanceRef, Template};
use tokio::time::Instant;

use super::plan::Plan;
use crate::controllers::context::{Context, GroupView};
use crate::controllers::status::{Item, Progress};
use crate::world::{ChangeMethod, World};

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct InPlace {
    /// The new templates that are valid, and need a replacement.
    pub(super) replaced: BTreeMap<String, (Template, ChangeMethod)>,
    /// The description of each resource when it last had no drift. The plugin is asked again only when that changes.
    matching: BTreeMap<String, Arc<Instance>>,
    /// What the last attempt left open for each resource, and when the next one is due.
    open: BTreeMap<String, (Instant, Item)>,
}

impl InPlace {
    /// Makes the plugin calls that the plan needs, and adds their results to its items.
    pub(super) async fn advance<W: World>(
        &mut self,
        context: &mut Context<W>,
        plan: &mut Plan,
        groups: &BTreeMap<String, GroupView>,
    ) -> Result<(), String> {
        self.open.retain(|_, (due, _)| Instant::now() < *due);
        for (name, group) in std::mem::take(&mut plan.changed) {
            let item = match self.open.get(&name) {
                Some((_, item)) => item.clone(),
                None => self.change(context, &name, &groups[&name], group).await?,
            };
            plan.items.push(item);
        }
        let has_drift_checks = context.state.level >= 4;
        for item in plan.items.iter_mut().filter(|it| has_drift_checks && it.progress == Progress::Converged)
        {
            let (Some(view), Some(listed)) = (groups.get(&item.name), &item.instance) else { continue };
            if self.matching.get(&item.name) != Some(listed) && !self.open.contains_key(&item.name) {
                self.check_drift(context, item, view, listed).await;
            }
            if let Some((_, open)) = self.open.get(&item.name) {
                *item = Item { instance: item.instance.take(), ..open.clone() };
            }
        }
        self.open
            .values()
            .for_each(|(due, _)| context.wake_in(due.saturating_duration_since(Instant::now())));
        Ok(())
    }

    async fn change<W: World>(
        &mut self,
        context: &mut Context<W>,
        name: &str,
        view: &GroupView,
        group: GroupSpec,
    ) -> Result<Item, String> {
        let (world, from, to) = (context.world(), &view.state.spec.template, &group.template);
        let unfinished = |why: &str| match why.ends_with(spi::STILL_RUNNING) {
            true => Progress::Converging.of(name, format!("changing: {why}")),
            false => Progress::Stalled.of(name, format!("cannot be changed: {why}")),
        };
        if view.state.paused.is_some() {
            return Ok(view.item(name));
        }
        if let Some(rejection) = world.validate(&group).await.first() {
            return Ok(self.retry_later(unfinished(&rejection.message)));
        }
        let member = view.members().next().filter(|_| context.state.level >= 4);
        match (world.plan_change(from, to).await, member) {
            (Err(error), _) => return Ok(self.retry_later(unfinished(&error.message))),
            (Ok(ChangeMethod::InPlace), Some(member)) => {
                if let Err(error) = world.reconfigure(&member.instance, from, to, context.lease()).await {
                    return Ok(self.retry_later(unfinished(&error.message)));
                }
                context.request_listing(&member.instance.plugin);
                let events = vec![format!("updated {name} in place")];
                context.write(ReportedChanges { amend: vec![group], events, ..Default::default() }).await?;
            }
            (Ok(method), _) => drop(self.replaced.insert(name.to_owned(), (group.template, method))),
        }
        context.wake_in(Duration::ZERO);
        Ok(Progress::Converging.of(name, "changing"))
    }

    async fn check_drift<W: World>(
        &mut self,
        context: &Context<W>,
        item: &Item,
        view: &GroupView,
        listed: &Arc<Instance>,
    ) {
        let (name, template, repairs) = (&item.name, &view.state.spec.template, context.object.repairs);
        let instance = InstanceRef::new(&template.instance.plugin, &listed.id);
        let unrepaired = |it: spi::Error| Progress::Stalled.of(name, format!("cannot be repaired: {it}"));
        let open = match context.world().drift(&instance, template).await.map(|it| it.join("; ")) {
            Ok(drift) if drift.is_empty() => {
                self.matching.insert(name.clone(), listed.clone());
                return;
            }
            Ok(_) if repairs => {
                match context.world().reconfigure(&instance, template, template, context.lease()).await {
                    Ok(()) => {
                        context.request_listing(&instance.plugin);
                        Progress::Converging.of(name, "waiting for the plugin to confirm the repair")
                    }
                    Err(error) => unrepaired(error),
                }
            }
            Ok(drift) => {
                let what = format!("has drifted from its spec: {drift}; `infrakit apply` repairs it");
                Item { has_drifted: true, ..Progress::Stalled.of(name, what) }
            }
            Err(error) if repairs => unrepaired(error),
            // A check that could not be made gives no verdict.
            Err(_) => item.clone(),
        };
        self.retry_later(open);
    }

    fn retry_later(&mut self, item: Item) -> Item {
        self.open.insert(item.name.clone(), (Instant::now() + RETRY_INTERVAL, item.clone()));
        item
    }
}
