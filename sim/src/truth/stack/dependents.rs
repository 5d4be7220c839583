//! The objects around a stack's groups: a resource that they use, an enrollment of their members, and `gc` for their nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use model::State;
use model::objects::{self, owned};
use tokio::time::Instant;

use super::files::{Files, NETWORKS};
use super::shape::FIRST;
use crate::provider::{Instance, NODES, Provider, VOLUMES};

const ENTRIES: &str = "ours/e";

/// By then, `gc` has seen a machine together with its node, however slow the listings are.
const SEEN_AFTER: Duration = Duration::from_secs(900);
/// `gc` leaves the nodes to the operator when more machines than this are missing.
const MAX_MISSING: usize = 2;

/// `machines` is the instance plugin of the first group.
pub(super) fn specs(files: &Files, machines: &str) -> String {
    let (resources, group) = (files.resources(), &files.group);
    format!(
        "{resources}---\n{{kind: enrollment, metadata: {{name: shares}}, properties: {{List: {group},
             Instance: {{Plugin: {ENTRIES}, Properties: {{rack: '{{{{ .Properties.Rack }}}}'}}}}}}}}\n\
         ---\n{{kind: gc, metadata: {{name: reaper}}, properties: {{Model: swarm,
             InstanceObserver: {{plugin: {machines}, KeySelector: '{{{{ .ID }}}}'}},
             NodeObserver: {{plugin: {NODES}, KeySelector: '{{{{ .ID }}}}'}}}}}}\n"
    )
}

/// The name of the owned group that has the machine's entry.
fn entry_of(machine: &Instance) -> String {
    owned::group_id(&objects::key("enrollment/shares").expect("a key"), machine.at.id.as_str()).to_string()
}

fn created_by<'a>(provider: &'a Provider, plugin: &'a str) -> impl Iterator<Item = &'a Instance> {
    provider
        .instances
        .iter()
        .filter(move |it| it.at.plugin.as_str() == plugin && !provider.half_made.contains(&it.at))
}

/// The machines that no longer exist, and still have a node.
fn orphans(provider: &Provider) -> impl Iterator<Item = &Instance> {
    provider.nodes().filter(|it| it.group().starts_with(FIRST) && !it.exists(Instant::now()))
}

/// What keeps these objects from being at rest.
pub(super) fn unfinished(provider: &Provider, files: &Files, state: &State) -> Option<String> {
    let volumes = created_by(provider, VOLUMES)
        .filter(|it| it.exists(Instant::now()) && !provider.foreign.contains(&it.at));
    let volumes = Vec::from_iter(
        volumes
            .filter(|it| Some(&it.at) != files.imported.as_ref())
            .map(|it| (it.group().to_owned(), it.properties.clone())),
    );
    let name = format!("resource.{}.{}", files.base, files.volume);
    let wanted = files.volume_spec.map(|(kind, size)| (name, format!("[{kind},{size}]")));
    if volumes != wanted.as_slice() {
        return Some(format!("the volumes are {volumes:?} where {wanted:?} is wanted"));
    }
    let entries = created_by(provider, ENTRIES).filter(|it| it.exists(Instant::now()));
    let mut entries = Vec::from_iter(entries.map(|it| (it.group().to_owned(), it.properties.clone())));
    entries.sort();
    let entry = |it: &Instance| (entry_of(it), format!(r#"{{"rack":"{}"}}"#, it.rack));
    let wanted = BTreeSet::from_iter(provider.running_machines().map(entry));
    if !entries.iter().eq(&wanted) {
        return Some(format!("the entries are {entries:?} where {wanted:?} are wanted"));
    }
    let gc = state.objects.get(&objects::key("gc/reaper").expect("a key"));
    let was_seen = |it: &&Instance| {
        it.gone_at.is_some_and(|at| at - it.booted_at > SEEN_AFTER)
            || gc.is_some_and(|gc| gc.records.contains_key(it.at.id.as_str()))
    };
    orphans(provider).find(was_seen).map(|it| format!("the lost machine {} has a node", it.at))
}

/// Does what the status of `gc` tells the operator to do.
pub(super) fn remove_many_orphans(provider: &mut Provider) {
    let ids = Vec::from_iter(orphans(provider).map(|it| it.at.id.clone()));
    if ids.len() > MAX_MISSING {
        ids.iter().for_each(|id| provider.remove_node(id));
    }
}

/// The resource exists once and stays, and the entry of a serving member is destroyed only once for each move of the member.
pub(super) fn violations(provider: &Provider) -> Vec<String> {
    let resources = Vec::from_iter(created_by(provider, NETWORKS).map(|it| it.gone_at.is_none()));
    let mut violations =
        Vec::from_iter((resources != [true]).then(|| format!("the resource was replaced: {resources:?}")));
    for machine in provider.instances.iter().filter(|it| it.zone.is_some() && !it.was_stopped) {
        let (name, service) = (entry_of(machine), machine.service(Instant::now()));
        let ends = created_by(provider, ENTRIES).filter(|it| it.group() == name).filter_map(|it| it.gone_at);
        if ends.filter(|end| service.is_some_and(|(from, to)| from < *end && *end < to)).count()
            > machine.rack
        {
            violations.push(format!("{} lost its entry while it served", machine.at));
        }
    }
    violations
}
