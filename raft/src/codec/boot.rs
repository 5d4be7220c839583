//! The records of the boot service, to protobuf and back.

use model::access::{Seat, Secret, TokenId};
use model::boot::{Boot, BootChange, BootEnd};
use model::{Change, InstanceRef, Millis, Timestamp};

use super::Corrupt;
use super::access::{from_seat, seat};
use crate::proto as pb;
use crate::proto::boot_change::{Change as Wire, Issue, Use};

pub(super) fn change(token: &TokenId, change: &BootChange) -> pb::BootChange {
    let change = match change {
        BootChange::Issue { seat: of, lasts, data } => {
            Wire::Issue(Issue { seat: Some(seat(of)), lasts: lasts.0, data: data.expose().to_vec().into() })
        }
        BootChange::Report { caller, end: ended } => {
            Wire::Report(Use { caller: caller.as_str().to_owned(), end: ended.as_ref().map(end) })
        }
    };
    pb::BootChange { token: token.as_str().to_owned(), change: Some(change) }
}

pub(super) fn from_change(read: pb::BootChange) -> Result<Change, Corrupt> {
    let change = match read.change.ok_or_else(|| Corrupt::missing("change"))? {
        Wire::Issue(it) => BootChange::Issue {
            seat: required_seat(it.seat)?,
            lasts: Millis(it.lasts),
            data: Secret::new(&it.data[..]),
        },
        Wire::Report(it) => BootChange::Report { caller: TokenId::new(it.caller), end: it.end.map(from_end) },
    };
    Ok(Change::Boot { token: TokenId::new(read.token), change })
}

pub(super) fn state((token, it): (&TokenId, &Boot)) -> pb::Boot {
    pb::Boot {
        token: token.as_str().to_owned(),
        seat: Some(seat(&it.seat)),
        expires: it.expires.0,
        data: it.data.as_ref().map(|it| it.expose().to_vec().into()),
        caller: it.caller.as_ref().map(|it| it.as_str().to_owned()),
        end: it.end.as_ref().map(end),
        instance: it.instance.as_ref().map(|it| it.id.to_string()),
        plugin: it.instance.as_ref().map(|it| it.plugin.to_string()).unwrap_or_default(),
        left_at: it.left_at.map(|it| it.0),
    }
}

pub(super) fn from_state(it: pb::Boot) -> Result<Boot, Corrupt> {
    Ok(Boot {
        seat: required_seat(it.seat)?,
        expires: Timestamp(it.expires),
        data: it.data.map(|it| Secret::new(&it[..])),
        caller: it.caller.map(TokenId::new),
        end: it.end.map(from_end),
        instance: it.instance.map(|id| InstanceRef::new(&it.plugin.into(), &id.into())),
        left_at: it.left_at.map(Timestamp),
    })
}

fn required_seat(it: Option<pb::Seat>) -> Result<Seat, Corrupt> {
    from_seat(it.ok_or_else(|| Corrupt::missing("seat"))?)
}

fn end(it: &BootEnd) -> pb::BootEnd {
    match it {
        BootEnd::Finished => pb::BootEnd::default(),
        BootEnd::Failed { step, output } => {
            pb::BootEnd { failed_step: Some(step.clone()), output: output.clone() }
        }
    }
}

fn from_end(it: pb::BootEnd) -> BootEnd {
    it.failed_step.map_or(BootEnd::Finished, |step| BootEnd::Failed { step, output: it.output })
}
