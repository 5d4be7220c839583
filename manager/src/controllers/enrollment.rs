//! The controller of `enrollment`: one owned group for each entry.

mod entry;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use model::failpoints::{Protection, is_left_out};
use model::objects::change::ReportedChanges;
use model::objects::enrollment::{Enrollment, List};
use model::objects::resource::is_data_type;
use model::objects::{ObjectSpec, owned};
use model::observed::Item as Instance;
use model::state::Lifecycle;
use model::{GroupState, InstanceId, InstanceRef, Millis, ObjectKey, Timestamp};

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::selector::{KeySelector, PerInstance};
use super::status::{Item, Progress, Status, counted};
use crate::budget;
use crate::spec_template::{self, Renderer, describe};
use crate::world::World;
use record::{Record, Rendered};

/// How many entries one log entry adds or removes.
const MAX_CHANGES: usize = 100;
/// An entry is replaced when two listings this far apart show other values for its member. One listing can lack tags or addresses.
const CHANGE_DELAY: Millis = Millis::seconds(30);

pub(super) struct EnrollmentController {
    spec: Enrollment,
    selector: KeySelector,
    /// The members of a fixed list. What is derived from a member is cached by its address.
    fixed: Vec<Arc<Instance>>,
    rendered: PerInstance<Option<Rendered>>,
    problems: PerInstance<Option<String>>,
    /// Since when each entry has been outdated, by its key.
    outdated: BTreeMap<String, Timestamp>,
}

impl EnrollmentController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Enrollment::read);
        Self {
            selector: KeySelector::new(spec.key_selector.clone()),
            fixed: match &spec.list {
                List::Fixed(list) => list.iter().map(|it| it.pack()).collect(),
                List::Group(_) => Vec::new(),
            },
            spec,
            rendered: PerInstance::default(),
            problems: PerInstance::default(),
            outdated: BTreeMap::new(),
        }
    }

    /// The members, each with its description if a listing has shown it. A member counts until it is destroyed, so that it keeps
    /// its entry while it drains, and while it serves after an interruption.
    fn members<W: World>(&self, context: &mut Context<W>) -> Vec<(InstanceId, Option<Arc<Instance>>)> {
        match &self.spec.list {
            _ if context.object.deleting => Vec::new(),
            List::Fixed(_) => self.fixed.iter().map(|it| (it.id.clone(), Some(it.clone()))).collect(),
            List::Group(source) => {
                let Some(view) = context.group(&source.group) else { return Vec::new() };
                let has_entry = |it: &InstanceRef| {
                    context.object.records.values().any(|text| Record::decode(text).member == it.id.as_str())
                };
                let former = view
                    .former_members()
                    .filter(|it| has_entry(it) && !is_left_out(Protection::EnrolledUntilGone));
                former
                    .chain(view.state.members())
                    .map(|it| (it.id.clone(), view.listed(it).cloned()))
                    .collect()
            }
        }
    }

    /// Whether an entry that has been outdated `since` then is replaced now.
    fn is_replacement_due<W: World>(
        &self,
        context: &mut Context<W>,
        entry: &Record,
        member: &InstanceId,
        since: Timestamp,
    ) -> bool {
        let List::Group(source) = &self.spec.list else { return true };
        let Some(view) = context.group(&source.group) else { return false };
        let is_confirmed = |it: &InstanceRef| {
            entry.member != member.as_str()
                || view.listed_at(it).is_some_and(|at| at >= since + CHANGE_DELAY)
                || is_left_out(Protection::ConfirmedChange)
        };
        view.members().any(|it| it.instance.id == *member && it.is_ready() && is_confirmed(&it.instance))
    }

    /// The record that an entry for this member gets now. Without a template, the entry has the member's whole description, which
    /// changes too often to be followed.
    fn record(&mut self, member: &Arc<Instance>, level: u32) -> Record {
        let template = Some(&self.spec.properties).filter(|it| !it.is_null() && level >= 4);
        let rendered = template.and_then(|template| {
            self.rendered.get(member, || {
                budget::check().ok()?;
                let values =
                    Renderer::new(&describe(&member.unpack()), None).render(&template.to_string()).ok()?;
                Some(Rendered::new(&template.to_string(), values.as_json()))
            })
        });
        Record { member: member.id.to_string(), rendered }
    }
}

