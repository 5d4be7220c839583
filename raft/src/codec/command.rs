//! `model::Command` and what it is made of, to protobuf and back.

use model::access::{Secret, TokenId};
use model::command::Steer;
use model::command::{
    Declaration, GroupVersion, Machine, Manager, MemberRole, Origin, Program, Settle, Stray, StrayFate,
    Strays, VariableChange, VariablesVersion, Verb,
};
use model::ids::ObjectKind;
use model::objects::takeover::Import;
use model::secret::SecretName;
use model::{
    Actor, Change, ClusterId, Command, InstanceId, InstanceRef, LogIndex, NodeId, ObjectKey, PluginName,
    RequestId, Revision, Timestamp,
};
use prost::Message;

use super::access::{authority, from_authority, from_new_token, from_rotate, new_token, rotate};
use super::report::{from_intent_id, from_report, from_round, from_slot, intent_id, report, round, slot};
use super::spec::{from_key, from_name, from_object, key, name, object, unknown_kind};
use super::{Corrupt, FORMAT, boot, care, format_at, objects, prune, terraform, volumes};
use crate::proto as pb;
use crate::types::Encoded;

/// As the programs of all managers read it, which know this feature level.
pub(crate) fn encode_command(command: &Command, level: u32) -> Encoded {
    let written = pb::Command {
        format: format_at(level),
        id: command.id.0.to_be_bytes().to_vec().into(),
        by: command.by.0.clone(),
        at: command.at.0,
        change: Some(change(&command.change, level)),
    };
    Encoded(written.encode_to_vec().into())
}

/// A form that is newer than this program stops it: to skip an entry would be to diverge.
pub(crate) fn decode_command(encoded: &Encoded) -> Result<Command, Corrupt> {
    let read = pb::Command::decode(&encoded.0[..])?;
    if read.format > FORMAT {
        return Err(Corrupt(format!(
            "the Raft log contains a command in format {}, but this version supports formats up to {FORMAT}; \
             upgrade infrakit",
            read.format
        )));
    }
    Ok(Command {
        id: request_id(&read.id)?,
        by: Actor(read.by),
        at: Timestamp(read.at),
        change: from_change(read.change.ok_or_else(|| {
            Corrupt(
                "the Raft log contains a change that this version does not support; upgrade infrakit".into(),
            )
        })?)?,
    })
}

fn secret(name: &SecretName, value: &Secret) -> pb::SetSecret {
    pb::SetSecret { name: name.as_str().to_owned(), value: value.expose().to_vec().into() }
}

fn nested(inner: &Change, level: u32) -> Option<Box<pb::Command>> {
    Some(Box::new(pb::Command { change: Some(change(inner, level)), ..Default::default() }))
}

fn from_nested(command: Option<Box<pb::Command>>) -> Result<Box<Change>, Corrupt> {
    let inner = command.and_then(|it| it.change).ok_or_else(|| Corrupt::missing("change"))?;
    from_change(inner).map(Box::new)
}

