//! Refusals of the state and errors of the replica, as API errors.

use api::{Code, Error};
use model::answer::{ObjectRefusal, Refusal};
use model::{Answer, RequestId, State};

pub(super) fn refused(refusal: &Refusal) -> Error {
    let error = |code, remedy: &str| Error::new(code, refusal.to_string()).remedy(remedy);
    match refusal {
        Refusal::NotFound { .. } => error(Code::NotFound, "`infrakit get groups` lists the groups"),
        Refusal::Conflict { .. } => error(
            Code::Conflict,
            "review the current spec with `infrakit get NAME --spec` and try again; nothing was changed",
        ),
        Refusal::BeingDestroyed { .. } => {
            error(Code::Conflict, "wait until the group is gone; nothing was changed")
        }
        Refusal::OtherAllocation { .. } => {
            error(Code::Conflict, "scale the group to 0 first, or use another name; nothing was changed")
        }
        Refusal::SizeOutOfRange { .. } => error(
            Code::Guarded,
            "choose a size within the limits, or apply the group with other limits; nothing was changed",
        ),
        Refusal::NotInDoubt { .. } => {
            error(Code::Conflict, "check the group again with `infrakit describe`; nothing was changed")
        }
        Refusal::NotActedOn { .. } => {
            error(Code::Conflict, "`infrakit describe` shows the group's state; nothing was changed")
        }
        Refusal::NotAStray { .. } => error(
            Code::Conflict,
            "`infrakit describe` lists the strays (instances that have the group's tag but are not members); nothing was changed",
        ),
        Refusal::NotAMember { .. } => {
            error(Code::Conflict, "`infrakit describe` lists the members; nothing was changed")
        }
        Refusal::Stays { .. } => error(
            Code::Guarded,
            "remove protection with `infrakit instance unprotect`, destroy a preserved instance with \
             `infrakit instance destroy ID --keep-size`, or remove a manager with `infrakit manager rm`; \
             nothing was changed",
        ),
        Refusal::NotSpared { .. } => error(
            Code::Guarded,
            "wait until the other members are ready, or raise Updating.MaxUnavailable; nothing was changed",
        ),
        Refusal::Token(_) => {
            error(Code::Forbidden, "ask an admin for another token: `infrakit token create`")
        }
        Refusal::NoToken { .. } => error(Code::NotFound, "`infrakit token ls` lists the tokens"),
        Refusal::TooManyTokens { .. } => error(Code::Conflict, "revoke some tokens; nothing was changed"),
        Refusal::TooOld { .. } => {
            error(Code::Conflict, "run the same infrakit version as the other managers; nothing was changed")
        }
        Refusal::NoSecret { .. } => error(
            Code::NotFound,
            "set the secret first: `infrakit secret set NAME --file FILE`; nothing was changed",
        ),
        Refusal::Rollout { .. } => error(
            Code::Conflict,
            "`infrakit rollout status` shows the rollout's phase, and `infrakit rollout history` lists \
             the revisions; nothing was changed",
        ),
        Refusal::NoVariable { .. } => {
            error(Code::NotFound, "`infrakit var ls` lists the variables; nothing was changed")
        }
        Refusal::VariableChanged { .. } => {
            error(Code::Conflict, "read the variable again with `infrakit var get`; nothing was changed")
        }
        Refusal::SecretInUse { .. } => {
            error(Code::Guarded, "apply the group without the secret first; nothing was changed")
        }
        Refusal::TooManySecrets { .. } => error(Code::Conflict, "remove some secrets; nothing was changed"),
        Refusal::TerraformLocked { .. } => error(
            Code::Conflict,
            "wait for the other Terraform run, or release the lock with `infrakit tfstate unlock`; \
             nothing was changed",
        ),
        Refusal::TerraformUnlocked { .. } => error(
            Code::Conflict,
            "check whether another run changed the state before you retry; nothing was changed",
        ),
        Refusal::TooManyTerraformStates { .. } => {
            error(Code::Conflict, "remove unused states with `infrakit tfstate rm`; nothing was changed")
        }
        Refusal::IsRotating => error(Code::Conflict, "`infrakit ca show` shows the rotation's progress"),
        Refusal::NoManager { .. } => error(Code::NotFound, "`infrakit manager ls` lists the managers"),
        Refusal::LastManagers { group } => error(
            Code::Guarded,
            &format!(
                "to replace the only manager's machine, grow the group to 3 first. To move the managers, join new ones and \
                 remove these with `infrakit manager rm`. To delete the cluster, destroy its other groups, run \
                 `infrakit delete group/{group} --orphan`, and delete the remaining machines at the provider. Nothing was changed"
            ),
        ),
        Refusal::LastVoter => error(Code::Guarded, "join another manager first; nothing was changed"),
        Refusal::Object { why, .. } => match why {
            ObjectRefusal::NotFound => error(Code::NotFound, "`infrakit get` lists the objects"),
            ObjectRefusal::Conflict => {
                error(Code::Conflict, "check it with `infrakit describe`; nothing was changed")
            }
            ObjectRefusal::Invalid => error(
                Code::Invalid,
                "fix the specs, or apply them together with what they refer to; nothing was changed",
            ),
            ObjectRefusal::InUse => error(
                Code::Guarded,
                "first change or delete the group or object that uses it, or delete both together; nothing was changed",
            ),
            ObjectRefusal::DataLoss => error(
                Code::Guarded,
                "save the data first; then change or remove its spec, and apply that with --allow-data-loss; \
                 nothing was changed",
            ),
            ObjectRefusal::Protected => error(
                Code::Guarded,
                "to remove its deletion protection, run `infrakit unprotect` on it first; nothing was changed",
            ),
            ObjectRefusal::Owned => {
                error(Code::Guarded, "change or delete the object that owns it instead; nothing was changed")
            }
        },
        Refusal::BadSetting { .. } => error(Code::Invalid, "nothing was changed"),
        Refusal::NameTaken { .. }
        | Refusal::AddressTaken { .. }
        | Refusal::Removed { .. }
        | Refusal::AlreadyBootstrapped => error(Code::Conflict, "nothing was changed"),
    }
}

