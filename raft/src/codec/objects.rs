//! Objects other than groups, to protobuf and back.

use std::sync::Arc;

use model::answer::ObjectRefusal;
use model::objects::change::{GroupResize, ObjectDeclaration, ObjectReport, ReportedChanges};
use model::objects::cluster::Requirement;
use model::objects::takeover::Renames;
use model::objects::{ObjectSpec, Relations, Target};
use model::state::{ObjectRevision, ObjectState, Paused};
use model::{Actor, GroupId, InstanceRef, Opaque, Refusal, Revision, Term, Timestamp};

use super::Corrupt;
use super::spec::{self, from_key, key};
use crate::proto as pb;

pub(super) fn target(it: &Target) -> pb::object_spec::Target {
    pb::object_spec::Target { key: Some(key(&it.key)), part: it.part.clone() }
}

pub(super) fn from_target(it: pb::object_spec::Target) -> Result<Target, Corrupt> {
    Ok(Target { key: from_key(it.key)?, part: it.part })
}

fn object_spec(it: &ObjectSpec) -> pb::ObjectSpec {
    pb::ObjectSpec {
        key: Some(key(&it.key)),
        document: it.document.as_json().to_owned(),
        uses: it.relations.uses.iter().map(target).collect(),
        provides: it.relations.provides.iter().cloned().collect(),
        claims: it.relations.claims.iter().cloned().collect(),
    }
}

fn from_object_spec(it: Option<pb::ObjectSpec>) -> Result<ObjectSpec, Corrupt> {
    let it = it.ok_or_else(|| Corrupt::missing("spec"))?;
    let relations = Relations {
        uses: it.uses.into_iter().map(from_target).collect::<Result<_, _>>()?,
        provides: it.provides.into_iter().collect(),
        claims: it.claims.into_iter().collect(),
    };
    Ok(ObjectSpec { key: from_key(it.key)?, document: Opaque::from_json(it.document), relations })
}

pub(super) fn declaration(it: &ObjectDeclaration) -> pb::declare_objects::Item {
    pb::declare_objects::Item {
        spec: Some(object_spec(&it.spec)),
        if_revision: it.if_revision.map(|it| it.0),
        allow_data_loss: it.allow_data_loss,
        repair: it.repair,
        lost_parts: it.lost_parts.clone(),
        confirmed: it.confirmed.iter().map(|it| it.code().to_owned()).collect(),
        imports: it.imports.iter().map(|(group, it)| member_of((group, it))).collect(),
    }
}

pub(super) fn from_declaration(it: pb::declare_objects::Item) -> Result<ObjectDeclaration, Corrupt> {
    let requirement = |code: &String| {
        Requirement::from_code(code).ok_or_else(|| Corrupt(format!("unknown requirement `{code}`")))
    };
    Ok(ObjectDeclaration {
        confirmed: it.confirmed.iter().map(requirement).collect::<Result<_, _>>()?,
        spec: from_object_spec(it.spec)?,
        if_revision: it.if_revision.map(Revision),
        allow_data_loss: it.allow_data_loss,
        lost_parts: it.lost_parts,
        repair: it.repair,
        imports: it.imports.into_iter().map(from_member_of).collect(),
    })
}

pub(super) fn member(it: &InstanceRef) -> pb::HeldMember {
    pb::HeldMember { plugin: it.plugin.to_string(), instance: it.id.to_string(), group: String::new() }
}

pub(super) fn from_member(it: pb::HeldMember) -> InstanceRef {
    InstanceRef { plugin: it.plugin.into(), id: it.instance.into() }
}

fn member_of((group, it): (&GroupId, &InstanceRef)) -> pb::HeldMember {
    pb::HeldMember { group: group.to_string(), ..member(it) }
}

fn from_member_of(it: pb::HeldMember) -> (GroupId, InstanceRef) {
    (GroupId::new(&it.group), from_member(it))
}

fn group_rename((from, to): (&GroupId, &GroupId)) -> pb::GroupRename {
    pb::GroupRename { from: from.to_string(), to: to.to_string() }
}

fn from_group_rename(it: pb::GroupRename) -> (GroupId, GroupId) {
    (it.from.into(), it.to.into())
}

pub(super) fn renames(it: &Renames) -> Vec<pb::Rename> {
    let objects = it.objects.clone().into_iter().map(|(from, to)| (from.into(), to.into()));
    objects
        .chain(it.parts.clone())
        .map(|(from, to)| pb::Rename { from: Some(target(&from)), to: Some(target(&to)) })
        .collect()
}

