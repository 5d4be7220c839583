//! The steps of a plan and of an apply.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use api::{Code, Error, proto as pb};
use model::command::GroupVersion;
use model::objects::change::PruneRequest;
use model::objects::cluster::Cluster;
use model::objects::cluster::{Requirement, is_cluster};
use model::objects::takeover::Renames;
use model::problem::excerpt;
use model::{Actor, Answer, GroupId, RequestId, Spec, State};
use raft::Published;

use super::imports::Importer;
use super::literal_secrets::{LiteralSecrets, has_hardened_cluster};
use super::set::{ChangeSet, Checked};
use super::{documents, literal_secrets, losses, masks, objects, prune, renames, saved, sizes, spelling};
use crate::budget;
use crate::service::answers::{is_done, refused};
use crate::service::{Service, queue};

impl Service {
    /// Unless it `asks_plugins`, the specs reach no plugin. Plugins evaluate what they validate, which a viewer must not cause.
    pub(crate) async fn plan_changes(
        &self,
        mut set: ChangeSet,
        asks_plugins: bool,
    ) -> Result<pb::ObjectsPlan, Error> {
        let state = self.state_for_masks(&set).await?;
        if asks_plugins {
            masks::restore(&state, &mut set)?;
        } else {
            masks::refuse_literals(&mut set)?;
            masks::restore_unchanged(&state, &mut set)?;
        }
        LiteralSecrets::of(&state).refer_in(&mut set)?;
        self.plan_restored(set, asks_plugins).await.map_err(masks::hide_in_error)
    }

    pub(crate) async fn apply_changes(
        &self,
        mut set: ChangeSet,
        by: &Actor,
    ) -> Result<pb::ObjectsApplied, Error> {
        let state = self.state_for_masks(&set).await?;
        masks::restore(&state, &mut set)?;
        LiteralSecrets::of(&self.replica.published().state).refer_in(&mut set)?;
        let stores_literals = has_hardened_cluster(&set.objects);
        let applied = Box::pin(self.apply_restored(set, by)).await;
        if stores_literals && applied.is_ok() {
            self.remove_unused_literals(by).await;
        }
        applied.map_err(masks::hide_in_error)
    }

    /// A mask may come from a revision that a new leader has not applied yet, and finding its literal can be expensive.
    async fn state_for_masks(&self, set: &ChangeSet) -> Result<Arc<State>, Error> {
        let has_masks = set.json_texts().any(|it| api::literals::masks_in(it).next().is_some());
        queue::take_turn_if(has_masks).await?;
        Ok(if has_masks { self.read().await?.state } else { self.replica.published().state })
    }

    async fn plan_restored(&self, mut set: ChangeSet, asks_plugins: bool) -> Result<pb::ObjectsPlan, Error> {
        if asks_plugins {
            self.refresh_volumes_for(&set).await;
        }
        set.assume_requirements_met();
        let before = self.read().await?;
        let written = set.group_specs().cloned().collect();
        queue::take_turn_if(reads_large_specs(&before.state, &set)).await?;
        let checked = self.check_changes(&before, set, asks_plugins).await?;
        let fields = documents::changed_fields(&checked.stored, &checked).await?;
        let warnings = self.group_warnings(&checked).await;
        let mut groups =
            self.plan_groups(&checked.base, (checked.groups, checked.waits), written, asks_plugins).await?;
        groups.planned.iter_mut().zip(warnings).for_each(|(it, warning)| it.warnings.extend(warning));
        self.warn_of_evictions(&before.state, &mut groups.planned).await;
        for planned in &mut groups.planned {
            // It may have restored literals, which a viewer must not read.
            planned.resolved = planned.resolved.take().filter(|_| asks_plugins);
            planned.volumes = checked.endangered.volumes.shown(&planned.group);
            planned.data_loss +=
                BTreeSet::from_iter(planned.volumes.iter().map(|it| &it.instance)).len() as u32;
        }
        Ok(pb::ObjectsPlan {
            objects: checked.changes,
            groups: Some(pb::PlanReply { fields, ..groups }),
            pruned: checked.pruned,
            takeovers: Some(checked.takeovers),
            needs: checked.needs,
            rendered: String::new(),
        })
    }

