//! One slot of a group: who holds it, and who is to take it over.
//!
//! ```text
//!            Provision            Done                     Destroy: Done, or gone
//!  (empty) ------------> Pending -------> Occupied ------------------------------> (empty)
//!                           |              |     ^
//!                           | Refused      |     | the one before is gone: the incoming is current
//!                           v              v     |
//!                        (empty)       incoming: Pending -> Occupied, ready
//!                                      (Replace: start-first)
//! ```

use crate::ids::{Generation, InstanceRef, IntentId, LogIndex, Revision};
use crate::time::Timestamp;

/// One entry of the roster. A slot that has lost its instance stays, to remember its generation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// The latest generation that was given out here.
    pub generation: Generation,
    /// Whoever holds the slot.
    pub current: Option<Incarnation>,
    /// Whoever is to hold it next. Only beside an occupied one: few slots have it, so it has a place of its own.
    pub incoming: Option<Box<Incarnation>>,
}

/// One instance in a slot, from the intent that makes it to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Incarnation {
    /// It is being made under this intent. It counts as present.
    Pending(IntentId),
    Occupied(Occupied),
}

/// An instance that holds a slot, or is to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Occupied {
    pub instance: InstanceRef,
    pub generation: Generation,
    /// The template it was made from; 0 when it is none that is known.
    pub template: Revision,
    pub since: Timestamp,
    /// The log index that recorded it.
    pub recorded: LogIndex,
    pub health: Verdict,
    /// The intent that destroys it. It no longer counts.
    pub terminating: Option<IntentId>,
}

/// What the managers agree on about an instance's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Its flavor has not called it healthy yet.
    Booting,
    /// Its flavor called it healthy last.
    Ready,
    /// It was healthy once, and its flavor has called it unhealthy since then.
    Unhealthy { since: Timestamp },
}

impl Verdict {
    /// It has been ready once: it is not waited for any more.
    pub fn is_settled(self) -> bool {
        self != Verdict::Booting
    }
}

impl Occupied {
    pub fn is_ready(&self) -> bool {
        self.health == Verdict::Ready
    }
}

impl Incarnation {
    pub fn as_occupied(&self) -> Option<&Occupied> {
        match self {
            Incarnation::Occupied(it) => Some(it),
            Incarnation::Pending(_) => None,
        }
    }

    /// It is there or coming, and not going.
    pub fn counts(&self) -> bool {
        match self {
            Incarnation::Pending(_) => true,
            Incarnation::Occupied(it) => it.terminating.is_none(),
        }
    }
}

impl Member {
    pub fn occupied(&self) -> Option<&Occupied> {
        self.current.as_ref().and_then(Incarnation::as_occupied)
    }

    pub fn incoming_occupied(&self) -> Option<&Occupied> {
        self.incoming.as_deref().and_then(Incarnation::as_occupied)
    }

    /// Whoever holds the slot, then whoever is to hold it next.
    pub fn incarnations(&self) -> impl Iterator<Item = &Incarnation> {
        self.current.iter().chain(self.incoming.as_deref())
    }

    pub(super) fn incarnations_mut(&mut self) -> impl Iterator<Item = &mut Incarnation> {
        self.current.iter_mut().chain(self.incoming.as_deref_mut())
    }

    /// Every instance that is here: the one that holds the slot first.
    pub fn instances(&self) -> impl Iterator<Item = &Occupied> {
        self.incarnations().filter_map(Incarnation::as_occupied)
    }

    /// Counts toward the wanted number: somebody holds it who stays, or somebody takes it over.
    pub fn counts(&self) -> bool {
        self.incarnations().any(Incarnation::counts)
    }

    /// Somebody is here who is ready and not going.
    pub fn is_ready(&self) -> bool {
        self.instances().any(|it| it.is_ready() && it.terminating.is_none())
    }

    /// Somebody is here who is not well any more, and nobody who is.
    pub fn is_unhealthy(&self) -> bool {
        let sick = |it: &Occupied| matches!(it.health, Verdict::Unhealthy { .. }) && it.terminating.is_none();
        self.instances().any(sick) && !self.is_ready()
    }

    /// Nobody is here, and nobody is coming.
    pub fn is_free(&self) -> bool {
        self.current.is_none() && self.incoming.is_none()
    }

    pub(super) fn instance_mut(&mut self, instance: &InstanceRef) -> Option<&mut Occupied> {
        self.incarnations_mut().find_map(|it| match it {
            Incarnation::Occupied(occupied) if occupied.instance == *instance => Some(occupied),
            Incarnation::Occupied(_) | Incarnation::Pending(_) => None,
        })
    }

    /// Takes away whoever `is_it`; the incoming one takes over an empty slot when it is there.
    pub(super) fn remove(&mut self, is_it: impl Fn(&Incarnation) -> bool) {
        if self.incoming.as_deref().is_some_and(&is_it) {
            self.incoming = None;
        }
        if self.current.as_ref().is_some_and(&is_it) {
            self.current = self.incoming.take().map(|next| *next);
        }
    }
}
