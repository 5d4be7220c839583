//! `model::GroupState` to protobuf and back.

use std::sync::Arc;

use model::intent::{Intent, Placement, Task};
use model::remediation::Care;
use model::rollout::{Cause, Rollout};
use model::state::{
    Accepted, Incarnation, Lifecycle, Member, Occupied, Paused, Roster, TemplateRecord, Verdict,
};
use model::took::Took;
use model::{
    Actor, Generation, GroupState, InstanceId, InstanceRef, LogIndex, Millis, Phase, Revision, Slot, Term,
    Timestamp,
};
use prost::Message;

use super::report::{
    destruction, from_destruction, from_generation, from_intent_id, from_slot, generation, intent_id, slot,
};
use super::roster;
use super::spec::{from_spec, from_template, spec, template};
use super::{Corrupt, care, objects, volumes};
use crate::proto as pb;

/// The number of the field `Group.roster`, which is written apart from its message.
const ROSTER: u64 = 10;

/// One group, as a state of this feature level has it.
pub(crate) fn encode_group(group: &GroupState, level: u32) -> Vec<u8> {
    let mut written = Vec::with_capacity(guess_of_group(group));
    write_group(group, level, &mut written);
    written
}

pub(super) fn guess_of_group(group: &GroupState) -> usize {
    let member = group.roster.iter().next().map_or(0, |(slot, it)| {
        let mut one = Vec::new();
        roster::member(&mut one, ROSTER, slot, it);
        one.len() + 4
    });
    1024 + member * group.roster.len() + 64 * group.intents.len()
}

pub(super) fn write_group(group: &GroupState, level: u32, written: &mut Vec<u8>) {
    let before = pb::Group {
        spec: Some(spec(&group.spec)),
        revision: group.revision.0,
        committed_at: group.committed_at.0,
        committed_by: group.committed_by.0.clone(),
        lifecycle: match group.lifecycle {
            Lifecycle::Managed => pb::Lifecycle::Managed,
            Lifecycle::PendingValidation => pb::Lifecycle::PendingValidation,
            Lifecycle::Destroying => pb::Lifecycle::Destroying,
            Lifecycle::Releasing => pb::Lifecycle::Releasing,
        }
        .into(),
        target: group.target.0,
        templates: group
            .templates
            .iter()
            .map(|(at, known)| pb::TemplateOf {
                revision: at.0,
                template: Some(template(&known.template)),
                hash: known.hash.clone(),
            })
            .collect(),
        phase: Some(match group.phase {
            Phase::Running { to } => pb::group::Phase::RunningTo(to.0),
            Phase::Succeeded { at } => pb::group::Phase::SucceededAt(at.0),
            Phase::Baking { to } => pb::group::Phase::BakingTo(to.0),
            Phase::Paused { to } => pb::group::Phase::PausedTo(to.0),
            Phase::RollingBack { to } => pb::group::Phase::RollingBackTo(to.0),
            Phase::RolledBack { at } => pb::group::Phase::RolledBackAt(at.0),
            Phase::Failed { to } => pb::group::Phase::FailedTo(to.0),
        }),
        ..pb::Group::default()
    };
    before.encode(written).expect("a Vec has no size limit");
    roster::members(written, ROSTER, group.roster.iter());
    let after = pb::Group {
        intents: group.intents.values().map(|it| intent(it, level)).collect(),
        terminating_strays: group.terminating_strays.iter().map(InstanceRef::to_string).collect(),
        changed: group.changed.0,
        list_from: group.list_from.0,
        destroyed: group.destroyed.iter().map(|(it, at)| destroyed(it, *at)).collect(),
        given_up: group.given_up.iter().map(|(it, at)| destroyed(it, *at)).collect(),
        repeated: group
            .repeated
            .iter()
            .map(|(id, kept)| pb::Repeated {
                intent: Some(intent_id(*id)),
                kept: kept.as_ref().map(InstanceId::to_string),
            })
            .collect(),
        paid_until: group.paid_until.0,
        declared_again: group.declared_again.map(|at| at.0),
        revisions: group.revisions.iter().map(|(at, it)| accepted(*at, it)).collect(),
        paused: group.paused.as_ref().map(|it| pb::Paused { since: it.since.0, by: it.by.0.clone() }),
        rollout: (group.rollout != Rollout::default()).then(|| rollout(&group.rollout)),
        marks: group.care.marks.iter().map(|(of, it)| care::mark(of, it)).collect(),
        remedies: group.care.remedies.iter().map(|(of, it)| care::remedies(of, it)).collect(),
        preserved: group.care.preserved.iter().map(|(it, at)| destroyed(it, *at)).collect(),
        calm_since: group.care.calm_since.0,
        took_making: group.took.making.map(|it| it.0),
        took_booting: group.took.booting.map(|it| it.0),
        took_ending: group.took.ending.map(|it| it.0),
        troubled: group.troubled.map(|it| it.0),
        stop_first: group.stop_first,
        apply_set: group.apply_set.clone(),
        holds_data: group.holds_data,
        is_restored: group.is_restored,
        allows_data_loss: group.allows_data_loss,
        inherited: group.inherited.iter().map(objects::member).collect(),
        reserved_generations: group.reserved_generations.0,
        vacated: group
            .vacated
            .iter()
            .map(|(at, id)| pb::Vacated { slot: Some(slot(at)), instance: id.to_string() })
            .collect(),
        unreachable: group.care.unreachable,
        volumes: volumes::state(&group.volumes),
        ..pb::Group::default()
    };
    after.encode(written).expect("a Vec has no size limit");
}