fn change(change: &Change, level: u32) -> pb::command::Change {
    use pb::command::Change as Wire;
    match change {
        Change::Bootstrap { cluster, lineage, manager: bootstraps, authority: root } => {
            Wire::Bootstrap(pb::Bootstrap {
                cluster: cluster.to_string(),
                lineage: *lineage,
                manager: Some(manager(bootstraps)),
                authority: root.as_ref().map(authority),
            })
        }
        Change::Join { manager: joiner, token } => Wire::Join(pb::Join {
            manager: Some(manager(joiner)),
            token: token.as_ref().map(|id| id.as_str().to_owned()),
        }),
        Change::Declare { items } => {
            Wire::Commit(pb::Commit { items: items.iter().map(declaration).collect() })
        }
        Change::Object { key, verb } => object_verb(key, *verb, level),
        Change::Resize { group, size, if_revision } => Wire::Resize(pb::Resize {
            group: group.to_string(),
            size: *size,
            if_revision: if_revision.map(|it| it.0),
        }),
        Change::UseBackupKey { key, export } => Wire::UseBackupKey(pb::BackupKey {
            key: key.expose().to_vec().into(),
            exported: *export,
            replaced: None,
        }),
        Change::RotateBackupKey { key } => Wire::RotateBackupKey(key.expose().to_vec().into()),
        Change::DeclareObjects { objects, groups, origin, prune, renames } => {
            Wire::DeclareObjects(pb::DeclareObjects {
                renames: objects::renames(renames),
                prune: prune.as_ref().map(prune::request),
                objects: objects.iter().map(objects::declaration).collect(),
                groups: groups.iter().map(declaration).collect(),
                note: origin.note.clone(),
                apply_set: origin.apply_set.clone(),
            })
        }
        Change::DeleteObjects { keys, orphan } => {
            Wire::DeleteObjects(pb::DeleteObjects { keys: keys.iter().map(key).collect(), orphan: *orphan })
        }
        Change::Boot { token, change } => Wire::Boot(boot::change(token, change)),
        Change::ReportVolumes(it) => Wire::ReportVolumes(volumes::reports(it)),
        Change::ForgetVolumes(all) => {
            Wire::ForgetVolumes(pb::ForgetVolumes { volumes: volumes::references(all) })
        }
        Change::Disclose { what } => Wire::Disclose(what.clone()),
        Change::WithSecrets { secrets, change } => Wire::WithSecrets(Box::new(pb::WithSecrets {
            secrets: secrets.iter().map(|(name, value)| secret(name, value)).collect(),
            change: nested(change, level),
        })),
        Change::AllowDataLoss { volumes: all, change } => Wire::AllowDataLoss(Box::new(pb::AllowDataLoss {
            volumes: volumes::references(all),
            change: nested(change, level),
        })),
        Change::AddDataType { plugin } => Wire::AddDataType(plugin.to_string()),
        Change::IfVersion { group, version, changes } => Wire::IfVersion(pb::IfVersion {
            group: group.to_string(),
            revision: version.revision.0,
            size: version.size,
            is_paused: version.is_paused,
            changes: changes
                .iter()
                .map(|it| pb::Command { change: Some(self::change(it, level)), ..Default::default() })
                .collect(),
        }),
        Change::FinishPrune { id } => Wire::FinishPrune(id.0),
        Change::SetProtection { key: of, protected } => {
            Wire::SetProtection(pb::SetProtection { key: Some(key(of)), protected: *protected })
        }
        Change::DecideRollout { group, promotes, revision } => Wire::DecideRollout(pb::DecideRollout {
            group: group.to_string(),
            promotes: *promotes,
            revision: revision.0,
        }),
        Change::ReportObject(it) => Wire::ReportObject(objects::report(it)),
        Change::Report(it) if level < 2 => Wire::Round(round(it)),
        Change::Report(it) => Wire::Report(report(it)),
        Change::Lead { node } => Wire::Lead(node.0),
        Change::Duplicate { node } => Wire::Duplicate(node.0),
        Change::SetVariable { key, value } => {
            Wire::SetVariable(pb::SetVariable { key: key.clone(), value: value.clone() })
        }
        Change::Settle(it) => Wire::Settle(pb::Settle {
            group: it.group.to_string(),
            intent: Some(intent_id(it.intent)),
            attempt: it.attempt,
            made: it.made.as_ref().map(InstanceId::to_string),
        }),
        Change::Strays(it) => Wire::Strays(strays(it)),
        Change::Member(it) => Wire::Member(care::order(it)),
        Change::SetMemberRole { nodes, role } => Wire::SetMemberRole(pb::SetMemberRole {
            nodes: nodes.iter().map(|node| node.0).collect(),
            role: match role {
                MemberRole::Voter => pb::MemberRole::Voter,
                MemberRole::Learner => pb::MemberRole::Learner,
                MemberRole::Removed => pb::MemberRole::Removed,
            }
            .into(),
        }),
        Change::CreateToken(it) => Wire::CreateToken(new_token(it)),
        Change::RevokeToken { id } => Wire::RevokeToken(id.as_str().to_owned()),
        Change::Login { token, name, key } => {
            Wire::Login(pb::Login { token: token.as_str().to_owned(), name: name.clone(), key: key.clone() })
        }
        Change::Rotate { next, bridge } => Wire::Rotate(rotate(next, bridge)),
        Change::StepRotation { after } => Wire::StepRotation(after.0),
        Change::SetSecret { name, value } => Wire::SetSecret(secret(name, value)),
        Change::RemoveSecret { name } => Wire::RemoveSecret(name.as_str().to_owned()),
        Change::RemoveVariable { key } => Wire::RemoveVariable(key.clone()),
        Change::Terraform { name, step } => Wire::Terraform(terraform::change(name, step)),
        Change::ChangeVariables { changes, if_version } => {
            let written = |it: &VariableChange| pb::change_variables::Change {
                key: it.key.clone(),
                value: it.value.clone(),
                if_index: it.if_index.map(|index| index.0),
            };
            Wire::ChangeVariables(pb::ChangeVariables {
                changes: changes.iter().map(written).collect(),
                if_version: if_version
                    .map(|it| pb::change_variables::Version { last: it.last.0, count: it.count }),
            })
        }
    }
}

