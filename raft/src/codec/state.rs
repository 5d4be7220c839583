//! `model::State` to protobuf and back: what a snapshot holds.

use std::sync::Arc;

use model::access::{Secret, TokenId};
use model::event::{Event, Kind, Subject};
use model::ids::ObjectKind;
use model::lineage::{Era, Lineages};
use model::secret::SecretName;
use model::state::{Answers, BackupKey, FormerSecret, StoredSecret, Tombstone, Variable};
use model::{ClusterId, GroupId, InstanceId, LogIndex, NodeId, ObjectKey, Revision, State, Timestamp};
use prost::Message;

use super::access::{authorities, from_authorities, from_token, token};
use super::answer::{answer, from_answer};
use super::command::{from_manager, manager, request_id};
use super::group::{destroyed, from_destroyed, from_group, guess_of_group, write_group};
use super::report::{from_slot, slot};
use super::roster;
use super::spec::{from_key, from_name, key, name, unknown_kind};
use super::{Corrupt, FORMAT, boot, format_at, objects, prune, terraform};
use crate::proto as pb;

pub(crate) fn encode_state(state: &State) -> Vec<u8> {
    let mut written = Vec::with_capacity(guess_of_state(state));
    write_state(state, &mut written);
    written
}

/// A state with the latest events, as a snapshot and a backup hold it. Programs before feature level 2 know no events.
pub(crate) fn encode_snapshot<'a>(state: &State, events: impl IntoIterator<Item = &'a Event>) -> Vec<u8> {
    let mut written = encode_state(state);
    write_events(state, events, &mut written);
    written
}

/// Appends events to the state before them, as one message would have them.
pub(crate) fn write_events<'a>(
    state: &State,
    events: impl IntoIterator<Item = &'a Event>,
    written: &mut Vec<u8>,
) {
    if state.level < 2 {
        return;
    }
    let events = events.into_iter().map(|it| pb::StoredEvent {
        index: it.index.0,
        at: it.at.0,
        group: it.group.as_ref().map(GroupId::to_string),
        by: it.by.clone(),
        kind: it.kind.as_str().to_owned(),
        message: it.message.clone(),
        slot: it.about.slot.as_ref().map(slot),
        instance: it.about.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
    });
    let last = pb::State { events: events.collect(), ..pb::State::default() };
    last.encode(written).expect("a Vec has no size limit");
}

/// The events beside a state. Those of a kind that only newer programs know are passed over.
pub(crate) fn decode_events(bytes: &[u8]) -> Result<Vec<Event>, Corrupt> {
    let read = pb::State::decode(bytes)?;
    let event = |it: pb::StoredEvent| {
        Some(Event {
            index: LogIndex(it.index),
            at: Timestamp(it.at),
            group: it.group.map(GroupId::from),
            by: it.by,
            kind: Kind::named(&it.kind)?,
            message: it.message,
            about: Subject {
                slot: it.slot.and_then(|it| from_slot(Some(it)).ok()),
                instance: Some(it.instance).filter(|it| !it.is_empty()).map(InstanceId::from),
            },
        })
    };
    Ok(read.events.into_iter().filter_map(event).collect())
}

/// About how long a state is when it is written: with room for it, nothing is copied while it grows.
pub(crate) fn guess_of_state(state: &State) -> usize {
    4096 + 64 * state.answers.count() + state.groups.values().map(|it| guess_of_group(it)).sum::<usize>()
}