pub(super) fn from_renames(all: Vec<pb::Rename>) -> Result<Renames, Corrupt> {
    let mut renames = Renames::default();
    for it in all {
        let (from, to) = (from_target(it.from.unwrap_or_default())?, from_target(it.to.unwrap_or_default())?);
        match from.part {
            Some(_) => drop(renames.parts.insert(from, to)),
            None => drop(renames.objects.insert(from.key, to.key)),
        }
    }
    Ok(renames)
}

fn resize(it: &GroupResize) -> pb::GroupResize {
    let [remove, park, unpark, discard] =
        [&it.remove, &it.park, &it.unpark, &it.discard].map(|it| it.iter().map(member).collect());
    pb::GroupResize { group: it.group.to_string(), from: it.from, to: it.to, remove, park, unpark, discard }
}

fn from_resize(it: pb::GroupResize) -> GroupResize {
    let [remove, park, unpark, discard] =
        [it.remove, it.park, it.unpark, it.discard].map(|it| it.into_iter().map(from_member).collect());
    GroupResize { group: it.group.into(), from: it.from, to: it.to, remove, park, unpark, discard }
}

pub(super) fn report(
    ObjectReport { key: of, revision, term, changes: it }: &ObjectReport,
) -> pb::ObjectReport {
    let flag = |name: &str, is_set| pb::object_report::Flag { name: name.to_owned(), is_set };
    pb::ObjectReport {
        key: Some(key(of)),
        revision: revision.0,
        term: term.0,
        rename: it.rename.iter().map(|(from, to)| group_rename((from, to))).collect(),
        follows_renames: it.follows_renames,
        declare: it.declare.iter().map(spec::spec).collect(),
        amend: it.amend.iter().map(spec::spec).collect(),
        destroy: it.destroy.iter().map(GroupId::to_string).collect(),
        hold: it.hold.iter().map(|(group, it)| member_of((group, it))).collect(),
        resize: it.resize.iter().map(resize).collect(),
        release: it.release.iter().map(member).collect(),
        records: it.records.iter().cloned().map(|(name, value)| pb::ObjectRecord { name, value }).collect(),
        events: it.events.clone(),
        holds_data: it.holds_data.iter().map(|(group, it)| flag(group.as_str(), *it)).collect(),
        missing: it.missing.iter().map(|(part, it)| flag(part, *it)).collect(),
        settled: it.settled,
        deleted: it.deleted,
    }
}

pub(super) fn from_report(it: pb::ObjectReport) -> Result<ObjectReport, Corrupt> {
    let changes = ReportedChanges {
        rename: it.rename.into_iter().map(from_group_rename).collect(),
        follows_renames: it.follows_renames,
        declare: it.declare.into_iter().map(|it| spec::from_spec(Some(it))).collect::<Result<_, _>>()?,
        amend: it.amend.into_iter().map(|it| spec::from_spec(Some(it))).collect::<Result<_, _>>()?,
        destroy: it.destroy.into_iter().map(GroupId::from).collect(),
        hold: it.hold.into_iter().map(from_member_of).collect(),
        resize: it.resize.into_iter().map(from_resize).collect(),
        release: it.release.into_iter().map(from_member).collect(),
        records: it.records.into_iter().map(|it| (it.name, it.value)).collect(),
        events: it.events,
        holds_data: it.holds_data.into_iter().map(|it| (it.name.into(), it.is_set)).collect(),
        missing: it.missing.into_iter().map(|it| (it.name, it.is_set)).collect(),
        settled: it.settled,
        deleted: it.deleted,
    };
    Ok(ObjectReport { key: from_key(it.key)?, revision: Revision(it.revision), term: Term(it.term), changes })
}

fn revision((revision, it): (&Revision, &ObjectRevision)) -> pb::ObjectRevision {
    pb::ObjectRevision {
        revision: revision.0,
        spec: Some(object_spec(&it.spec)),
        at: it.at.0,
        by: it.by.0.clone(),
        note: it.note.clone(),
    }
}

fn from_revision(it: pb::ObjectRevision) -> Result<(Revision, ObjectRevision), Corrupt> {
    let spec = Arc::new(from_object_spec(it.spec)?);
    Ok((
        Revision(it.revision),
        ObjectRevision { spec, at: Timestamp(it.at), by: Actor(it.by), note: it.note },
    ))
}