fn object_verb(of: &ObjectKey, verb: Verb, level: u32) -> pb::command::Change {
    use pb::command::Change as Wire;
    match verb {
        Verb::Accept(revision) => {
            let object = match of.kind {
                ObjectKind::Group => pb::validated::Object::Group(of.name.to_string()),
                ObjectKind::Other(_) => pb::validated::Object::Other(name(of)),
            };
            Wire::Validated(pb::Validated { object: Some(object), revision: revision.0 })
        }
        Verb::Release if level < 2 => Wire::Free(of.name.to_string()),
        Verb::Release => Wire::Release(key(of)),
        Verb::Destroy if level < 2 => Wire::Destroy(of.name.to_string()),
        Verb::Destroy => Wire::DestroyObject(key(of)),
        Verb::Pause => Wire::Pause(key(of)),
        Verb::Resume => Wire::Resume(key(of)),
        Verb::Rollout(steer) => {
            let steer = match steer {
                Steer::Pause => pb::steering::Steer::Pause,
                Steer::Resume => pb::steering::Steer::Resume,
                Steer::Promote => pb::steering::Steer::Promote,
                Steer::Abort => pb::steering::Steer::Abort,
                Steer::Restart => pb::steering::Steer::Restart,
            };
            Wire::SteerRollout(pb::Steering { key: Some(key(of)), steer: steer.into() })
        }
    }
}

