//! The tokens of the boot service, as the log changes them.

use super::State;
use super::group::GroupState;
use super::slot::Verdict;
use crate::access::{BadToken, Seat, TokenId};
use crate::boot::{Boot, BootChange};
use crate::ids::{GroupId, InstanceRef};

impl State {
    /// The boot of a member that uses the boot service and is not ready yet.
    /// `group` may be ahead of this state: the leader checks a new member's health before the log has its creation.
    pub fn boot_of(&self, group: &GroupState, member: &InstanceRef) -> Option<(&TokenId, &Boot)> {
        let (slot, generation) = (group.roster.slot_of(member)?.clone(), group.occupied(member)?.generation);
        self.boots.of_seat(&Seat { group: group.spec.id.clone(), slot, generation })
    }

    pub(super) fn change_boot(&mut self, token: &TokenId, change: &BootChange) -> Result<(), BadToken> {
        let boot = match (change, self.boots.get(token)) {
            (BootChange::Issue { .. }, Some(_)) => return Err(BadToken::Used),
            (BootChange::Issue { seat, .. }, None) if !self.is_booting(seat) => return Err(BadToken::Gone),
            (BootChange::Issue { seat, lasts, data }, None) => Boot {
                seat: seat.clone(),
                expires: self.time + *lasts,
                data: Some(data.clone()),
                caller: None,
                end: None,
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
    fn is_booting(&self, seat: &Seat) -> bool {
        let slot = self.groups.get(&seat.group).and_then(|it| it.roster.get(&seat.slot));
        match slot.and_then(|it| it.instances().find(|it| it.generation == seat.generation)) {
            Some(member) => member.health == Verdict::Booting,
            None => self.on_seat(seat) == Err(BadToken::Early),
        }
    }

    /// One expired boot of each seat stays, without its data. Otherwise a machine that never called would become ready.
    pub(super) fn prune_boots(&mut self) {
        let before = self.boots.clone();
        for (token, boot) in before.iter() {
            let is_expired = self.time >= boot.expires;
            let is_spare = || before.of_seat(&boot.seat).is_some_and(|(kept, _)| kept != token);
            if !self.is_booting(&boot.seat) || is_expired && is_spare() {
                self.boots.remove(token);
            } else if is_expired && boot.data.is_some() {
                self.boots.insert(token.clone(), Boot { data: None, ..boot.clone() });
            }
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