    async fn apply_restored(&self, mut set: ChangeSet, by: &Actor) -> Result<pb::ObjectsApplied, Error> {
        let id = set.request_id.unwrap_or_else(|| RequestId(rand::random()));
        self.refresh_volumes_for(&set).await;
        // The state machine checks all that a commit of groups depends on, so that needs no round trip to the other managers.
        let is_plain =
            set.objects.is_empty() && !set.prunes && set.if_plan.is_none() && set.takeovers.is_empty();
        let before = if is_plain { self.replica.published() } else { self.read().await? };
        queue::take_turn_if(reads_large_specs(&before.state, &set)).await?;
        if !is_plain && is_done(&before.state, id)? {
            set.drop_conditions();
        }
        let allows_data_loss = set.allows_data_loss;
        let if_plan = set.if_plan.take();
        let if_pruned = set.if_pruned.take();
        let if_version = set.if_version.take();
        if let Some(plan) = &if_plan {
            let renamed = with_renames(&before, &renames::select(&before.state, &set)?.0).await?;
            self.check_basis(&renamed, plan)?;
        }
        let mut checked = self.check_changes(&before, set, true).await?;
        if let Some(plan) = &if_plan {
            self.check_actions(&mut checked, plan).await?;
        }
        if let Some(expected) = &if_pruned {
            saved::check_pruned(expected, checked.pruned.clone().unwrap_or_default())?;
        }
        let other_loss = check_keeps_data(&checked).err();
        if !allows_data_loss {
            // A repeated request gets its first answer.
            let is_accepted = !checked.endangered.are_new || is_done(&before.state, id)?;
            match (checked.endangered.volumes.check(is_accepted), &other_loss) {
                (Err(error), Some(other)) => return Err(error.cause(other.what.clone())),
                (Ok(()), Some(other)) => return Err(other.clone()),
                (result, None) => result?,
            }
        }
        // A consent covers only what the refusal would have named.
        if !allows_data_loss || other_loss.is_some() && !checked.endangered.are_new {
            checked.endangered = Default::default();
        }
        checked.prune.iter_mut().for_each(|it| it.allow_data_loss = allows_data_loss);
        checked.groups.iter_mut().for_each(|it| it.allow_data_loss &= allows_data_loss);
        literal_secrets::extract_new(&mut checked)?;
        self.store_changes(id, by, checked, if_version).await
    }

    /// [`Service::apply_changes`] for the RPCs whose reply has only groups.
    pub(crate) async fn apply_groups(&self, set: ChangeSet, by: &Actor) -> Result<pb::CommitReply, Error> {
        if set.groups.is_empty() {
            return Err(Error::new(Code::Invalid, "the request has no group to commit"));
        }
        Ok(self.apply_changes(set, by).await?.groups.unwrap_or_default())
    }