/// Appends a state to what is written already.
pub(crate) fn write_state(state: &State, written: &mut Vec<u8>) {
    // The fields in the order of their numbers, as one message would have them.
    let before = pb::State {
        format: format_at(state.level),
        cluster: state.cluster.as_ref().map(ClusterId::to_string),
        lineage: state.lineages.now,
        time: state.time.0,
        ..pb::State::default()
    };
    before.encode(written).expect("a Vec has no size limit");
    for it in state.groups.values() {
        roster::message(written, GROUPS, guess_of_group(it), |written| {
            write_group(it, state.level, written);
        });
    }
    let manager_of = |(id, it): (&NodeId, _)| pb::ManagerOf { id: id.0, manager: Some(manager(it)) };
    let after = pb::State {
        revisions: state
            .revisions
            .iter()
            .map(|(key, revision)| {
                let object = match key.kind {
                    ObjectKind::Group => pb::revision_of::Object::Group(key.name.to_string()),
                    ObjectKind::Other(_) => pb::revision_of::Object::Other(name(key)),
                };
                pb::RevisionOf { object: Some(object), revision: revision.0 }
            })
            .collect(),
        managers: state.managers.iter().map(manager_of).collect(),
        leaving: state.leaving.iter().map(manager_of).collect(),
        variables: state
            .variables
            .iter()
            .map(|(key, it)| pb::VariableOf {
                key: key.clone(),
                value: it.value.to_string(),
                index: it.index.0,
            })
            .collect(),
        answers: state
            .answers
            .iter()
            .map(|(id, it)| pb::StoredAnswer { id: id.0.to_be_bytes().to_vec().into(), answer: answer(it) })
            .collect(),
        answers_dropped: state.answers.dropped(),
        learners: state.learners.iter().map(|id| id.0).collect(),
        removed: state
            .removed
            .iter()
            .map(|(id, storage)| pb::RemovedOf { id: id.0, storage: storage.clone() })
            .collect(),
        authorities: state.authorities.as_ref().map(authorities),
        tokens: state.tokens.iter().map(|(id, it)| token(id, it)).collect(),
        earlier: state
            .lineages
            .earlier
            .iter()
            .map(|era| pb::Era { lineage: era.lineage, until: era.until.0 })
            .collect(),
        secrets: state.secrets.iter().map(|(name, it)| secret(name, it)).collect(),
        level: state.level,
        terraform: state.terraform.iter().map(terraform::state).collect(),
        objects: state.objects.values().map(|it| objects::state(it)).collect(),
        missing_data: state.missing_data.iter().map(objects::target).collect(),
        data_types: state.data_types.iter().map(ToString::to_string).collect(),
        boots: state.boots.iter().map(boot::state).collect(),
        prunes: state.prunes.iter().map(prune::state).collect(),
        protected: state.protected.iter().map(key).collect(),
        tombstones: state.tombstones.iter().map(tombstone).collect(),
        backup_key: state.backup_key.as_ref().map(|it| pb::BackupKey {
            key: it.key.expose().to_vec().into(),
            exported: it.exported,
            replaced: it.replaced.as_ref().map(|it| it.expose().to_vec().into()),
        }),
        ..pb::State::default()
    };
    after.encode(written).expect("a Vec has no size limit");
}

/// The number of the field `State.groups`, which is written apart from its message.
const GROUPS: u64 = 5;

