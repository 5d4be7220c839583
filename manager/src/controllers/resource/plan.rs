//! Decides which resources to create and to destroy next.
//!
//! A resource is *outdated* when it has a change that its plugin cannot make in place, when it has left the spec, or when it depends
//! on an outdated resource. Outdated resources are destroyed, dependents first, and are then created again like new ones. Where both instances
//! can exist, the old one becomes a [predecessor](super::predecessors) instead.

use std::collections::{BTreeMap, BTreeSet};

use model::failpoints::{Protection, is_left_out};
use model::objects::change::ReportedChanges;
use model::objects::resource::{Resource, Resources};
use model::objects::{Target, owned};
use model::state::{Lifecycle, ObjectState};
use model::{GroupSpec, GroupState, ObjectKey, State, Template};
use serde_json::Value;

use super::group::{NoGroup, group_of};
use super::predecessors::{self, resource_of};
use super::record::Record;
use crate::controllers::context::GroupView;
use crate::controllers::status::{Item, Progress};
use crate::spec_template::describe;
use crate::world::ChangeMethod;

/// How many records one log entry changes. Each may hold a large description.
const MAX_RECORDS: usize = 20;
/// A log entry takes no further group beyond this size.
const MAX_ENTRY_BYTES: usize = 2 << 20;

/// Whether the group takes this template without a change to its instance: after a rename, or when the plugin has not accepted the spec
/// with which the instance was imported.
pub(super) fn is_amendable(group: &GroupState, template: &Template) -> bool {
    let is_unchecked_import = group.lifecycle == Lifecycle::PendingValidation && !group.inherited.is_empty();
    owned::differ_only_in_names(&group.spec.template, template)
        || is_unchecked_import && group.spec.template.instance.plugin == template.instance.plugin
}

pub(super) fn creates_first(resource: &Resource, method: ChangeMethod, state: &State) -> bool {
    state.level >= 4
        && resource.creates_first.unwrap_or(method == ChangeMethod::CreateFirst)
        && !is_left_out(Protection::CreateFirst)
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: ReportedChanges,
    pub(super) items: Vec<Item>,
    /// The existing resources whose spec has changed, each with its new group. Their plugins must be asked.
    pub(super) changed: Vec<(String, GroupSpec)>,
    /// The resources that are still to be created, or to be destroyed with their object. `None` if there is other work too.
    pub(super) unfinished: Option<BTreeSet<String>>,
}

