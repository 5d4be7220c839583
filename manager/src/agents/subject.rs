//! The credentials of agents. A token is derived from the key of the certificate authority and from the machine that it names, so
//! the managers store no token. It is valid for as long as that machine is a member of a group.

use std::sync::Arc;

use api::{Fingerprint, JoinToken};
use model::access::{Authority, Rotation, Seat};
use model::{GroupState, InstanceRef, State, Timestamp};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use spi::boot::AgentCredential;

/// The machine that a credential names. Machines store its JSON form, so every later release must read that form.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AgentSubject {
    /// A machine that has no ID yet. A later group of the same name has the same seats, so this subject expires.
    Seat { group: String, slot: String, generation: String, expires: u64 },
    /// It stays valid when the group is renamed, or when a restored cluster adopts the machine.
    Instance { plugin: String, id: String },
}

/// The authority that signs, and the one that will sign next.
fn authorities(state: &State) -> Vec<&Authority> {
    let Some(known) = &state.authorities else { return Vec::new() };
    match &known.rotation {
        Rotation::Announced { next, .. } => vec![&known.signing, next],
        Rotation::None | Rotation::Retiring { .. } => vec![&known.signing],
    }
}

fn token(authority: &Authority, subject: &str) -> JoinToken {
    let fingerprint = Fingerprint::of(&CertificateDer::from(&authority.certificate[..]));
    JoinToken::derive(fingerprint, &authority.key, &format!("agent\0{subject}"))
}

impl AgentSubject {
    pub(crate) fn for_new_machine(seat: &Seat, expires: Timestamp) -> Self {
        Self::Seat {
            group: seat.group.to_string(),
            slot: seat.slot.to_string(),
            generation: seat.generation.to_string(),
            expires: expires.0,
        }
    }

    pub(crate) fn of(member: &InstanceRef) -> Self {
        Self::Instance { plugin: member.plugin.to_string(), id: member.id.to_string() }
    }

    pub(crate) fn credential(&self, state: &State) -> AgentCredential {
        let subject = serde_json::json!(self).to_string();
        let tokens = authorities(state).into_iter().map(|it| token(it, &subject).expose()).collect();
        AgentCredential { subject, tokens }
    }

    /// `None` unless the managers have issued this token for this subject.
    pub(crate) fn verify(state: &State, subject: &str, presented: &str) -> Option<Self> {
        // Comparing digests reveals nothing about the secret through its timing.
        let presented = presented.parse::<JoinToken>().ok()?.id();
        authorities(state).into_iter().find(|it| token(it, subject).id() == presented)?;
        serde_json::from_str(subject).ok()
    }

    /// The machine and its group, if it is a member.
    pub(crate) fn member<'a>(
        &self,
        state: &'a State,
        now: Timestamp,
    ) -> Option<(&'a Arc<GroupState>, InstanceRef)> {
        match self {
            Self::Instance { plugin, id } => {
                let member = InstanceRef::new(&plugin.as_str().into(), &id.as_str().into());
                let group = state.groups.values().find(|group| group.occupied(&member).is_some())?;
                Some((group, member))
            }
            Self::Seat { group, slot, generation, expires } => {
                let group = state.groups.get(&model::GroupId::new(group)).filter(|_| now.0 < *expires)?;
                let has_seat = |member: &&InstanceRef| {
                    group.occupied(member).is_some_and(|it| it.generation.to_string() == *generation)
                        && group.roster.slot_of(member).is_some_and(|it| it.to_string() == *slot)
                };
                Some((group, group.members().find(has_seat)?.clone()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::access::{Authorities, Secret};

    use super::*;

    fn authority(name: &str) -> Authority {
        Authority { certificate: name.as_bytes().into(), key: Secret::new(name.as_bytes()) }
    }

    fn state(signing: &str, rotation: Rotation) -> State {
        let authorities = Authorities { signing: authority(signing), rotation, changed: LogIndex(1) };
        State { authorities: Some(authorities), ..State::default() }
    }

    fn machine(id: &str) -> AgentSubject {
        AgentSubject::of(&InstanceRef::new(&"hetzner".into(), &id.into()))
    }

    #[test]
    fn a_token_is_valid_for_one_machine_of_one_cluster() {
        let ours = state("ours", Rotation::None);
        let AgentCredential { subject, tokens } = machine("1").credential(&ours);
        assert_eq!(subject, r#"{"Instance":{"id":"1","plugin":"hetzner"}}"#, "machines store this form");
        assert_eq!(AgentSubject::verify(&ours, &subject, &tokens[0]), Some(machine("1")));
        assert_eq!(AgentSubject::verify(&ours, &subject.replace('1', "2"), &tokens[0]), None);
        assert_eq!(AgentSubject::verify(&state("theirs", Rotation::None), &subject, &tokens[0]), None);
        assert!(machine("1").member(&ours, Timestamp(0)).is_none());
    }

    #[test]
    fn a_rotation_ends_the_old_token_after_the_agent_was_offered_the_next() {
        let announced = state("old", Rotation::Announced { next: authority("new"), bridge: Arc::default() });
        let AgentCredential { subject, tokens } = machine("1").credential(&announced);
        let rotated = state("new", Rotation::None);
        let is_valid = |token: &String| AgentSubject::verify(&rotated, &subject, token).is_some();
        assert_eq!(Vec::from_iter(tokens.iter().map(is_valid)), [false, true]);
    }
}