pub(crate) fn decode_state(bytes: &[u8]) -> Result<State, Corrupt> {
    let read = pb::State::decode(bytes)?;
    if read.format > FORMAT {
        return Err(Corrupt(format!(
            "the snapshot has format {}, but this version supports formats up to {FORMAT}; upgrade infrakit",
            read.format
        )));
    }
    let mut state = State {
        cluster: read.cluster.map(ClusterId::from),
        lineages: Lineages {
            now: read.lineage,
            earlier: read
                .earlier
                .iter()
                .map(|it| Era { lineage: it.lineage, until: LogIndex(it.until) })
                .collect(),
        },
        level: read.level,
        time: Timestamp(read.time),
        answers: Answers::after(read.answers_dropped),
        ..State::default()
    };
    for it in read.groups {
        let group = from_group(it)?;
        state.groups.insert(group.spec.id.clone(), Arc::new(group));
    }
    for it in read.revisions {
        let key = match it.object.ok_or_else(unknown_kind)? {
            pb::revision_of::Object::Group(name) => ObjectKey::group(&name.into()),
            pb::revision_of::Object::Other(name) => from_name(name)?,
        };
        state.revisions.insert(key, Revision(it.revision));
    }
    for it in read.objects {
        let object = objects::from_state(it)?;
        state.owners.extend(object.owned.iter().map(|group| (group.clone(), object.spec.key.clone())));
        state.objects.insert(object.spec.key.clone(), Arc::new(object));
    }
    for it in read.managers {
        state.managers.insert(NodeId(it.id), from_manager(it.manager)?);
    }
    for it in read.boots {
        state.boots.insert(TokenId::new(&it.token), boot::from_state(it)?);
    }
    for it in read.leaving {
        state.leaving.insert(NodeId(it.id), from_manager(it.manager)?);
    }
    state.missing_data = read.missing_data.into_iter().map(objects::from_target).collect::<Result<_, _>>()?;
    state.data_types = read.data_types.into_iter().map(model::PluginName::from).collect();
    state.prunes = read.prunes.into_iter().map(prune::from_state).collect::<Result<_, _>>()?;
    state.protected = read.protected.into_iter().map(|it| from_key(Some(it))).collect::<Result<_, _>>()?;
    state.learners = read.learners.into_iter().map(NodeId).collect();
    state.removed = read.removed.into_iter().map(|it| (NodeId(it.id), it.storage)).collect();
    state.authorities = read.authorities.map(from_authorities).transpose()?;
    state.tokens = read.tokens.into_iter().map(from_token).collect::<Result<_, Corrupt>>()?;
    state.secrets = read.secrets.into_iter().map(from_secret).collect();
    state.terraform = read.terraform.into_iter().map(terraform::from_state).collect();
    state.tombstones = read.tombstones.into_iter().map(from_tombstone).collect();
    state.backup_key = read.backup_key.map(|it| BackupKey {
        key: Secret::new(&it.key[..]),
        exported: it.exported,
        replaced: it.replaced.map(|it| Secret::new(&it[..])),
    });
    for it in read.variables {
        let variable = Variable { value: Arc::from(it.value), index: LogIndex(it.index) };
        state.variables.insert(it.key, variable);
    }
    for kept in read.answers {
        let id = request_id(&kept.id)?;
        let answer = from_answer(kept.answer.ok_or_else(|| Corrupt::missing("answer"))?)?;
        state.answers.keep(id, answer);
    }
    Ok(state)
}

fn tombstone(it: &Tombstone) -> pb::Tombstone {
    let destroyed = it.destroyed.iter().map(|(it, at)| destroyed(it, *at)).collect();
    pb::Tombstone {
        group: it.group.to_string(),
        at: it.at.0,
        destroyed,
        reserved_generations: it.reserved_generations.0,
    }
}

fn from_tombstone(it: pb::Tombstone) -> Tombstone {
    let destroyed = it.destroyed.into_iter().map(from_destroyed).collect();
    Tombstone {
        group: it.group.into(),
        at: Timestamp(it.at),
        destroyed,
        reserved_generations: model::Generation(it.reserved_generations),
    }
}

fn secret(name: &SecretName, it: &StoredSecret) -> pb::StoredSecret {
    let former = |it: &FormerSecret| pb::FormerSecret {
        value: it.value.expose().to_vec().into(),
        from: it.from.0,
        until: it.until.0,
    };
    pb::StoredSecret {
        former: it.former.iter().map(former).collect(),
        name: name.as_str().to_owned(),
        value: it.value.expose().to_vec().into(),
        at: it.at.0,
        by: it.by.clone(),
    }
}

fn from_secret(it: pb::StoredSecret) -> (SecretName, StoredSecret) {
    let value = Secret::new(&it.value[..]);
    let former = |it: pb::FormerSecret| FormerSecret {
        value: Secret::new(&it.value[..]),
        from: Timestamp(it.from),
        until: Timestamp(it.until),
    };
    let former = it.former.into_iter().map(former).collect();
    (SecretName::new(it.name), StoredSecret { value, at: Timestamp(it.at), by: it.by, former })
}