fn from_change(change: pb::command::Change) -> Result<Change, Corrupt> {
    use pb::command::Change as Wire;
    Ok(match change {
        Wire::Bootstrap(it) => Change::Bootstrap {
            cluster: ClusterId::new(it.cluster),
            lineage: it.lineage,
            manager: from_manager(it.manager)?,
            authority: it.authority.map(from_authority),
        },
        Wire::Join(it) => {
            Change::Join { manager: from_manager(it.manager)?, token: it.token.map(TokenId::new) }
        }
        Wire::Commit(it) => {
            Change::Declare { items: it.items.into_iter().map(from_declaration).collect::<Result<_, _>>()? }
        }
        Wire::Validated(it) => {
            let key = match it.object.ok_or_else(unknown_kind)? {
                pb::validated::Object::Group(name) => ObjectKey::group(&name.into()),
                pb::validated::Object::Other(name) => from_name(name)?,
            };
            Change::Object { key, verb: Verb::Accept(Revision(it.revision)) }
        }
        Wire::Free(group) => Change::Object { key: ObjectKey::group(&group.into()), verb: Verb::Release },
        Wire::Destroy(group) => Change::Object { key: ObjectKey::group(&group.into()), verb: Verb::Destroy },
        Wire::Round(it) => Change::Report(from_round(it)?),
        Wire::Release(key) => from_object_verb(key, Verb::Release)?,
        Wire::DestroyObject(key) => from_object_verb(key, Verb::Destroy)?,
        Wire::Pause(key) => from_object_verb(key, Verb::Pause)?,
        Wire::Resume(key) => from_object_verb(key, Verb::Resume)?,
        Wire::SteerRollout(it) => {
            let steer = match it.steer() {
                pb::steering::Steer::Pause => Steer::Pause,
                pb::steering::Steer::Resume => Steer::Resume,
                pb::steering::Steer::Promote => Steer::Promote,
                pb::steering::Steer::Abort => Steer::Abort,
                pb::steering::Steer::Restart => Steer::Restart,
            };
            let key = it.key.ok_or_else(|| Corrupt::missing("key"))?;
            from_object_verb(key, Verb::Rollout(steer))?
        }
        Wire::Resize(it) => Change::Resize {
            group: it.group.into(),
            size: it.size,
            if_revision: it.if_revision.map(Revision),
        },
        Wire::UseBackupKey(it) => Change::UseBackupKey { key: Secret::new(&it.key[..]), export: it.exported },
        Wire::DeclareObjects(it) => Change::DeclareObjects {
            renames: objects::from_renames(it.renames)?,
            prune: it.prune.map(prune::from_request).transpose()?,
            objects: it.objects.into_iter().map(objects::from_declaration).collect::<Result<_, _>>()?,
            groups: it.groups.into_iter().map(from_declaration).collect::<Result<_, _>>()?,
            origin: Origin { note: it.note, apply_set: it.apply_set },
        },
        Wire::DeleteObjects(it) => Change::DeleteObjects {
            keys: it.keys.into_iter().map(|it| from_key(Some(it))).collect::<Result<_, _>>()?,
            orphan: it.orphan,
        },
        Wire::Boot(it) => boot::from_change(it)?,
        Wire::ReportVolumes(it) => Change::ReportVolumes(volumes::from_reports(it)?),
        Wire::ForgetVolumes(it) => Change::ForgetVolumes(volumes::from_references(it.volumes)?),
        Wire::AllowDataLoss(it) => Change::AllowDataLoss {
            volumes: volumes::from_references(it.volumes)?,
            change: from_nested(it.change)?,
        },
        Wire::RotateBackupKey(key) => Change::RotateBackupKey { key: Secret::new(&key[..]) },
        Wire::Disclose(what) => Change::Disclose { what },
        Wire::WithSecrets(it) => {
            let secret = |set: pb::SetSecret| (SecretName::new(set.name), Secret::new(&set.value[..]));
            Change::WithSecrets {
                secrets: it.secrets.into_iter().map(secret).collect(),
                change: from_nested(it.change)?,
            }
        }
        Wire::AddDataType(plugin) => Change::AddDataType { plugin: plugin.into() },
        Wire::IfVersion(it) => Change::IfVersion {
            group: it.group.into(),
            version: GroupVersion { revision: Revision(it.revision), size: it.size, is_paused: it.is_paused },
            changes: it
                .changes
                .into_iter()
                .map(|it| from_change(it.change.ok_or_else(|| Corrupt::missing("change"))?))
                .collect::<Result<_, _>>()?,
        },
        Wire::FinishPrune(id) => Change::FinishPrune { id: LogIndex(id) },
        Wire::SetProtection(it) => Change::SetProtection { key: from_key(it.key)?, protected: it.protected },
        Wire::DecideRollout(it) => Change::DecideRollout {
            group: it.group.into(),
            promotes: it.promotes,
            revision: Revision(it.revision),
        },
        Wire::ReportObject(it) => Change::ReportObject(objects::from_report(it)?),
        Wire::Report(it) => Change::Report(from_report(it)?),
        Wire::Lead(node) => Change::Lead { node: NodeId(node) },
        Wire::Duplicate(node) => Change::Duplicate { node: NodeId(node) },
        Wire::SetVariable(it) => Change::SetVariable { key: it.key, value: it.value },
        Wire::Settle(it) => Change::Settle(Settle {
            group: it.group.into(),
            intent: from_intent_id(it.intent)?,
            attempt: it.attempt,
            made: it.made.map(InstanceId::from),
        }),
        Wire::Strays(it) => Change::Strays(from_strays(it)?),
        Wire::Member(it) => Change::Member(care::from_order(it)?),
        Wire::SetMemberRole(it) => Change::SetMemberRole {
            role: from_member_role(it.role)?,
            nodes: it.nodes.into_iter().map(NodeId).collect(),
        },
        Wire::CreateToken(it) => Change::CreateToken(from_new_token(it)?),
        Wire::RevokeToken(id) => Change::RevokeToken { id: TokenId::new(id) },
        Wire::Login(it) => Change::Login { token: TokenId::new(it.token), name: it.name, key: it.key },
        Wire::Rotate(it) => {
            let (next, bridge) = from_rotate(it)?;
            Change::Rotate { next, bridge }
        }
        Wire::StepRotation(after) => Change::StepRotation { after: LogIndex(after) },
        Wire::SetSecret(it) => {
            Change::SetSecret { name: SecretName::new(it.name), value: Secret::new(&it.value[..]) }
        }
        Wire::RemoveSecret(name) => Change::RemoveSecret { name: SecretName::new(name) },
        Wire::RemoveVariable(key) => Change::RemoveVariable { key },
        Wire::Terraform(it) => terraform::from_change(it)?,
        Wire::ChangeVariables(it) => {
            let change = |it: pb::change_variables::Change| VariableChange {
                key: it.key,
                value: it.value,
                if_index: it.if_index.map(LogIndex),
            };
            Change::ChangeVariables {
                changes: it.changes.into_iter().map(change).collect(),
                if_version: it
                    .if_version
                    .map(|it| VariablesVersion { last: LogIndex(it.last), count: it.count }),
            }
        }
    })
}