pub(super) fn state(it: &ObjectState) -> pb::ObjectState {
    let record = |(name, value): (&String, &Arc<str>)| pb::ObjectRecord {
        name: name.clone(),
        value: Some(value.to_string()),
    };
    pb::ObjectState {
        spec: Some(object_spec(&it.spec)),
        revision: it.revision.0,
        committed_at: it.committed_at.0,
        committed_by: it.committed_by.0.clone(),
        note: it.note.clone(),
        history: it.history.iter().map(revision).collect(),
        paused: it.paused.as_ref().map(|it| pb::Paused { since: it.since.0, by: it.by.0.clone() }),
        apply_set: it.apply_set.clone(),
        deleting: it.deleting,
        allows_data_loss: it.allows_data_loss,
        repairs: it.repairs,
        imports: it.imports.iter().map(member_of).collect(),
        renamed_groups: it.renamed_groups.iter().map(group_rename).collect(),
        formerly_used: it.formerly_used.iter().map(target).collect(),
        owned: it.owned.iter().map(GroupId::to_string).collect(),
        expendable: it.expendable.iter().map(member).collect(),
        holds: it.holds.iter().map(member).collect(),
        records: it.records.iter().map(record).collect(),
    }
}

pub(super) fn from_state(it: pb::ObjectState) -> Result<ObjectState, Corrupt> {
    Ok(ObjectState {
        spec: Arc::new(from_object_spec(it.spec)?),
        revision: Revision(it.revision),
        committed_at: Timestamp(it.committed_at),
        committed_by: Actor(it.committed_by),
        note: it.note,
        history: it.history.into_iter().map(from_revision).collect::<Result<_, _>>()?,
        paused: it.paused.map(|it| Paused { since: Timestamp(it.since), by: Actor(it.by) }),
        apply_set: it.apply_set,
        deleting: it.deleting,
        allows_data_loss: it.allows_data_loss,
        repairs: it.repairs,
        imports: it.imports.into_iter().map(from_member_of).collect(),
        renamed_groups: it.renamed_groups.into_iter().map(from_group_rename).collect(),
        formerly_used: it.formerly_used.into_iter().map(from_target).collect::<Result<_, _>>()?,
        owned: it.owned.into_iter().map(GroupId::from).collect(),
        expendable: it.expendable.into_iter().map(from_member).collect(),
        holds: it.holds.into_iter().map(from_member).collect(),
        records: it
            .records
            .into_iter()
            .map(|it| (it.name, Arc::<str>::from(it.value.unwrap_or_default())))
            .collect(),
    })
}

pub(super) fn refusal(why: ObjectRefusal, message: &str) -> pb::ObjectRefusal {
    use pb::object_refusal::Why;
    let why = match why {
        ObjectRefusal::NotFound => Why::NotFound,
        ObjectRefusal::Conflict => Why::Conflict,
        ObjectRefusal::Invalid => Why::Invalid,
        ObjectRefusal::InUse => Why::InUse,
        ObjectRefusal::Owned => Why::Owned,
        ObjectRefusal::DataLoss => Why::DataLoss,
        ObjectRefusal::Protected => Why::Protected,
    };
    pb::ObjectRefusal { why: why.into(), message: message.to_owned() }
}

pub(super) fn from_refusal(it: pb::ObjectRefusal) -> Result<Refusal, Corrupt> {
    use pb::object_refusal::Why;
    let why = match Why::try_from(it.why).map_err(|unknown| Corrupt(unknown.to_string()))? {
        Why::NotFound => ObjectRefusal::NotFound,
        Why::Conflict => ObjectRefusal::Conflict,
        Why::Invalid => ObjectRefusal::Invalid,
        Why::InUse => ObjectRefusal::InUse,
        Why::Owned => ObjectRefusal::Owned,
        Why::DataLoss => ObjectRefusal::DataLoss,
        Why::Protected => ObjectRefusal::Protected,
    };
    Ok(why.because(it.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmations_are_read_back_and_an_unknown_one_is_not_skipped() {
        let spec = ObjectSpec {
            key: model::objects::key("cluster/prod").unwrap(),
            document: Opaque::from_json("{}"),
            relations: Relations::default(),
        };
        let confirmed = ObjectDeclaration { confirmed: Requirement::ALL.into(), ..spec.into() };
        let mut written = declaration(&confirmed);
        assert_eq!(from_declaration(written.clone()), Ok(confirmed));
        written.confirmed.push("of-a-later-release".to_owned());
        assert!(from_declaration(written).is_err());
    }
}
