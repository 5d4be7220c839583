//! The controller of `gc`: removes the nodes of this cluster's lost machines. It never destroys a machine.
//!
//! Once a machine is gone, nothing shows whose it was. So a record is written while both exist: its name is the node's ID, and its
//! value is the machine's ID. Only a recorded node is ever removed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use model::limits::LARGEST_BATCH;
use model::objects::ObjectSpec;
use model::objects::change::ReportedChanges;
use model::objects::gc::Gc;
use model::observed::Item as Instance;
use model::spec::Healing;
use model::{InstanceId, InstanceRef, Millis, tags};
use tokio::time::Instant;

use super::absence::Absences;
use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::selector::KeySelector;
use super::status::{Progress, Status, counted};
use crate::spec_template::describe;
use crate::world::World;

pub(super) struct GcController {
    spec: Gc,
    machine_keys: KeySelector,
    node_keys: KeySelector,
    missing_machines: Absences,
    missing_nodes: Absences,
    /// The machines without a node, and since when.
    unjoined: BTreeMap<InstanceId, Instant>,
    /// The nodes whose removal is in the log, and has not succeeded yet.
    announced: BTreeSet<InstanceRef>,
}

impl GcController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Gc::read);
        Self {
            machine_keys: KeySelector::new(spec.machines.key_selector.clone()),
            node_keys: KeySelector::new(spec.nodes.key_selector.clone()),
            missing_machines: Absences::default(),
            missing_nodes: Absences::default(),
            unjoined: BTreeMap::new(),
            announced: BTreeSet::new(),
            spec,
        }
    }
}

/// The orchestrator's verdict, such as `ready` or `down`. An instance without one is no node.
fn state_of(node: &Instance) -> Option<String> {
    describe(&node.unpack())["Properties"]["Status"]["State"].as_str().map(str::to_owned)
}

/// The intent is in the log before the call. The state refuses it from a former leader, for an earlier spec and during a pause.
async fn remove<W: World>(
    context: &mut Context<W>,
    node: &InstanceRef,
    announced: &mut BTreeSet<InstanceRef>,
) -> Result<(), String> {
    if !announced.contains(node) {
        let events = vec![format!("removing node {}", node.id)];
        context.write(ReportedChanges { events, ..ReportedChanges::default() }).await?;
        announced.insert(node.clone());
    }
    context.world().remove(node, context.lease()).await?;
    announced.remove(node);
    Ok(())
}

#[async_trait]
impl<W: World> Controller<W> for GcController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let (mut preview, Gc { machines, nodes, .. }) = (Preview::default(), &self.spec);
        preview.actions.push(format!(
            "remove the nodes of {} whose machines in {} are lost",
            nodes.plugin, machines.plugin
        ));
        for (name, observer, keys) in
            [("InstanceObserver", machines, &self.machine_keys), ("NodeObserver", nodes, &self.node_keys)]
        {
            preview.problems.extend(keys.problem().map(|it| format!("{name}: {it}")));
            proposal.find_plugin(name, &observer.plugin, &mut preview);
        }
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (object, spec) = (context.object.clone(), &self.spec);
        if object.deleting {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        let (machines, nodes) =
            match (context.listing(&spec.machines.plugin), context.listing(&spec.nodes.plugin)) {
                (Ok(machines), Ok(nodes)) => (machines, nodes),
                (Err(item), _) | (_, Err(item)) => return Ok(Status::new(String::new(), vec![item])),
            };
        let selected = machines.items.values().filter(|it| spec.machines.selects(it));
        let by_key: BTreeMap<_, _> =
            selected.filter_map(|it| Some((self.machine_keys.key(it).ok()?, it))).collect();
        let cluster = context.state.cluster.as_ref().map(|it| it.to_string());
        let (mut changes, mut items, mut joined, mut orphans) =
            (ReportedChanges::default(), Vec::new(), BTreeSet::new(), Vec::new());
        for node in nodes.items.values().filter(|it| spec.nodes.selects(it)) {
            let recorded = object.records.get(node.id.as_str()).map(InstanceId::new);
            match (self.node_keys.key(node).ok().and_then(|key| by_key.get(&key)), recorded) {
                (Some(machine), recorded) => {
                    joined.insert(&machine.id);
                    let ours =
                        (machine.tags.get(tags::OWNER) == cluster.as_deref()).then(|| machine.id.clone());
                    if ours != recorded {
                        changes.records.push((node.id.to_string(), ours.map(|it| it.to_string())));
                    }
                }
                (None, Some(machine)) if !machines.items.contains_key(&machine) => {
                    orphans.push((node, machine))
                }
                (None, Some(_)) => {}
                (None, None) => items.push(Progress::Converged.of(
                    format!("node {}", node.id),
                    "has no machine, and is left alone: it was never seen on a machine of this cluster",
                )),
            }
        }

        let before = std::mem::take(&mut self.unjoined);
        for machine in by_key.values().filter(|it| !joined.contains(&it.id)) {
            let since = before.get(&machine.id).copied().unwrap_or_else(Instant::now);
            self.unjoined.insert(machine.id.clone(), since);
            let progress = if since.elapsed().as_millis() < spec.join_timeout.0.into() {
                Progress::Converging
            } else {
                Progress::Stalled
            };
            items.push(progress.of(format!("machine {}", machine.id), "has no node in the orchestrator"));
        }

        let unlisted =
            || object.records.keys().map(InstanceId::new).filter(|it| !nodes.items.contains_key(it));
        self.missing_nodes.observe(&nodes, unlisted());
        changes.records.extend(
            unlisted()
                .filter(|it| self.missing_nodes.is_gone(it, Millis(0)))
                .map(|it| (it.to_string(), None)),
        );

        self.missing_machines.observe(&machines, orphans.iter().map(|(_, machine)| machine.clone()));
        let (count, most) = (orphans.len(), Healing::default().most_ill(object.records.len()));
        for (node, machine) in orphans {
            let (name, node_ref) =
                (format!("node {}", node.id), InstanceRef::new(&spec.nodes.plugin, &node.id));
            let is_member = context.state.groups.values().any(|it| it.has(&spec.machines.plugin, &machine));
            let state = state_of(node);
            if state.is_none() {
                let why = "is left alone, because it is not a node of an orchestrator; check the NodeObserver's plugin";
                items.push(Progress::Stalled.of(name, why));
            } else if count > most {
                let why = format!(
                    "the machines of {count} nodes are missing, and the limit is {most} for automatic removal; check the provider, then remove the nodes by hand"
                );
                items.push(Progress::Stalled.of(name, why));
            } else if is_member
                || state.as_deref() == Some("ready")
                || !self.missing_machines.is_gone(&machine, spec.absent_for)
            {
                items.push(Progress::Converging.of(
                    name,
                    format!("its machine {machine} is missing; waiting for proof that it is gone"),
                ));
            } else if let Err(why) = remove(context, &node_ref, &mut self.announced).await {
                items.push(Progress::Stalled.of(name, format!("cannot be removed: {why}")));
                context.wake_in(Duration::from_secs(10));
            } else {
                changes.records.insert(0, (node.id.to_string(), None));
                changes.events.push(format!("removed {name}, whose machine {machine} is gone"));
                context.request_listing(&spec.nodes.plugin);
            }
        }
        changes.records.truncate(LARGEST_BATCH);
        context.write(changes).await?;
        Ok(Status::new(format!("{} with a node", counted(joined.len(), "machine")), items))
    }
}