fn rollout(it: &Rollout) -> pb::Rollout {
    pb::Rollout {
        began: it.began.0,
        since: it.since.0,
        progressed: it.progressed.0,
        promoted: it.promoted,
        failed: it.failed.iter().map(|(slot, of)| generation(slot, *of)).collect(),
        cause: it.cause.as_ref().map(|cause| match cause {
            Cause::Failures(failed) => pb::rollout::Cause::Failures(*failed),
            Cause::NoProgress => pb::rollout::Cause::NoProgress(pb::Blank {}),
            Cause::Operator(by) => pb::rollout::Cause::Operator(by.0.clone()),
            Cause::MembersStay => pb::rollout::Cause::MembersStay(pb::Blank {}),
        }),
        stable: it.stable.map(|it| it.0),
        back: it.back,
        restart: it.restart,
        stable_template: it.stable_template.map(|it| it.0),
        proven: it.proven,
        growth: it.growth,
        detail: it.detail.clone(),
        unvalidated: it.unvalidated,
        ignores_windows: it.ignores_windows,
        forgiven: it.forgiven.iter().map(|(slot, of)| generation(slot, *of)).collect(),
        ready_at: it
            .ready_at
            .iter()
            .map(|((slot, of), at)| pb::ReadyAt { member: Some(generation(slot, *of)), at: at.0 })
            .collect(),
    }
}

fn from_rollout(read: Option<pb::Rollout>) -> Result<Rollout, Corrupt> {
    let read = read.unwrap_or_default();
    let ready_at = |it: pb::ReadyAt| Ok((from_generation(it.member.unwrap_or_default())?, Timestamp(it.at)));
    Ok(Rollout {
        began: Timestamp(read.began),
        since: Timestamp(read.since),
        progressed: Timestamp(read.progressed),
        promoted: read.promoted,
        failed: read.failed.into_iter().map(from_generation).collect::<Result<_, Corrupt>>()?,
        cause: read.cause.map(|cause| match cause {
            pb::rollout::Cause::Failures(failed) => Cause::Failures(failed),
            pb::rollout::Cause::NoProgress(_) => Cause::NoProgress,
            pb::rollout::Cause::Operator(by) => Cause::Operator(Actor(by)),
            pb::rollout::Cause::MembersStay(_) => Cause::MembersStay,
        }),
        stable: read.stable.map(Revision),
        back: read.back,
        restart: read.restart,
        stable_template: read.stable_template.map(Revision),
        proven: read.proven,
        growth: read.growth,
        detail: read.detail,
        unvalidated: read.unvalidated,
        ignores_windows: read.ignores_windows,
        forgiven: read.forgiven.into_iter().map(from_generation).collect::<Result<_, Corrupt>>()?,
        ready_at: read.ready_at.into_iter().map(ready_at).collect::<Result<_, Corrupt>>()?,
    })
}