pub(super) struct Planner<'a> {
    state: &'a State,
    object: &'a ObjectState,
    wanted: &'a Resources,
    records: &'a BTreeMap<String, Record>,
    groups: &'a BTreeMap<String, GroupView>,
    user_of: &'a dyn Fn(&Target) -> Option<ObjectKey>,
    outdated: BTreeSet<&'a str>,
    /// These match their spec, and their current instance is recorded.
    ready: BTreeSet<&'a str>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        state: &'a State,
        object: &'a ObjectState,
        wanted: &'a Resources,
        records: &'a BTreeMap<String, Record>,
        groups: &'a BTreeMap<String, GroupView>,
        user_of: &'a dyn Fn(&Target) -> Option<ObjectKey>,
    ) -> Self {
        let is_leaving = |(name, view): &(&String, &GroupView)| {
            !wanted.0.contains_key(*name) || view.state.lifecycle == Lifecycle::Destroying
        };
        let outdated = groups.iter().filter(is_leaving).map(|(name, _)| name.as_str()).collect();
        Self {
            state,
            object,
            wanted,
            records,
            groups,
            user_of,
            outdated,
            // Where only the frontier is planned, the resources that it depends on are ready.
            ready: wanted
                .0
                .values()
                .flat_map(|it| &it.depends)
                .filter(|it| !wanted.0.contains_key(*it))
                .map(String::as_str)
                .collect(),
            plan: Plan::default(),
        }
    }

    /// `replaced` has the templates that are valid, and cannot be reached in place.
    pub(super) fn plan(mut self, replaced: &BTreeMap<String, (Template, ChangeMethod)>) -> Plan {
        for name in self.records.keys().filter(|it| !self.groups.contains_key(*it)) {
            self.plan.changes.records.push((name.clone(), None));
        }
        for name in self.wanted.in_order() {
            self.converge(name, &self.wanted.0[name], replaced.get(name));
        }
        self.destroy_outdated();
        if self.state.level >= 4 {
            self.report_data();
        }
        self.plan.changes.deleted =
            self.object.deleting && self.groups.is_empty() && self.records.len() == self.object.records.len();
        self.plan.unfinished = self.unfinished();
        self.plan
    }

    fn unfinished(&self) -> Option<BTreeSet<String>> {
        if self.object.deleting {
            let has_predecessors = self.groups.keys().any(|it| resource_of(it) != it);
            return (!has_predecessors).then(|| self.groups.keys().cloned().collect());
        }
        let only_creates =
            self.outdated.is_empty() && self.plan.changed.is_empty() && self.plan.changes.rename.is_empty();
        only_creates
            .then(|| self.wanted.0.keys().filter(|it| !self.ready.contains(it.as_str())).cloned().collect())
    }

    fn converge(
        &mut self,
        name: &'a str,
        resource: &Resource,
        replacement: Option<&(Template, ChangeMethod)>,
    ) {
        let view = self.groups.get(name);
        if view.is_none()
            && let Some(old) = self.predecessors(name).next()
        {
            self.rename(old, name);
            return self.plan.items.push(Progress::Converging.of(name, "returning to its previous instance"));
        }
        let is_replaced =
            |it: &String| self.outdated.contains(it.as_str()) && !self.is_unfinished_successor(it);
        // Only a new group can start with an imported instance.
        let awaits_import =
            |it: &GroupView| self.object.imports.contains_key(&it.state.spec.id) && it.state.running() == 0;
        let has_wrong_order = resource.creates_first == Some(false) && self.is_unfinished_successor(name);
        if resource.depends.iter().any(is_replaced) || has_wrong_order || view.is_some_and(awaits_import) {
            self.outdated.insert(name);
        }
        if self.outdated.contains(name) && view.is_some() {
            return;
        }
        let group = match resource.depends.iter().find(|it| !self.ready.contains(it.as_str())) {
            Some(other) => Err(NoGroup::Waiting(format!("waiting for `{other}`"))),
            None => group_of(self.state, &self.object.spec.key, name, resource).and_then(|group| {
                self.state.check_owned_limits(&group).map_err(|why| why.to_string())?;
                Ok(group)
            }),
        };
        let output =
            self.records.get(name).filter(|_| view.is_some()).map(|it| it.output.clone()).unwrap_or_default();
        let mut record =
            Record { depends: resource.depends.clone(), holds_data: self.holds_data(resource), output };
        let ReportedChanges { records, declare, amend, .. } = &self.plan.changes;
        let fits = declare.iter().chain(amend).map(crate::budget::size).sum::<usize>() < MAX_ENTRY_BYTES;
        let has_room = fits && records.len() < MAX_RECORDS;
        match (group, view) {
            (Err(NoGroup::Waiting(why)), _) => self.plan.items.push(Progress::Converging.of(name, why)),
            (Err(NoGroup::Invalid(why)), _) => self.plan.items.push(Progress::Stalled.of(name, why)),
            (Ok(group), None) => {
                let verb = if self.object.imports.contains_key(&group.id) { "importing" } else { "creating" };
                self.plan.items.push(Progress::Converging.of(name, verb));
                if has_room {
                    self.create(name, group, record);
                }
            }
            (Ok(group), Some(view)) if group.template != view.state.spec.template => {
                let exists = view.members().any(|it| it.health.is_settled()) && !view.lacks_data();
                let method = replacement.filter(|it| it.0 == group.template).map(|it| it.1);
                let previous =
                    self.predecessors(name).find(|it| self.groups[*it].state.spec.template == group.template);
                let is_unused = || (self.user_of)(&self.target(name)).is_none();
                if is_amendable(&view.state, &group.template) {
                    self.plan
                        .changes
                        .amend
                        .extend((fits && self.plan.changes.amend.len() < MAX_RECORDS).then_some(group));
                } else if let Some(previous) = previous.filter(|_| exists && is_unused()) {
                    self.rename(name, &predecessors::free_name(name, self.records));
                    self.rename(previous, name);
                } else if exists && method.is_none() {
                    return self.plan.changed.push((name.to_owned(), group));
                } else if exists
                    && method.is_some_and(|it| creates_first(resource, it, self.state))
                    && !self.needs_consent(name, view)
                    && is_unused()
                {
                    if has_room {
                        self.rename(name, &predecessors::free_name(name, self.records));
                        self.create(name, group, record);
                    }
                } else {
                    self.outdated.insert(name);
                    return;
                }
                self.plan.items.push(Progress::Converging.of(name, "changing"));
            }
            (Ok(_), Some(view)) => {
                let mut item = view.item(name);
                let member = view.members().find(|it| it.is_ready()).map(|it| &it.instance);
                if let Some(listed) = member.and_then(|it| view.listed(it)) {
                    record.observe(describe(&listed.unpack()));
                } else if item.progress == Progress::Converged
                    && (self.object.repairs || self.state.missing_data.contains(&self.target(name)))
                {
                    // Convergence would end the repair, or the import of a substitute.
                    (item.progress, item.message) =
                        (Progress::Converging, "waiting for the plugin to list it".to_owned());
                }
                if self.records.get(name) != Some(&record) {
                    item.progress = item.progress.max(Progress::Converging);
                    self.plan
                        .changes
                        .records
                        .extend(has_room.then(|| (name.to_owned(), Some(record.encode()))));
                } else if !view.lacks_data() && member.is_some_and(|it| record.output["ID"] == it.id.as_str())
                {
                    self.ready.insert(name);
                } else {
                    item.progress = item.progress.max(Progress::Converging);
                }
                self.plan.items.push(item);
            }
        }
    }

    fn create(&mut self, name: &str, group: GroupSpec, record: Record) {
        let changes = &mut self.plan.changes;
        changes
            .holds_data
            .extend((record.holds_data && self.state.level >= 4).then(|| (group.id.clone(), true)));
        changes.declare.push(group);
        changes.records.push((name.to_owned(), Some(Record { output: Value::Null, ..record }.encode())));
    }

    fn rename(&mut self, from: &str, to: &str) {
        let (key, changes) = (&self.object.spec.key, &mut self.plan.changes);
        changes.rename.push((owned::group_id(key, from), owned::group_id(key, to)));
        changes.records.extend([(from.to_owned(), None), (to.to_owned(), Some(self.records[from].encode()))]);
        self.outdated.remove(from);
    }

    /// The predecessors that a resource can still return to.
    fn predecessors(&self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let groups = self.groups;
        predecessors::of(name, groups).filter(move |it| groups[*it].state.lifecycle != Lifecycle::Destroying)
    }

    /// Whether all dependents of the resource still use its predecessor.
    fn is_unfinished_successor(&self, name: &str) -> bool {
        self.records.get(name).is_some_and(|it| it.output.is_null())
            && self.predecessors(name).next().is_some()
    }

    fn holds_data(&self, resource: &Resource) -> bool {
        self.state.holds_data(&resource.plugin, resource.holds_data)
    }

    /// Tells the state which resources hold data, and which of those are missing.
    fn report_data(&mut self) {
        for (name, record) in self.records {
            let view = self.groups.get(name);
            if let Some(view) = view.filter(|it| it.state.holds_data != record.holds_data) {
                self.plan.changes.holds_data.push((view.state.spec.id.clone(), record.holds_data));
            }
            let was_missing = self.state.missing_data.contains(&self.target(name));
            // After a confirmed loss, references lead to the lost instance until its successor is recorded.
            let is_back = |view: &GroupView| {
                let mut listed =
                    view.members().filter(|it| it.is_ready() && view.listed(&it.instance).is_some());
                listed.any(|it| record.output["ID"] == it.instance.id.as_str())
            };
            let is_missing = view.is_some_and(|it| it.lacks_data() || was_missing && !is_back(it));
            if is_missing != was_missing {
                self.plan.changes.missing.push((name.clone(), is_missing));
                let what = if is_missing { "holds data and is missing" } else { "is no longer missing" };
                self.plan.changes.events.push(format!("`{name}` {what}"));
            }
        }
    }

    fn target(&self, name: &str) -> Target {
        Target { key: self.object.spec.key.clone(), part: Some(name.to_owned()) }
    }

    /// Why an operator must act before this resource is destroyed.
    fn objection(&self, name: &str, view: &GroupView) -> Option<String> {
        if self.object.deleting || view.state.running() == 0 || view.state.lifecycle == Lifecycle::Destroying
        {
            return None;
        }
        if self.wanted.0.contains_key(name)
            && (self.user_of)(&self.target(name)).is_some()
            && let Some(user) = self.state.declared_users(&self.target(name)).next()
        {
            return Some(format!("it must be replaced, but {} uses it", user.path()));
        }
        self.needs_consent(name, view).then(|| {
            "it holds data, so it is not destroyed; save the data, then apply the spec with --allow-data-loss".to_owned()
        })
    }

    fn needs_consent(&self, name: &str, view: &GroupView) -> bool {
        let holds_data =
            self.records[name].holds_data || self.wanted.0.get(name).is_some_and(|it| self.holds_data(it));
        holds_data && !self.state.allows_data_loss_in(&view.state.spec.id)
    }

    fn awaits_successor(&self, name: &str) -> bool {
        let resource = resource_of(name);
        resource != name && self.wanted.0.contains_key(resource) && !self.ready.contains(resource)
    }

    fn destroy_outdated(&mut self) {
        let existing: Vec<(&str, &GroupView)> =
            self.outdated.iter().filter_map(|it| Some((*it, self.groups.get(*it)?))).collect();
        let objections: BTreeMap<&str, String> = existing
            .iter()
            .filter(|it| !self.awaits_successor(it.0))
            .filter_map(|(name, view)| Some((*name, self.objection(name, view)?)))
            .collect();
        let mut dependents = BTreeMap::<&str, Vec<&str>>::new();
        for name in self.groups.keys().filter(|_| !existing.is_empty()) {
            self.records[name].depends.iter().for_each(|it| dependents.entry(it).or_default().push(name));
        }
        for (name, view) in existing {
            let resource = resource_of(name);
            let is_predecessor = resource != name;
            // A ready dependent has the values of the successor.
            let is_bound = |it: &&&str| !is_predecessor || !self.ready.contains(**it);
            let dependent = dependents
                .get(resource)
                .into_iter()
                .flatten()
                .find(is_bound)
                .filter(|_| is_predecessor || !self.is_unfinished_successor(name));
            // Those that still use a lost resource get its successor.
            let is_needed = view.state.running() > 0 || !self.wanted.0.contains_key(name);
            let user = if is_needed { (self.user_of)(&self.target(name)) } else { None };
            let wait = |what: String| Progress::Converging.of(name, what);
            let item = if view.state.lifecycle == Lifecycle::Destroying {
                view.item(name)
            } else if self.awaits_successor(name) {
                wait(format!("stays until the new `{resource}` is ready"))
            } else if let Some(why) = objections.get(name) {
                Item { awaits_consent: self.needs_consent(name, view), ..Progress::Stalled.of(name, why) }
            } else if let Some(blocked) = objections.keys().next() {
                // Its dependents must not be destroyed for a change that may never happen.
                wait(format!("nothing is destroyed until `{blocked}` can be destroyed"))
            } else if let Some(dependent) = dependent {
                wait(format!(
                    "waiting for `{dependent}` to be {} first",
                    if is_predecessor { "replaced" } else { "destroyed" }
                ))
            } else if let Some(user) = user {
                wait(format!("waiting until {} no longer uses it", user.path()))
            } else {
                self.plan.changes.destroy.push(view.state.spec.id.clone());
                wait("destroying".to_owned())
            };
            let is_cleanup = !self.wanted.0.contains_key(name);
            self.plan.items.push(Item { group: Some(view.state.spec.id.clone()), is_cleanup, ..item });
        }
    }
}