fn strays(it: &Strays) -> pb::Strays {
    pb::Strays {
        group: it.group.to_string(),
        fate: match it.fate {
            StrayFate::Adopted => pb::strays::Fate::Adopted,
            StrayFate::Destroyed => pb::strays::Fate::Destroyed,
        }
        .into(),
        items: it
            .items
            .iter()
            .map(|it| pb::Stray {
                instance: it.instance.id.to_string(),
                plugin: it.instance.plugin.to_string(),
                template: it.template.0,
                slot: it.slot.as_ref().map(slot),
            })
            .collect(),
    }
}

fn from_strays(it: pb::Strays) -> Result<Strays, Corrupt> {
    let fate = match pb::strays::Fate::try_from(it.fate) {
        Ok(pb::strays::Fate::Adopted) => StrayFate::Adopted,
        Ok(pb::strays::Fate::Destroyed) => StrayFate::Destroyed,
        Err(unknown) => return Err(Corrupt(unknown.to_string())),
    };
    let stray = |it: pb::Stray| {
        Ok::<_, Corrupt>(Stray {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            template: Revision(it.template),
            slot: it.slot.map(|it| from_slot(Some(it))).transpose()?,
        })
    };
    let items = it.items.into_iter().map(stray).collect::<Result<_, _>>()?;
    Ok(Strays { group: it.group.into(), fate, items })
}

fn from_member_role(written: i32) -> Result<MemberRole, Corrupt> {
    match pb::MemberRole::try_from(written) {
        Ok(pb::MemberRole::Voter) => Ok(MemberRole::Voter),
        Ok(pb::MemberRole::Learner) => Ok(MemberRole::Learner),
        Ok(pb::MemberRole::Removed) => Ok(MemberRole::Removed),
        Err(unknown) => Err(Corrupt(unknown.to_string())),
    }
}

fn from_object_verb(key: pb::Key, verb: Verb) -> Result<Change, Corrupt> {
    Ok(Change::Object { key: from_key(Some(key))?, verb })
}

fn declaration(item: &Declaration) -> pb::CommitItem {
    pb::CommitItem {
        spec: Some(object(&item.spec)),
        if_revision: item.if_revision.map(|revision| revision.0),
        unvalidated: item.unvalidated,
        ignores_windows: item.ignores_windows,
        allow_data_loss: item.allow_data_loss,
        imports: item
            .imports
            .iter()
            .map(|it| pb::commit_item::Import {
                instance: it.instance.to_string(),
                logical_id: it.logical_id.as_ref().map(ToString::to_string),
            })
            .collect(),
        note: item.origin.note.clone(),
        apply_set: item.origin.apply_set.clone(),
    }
}

fn from_declaration(item: pb::CommitItem) -> Result<Declaration, Corrupt> {
    Ok(Declaration {
        spec: from_object(item.spec)?,
        if_revision: item.if_revision.map(Revision),
        unvalidated: item.unvalidated,
        ignores_windows: item.ignores_windows,
        allow_data_loss: item.allow_data_loss,
        imports: item
            .imports
            .into_iter()
            .map(|it| Import { instance: it.instance.into(), logical_id: it.logical_id.map(Into::into) })
            .collect(),
        origin: Origin { note: item.note, apply_set: item.apply_set },
    })
}

pub(crate) fn manager(manager: &Manager) -> pb::Manager {
    let machine_plugin = manager.instance.as_ref().and_then(|it| it.plugin.as_ref());
    pb::Manager {
        name: manager.name.clone(),
        address: manager.address.clone(),
        storage: manager.storage.clone(),
        instance: manager.instance.as_ref().map(|it| it.id.to_string()),
        instance_plugin: machine_plugin.map(PluginName::to_string),
        version: manager.program.version.clone(),
        level: manager.program.level,
        by_group: manager.instance.as_ref().is_some_and(|it| it.by_group),
    }
}

pub(crate) fn from_manager(manager: Option<pb::Manager>) -> Result<Manager, Corrupt> {
    let manager = manager.ok_or_else(|| Corrupt::missing("manager"))?;
    Ok(Manager {
        name: manager.name,
        address: manager.address,
        storage: manager.storage,
        instance: manager.instance.map(|id| Machine {
            id: id.into(),
            plugin: manager.instance_plugin.map(PluginName::from),
            by_group: manager.by_group,
        }),
        program: Program { version: manager.version, level: manager.level },
    })
}

pub(super) fn request_id(bytes: &[u8]) -> Result<RequestId, Corrupt> {
    let bytes: [u8; 16] =
        bytes.try_into().map_err(|_| Corrupt("a request ID is not 16 bytes long".into()))?;
    Ok(RequestId(u128::from_be_bytes(bytes)))
}