pub(super) fn from_group(read: pb::Group) -> Result<GroupState, Corrupt> {
    let lifecycle = match read.lifecycle() {
        pb::Lifecycle::Managed => Lifecycle::Managed,
        pb::Lifecycle::PendingValidation => Lifecycle::PendingValidation,
        pb::Lifecycle::Destroying => Lifecycle::Destroying,
        pb::Lifecycle::Releasing => Lifecycle::Releasing,
    };
    let mut group = GroupState {
        spec: Arc::new(from_spec(read.spec)?),
        revision: Revision(read.revision),
        committed_at: Timestamp(read.committed_at),
        committed_by: Actor(read.committed_by),
        lifecycle,
        target: Revision(read.target),
        templates: Default::default(),
        phase: match read.phase.ok_or_else(|| Corrupt::missing("phase"))? {
            pb::group::Phase::RunningTo(to) => Phase::Running { to: Revision(to) },
            pb::group::Phase::SucceededAt(at) => Phase::Succeeded { at: Revision(at) },
            pb::group::Phase::BakingTo(to) => Phase::Baking { to: Revision(to) },
            pb::group::Phase::PausedTo(to) => Phase::Paused { to: Revision(to) },
            pb::group::Phase::RollingBackTo(to) => Phase::RollingBack { to: Revision(to) },
            pb::group::Phase::RolledBackAt(at) => Phase::RolledBack { at: Revision(at) },
            pb::group::Phase::FailedTo(to) => Phase::Failed { to: Revision(to) },
        },
        rollout: from_rollout(read.rollout)?,
        roster: Roster::default(),
        revisions: read.revisions.into_iter().map(from_accepted).collect::<Result<_, Corrupt>>()?,
        paused: read.paused.map(|it| Paused { since: Timestamp(it.since), by: Actor(it.by) }),
        intents: Default::default(),
        terminating_strays: Default::default(),
        changed: LogIndex(read.changed),
        list_from: LogIndex(read.list_from),
        destroyed: read.destroyed.into_iter().map(from_destroyed).collect(),
        given_up: read.given_up.into_iter().map(from_destroyed).collect(),
        repeated: read
            .repeated
            .into_iter()
            .map(|it| Ok((from_intent_id(it.intent)?, it.kept.map(InstanceId::from))))
            .collect::<Result<_, Corrupt>>()?,
        paid_until: Timestamp(read.paid_until),
        declared_again: read.declared_again.map(Timestamp),
        care: Care {
            marks: read.marks.into_iter().map(care::from_mark).collect::<Result<_, Corrupt>>()?,
            remedies: read.remedies.into_iter().map(care::from_remedies).collect::<Result<_, Corrupt>>()?,
            preserved: read.preserved.into_iter().map(from_destroyed).collect(),
            calm_since: Timestamp(read.calm_since),
            unreachable: read.unreachable,
        },
        took: Took {
            making: read.took_making.map(Millis),
            booting: read.took_booting.map(Millis),
            ending: read.took_ending.map(Millis),
        },
        troubled: read.troubled.map(Timestamp),
        stop_first: read.stop_first,
        apply_set: read.apply_set,
        holds_data: read.holds_data,
        is_restored: read.is_restored,
        allows_data_loss: read.allows_data_loss,
        inherited: read.inherited.into_iter().map(objects::from_member).collect(),
        reserved_generations: Generation(read.reserved_generations),
        volumes: volumes::from_state(read.volumes)?,
        vacated: read
            .vacated
            .into_iter()
            .map(|it| Ok((from_slot(it.slot)?, InstanceId::from(it.instance))))
            .collect::<Result<_, Corrupt>>()?,
    };
    for it in read.templates {
        let known = TemplateRecord { template: from_template(it.template)?, hash: it.hash };
        group.templates.insert(Revision(it.revision), Arc::new(known));
    }
    if !group.templates.contains_key(&group.target) {
        return Err(Corrupt(format!(
            "the stored state of group `{}` lacks the instance template of the revision that its members \
             should run",
            group.spec.id
        )));
    }
    let members = read.roster.into_iter().map(|it| from_member(it, &group));
    group.roster = members.collect::<Result<_, Corrupt>>()?;
    group.roster.set_logical_ids(group.spec.allocation.logical_ids().unwrap_or_default());
    for it in read.intents {
        let intent = from_intent(it, &group)?;
        // `terminating_strays` says the same of them, without their plugins.
        if let Task::Destroy { instance, slot: None, .. } = &intent.task {
            group.terminating_strays.insert(instance.clone());
        }
        group.intents.insert(intent.id, intent);
    }
    Ok(group)
}

