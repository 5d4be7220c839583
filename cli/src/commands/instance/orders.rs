//! Sends an operator's orders for members to the managers, and waits until they are carried out.

use std::ops::ControlFlow;

use api::{Client, proto as pb};
use clap::Args;
use pb::member_request::Order;

use crate::commands::changes::wait::until_converged;
use crate::commands::changes::{Deadline, Wait, key};
use crate::commands::{client, confirm, request_id};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct Members {
    /// Members to act on, each as GROUP/SLOT (such as web/3) or an instance ID
    #[arg(required = true, value_name = "MEMBER")]
    pub(super) members: Vec<String>,
    #[command(flatten)]
    pub(super) wait: Wait,
}

pub(super) async fn order(
    members: Members,
    order: Order,
    what: &str,
    global: &Global,
) -> Result<u8, Failure> {
    order_with_consent(members, order, false, what, global).await
}

/// Sends one order after the other. If one is refused, the earlier ones stay in effect.
pub(super) async fn order_with_consent(
    members: Members,
    order: Order,
    allow_data_loss: bool,
    what: &str,
    global: &Global,
) -> Result<u8, Failure> {
    let (timeout, client, mut ordered) = (members.wait.timeout()?, client(global).await?, Vec::new());
    for member in members.members {
        let request = pb::MemberRequest {
            request_id: request_id(),
            member,
            order: order.into(),
            allow_data_loss,
            ..Default::default()
        };
        let it = client.call(async |c| c.members().order(request.clone()).await).await?;
        let is_preserved = it.slot.is_empty() && order == Order::Destroy;
        let what = if is_preserved { "is no longer preserved, and will be destroyed" } else { what };
        output::done(global.output, &format!("{}: {} {what}", place(&it), it.instance))?;
        ordered.push(it);
    }
    let is_immediate = matches!(order, Order::Protect | Order::Unprotect | Order::Ignore | Order::Heed);
    if let Some(deadline) = timeout.filter(|_| !is_immediate).map(Deadline::from) {
        for member in &ordered {
            follow(&client, member, order, deadline).await?;
        }
    }
    Ok(0)
}

pub(super) async fn confirm_loss(
    member: String,
    yes: bool,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let timeout = wait.timeout()?;
    confirm(
        yes,
        &format!("This replaces {member} by an empty instance, or by a copy that its spec imports"),
        &member,
    )
    .await?;
    let (client, request) =
        (client(global).await?, pb::MemberRequest { request_id: request_id(), member, ..Default::default() });
    let it = client.call(async |c| c.members().confirm_loss(request.clone()).await).await?;
    output::done(global.output, &format!("{} is lost, and an empty instance takes its place", it.instance))?;
    report::note("existing members keep the old ID; replace them with `infrakit rollout restart GROUP`");
    if let Some(timeout) = timeout {
        follow(&client, &it, Order::Replace, timeout.into()).await?;
    }
    Ok(0)
}

pub(super) async fn forget_volumes(
    member: String,
    names: Vec<String>,
    yes: bool,
    global: &Global,
) -> Result<u8, Failure> {
    let listed = names.join(", ");
    confirm(yes, &format!("This lets the managers destroy {member} with {listed}"), &member).await?;
    let request = pb::ForgetVolumesRequest { request_id: request_id(), member, names };
    let it = client(global).await?.call(async |c| c.members().forget_volumes(request.clone()).await).await?;
    output::done(global.output, &format!("{}: {} is no longer kept for {listed}", place(&it), it.instance))?;
    Ok(0)
}

fn place(member: &pb::Member) -> String {
    if member.slot.is_empty() { member.group.clone() } else { format!("{}/{}", member.group, member.slot) }
}

/// Follows only the member's slot, so that trouble elsewhere in the group does not hold the command.
async fn follow(
    client: &Client,
    member: &pb::Member,
    order: Order,
    deadline: Deadline,
) -> Result<(), Failure> {
    // The reply to a repeated request has no slot, and no group if the member is already gone.
    if member.group.is_empty() {
        return Ok(());
    }
    if member.slot.is_empty() {
        return until_converged(client, &key(&member.group)?, deadline).await;
    }
    let name = place(member);
    let check = async || match diagnosis::reads::group(client, &member.group).await {
        // The member may run the only manager.
        Err(error) if order == Order::Restart && error.code == api::Code::Unavailable => {
            Ok(ControlFlow::Continue("waiting for a manager to answer".to_owned()))
        }
        group => progress(&group?, member, order),
    };
    deadline.poll(&name, &format!("why {name}"), check).await?;
    report::note(&format!("{name}: done"));
    Ok(())
}

fn progress(
    group: &pb::Group,
    member: &pb::Member,
    order: Order,
) -> Result<ControlFlow<(), String>, Failure> {
    let own = group.slots.iter().find(|it| it.instance == member.instance);
    let mut in_slot = group.slots.iter().filter(|it| it.slot == member.slot);
    let is_done = match (order, own) {
        (Order::Drain, Some(it)) => !it.has_pending_order && it.state == "Drained",
        // A member that was drained before its restart stays drained.
        (Order::Restart, Some(it)) => {
            !it.has_pending_order && matches!(it.state.as_str(), "Ready" | "Drained")
        }
        (Order::Activate, Some(it)) => !it.has_pending_order && it.state == "Ready",
        (Order::Drain | Order::Restart | Order::Activate, None) => {
            return Err(Failure::new(format!("{} is no longer a member of `{}`", member.instance, group.id))
                .remedy(format!("`infrakit why {}` shows what happened", place(member))));
        }
        (Order::Shrink, None) => true,
        // The replacement may get another slot number.
        (_, None) => in_slot.next().map_or(group.ready >= group.desired, |it| it.state == "Ready"),
        (_, Some(_)) => false,
    };
    if is_done {
        return Ok(ControlFlow::Break(()));
    }
    if group.state == "Paused" {
        return Err(Failure::new(format!(
            "group `{}` is paused, so nothing happens to its members",
            group.id
        ))
        .remedy(format!("the request is stored; run `infrakit resume {}` to carry it out", group.id)));
    }
    Ok(ControlFlow::Continue(group.waits.first().map_or(&group.summary, |it| &it.message).clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_restart_of_a_drained_member_ends_without_its_activation() {
        let member = pb::Member { group: "web".into(), slot: "0".into(), instance: "i-1".into() };
        let is_done = |order: Order, has_pending_order: bool| {
            let slot = pb::Slot {
                instance: "i-1".into(),
                state: "Drained".into(),
                has_pending_order,
                ..Default::default()
            };
            let group = pb::Group { slots: vec![slot], ..Default::default() };
            progress(&group, &member, order).is_ok_and(|it| it.is_break())
        };
        assert!(is_done(Order::Restart, false));
        assert!(!is_done(Order::Restart, true) && !is_done(Order::Activate, false));
    }
}
