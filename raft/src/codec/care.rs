//! What is remembered of single members, and what operators want to be done with them, to protobuf and back.

use model::command::{MemberOrder, Order};
use model::remediation::{Asked, InPlace, Mark, Remedies};
use model::{InstanceRef, Slot, Timestamp};

use super::Corrupt;
use super::report::{from_slot, slot};
use crate::proto as pb;

pub(super) fn order(it: &MemberOrder) -> pb::MemberOrder {
    use pb::member_order::Order as Written;
    pb::MemberOrder {
        group: it.group.to_string(),
        instance: it.instance.id.to_string(),
        plugin: it.instance.plugin.to_string(),
        order: match it.order {
            Order::Replace => Written::Replace,
            Order::Restart => Written::Restart,
            Order::Destroy => Written::Destroy,
            Order::Shrink => Written::Shrink,
            Order::Protect => Written::Protect,
            Order::Unprotect => Written::Unprotect,
            Order::Ignore => Written::Ignore,
            Order::Heed => Written::Heed,
            Order::Preserve => Written::Preserve,
            Order::Drain => Written::Drain,
            Order::Activate => Written::Activate,
            Order::Interrupt => Written::Interrupt,
        }
        .into(),
    }
}

pub(super) fn from_order(it: pb::MemberOrder) -> Result<MemberOrder, Corrupt> {
    use pb::member_order::Order as Written;
    // To take an unknown one for another would be to diverge.
    let order = match Written::try_from(it.order).map_err(|unknown| Corrupt(unknown.to_string()))? {
        Written::Replace => Order::Replace,
        Written::Restart => Order::Restart,
        Written::Destroy => Order::Destroy,
        Written::Shrink => Order::Shrink,
        Written::Protect => Order::Protect,
        Written::Unprotect => Order::Unprotect,
        Written::Ignore => Order::Ignore,
        Written::Heed => Order::Heed,
        Written::Preserve => Order::Preserve,
        Written::Drain => Order::Drain,
        Written::Activate => Order::Activate,
        Written::Interrupt => Order::Interrupt,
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
        }
        .into(),
        restarted: it.restarted.map(|at| at.0),
        drained: it.drained.map(|at| at.0),
        updated: it.updated.map(|update| update.since.0),
        update_done: it.updated.is_some_and(|update| update.done),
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
    };
    let instance = InstanceRef { id: it.instance.into(), plugin: it.plugin.into() };
    let mark = Mark {
        protected: it.protected,
        ignored: it.ignored,
        asked,
        restarted: it.restarted.map(Timestamp),
        drained: it.drained.map(Timestamp),
        updated: it.updated.map(|since| InPlace { since: Timestamp(since), done: it.update_done }),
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