    /// A loss of data is no error here, because a plan has to show it.
    async fn check_changes(
        &self,
        before: &Published,
        mut set: ChangeSet,
        asks_plugins: bool,
    ) -> Result<Checked, Error> {
        // Earlier levels neither check nor store confirmations.
        if before.state.level < 5 {
            set.objects.iter_mut().for_each(|it| it.confirmed.clear());
        }
        let (renames, warnings) = renames::select(&before.state, &set)?;
        let stored = with_renames(before, &renames).await?;
        let state = &*stored;
        let allow_missing = set.allows_missing_plugins;
        spelling::conform(state, &mut set, self.about.plugin_schemas)?;
        let mut cluster = Box::pin(self.check_cluster(state, &mut set)).await?;
        let keys = prune::select(state, &set);
        let mut groups = set.groups;
        let waits =
            self.check_groups(state, &mut groups, allow_missing, asks_plugins, cluster.changes_hosts).await?;
        self.check_renames(state, &renames, &groups)?;
        for item in &mut groups {
            let Spec::Group(spec) = &item.spec;
            item.allow_data_loss = state.group(&spec.id).is_some_and(|it| it.data_lost_by(spec) > 0);
            item.ignores_windows = set.ignores_windows;
        }
        prune::inherit_sizes(state, &keys, &set.objects, &mut groups);
        let mut importer = Importer::new(state, asks_plugins.then_some(&*self.world));
        importer.observes = set
            .objects
            .iter()
            .any(|it| is_cluster(&it.spec.key) && it.spec.read(Cluster::read).is_observed());
        importer.add_to_groups(&mut groups, &set.takeovers).await?;
        importer.add_to_resources(&mut set.objects, &renames, &set.takeovers).await?;
        let endangered = self.endangered(state, &groups, asks_plugins).await;
        let mut downtime =
            if asks_plugins { self.downtime(state, &groups).await } else { Default::default() };
        if let Some(object) = set.objects.iter().find(|it| is_cluster(&it.spec.key)) {
            let downtime = std::mem::take(&mut downtime);
            if !object.confirmed.contains(&Requirement::Downtime) {
                downtime.refusal().map_or(Ok(()), Err)?;
            }
            cluster.needs.extend(downtime.need());
        }
        let mut checked = Checked {
            downtime,
            groups,
            waits,
            objects: set.objects,
            changes: Vec::new(),
            origin: set.origin,
            secrets: set.secrets,
            needs: cluster.needs,
            pruned: set.prunes.then(|| prune::describe(state, &keys)),
            prune: (!keys.is_empty()).then_some(PruneRequest { keys, allow_data_loss: true }),
            base: Published {
                state: losses::with_consent(&before.state, &endangered.volumes),
                ..before.clone()
            },
            endangered,
            takeovers: pb::TakeoverPlan {
                items: [renames::describe(&renames), importer.planned].concat(),
                warnings,
            },
            renames,
            stored: stored.clone(),
        };
        // The plan of each group reports its own refusal.
        if checked.has_only_groups() {
            return Ok(checked);
        }
        let dry_run = |it: &Checked| {
            before.state.dry_run(before.index, self.clock.now(), it.change()).map_err(|it| refused(&it))
        };
        let after = dry_run(&checked)?;
        let group_count = checked.groups.len();
        let previews = self.check_objects(
            &mut checked.objects,
            group_count,
            (state, &after),
            allow_missing,
            asks_plugins,
        );
        checked.changes = budget::within(previews).await.0.map_err(objects::too_expensive)??;
        if let Some(at) = checked.objects.iter().position(|it| is_cluster(&it.spec.key)) {
            checked.changes[at].warnings.extend(cluster.warnings);
        }
        for (object, change) in
            checked.objects.iter().zip(&checked.changes).filter(|it| !it.1.data_loss.is_empty())
        {
            let cause =
                || format!("the change destroys the data of {}", excerpt(&change.data_loss.join(", ")));
            state.check_unprotected(&object.spec.key).map_err(|it| refused(&it).cause(cause()))?;
        }
        // The objects may have more claims now.
        checked.base.state = losses::with_consent(
            &Arc::new(State { objects: dry_run(&checked)?.objects, ..state.clone() }),
            &checked.endangered.volumes,
        );
        let keys = checked.prune.iter().flat_map(|it| &it.keys);
        for (item, (key, _)) in checked.pruned.iter_mut().flat_map(|it| &mut it.items).zip(keys) {
            item.is_renamed = checked.base.state.declared(key).is_none();
        }
        Ok(checked)
    }

