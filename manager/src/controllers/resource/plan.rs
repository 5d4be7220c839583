//! Decides which resources to create and to destroy next.
//!
//! A resource is *outdated* when it has a change that its plugin cannot make in place, when it has left the spec, or when it depends
//! on an outdated resource. Outdated resources are destroyed, dependents first, and are then created again like new ones.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::change::ReportedChanges;
use model::objects::resource::{Resource, Resources};
use model::objects::{Target, owned, reference};
use model::state::{Lifecycle, ObjectState};
use model::{GroupSpec, ObjectKey, Opaque, State, Template};
use serde_json::{Value, json};

use super::record::Record;
use crate::controllers::context::GroupView;
use crate::controllers::status::{Item, Progress};
use crate::spec_template::{describe, render_all};

/// How many records one log entry changes. Each may hold a large description.
const MAX_RECORDS: usize = 20;

/// The group of a resource, with the current values of its references.
pub(super) fn group_of(
    state: &State,
    key: &ObjectKey,
    name: &str,
    resource: &Resource,
) -> Result<GroupSpec, String> {
    let mut extras = resource.instance.clone();
    let properties = extras["Properties"].take();
    extras["Tags"][owned::COLLECTION_TAG] = (*key.name).into();
    extras["Tags"][owned::ENTRY_TAG] = name.into();
    let filled = |value: &Value| {
        let rendered = render_all(value, &json!({"Key": name}))?;
        reference::fill(rendered.as_json(), |it| state.resolve(it, Some(key))).map(Opaque::from_json)
    };
    Ok(owned::group(owned::group_id(key, name), 1, &resource.plugin, filled(&properties)?, filled(&extras)?))
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: ReportedChanges,
    pub(super) items: Vec<Item>,
    pub(super) waits_for_users: bool,
    /// The existing resources whose spec has changed, each with its new group. Their plugins must be asked.
    pub(super) changed: Vec<(String, GroupSpec)>,
}

pub(super) struct Planner<'a> {
    state: &'a State,
    object: &'a ObjectState,
    wanted: &'a Resources,
    records: &'a BTreeMap<String, Record>,
    groups: &'a BTreeMap<String, GroupView>,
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
            outdated,
            ready: BTreeSet::new(),
            plan: Plan::default(),
        }
    }

    /// `replaced` has the templates that are valid, and cannot be reached in place.
    pub(super) fn plan(mut self, replaced: &BTreeMap<String, Template>) -> Plan {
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
        self.plan.changes.deleted = self.object.deleting && self.groups.is_empty();
        self.plan
    }

    fn converge(&mut self, name: &'a str, resource: &Resource, replacement: Option<&Template>) {
        let view = self.groups.get(name);
        if resource.depends.iter().any(|it| self.outdated.contains(it.as_str())) {
            self.outdated.insert(name);
        }
        if self.outdated.contains(name) && view.is_some() {
            return;
        }
        let group = match resource.depends.iter().find(|it| !self.ready.contains(it.as_str())) {
            Some(other) => Err(format!("waiting for `{other}`")),
            None => group_of(self.state, &self.object.spec.key, name, resource),
        };
        let output =
            self.records.get(name).filter(|_| view.is_some()).map(|it| it.output.clone()).unwrap_or_default();
        let mut record =
            Record { depends: resource.depends.clone(), holds_data: resource.holds_data, output };
        let has_room = self.plan.changes.records.len() < MAX_RECORDS;
        match (group, view) {
            (Err(why), _) => {
                let progress =
                    if why.starts_with("waiting") { Progress::Converging } else { Progress::Stalled };
                self.plan.items.push(progress.of(name, why));
            }
            (Ok(group), None) => {
                self.plan.items.push(Progress::Converging.of(name, "creating"));
                if has_room {
                    self.plan.changes.declare.push(group);
                    self.plan.changes.records.push((name.to_owned(), Some(record.encode())));
                }
            }
            (Ok(group), Some(view)) if group.template != view.state.spec.template => {
                let exists = view.members().any(|it| it.health.is_settled()) && !view.lacks_data();
                if exists && replacement != Some(&group.template) {
                    self.plan.changed.push((name.to_owned(), group));
                } else {
                    self.outdated.insert(name);
                }
            }
            (Ok(_), Some(view)) => {
                let mut item = view.item(name);
                let member = view.members().find(|it| it.is_ready()).map(|it| &it.instance);
                if let Some(listed) = member.and_then(|it| view.listed(it)) {
                    record.observe(describe(&listed.unpack()));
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
                }
                self.plan.items.push(item);
            }
        }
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
            self.records[name].holds_data || self.wanted.0.get(name).is_some_and(|it| it.holds_data);
        holds_data && !self.state.allows_data_loss_in(&view.state.spec.id)
    }

    fn destroy_outdated(&mut self) {
        let existing: Vec<(&str, &GroupView)> =
            self.outdated.iter().filter_map(|it| Some((*it, self.groups.get(*it)?))).collect();
        let objections: BTreeMap<&str, String> =
            existing.iter().filter_map(|(name, view)| Some((*name, self.objection(name, view)?))).collect();
        for (name, view) in existing {
            let dependent = self.groups.keys().find(|it| self.records[*it].depends.contains(name));
            // Those that still use a lost resource get its successor.
            let is_needed = view.state.running() > 0 || !self.wanted.0.contains_key(name);
            let user = if is_needed { self.state.remaining_users(&self.target(name)).next() } else { None };
            self.plan.waits_for_users |= user.is_some();
            let wait = |what: String| Progress::Converging.of(name, what);
            let item = if view.state.lifecycle == Lifecycle::Destroying {
                view.item(name)
            } else if let Some(why) = objections.get(name) {
                Item { awaits_consent: self.needs_consent(name, view), ..Progress::Stalled.of(name, why) }
            } else if let Some(blocked) = objections.keys().next() {
                // Its dependents must not be destroyed for a change that may never happen.
                wait(format!("nothing is destroyed until `{blocked}` can be"))
            } else if let Some(dependent) = dependent {
                wait(format!("waiting for `{dependent}` to be destroyed first"))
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
