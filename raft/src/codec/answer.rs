//! Answers that are kept, to protobuf and back.

use model::access::TokenId;
use model::answer::Committed;
use model::rollout::NoSteer;
use model::secret::SecretName;
use model::terraform::StateName;
use model::{Answer, GroupId, InstanceId, LogIndex, NodeId, Refusal, Revision};

use super::Corrupt;
use super::access::{bad_token, from_bad_token};
use super::report::{from_intent_id, intent_id};
use super::spec::{from_size_limits, size_limits};
use crate::proto as pb;

/// The kept form of an answer; none for admissions, which are never kept.
pub(super) fn answer(answer: &Answer) -> Option<pb::Answer> {
    use pb::answer::Answer as Wire;
    let written = match answer {
        Answer::Done => Wire::Done(pb::Blank {}),
        Answer::Joined(node) => Wire::Joined(node.0),
        Answer::Committed(list) => Wire::Committed(pb::CommittedList {
            list: list
                .iter()
                .map(|it| pb::Committed {
                    group: it.group.to_string(),
                    revision: it.revision.0,
                    replaced: it.replaced.map(|revision| revision.0),
                    unchanged: it.unchanged,
                })
                .collect(),
        }),
        Answer::Refused(it) => Wire::Refused(refusal(it)),
        Answer::Admitted(_) => return None,
    };
    Some(pb::Answer { answer: Some(written) })
}

pub(super) fn from_answer(answer: pb::Answer) -> Result<Answer, Corrupt> {
    use pb::answer::Answer as Wire;
    Ok(match answer.answer.ok_or_else(|| Corrupt::missing("answer"))? {
        Wire::Done(_) => Answer::Done,
        Wire::Joined(node) => Answer::Joined(NodeId(node)),
        Wire::Committed(it) => Answer::Committed(
            it.list
                .into_iter()
                .map(|it| Committed {
                    group: it.group.into(),
                    revision: Revision(it.revision),
                    replaced: it.replaced.map(Revision),
                    unchanged: it.unchanged,
                })
                .collect(),
        ),
        Wire::Refused(it) => Answer::Refused(from_refusal(it)?),
    })
}

fn refusal(refusal: &Refusal) -> pb::Refusal {
    use pb::refusal::Refusal as Wire;
    pb::Refusal {
        refusal: Some(match refusal {
            Refusal::NotFound { group } => Wire::NotFound(group.to_string()),
            Refusal::Conflict { group, stored, expected } => Wire::Conflict(pb::Conflict {
                group: group.to_string(),
                stored: stored.0,
                expected: expected.0,
            }),
            Refusal::BeingDestroyed { group } => Wire::BeingDestroyed(group.to_string()),
            Refusal::OtherAllocation { group } => Wire::OtherAllocation(group.to_string()),
            Refusal::SizeOutOfRange { group, size, limits } => Wire::SizeOutOfRange(pb::SizeOutOfRange {
                group: group.to_string(),
                size: *size,
                limits: size_limits(*limits),
            }),
            Refusal::NoManager { node } => Wire::NoManager(node.0),
            Refusal::Object { why, message } => Wire::Object(super::objects::refusal(*why, message)),
            Refusal::LastManagers { group } => Wire::LastManagers(group.to_string()),
            Refusal::LastVoter => Wire::LastVoter(pb::Blank {}),
            Refusal::Removed { node } => Wire::Removed(node.0),
            Refusal::Token(why) => Wire::Token(bad_token(why)),
            Refusal::NoToken { id } => Wire::NoToken(id.as_str().to_owned()),
            Refusal::TooManyTokens { most } => Wire::TooManyTokens(*most as u32),
            Refusal::IsRotating => Wire::IsRotating(pb::Blank {}),
            Refusal::TooOld { level } => Wire::TooOld(*level),
            Refusal::NoSecret { name } => Wire::NoSecret(name.as_str().to_owned()),
            Refusal::NoVariable { key } => Wire::NoVariable(key.clone()),
            Refusal::VariableChanged { key, index } => {
                Wire::VariableChanged(pb::VariableChanged { key: key.clone(), index: index.0 })
            }
            Refusal::Rollout { group, why } => {
                Wire::NoSteer(pb::NoSteer { group: group.to_string(), why: why.code().to_owned() })
            }
            Refusal::SecretInUse { name, group } => Wire::SecretInUse(pb::SecretInUse {
                name: name.as_str().to_owned(),
                group: group.to_string(),
            }),
            Refusal::TooManySecrets { most } => Wire::TooManySecrets(*most as u32),
            Refusal::TerraformLocked { name, id } => Wire::TerraformLocked(lock_of(name, id)),
            Refusal::TerraformUnlocked { name, id } => Wire::TerraformUnlocked(lock_of(name, id)),
            Refusal::TooManyTerraformStates { most } => Wire::TooManyTerraformStates(*most as u32),
            Refusal::NameTaken { name } => Wire::NameTaken(name.clone()),
            Refusal::AddressTaken { address, name } => {
                Wire::AddressTaken(pb::AddressTaken { address: address.clone(), name: name.clone() })
            }
            Refusal::AlreadyBootstrapped => Wire::AlreadyBootstrapped(pb::Blank {}),
            Refusal::NotInDoubt { group, intent } => Wire::NotInDoubt(pb::NotInDoubt {
                group: group.to_string(),
                intent: Some(intent_id(*intent)),
            }),
            Refusal::NotActedOn { group } => Wire::NotActedOn(group.to_string()),
            Refusal::NotAStray { group, instance } => Wire::NotAStray(instance_of(group, instance)),
            Refusal::NotAMember { group, instance } => Wire::NotAMember(instance_of(group, instance)),
            Refusal::Stays { group, instance } => Wire::Stays(instance_of(group, instance)),
            Refusal::NotSpared { group, instance } => Wire::NotSpared(instance_of(group, instance)),
            Refusal::BadSetting { key, message } => {
                Wire::BadSetting(pb::BadSetting { key: key.clone(), message: message.clone() })
            }
        }),
    }
}

