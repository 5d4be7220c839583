//! The boot service: a machine fetches its boot data from the managers, and reports how its boot has ended.

use imbl::{OrdMap, OrdSet};

use crate::access::{BadToken, Seat, Secret, TokenId};
use crate::ids::InstanceRef;
use crate::time::{Millis, Timestamp};

pub use types::boot::{ADDRESS_CHECK, DEFERRED_STEP, FOUNDING, PROPERTY, runs_manager, settings_in};

/// How many machines in a row are replaced because [`ADDRESS_CHECK`] has failed. After these, the cause is probably not the address.
pub const MAX_BLOCKED_MACHINES: usize = 2;

/// The boot of one machine. A member without a record counts as booted, so an unfinished one stays as long as its member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Boot {
    pub seat: Seat,
    pub expires: Timestamp,
    /// The steps and their secrets. They are dropped when the boot ends or the token expires.
    pub data: Option<Secret>,
    /// The digest of a secret that the token's first user has generated.
    pub caller: Option<TokenId>,
    pub end: Option<BootEnd>,
    /// Known when the creation has ended.
    pub instance: Option<InstanceRef>,
    /// When the instance left its group. The record stays for a while, because the group may adopt the instance again.
    pub left_at: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootEnd {
    Finished,
    /// `output` has the last lines, redacted.
    Failed {
        step: String,
        output: String,
    },
}

/// A change of the boot that a token belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootChange {
    Issue {
        seat: Seat,
        lasts: Millis,
        data: Secret,
    },
    /// Binds the token to its first caller, and records the end if there is one. The first end counts.
    Report {
        caller: TokenId,
        end: Option<BootEnd>,
    },
}

impl Boot {
    /// Whether it has failed in the step [`ADDRESS_CHECK`].
    pub fn is_blocked(&self) -> bool {
        matches!(&self.end, Some(BootEnd::Failed { step, .. }) if step == ADDRESS_CHECK)
    }

    /// The first caller may still report after the token has expired, but gets no data then.
    pub fn admits(&self, caller: &TokenId, now: Timestamp) -> Result<(), BadToken> {
        match &self.caller {
            Some(first) if first != caller => Err(BadToken::Used),
            None if now >= self.expires => Err(BadToken::Expired),
            _ => Ok(()),
        }
    }
}

/// The boots by their tokens. A seat has several if its creation was attempted more than once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Boots {
    by_token: OrdMap<TokenId, Boot>,
    by_seat: OrdSet<(Seat, TokenId)>,
}

impl Boots {
    pub fn get(&self, token: &TokenId) -> Option<&Boot> {
        self.by_token.get(token)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TokenId, &Boot)> {
        self.by_token.iter()
    }

    pub fn insert(&mut self, token: TokenId, boot: Boot) {
        self.remove(&token);
        if boot.left_at.is_none() {
            self.by_seat.insert((boot.seat.clone(), token.clone()));
        }
        self.by_token.insert(token, boot);
    }

    pub(crate) fn remove(&mut self, token: &TokenId) {
        if let Some(boot) = self.by_token.remove(token) {
            self.by_seat.remove(&(boot.seat, token.clone()));
        }
    }

    /// The boot of this seat that has come furthest, or else the latest.
    pub(crate) fn of_seat(&self, seat: &Seat) -> Option<(&TokenId, &Boot)> {
        let attempts = self.by_seat.range((seat.clone(), TokenId::new(""))..).take_while(|it| it.0 == *seat);
        attempts
            .map(|(_, token)| (token, &self.by_token[token]))
            .max_by_key(|(_, it)| (it.end == Some(BootEnd::Finished), it.caller.is_some(), it.expires))
    }
}