pub(super) fn destroyed(it: &InstanceRef, at: Timestamp) -> pb::Destroyed {
    pb::Destroyed { instance: it.id.to_string(), at: at.0, plugin: it.plugin.to_string() }
}

pub(super) fn from_destroyed(it: pb::Destroyed) -> (InstanceRef, Timestamp) {
    (InstanceRef { id: it.instance.into(), plugin: it.plugin.into() }, Timestamp(it.at))
}

fn accepted(at: Revision, it: &Accepted) -> pb::AcceptedSpec {
    pb::AcceptedSpec {
        revision: at.0,
        spec: Some(spec(&it.spec)),
        at: it.at.0,
        by: it.by.0.clone(),
        rolled_out: it.rolled_out,
        note: it.note.clone(),
    }
}

fn from_accepted(it: pb::AcceptedSpec) -> Result<(Revision, Accepted), Corrupt> {
    let spec = Arc::new(from_spec(it.spec)?);
    Ok((
        Revision(it.revision),
        Accepted { spec, at: Timestamp(it.at), by: Actor(it.by), rolled_out: it.rolled_out, note: it.note },
    ))
}

/// As a message: what `roster` writes is held against it.
#[cfg(test)]
pub(super) fn member(at: &Slot, it: &Member) -> pb::Member {
    pb::Member {
        slot: Some(slot(at)),
        generation: it.generation.0,
        holder: Some(match &it.current {
            None => pb::member::Holder::Empty(pb::Blank {}),
            Some(Incarnation::Pending(id)) => pb::member::Holder::Pending(intent_id(*id)),
            Some(Incarnation::Occupied(held)) => pb::member::Holder::Occupied(occupied(held, it.generation)),
        }),
        incoming: it.incoming.as_deref().map(|next| match next {
            Incarnation::Pending(id) => pb::member::Incoming::IncomingPending(intent_id(*id)),
            Incarnation::Occupied(next) => {
                pb::member::Incoming::IncomingOccupied(occupied(next, it.generation))
            }
        }),
    }
}

fn from_member(read: pb::Member, group: &GroupState) -> Result<(Slot, Member), Corrupt> {
    let generation = Generation(read.generation);
    let pending = |id| Ok::<_, Corrupt>(Incarnation::Pending(from_intent_id(Some(id))?));
    let held = |it| Ok::<_, Corrupt>(Incarnation::Occupied(from_occupied(it, generation, group)?));
    let current = match read.holder.ok_or_else(|| Corrupt::missing("holder"))? {
        pb::member::Holder::Empty(_) => None,
        pb::member::Holder::Pending(id) => Some(pending(id)?),
        pb::member::Holder::Occupied(it) => Some(held(it)?),
    };
    let incoming = match read.incoming {
        None => None,
        Some(pb::member::Incoming::IncomingPending(id)) => Some(pending(id)?),
        Some(pb::member::Incoming::IncomingOccupied(it)) => Some(held(it)?),
    };
    Ok((from_slot(read.slot)?, Member { generation, current, incoming: incoming.map(Box::new) }))
}