fn lock_of(name: &StateName, id: &str) -> pb::TerraformLocked {
    pb::TerraformLocked { name: name.as_str().to_owned(), id: id.to_owned() }
}

fn instance_of(group: &GroupId, instance: &InstanceId) -> pb::NotAStray {
    pb::NotAStray { group: group.to_string(), instance: instance.to_string() }
}

fn from_refusal(refusal: pb::Refusal) -> Result<Refusal, Corrupt> {
    use pb::refusal::Refusal as Wire;
    Ok(match refusal.refusal.ok_or_else(|| Corrupt::missing("refusal"))? {
        Wire::NotFound(group) => Refusal::NotFound { group: group.into() },
        Wire::Conflict(it) => Refusal::Conflict {
            group: it.group.into(),
            stored: Revision(it.stored),
            expected: Revision(it.expected),
        },
        Wire::BeingDestroyed(group) => Refusal::BeingDestroyed { group: group.into() },
        Wire::OtherAllocation(group) => Refusal::OtherAllocation { group: group.into() },
        Wire::SizeOutOfRange(it) => Refusal::SizeOutOfRange {
            group: it.group.into(),
            size: it.size,
            limits: from_size_limits(it.limits),
        },
        Wire::NoManager(node) => Refusal::NoManager { node: NodeId(node) },
        Wire::Object(it) => super::objects::from_refusal(it)?,
        Wire::LastManagers(group) => Refusal::LastManagers { group: group.into() },
        Wire::LastVoter(_) => Refusal::LastVoter,
        Wire::Removed(node) => Refusal::Removed { node: NodeId(node) },
        Wire::Token(it) => Refusal::Token(from_bad_token(it)?),
        Wire::NoToken(id) => Refusal::NoToken { id: TokenId::new(id) },
        Wire::TooManyTokens(most) => Refusal::TooManyTokens { most: most as usize },
        Wire::IsRotating(_) => Refusal::IsRotating,
        Wire::TooOld(level) => Refusal::TooOld { level },
        Wire::NoSecret(name) => Refusal::NoSecret { name: SecretName::new(name) },
        Wire::NoVariable(key) => Refusal::NoVariable { key },
        Wire::VariableChanged(it) => Refusal::VariableChanged { key: it.key, index: LogIndex(it.index) },
        Wire::NoSteer(it) => {
            let why = NoSteer::ALL.into_iter().find(|why| why.code() == it.why);
            let why = why.ok_or_else(|| {
                Corrupt(format!(
                    "a stored response has the refusal reason `{}`, which this version does not know",
                    it.why
                ))
            })?;
            Refusal::Rollout { group: it.group.into(), why }
        }
        Wire::SecretInUse(it) => {
            Refusal::SecretInUse { name: SecretName::new(it.name), group: it.group.into() }
        }
        Wire::TooManySecrets(most) => Refusal::TooManySecrets { most: most as usize },
        Wire::TerraformLocked(it) => Refusal::TerraformLocked { name: StateName::new(it.name), id: it.id },
        Wire::TerraformUnlocked(it) => {
            Refusal::TerraformUnlocked { name: StateName::new(it.name), id: it.id }
        }
        Wire::TooManyTerraformStates(most) => Refusal::TooManyTerraformStates { most: most as usize },
        Wire::NameTaken(name) => Refusal::NameTaken { name },
        Wire::AddressTaken(it) => Refusal::AddressTaken { address: it.address, name: it.name },
        Wire::AlreadyBootstrapped(_) => Refusal::AlreadyBootstrapped,
        Wire::NotInDoubt(it) => {
            Refusal::NotInDoubt { group: it.group.into(), intent: from_intent_id(it.intent)? }
        }
        Wire::NotActedOn(group) => Refusal::NotActedOn { group: group.into() },
        Wire::NotAStray(it) => Refusal::NotAStray { group: it.group.into(), instance: it.instance.into() },
        Wire::NotAMember(it) => Refusal::NotAMember { group: it.group.into(), instance: it.instance.into() },
        Wire::Stays(it) => Refusal::Stays { group: it.group.into(), instance: it.instance.into() },
        Wire::NotSpared(it) => Refusal::NotSpared { group: it.group.into(), instance: it.instance.into() },
        Wire::BadSetting(it) => Refusal::BadSetting { key: it.key, message: it.message },
    })
}