    async fn group_warnings(&self, checked: &Checked) -> Vec<Vec<String>> {
        let all = checked.groups.iter().zip(self.script_warnings(checked).await).map(|(item, of_script)| {
            let Spec::Group(spec) = &item.spec;
            let autoscaler = checked.base.state.size_controller(&spec.id);
            let mut pruned = checked.prune.iter().flat_map(|it| &it.keys);
            // A spec with `Min` and `Max` sets no size that an autoscaler could undo.
            let is_safe = spec.size_limits.keeps_size || pruned.any(|(key, _)| Some(key) == autoscaler);
            let of_size = sizes::autoscaler_warning(&checked.base.state, spec).filter(|_| !is_safe);
            of_script.into_iter().chain(of_size).chain(checked.downtime.warning(spec.id.as_str())).collect()
        });
        all.collect()
    }

    async fn store_changes(
        &self,
        id: RequestId,
        by: &Actor,
        checked: Checked,
        if_version: Option<(GroupId, GroupVersion)>,
    ) -> Result<pb::ObjectsApplied, Error> {
        let (warnings, began) = (self.group_warnings(&checked).await, SystemTime::now());
        let summaries = Vec::from_iter(checked.groups.iter().map(|it| self.summary(&checked.base, it)));
        let change = checked.change().losing(checked.endangered.volumes.references());
        let answer = match if_version {
            Some((group, version)) => self.propose_if_version(by, group, version, vec![change]).await?,
            None => self.propose(id, by, change).await?,
        };
        let Answer::Committed(list) = answer else {
            return Err(Error::new(Code::Internal, "unexpected response to a commit (a bug)"));
        };
        let Checked { waits, objects, mut changes, pruned, takeovers, endangered, .. } = checked;
        let (mut groups, after) =
            (self.commit_reply(by, began, &list, summaries), self.replica.published().state);
        groups.committed.iter_mut().zip(waits).for_each(|(it, waits)| it.waits = waits.unwrap_or_default());
        groups.committed.iter_mut().zip(warnings).for_each(|(it, warning)| it.warnings.extend(warning));
        endangered.volumes.warn_in(&mut groups);
        for (change, object) in changes.iter_mut().zip(&objects) {
            change.revision = after.revisions.get(&object.spec.key).map_or(0, |it| it.0);
        }
        Ok(pb::ObjectsApplied { objects: changes, groups: Some(groups), pruned, takeovers: Some(takeovers) })
    }
}

/// A small request is expensive if it concerns large stored specs. A prune can concern those of any group.
fn reads_large_specs(state: &State, set: &ChangeSet) -> bool {
    if set.prunes {
        return queue::have_large_specs(state.groups.values());
    }
    queue::have_large_specs(set.keys().iter().filter_map(|it| state.group(&it.as_group()?)))
}

async fn with_renames(before: &Published, renames: &Renames) -> Result<Arc<State>, Error> {
    if renames.is_empty() {
        return Ok(before.state.clone());
    }
    queue::take_turn_if(queue::have_large_specs(before.state.groups.values())).await?;
    renames::check_size(&before.state, renames)?;
    before.state.renamed(before.index, renames).map(Arc::new).map_err(|it| refused(&it))
}

/// The state would keep the data anyway. Refusing the change now spares the operator a stalled object.
fn check_keeps_data(checked: &Checked) -> Result<(), Error> {
    let changed = checked.changes.iter().map(|it| ("the change to", &it.name, &it.data_loss));
    let pruned =
        checked.pruned.iter().flat_map(|it| &it.items).map(|it| ("pruning", &it.name, &it.data_loss));
    let losses = Vec::from_iter(changed.chain(pruned).filter(|it| !it.2.is_empty()));
    let Some(((what, name, parts), others)) = losses.split_first() else { return Ok(()) };
    let others = excerpt(&Vec::from_iter(others.iter().map(|it| it.1.as_str())).join(", "));
    let also = if others.is_empty() { others } else { format!("; data of {others} is destroyed too") };
    Err(Error::new(
        Code::Guarded,
        format!("{what} {name} destroys the data of {}{also}", excerpt(&parts.join(", "))),
    )
    .remedy("review it with `infrakit plan`, and pass --allow-data-loss to confirm; nothing was changed"))
}
