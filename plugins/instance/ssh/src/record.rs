//! What the hosts store. Later releases must be able to read this format.

use serde::{Deserialize, Serialize};
use types::InstanceId;
use types::tags::Tags;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostRecord {
    pub(crate) host: String,
    /// Grows with every change, also across claims.
    pub(crate) version: u64,
    pub(crate) claim: Option<Claim>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// Derived from the token. It is part of the instance's ID, so that a late call misses the host's next member.
    pub(crate) key: String,
    pub(crate) phase: ClaimPhase,
    pub(crate) logical_id: Option<String>,
    pub(crate) tags: Tags,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClaimPhase {
    InUse,
    Resetting,
    /// The member was destroyed while its host was unreachable. It is no longer listed, and the host still needs its reset.
    Abandoned,
}

impl Claim {
    pub(crate) fn id(&self, host: &str) -> InstanceId {
        InstanceId::new(format!("{host}@{}", self.key))
    }

    pub(crate) fn in_phase(&self, phase: ClaimPhase) -> Self {
        Self { phase, ..self.clone() }
    }

    /// Whether both claims have the same values for these tags.
    pub(crate) fn shares(&self, other: &Self, tags: &[&str]) -> bool {
        tags.iter().all(|it| self.tags.get(*it) == other.tags.get(*it))
    }
}

impl HostRecord {
    /// The claim, unless it is abandoned.
    pub(crate) fn member(&self) -> Option<&Claim> {
        self.claim.as_ref().filter(|it| it.phase != ClaimPhase::Abandoned)
    }

    /// The stored line. It begins with what `host.sh` needs, because that cannot parse JSON.
    pub(crate) fn to_line(&self) -> String {
        let job = match self.claim.as_ref().map(|it| it.phase) {
            None => "free",
            Some(ClaimPhase::InUse) => "boot",
            Some(ClaimPhase::Resetting | ClaimPhase::Abandoned) => "reset",
        };
        let json = serde_json::to_string(self).expect("it has only strings and numbers");
        format!("{} {job} {} {json}", self.version, self.host)
    }

    pub(crate) fn from_line(line: &str) -> Option<Self> {
        serde_json::from_str(line.splitn(4, ' ').nth(3)?).ok()
    }
}
