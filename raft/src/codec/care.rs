//! What is remembered of single members, and what operators want to be done with them, to protobuf and back.

use model::command::{MemberOrder, Order};
use model::remediation::{Asked, InPlace, Mark, Remedies};
use model::{InstanceRef, Revision, Slot, Timestamp};

use super::Corrupt;
use super::report::{from_slot, slot};
use crate::proto as pb;

pub(super) fn order(it: &MemberOrder) -> pb::MemberOrder {
    use pb::member_order::Order as Wire;
    pb::MemberOrder {
        group: it.group.to_string(),
        instance: it.instance.id.to_string(),
        plugin: it.instance.plugin.to_string(),
        order: match it.order {
            Order::Replace => Wire::Replace,
            Order::Restart => Wire::Restart,
            Order::Destroy => Wire::Destroy,
            Order::Shrink => Wire::Shrink,
            Order::Protect => Wire::Protect,
            Order::Unprotect => Wire::Unprotect,
            Order::Ignore => Wire::Ignore,
            Order::Heed => Wire::Heed,
            Order::Preserve => Wire::Preserve,
            Order::Drain => Wire::Drain,
            Order::Activate => Wire::Activate,
            Order::Interrupt => Wire::Interrupt,
            Order::ConfirmLoss => Wire::ConfirmLoss,
            Order::Reboot => Wire::Reboot,
        }
        .into(),
    }
}

pub(super) fn from_order(it: pb::MemberOrder) -> Result<MemberOrder, Corrupt> {
    use pb::member_order::Order as Wire;
    // To take an unknown one for another would be to diverge.
    let order = match Wire::try_from(it.order).map_err(|unknown| Corrupt(unknown.to_string()))? {
        Wire::Replace => Order::Replace,
        Wire::Restart => Order::Restart,
        Wire::Destroy => Order::Destroy,
        Wire::Shrink => Order::Shrink,
        Wire::Protect => Order::Protect,
        Wire::Unprotect => Order::Unprotect,
        Wire::Ignore => Order::Ignore,
        Wire::Heed => Order::Heed,
        Wire::Preserve => Order::Preserve,
        Wire::Drain => Order::Drain,
        Wire::Activate => Order::Activate,
        Wire::Interrupt => Order::Interrupt,
        Wire::ConfirmLoss => Order::ConfirmLoss,
        Wire::Reboot => Order::Reboot,
    };
    let instance = InstanceRef { id: it.instance.into(), plugin: it.plugin.into() };
    Ok(MemberOrder { group: it.group.into(), instance, order })
}

pub(super) fn mark(of: &InstanceRef, it: &Mark) -> pb::Mark {
    pb::Mark {
        instance: of.id.to_string(),
        plugin: of.plugin.to_string(),
        protected: it.protected,
        ignored: it.ignored,
        asked: match it.asked {
            None => pb::mark::Asked::Nothing,
            Some(Asked::Replace) => pb::mark::Asked::Replace,
            Some(Asked::Restart) => pb::mark::Asked::Restart,
            Some(Asked::Destroy) => pb::mark::Asked::Destroy,
            Some(Asked::Shrink) => pb::mark::Asked::Shrink,
            Some(Asked::Drain) => pb::mark::Asked::Drain,
            Some(Asked::Activate) => pb::mark::Asked::Activate,
            Some(Asked::Interrupted) => pb::mark::Asked::Interrupted,
            Some(Asked::Abandoned) => pb::mark::Asked::Abandoned,
        }
        .into(),
        restarted: it.restarted.map(|at| at.0),
        drained: it.drained.map(|at| at.0),
        updated: it.updated.map(|update| update.since.0),
        update_done: it.updated.is_some_and(|update| update.done),
        needs_activation: it.needs_activation,
        maintenance: it.maintenance.map(|at| at.0),
        updated_from: it.updated.and_then(|update| update.from).map(|revision| revision.0),
        restart_ordered: it.restart_ordered.map(|at| at.0),
    }
}

pub(super) fn from_mark(it: pb::Mark) -> Result<(InstanceRef, Mark), Corrupt> {
    let asked = match pb::mark::Asked::try_from(it.asked).map_err(|unknown| Corrupt(unknown.to_string()))? {
        pb::mark::Asked::Nothing => None,
        pb::mark::Asked::Replace => Some(Asked::Replace),
        pb::mark::Asked::Restart => Some(Asked::Restart),
        pb::mark::Asked::Destroy => Some(Asked::Destroy),
        pb::mark::Asked::Shrink => Some(Asked::Shrink),
        pb::mark::Asked::Drain => Some(Asked::Drain),
        pb::mark::Asked::Activate => Some(Asked::Activate),
        pb::mark::Asked::Interrupted => Some(Asked::Interrupted),
        pb::mark::Asked::Abandoned => Some(Asked::Abandoned),
    };
    let instance = InstanceRef { id: it.instance.into(), plugin: it.plugin.into() };
    let mark = Mark {
        protected: it.protected,
        ignored: it.ignored,
        asked,
        restarted: it.restarted.map(Timestamp),
        drained: it.drained.map(Timestamp),
        updated: it.updated.map(|since| InPlace {
            since: Timestamp(since),
            done: it.update_done,
            from: it.updated_from.map(Revision),
        }),
        needs_activation: it.needs_activation,
        maintenance: it.maintenance.map(Timestamp),
        restart_ordered: it.restart_ordered.map(Timestamp),
    };
    Ok((instance, mark))
}

pub(super) fn remedies(of: &Slot, it: &Remedies) -> pb::Remedies {
    pb::Remedies { slot: Some(slot(of)), first: it.first.0, last: it.last.0, count: it.count }
}

pub(super) fn from_remedies(it: pb::Remedies) -> Result<(Slot, Remedies), Corrupt> {
    let slot = from_slot(it.slot)?;
    Ok((slot, Remedies { first: Timestamp(it.first), last: Timestamp(it.last), count: it.count }))
}