/// Whether a request was accepted before; a repeated request that was refused is refused again.
pub(super) fn is_done(state: &State, id: RequestId) -> Result<bool, Error> {
    match state.answers.get(id) {
        Some(Answer::Refused(refusal)) => Err(refused(refusal)),
        first => Ok(first.is_some()),
    }
}

pub(super) fn unavailable(error: &raft::Error) -> Error {
    match error {
        raft::Error::NotLeader { .. } | raft::Error::Unavailable(_) => {
            Error::new(Code::Unavailable, "there is no leader at the moment").cause(error.to_string())
        }
        raft::Error::TooLarge { .. } => {
            Error::new(Code::Invalid, "the request is too large").cause(error.to_string()).remedy(
                "split the request, or move large texts such as scripts out of the spec; nothing was changed",
            )
        }
        raft::Error::LevelTooLow { .. } => {
            Error::new(Code::Conflict, "this operation is not supported by every manager yet")
                .cause(error.to_string())
                .remedy("upgrade all managers (`infrakit manager ls` shows versions); nothing was changed")
        }
        raft::Error::Fatal(_) => Error::new(Code::Internal, "this manager has stopped")
            .cause(error.to_string())
            .remedy("check its log, and restart it"),
    }
}

pub(super) fn no_group(id: &str) -> Error {
    refused(&Refusal::NotFound { group: id.into() })
}

#[cfg(test)]
mod tests {
    use model::access::{BadToken, TokenId};
    use model::secret::SecretName;
    use model::{GroupId, IntentId, NodeId, Revision};

    use super::*;

    /// One of each, in the order of the enum.
    fn all() -> Vec<Refusal> {
        let (group, name) = (GroupId::new("web"), SecretName::new("db"));
        vec![
            Refusal::NotFound { group: group.clone() },
            Refusal::Conflict { group: group.clone(), stored: Revision(2), expected: Revision(1) },
            Refusal::BeingDestroyed { group: group.clone() },
            Refusal::OtherAllocation { group: group.clone() },
            Refusal::NameTaken { name: "one".into() },
            Refusal::AddressTaken { address: "h:1".into(), name: "one".into() },
            Refusal::AlreadyBootstrapped,
            Refusal::NoManager { node: NodeId(9) },
            Refusal::LastVoter,
            Refusal::Removed { node: NodeId(9) },
            Refusal::Token(BadToken::Expired),
            Refusal::NoToken { id: TokenId::new("0123456789abcdef") },
            Refusal::TooManyTokens { most: 1000 },
            Refusal::IsRotating,
            Refusal::TooOld { level: 2 },
            Refusal::NoSecret { name: name.clone() },
            Refusal::SecretInUse { name, group: group.clone() },
            Refusal::TooManySecrets { most: 1000 },
            Refusal::NotInDoubt {
                group: group.clone(),
                intent: IntentId { index: model::LogIndex(3), offset: 0 },
            },
            Refusal::NotActedOn { group: group.clone() },
            Refusal::NotAStray { group: group.clone(), instance: "i-1".into() },
            Refusal::BadSetting { key: "max-instances".into(), message: "no number".into() },
            Refusal::NoVariable { key: "max-instances".into() },
            Refusal::NotAMember { group: group.clone(), instance: "i-1".into() },
            Refusal::Stays { group: group.clone(), instance: "i-1".into() },
            Refusal::Rollout { group: group.clone(), why: model::rollout::NoSteer::NoCanary },
            Refusal::NotSpared { group, instance: "i-1".into() },
            Refusal::VariableChanged { key: "k".into(), index: model::LogIndex(7) },
            Refusal::TerraformLocked { name: SecretName::new("web"), id: "1".into() },
            Refusal::TerraformUnlocked { name: SecretName::new("web"), id: "1".into() },
            Refusal::TooManyTerraformStates { most: 100 },
            Refusal::SizeOutOfRange { group: "web".into(), size: 9, limits: Default::default() },
            ObjectRefusal::InUse.because("group/web is used by ingress/web".into()),
            Refusal::LastManagers { group: "web".into() },
        ]
    }

