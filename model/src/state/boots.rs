//! The tokens of the boot service, as the log changes them.

use super::State;
use super::group::GroupState;
use super::records::Variable;
use super::slot::{Occupied, Verdict};
use crate::access::{BadToken, Seat, TokenId};
use crate::boot::{Boot, BootChange, BootEnd, FOUNDING};
use crate::ids::{GroupId, InstanceRef, LogIndex};
use crate::time::Millis;

/// How long an unfinished boot is remembered after its instance has left the group.
const RETENTION: Millis = Millis::seconds(24 * 3600);

impl State {
    /// The boot of a member that uses the boot service and is not ready yet.
    /// `group` may be ahead of this state: the leader checks a new member's health before the log has its creation.
    pub fn boot_of(&self, group: &GroupState, member: &InstanceRef) -> Option<(&TokenId, &Boot)> {
        self.boots.of_seat(&seat_of(group, member)?)
    }

    /// See [`FOUNDING`].
    pub fn is_founding(&self) -> bool {
        self.variables.contains_key(FOUNDING)
    }

    /// For the state that the first machine gets, which no log leads to.
    pub fn set_founding(&mut self, is_founding: bool) {
        match is_founding {
            true => self
                .variables
                .insert(FOUNDING.to_owned(), Variable { value: "true".into(), index: LogIndex(1) }),
            false => self.variables.remove(FOUNDING),
        };
    }

    pub(super) fn change_boot(&mut self, token: &TokenId, change: &BootChange) -> Result<(), BadToken> {
        let boot = match (change, self.boots.get(token)) {
            (BootChange::Issue { .. }, Some(_)) => return Err(BadToken::Used),
            (BootChange::Issue { seat, .. }, None) if self.on_seat(seat) == Err(BadToken::Gone) => {
                return Err(BadToken::Gone);
            }
            (BootChange::Issue { seat, lasts, data }, None) => Boot {
                seat: seat.clone(),
                expires: self.time + *lasts,
                data: Some(data.clone()),
                caller: None,
                end: None,
                instance: None,
                left_at: None,
            },
            (BootChange::Report { .. }, None) => return Err(BadToken::Unknown),
            (BootChange::Report { caller, end }, Some(boot)) => {
                boot.admits(caller, self.time)?;
                let end = boot.end.clone().or_else(|| end.clone());
                Boot {
                    caller: Some(caller.clone()),
                    data: boot.data.clone().filter(|_| end.is_none()),
                    end,
                    ..boot.clone()
                }
            }
        };
        self.boots.insert(token.clone(), boot);
        Ok(())
    }

    /// A terminating member counts too, because it stays if its destruction is refused.
    pub fn member_on(&self, seat: &Seat) -> Option<&Occupied> {
        self.groups
            .get(&seat.group)?
            .roster
            .get(&seat.slot)?
            .instances()
            .find(|it| it.generation == seat.generation)
    }

    /// Brings the boots in line with the groups and the time.
    pub(super) fn update_boots(&mut self) {
        let before = self.boots.clone();
        for (token, boot) in before.iter() {
            let updated = match boot.left_at {
                None => before
                    .of_seat(&boot.seat)
                    .and_then(|(best, it)| self.seated_boot(boot, best == token, it)),
                Some(at) if self.time >= at + RETENTION => None,
                Some(_) => {
                    let group = self.groups.get(&boot.seat.group).zip(boot.instance.as_ref());
                    let Some(seat) = group.and_then(|(group, it)| seat_of(group, it)) else { continue };
                    Some(Boot { seat, left_at: None, ..boot.clone() })
                }
            };
            match updated {
                Some(updated) if updated == *boot => {}
                Some(updated) => self.boots.insert(token.clone(), updated),
                None => self.boots.remove(token),
            }
        }
    }

    /// What remains of a boot. `best` is the boot that counts for its seat.
    fn seated_boot(&self, boot: &Boot, is_best: bool, best: &Boot) -> Option<Boot> {
        let (is_expired, is_finished) = (self.time >= boot.expires, best.end == Some(BootEnd::Finished));
        let kept = Boot { data: boot.data.clone().filter(|_| !is_expired), ..boot.clone() };
        match self.member_on(&boot.seat) {
            _ if is_expired && !is_best => None,
            Some(member) if is_finished && member.health != Verdict::Booting => None,
            Some(member) => Some(Boot { instance: Some(member.instance.clone()), ..kept }),
            None if self.on_seat(&boot.seat) == Err(BadToken::Early) => Some(kept),
            None => {
                let instance = boot.instance.as_ref().filter(|_| is_best && !is_finished)?;
                let is_destroyed =
                    self.groups.get(&boot.seat.group).is_some_and(|it| it.destroyed.get(instance).is_some());
                (!is_destroyed).then_some(Boot { data: None, left_at: Some(self.time), ..kept })
            }
        }
    }

    /// After a recovery, the entry that ended a boot may be lost, and the machine does not report its end again.
    pub(super) fn forget_running_boots(&mut self) {
        for (token, _) in self.boots.clone().iter().filter(|(_, it)| it.end.is_none()) {
            self.boots.remove(token);
        }
    }

    /// Keeps the boot tokens and join tokens of a renamed group's machines valid.
    pub(super) fn rename_seats(&mut self, from: &GroupId, to: &GroupId) {
        let renamed = |seat: &Seat| (seat.group == *from).then(|| Seat { group: to.clone(), ..seat.clone() });
        for (token, boot) in self.boots.clone().iter() {
            if let Some(seat) = renamed(&boot.seat) {
                self.boots.insert(token.clone(), Boot { seat, ..boot.clone() });
            }
        }
        for (id, token) in self.tokens.clone().iter() {
            if let Some(seat) = token.seat.as_ref().and_then(renamed) {
                self.tokens[id].seat = Some(seat);
            }
        }
    }
}

fn seat_of(group: &GroupState, member: &InstanceRef) -> Option<Seat> {
    let (slot, generation) = (group.roster.slot_of(member)?.clone(), group.occupied(member)?.generation);
    Some(Seat { group: group.spec.id.clone(), slot, generation })
}