/// The groups that are being pruned, and whose members still have entries. They serve until their successors do.
fn leaving_groups<W: World>(context: &mut Context<W>, members: &[InstanceId]) -> Vec<Arc<GroupState>> {
    if members.is_empty() || context.object.deleting {
        return Vec::new();
    }
    let state = context.state.clone();
    let is_leaving = |it: &&Arc<GroupState>| {
        let key = state.owners.get(&it.spec.id).cloned().unwrap_or_else(|| ObjectKey::group(&it.spec.id));
        ["group", "pool"].contains(&key.kind.as_str())
            && (it.lifecycle == Lifecycle::Destroying
                || state.prunes.values().any(|it| it.keys.contains(&key)))
            && members.iter().any(|member| it.roster.with_id(member).next().is_some())
    };
    state
        .groups
        .values()
        .filter(is_leaving)
        .filter_map(|it| Some(context.group(&it.spec.id)?.state))
        .collect()
}

#[async_trait]
impl<W: World> Controller<W> for EnrollmentController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let mut preview = Preview::default();
        preview.problems.extend(
            self.selector.problem().into_iter().chain(spec_template::check_all(&self.spec.properties).err()),
        );
        if let Some(first) = self.fixed.first().filter(|_| preview.problems.is_empty()) {
            preview.check_templates("Properties", &self.spec.properties, &describe(&first.unpack()));
        }
        let template = self.spec.properties.to_string();
        if self.fixed.is_empty() && ["secret://{{", r"secret://\\{\\{"].iter().any(|it| template.contains(it))
        {
            preview.warnings.push(
                "Properties: a template expression gives the whole name of a secret, so whoever can tag a member may choose any secret; \
                 begin the name with fixed text, as in secret://node-{{ .ID }}"
                    .to_owned(),
            );
        }
        let list = match &self.spec.list {
            List::Group(source) => source.key.path(),
            List::Fixed(list) => format!("a list of {}", list.len()),
        };
        preview.actions.push(format!("keep one instance of {} for each member of {list}", self.spec.plugin));
        proposal.find_plugin("Instance", &self.spec.plugin, &mut preview);
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (object, owner) = (context.object.clone(), context.key().clone());
        if object.deleting && (!self.spec.destroy_on_terminate || object.records.is_empty()) {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        let (mut wanted, mut keyless, mut may_remove) = (BTreeMap::new(), BTreeSet::new(), true);
        let (mut changes, mut items) = (ReportedChanges::default(), Vec::new());
        for (id, listed) in self.members(context) {
            match listed
                .map(|it| (self.selector.key(&it).and_then(|key| entry::name(&key, &it, context)), it))
            {
                Some((Ok(key), member)) => {
                    // A member keeps its entry while a successor with the same key exists beside it.
                    let owns =
                        object.records.get(&key).is_some_and(|it| Record::decode(it).member == id.as_str());
                    if owns || !wanted.contains_key(&key) {
                        wanted.insert(key, member);
                    }
                }
                Some((Err(why), _)) => {
                    may_remove &= !self.spec.needs_all_keys;
                    items.push(Progress::Stalled.of(id.as_str(), why));
                    keyless.insert(id);
                }
                None => {
                    // It may be a successor with the key of an existing entry.
                    may_remove &= self.spec.key_selector.is_none();
                    items.push(
                        Progress::Converging.of(id.as_str(), "waiting for the plugin to list this member"),
                    );
                    keyless.insert(id);
                }
            }
        }
        let unwanted = object.records.iter().filter(|(key, _)| !wanted.contains_key(*key));
        let leaving = leaving_groups(
            context,
            &Vec::from_iter(unwanted.map(|(_, it)| Record::decode(it).member.into())),
        );
        let (outdated, mut builder) = (std::mem::take(&mut self.outdated), entry::Builder::new(context));
        for key in BTreeSet::from_iter(wanted.keys().chain(object.records.keys())) {
            let (id, recorded) =
                (owned::group_id(&owner, key), object.records.get(key).map(|it| Record::decode(it)));
            let (view, has_room) =
                (context.owned(&id), changes.records.len() + changes.destroy.len() < MAX_CHANGES);
            let mut item =
                view.as_ref().map_or_else(|| Progress::Converging.of(key, "waiting"), |it| it.item(key));
            let plugin =
                view.as_ref().map_or(&self.spec.plugin, |it| &it.state.spec.template.instance.plugin);
            let holds_data =
                context.state.level >= 4 && context.state.holds_data(plugin, self.spec.holds_data);
            let may_hold_data =
                holds_data || self.spec.holds_data.unwrap_or_else(|| is_data_type(&self.spec.plugin));
            if view.as_ref().is_some_and(|it| it.state.holds_data != holds_data) {
                changes.holds_data.push((id.clone(), holds_data));
                items.push(Progress::Converging.of(key, "recording whether it holds data"));
                continue;
            }
            match (wanted.get(key), view) {
                (Some(_), _) if !budget::has_room() => context.wake_in(std::time::Duration::ZERO),
                (Some(member), None) if has_room => {
                    // A template that fails for some members must not use up the budget of the others.
                    let problem = self.problems.get(member, || entry::problem(&self.spec, member));
                    let own_key = problem.map_or_else(|| self.selector.key(member), Err);
                    match own_key.and_then(|it| builder.group(&self.spec, key, &it, member)) {
                        Ok(group) => {
                            changes.declare.push(group);
                            changes
                                .records
                                .push((key.clone(), Some(self.record(member, context.state.level).encode())));
                        }
                        Err(why) => item = Progress::Stalled.of(key, why),
                    }
                }
                (Some(member), Some(view)) => {
                    changes.amend.extend(
                        entry::with_name_of(&owner, &view.state)
                            .filter(|_| changes.amend.len() < MAX_CHANGES),
                    );
                    let mut current = self.record(member, context.state.level);
                    let follows = !is_left_out(Protection::EntryFollows);
                    match recorded.as_ref().filter(|it| follows && it.is_outdated_by(&current)) {
                        Some(old) if may_hold_data => {
                            item.message += "; its member has changed, but the entry is not replaced because it may hold data";
                            current.rendered.clone_from(&old.rendered);
                        }
                        Some(old) => {
                            let since = outdated.get(key).copied().unwrap_or_else(|| context.now());
                            self.outdated.insert(key.clone(), since);
                            let can_go = has_room && view.state.lifecycle != Lifecycle::Destroying;
                            let is_due = self.is_replacement_due(context, old, &member.id, since);
                            changes.destroy.extend((can_go && is_due).then_some(id));
                            // A listing that repeats the last one wakes no controller of a pool.
                            context.wake_in(std::time::Duration::from_millis(CHANGE_DELAY.0));
                            item.progress = item.progress.max(Progress::Converging);
                            item.message =
                                "its member has changed; the entry will be replaced when the member is ready"
                                    .to_owned();
                            current.clone_from(old);
                        }
                        // A template that fails now proves no change.
                        None => current.rendered = current.rendered.or_else(|| recorded.clone()?.rendered),
                    }
                    if has_room && recorded.as_ref() != Some(&current) {
                        changes.records.push((key.clone(), Some(current.encode())));
                    }
                }
                (None, None) if has_room => changes.records.push((key.clone(), None)),
                (None, Some(_))
                    if recorded.as_ref().is_some_and(|it| {
                        leaving
                            .iter()
                            .any(|group| group.roster.with_id(&InstanceId::new(&it.member)).next().is_some())
                    }) => {}
                (None, Some(_))
                    if !may_remove
                        || recorded
                            .as_ref()
                            .is_some_and(|it| keyless.contains(&InstanceId::new(&it.member))) => {}
                (None, Some(_)) if context.state.check_may_destroy(&object, &id).is_err() => {
                    let why = "its member is gone, but it holds data; save the data, then apply the spec with --allow-data-loss";
                    item = Item {
                        awaits_consent: true,
                        is_cleanup: true,
                        group: Some(id),
                        ..Progress::Stalled.of(key, why)
                    };
                }
                (None, Some(view)) => {
                    item.progress = item.progress.max(Progress::Converging);
                    changes
                        .destroy
                        .extend((has_room && view.state.lifecycle != Lifecycle::Destroying).then_some(id));
                }
                _ => {}
            }
            items.push(item);
        }
        context.write(changes).await?;
        Ok(Status::new(format!("{} enrolled", counted(wanted.len(), "member")), items))
    }
}