    /// Its place in [`all`]; a new one asks to be put there.
    fn place(refusal: &Refusal) -> usize {
        match refusal {
            Refusal::NotFound { .. } => 0,
            Refusal::Conflict { .. } => 1,
            Refusal::BeingDestroyed { .. } => 2,
            Refusal::OtherAllocation { .. } => 3,
            Refusal::NameTaken { .. } => 4,
            Refusal::AddressTaken { .. } => 5,
            Refusal::AlreadyBootstrapped => 6,
            Refusal::NoManager { .. } => 7,
            Refusal::LastVoter => 8,
            Refusal::Removed { .. } => 9,
            Refusal::Token(_) => 10,
            Refusal::NoToken { .. } => 11,
            Refusal::TooManyTokens { .. } => 12,
            Refusal::IsRotating => 13,
            Refusal::TooOld { .. } => 14,
            Refusal::NoSecret { .. } => 15,
            Refusal::SecretInUse { .. } => 16,
            Refusal::TooManySecrets { .. } => 17,
            Refusal::NotInDoubt { .. } => 18,
            Refusal::NotActedOn { .. } => 19,
            Refusal::NotAStray { .. } => 20,
            Refusal::BadSetting { .. } => 21,
            Refusal::NoVariable { .. } => 22,
            Refusal::NotAMember { .. } => 23,
            Refusal::Stays { .. } => 24,
            Refusal::Rollout { .. } => 25,
            Refusal::NotSpared { .. } => 26,
            Refusal::VariableChanged { .. } => 27,
            Refusal::TerraformLocked { .. } => 28,
            Refusal::TerraformUnlocked { .. } => 29,
            Refusal::TooManyTerraformStates { .. } => 30,
            Refusal::SizeOutOfRange { .. } => 31,
            Refusal::Object { .. } => 32,
            Refusal::LastManagers { .. } => 33,
        }
    }

    #[test]
    fn every_refusal_says_what_it_is_about_and_what_to_do() {
        let all = all();
        assert!(all.iter().map(place).eq(0..all.len()));
        for refusal in &all {
            let error = refused(refusal);
            assert_eq!(error.what, refusal.to_string());
            assert!(!error.remedy.is_empty(), "{refusal:?} has no remedy");
            let is_fault = matches!(error.code, Code::Internal | Code::Unavailable | Code::Busy);
            assert!(!is_fault, "{refusal:?} is an answer, and asking again would not change it");
        }
    }

    #[test]
    fn a_repeated_request_is_told_what_it_was_told_first() {
        let mut state = State::default();
        assert_eq!(is_done(&state, RequestId(1)), Ok(false));
        for (id, change, done) in [
            (1, model::Change::SetVariable { key: "k".into(), value: "v".into() }, true),
            (
                2,
                model::Change::Object {
                    key: model::ObjectKey::group(&"web".into()),
                    verb: model::command::Verb::Destroy,
                },
                false,
            ),
        ] {
            let (by, at) = (model::Actor("test".into()), model::Timestamp(1));
            let command = model::Command { id: RequestId(id), by, at, change };
            state.apply(model::LogId { term: model::Term(1), index: model::LogIndex(id as u64) }, &command);
            match is_done(&state, RequestId(id)) {
                Ok(answered) => assert!(answered && done),
                Err(error) => assert!(!done && error.code == Code::NotFound, "{error:?}"),
            }
        }
    }
}