/// `latest` is the generation of its slot: what most have is not written again.
#[cfg(test)]
fn occupied(it: &Occupied, latest: Generation) -> pb::Occupied {
    pb::Occupied {
        instance: it.instance.id.to_string(),
        template: it.template.0,
        since: it.since.0,
        recorded: it.recorded.0,
        ready: it.health != Verdict::Booting,
        terminating: it.terminating.map(intent_id),
        generation: (it.generation != latest).then_some(it.generation.0),
        unhealthy_since: match it.health {
            Verdict::Unhealthy { since } => Some(since.0),
            Verdict::Booting | Verdict::Ready => None,
        },
    }
}

fn from_occupied(it: pb::Occupied, latest: Generation, group: &GroupState) -> Result<Occupied, Corrupt> {
    let plugin = group.plugin_of(Revision(it.template)).clone();
    Ok(Occupied {
        instance: InstanceRef { id: it.instance.into(), plugin },
        generation: it.generation.map_or(latest, Generation),
        template: Revision(it.template),
        since: Timestamp(it.since),
        recorded: LogIndex(it.recorded),
        health: match (it.ready, it.unhealthy_since) {
            (_, Some(since)) => Verdict::Unhealthy { since: Timestamp(since) },
            (true, None) => Verdict::Ready,
            (false, None) => Verdict::Booting,
        },
        terminating: it.terminating.map(|id| from_intent_id(Some(id))).transpose()?,
    })
}

fn intent(intent: &Intent, level: u32) -> pb::Intent {
    pb::Intent {
        id: Some(intent_id(intent.id)),
        task: Some(match &intent.task {
            Task::Provision { slot: at, generation, template } => pb::intent::Task::Provision(pb::Making {
                slot: Some(slot(at)),
                generation: generation.0,
                template: template.0,
            }),
            Task::Destroy { instance, slot, template, reason } => {
                let written = destruction(&instance.id, slot.as_ref(), *template, *reason);
                let plugin = if level < 2 { String::new() } else { instance.plugin.to_string() };
                pb::intent::Task::Destroy(pb::Destruction { plugin, ..written })
            }
            Task::Label { instance, template } => pb::intent::Task::Label(pb::Labelling {
                instance: instance.to_string(),
                template: template.0,
            }),
        }),
        attempt: intent.attempt,
        admitted: intent.admitted.0,
        term: intent.term.0,
        since: intent.since.0,
        detour: intent.placement.detour,
        position: intent.placement.position,
    }
}

fn from_intent(read: pb::Intent, group: &GroupState) -> Result<Intent, Corrupt> {
    Ok(Intent {
        id: from_intent_id(read.id)?,
        task: match read.task.ok_or_else(|| Corrupt::missing("task"))? {
            pb::intent::Task::Provision(it) => Task::Provision {
                slot: from_slot(it.slot)?,
                generation: Generation(it.generation),
                template: Revision(it.template),
            },
            pb::intent::Task::Destroy(it) => {
                let said = it.plugin.clone();
                let (id, slot, template, reason) = from_destruction(it)?;
                let of_template = || group.plugin_of(template).clone();
                let plugin = if said.is_empty() { of_template() } else { said.into() };
                let instance = InstanceRef { id, plugin };
                Task::Destroy { instance, slot, template, reason }
            }
            pb::intent::Task::Label(it) => {
                Task::Label { instance: it.instance.into(), template: Revision(it.template) }
            }
        },
        attempt: read.attempt,
        admitted: LogIndex(read.admitted),
        term: Term(read.term),
        since: Timestamp(read.since),
        placement: Placement { detour: read.detour, position: read.position },
    })
}
