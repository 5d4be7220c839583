//! `infrakit manager ls`, `promote` and the other commands about the cluster's membership.

use std::ops::ControlFlow;

use api::proto as pb;
use clap::Subcommand;
use indicatif::HumanBytes;
use serde_json::{Value, json};

use super::changes::{Deadline, Wait};
use super::outage::{ask, outage_json, tell_outage};
use super::{client, confirm, request_id};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure, NOT_FOUND};

#[derive(Subcommand)]
pub(crate) enum NodeVerb {
    /// List the managers
    #[command(alias = "list")]
    Ls,
    /// Show a manager's role, certificate, disk usage and Raft log position
    #[command(aliases = ["get", "describe", "show"])]
    Inspect {
        /// Manager name or ID
        manager: String,
    },
    /// Promote learners (non-voting managers) to voters once they have caught up with the leader
    Promote {
        /// Manager names or IDs
        #[arg(required = true, value_name = "MANAGER")]
        managers: Vec<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Demote voters to learners, which replicate the log but do not vote
    Demote {
        /// Manager names or IDs
        #[arg(required = true, value_name = "MANAGER")]
        managers: Vec<String>,
        /// Proceed even if the cluster would then tolerate fewer manager failures
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove managers from the cluster permanently
    ///
    /// A removed manager cannot rejoin with its old data directory. If several managers have failed, pass
    /// them all in one command, so that their removal is checked and applied as a single change. If you
    /// remove the leader, the leader transfers leadership first.
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// Manager names or IDs
        #[arg(required = true, value_name = "MANAGER")]
        managers: Vec<String>,
        /// Proceed even if the cluster would then tolerate fewer manager failures
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Transfer leadership to another voter
    #[command(visible_alias = "transfer-leader")]
    TransferLeadership {
        /// Name or ID of the new leader [default: the most up-to-date voter]
        manager: Option<String>,
    },
}

pub(super) fn node_json(node: &pb::Node, term: u64) -> Value {
    json!({
        "id": node.id,
        "name": node.name,
        "address": node.address,
        "role": node.role,
        "status": node.status,
        "lag": node.lag,
        "lastAckMs": node.last_ack_ms,
        "clockAheadMs": node.clock_ahead_ms,
        "conditions": node.conditions.iter().map(output::condition_json).collect::<Vec<_>>(),
        "term": term,
        "version": node.version,
        "instance": node.instance,
        "instancePlugin": node.instance_plugin,
    })
}

pub(super) fn node_row(node: &pb::Node) -> Vec<String> {
    vec![
        node.id.to_string(),
        node.name.clone(),
        node.status.clone(),
        node.role.clone(),
        node.address.clone(),
        node.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
        if node.version.is_empty() { "-".to_owned() } else { node.version.clone() },
    ]
}

pub(super) const NODES: [&str; 7] = ["ID", "NAME", "STATUS", "ROLE", "ADDRESS", "LAG", "VERSION"];

pub(crate) async fn run(verb: NodeVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        NodeVerb::Ls => list(global).await,
        NodeVerb::Inspect { manager } => inspect(&manager, global).await,
        NodeVerb::Promote { managers, wait } => {
            set_member_role(managers, pb::MemberRole::Voter, false, &wait, global).await
        }
        NodeVerb::Demote { managers, force, wait } => {
            set_member_role(managers, pb::MemberRole::Learner, force, &wait, global).await
        }
        NodeVerb::Rm { managers, force, yes, wait } => {
            let names = managers.join(" ");
            confirm(yes, &format!("This removes `{names}` from the cluster permanently"), &names).await?;
            set_member_role(managers, pb::MemberRole::Removed, force, &wait, global).await
        }
        NodeVerb::TransferLeadership { manager } => transfer(manager, global).await,
    }
}

/// Changes the role of managers, and prints the result.
async fn set_member_role(
    managers: Vec<String>,
    role: pb::MemberRole,
    force: bool,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let (timeout, client) = (wait.timeout()?, client(global).await?);
    let request = pb::SetMemberRoleRequest { request_id: request_id(), managers, role: role.into(), force };
    let reply = client.call(async |c| c.nodes().set_role(request.clone()).await).await?;
    let (is, will) = match role {
        pb::MemberRole::Voter => ("is a voter", "will become a voter once it has caught up"),
        pb::MemberRole::Learner => {
            ("is a learner", "will become a learner once another manager is the leader")
        }
        pb::MemberRole::Removed => ("is removed", "will be removed as soon as that is safe for the quorum"),
    };
    let (deadline, mut lines) = (timeout.filter(|_| !reply.done).map(Deadline::from), Vec::new());
    for manager in &request.managers {
        let check = async || {
            let nodes = client.status().await?.nodes;
            let current = match nodes.iter().find(|it| it.name == *manager || it.id.to_string() == *manager) {
                None => pb::MemberRole::Removed,
                Some(it) if it.role == "Learner" => pb::MemberRole::Learner,
                Some(_) => pb::MemberRole::Voter,
            };
            Ok(if current == role { ControlFlow::Break(()) } else { ControlFlow::Continue(will.to_owned()) })
        };
        if let Some(deadline) = deadline {
            deadline.poll(manager, "manager ls", check).await?;
        }
        lines.push(format!("{manager}: {}", if reply.done || wait.wait { is } else { will }));
    }
    output::done(global.output, &lines.join("\n"))?;
    Ok(0)
}

async fn transfer(to: Option<String>, global: &Global) -> Result<u8, Failure> {
    let request = pb::TransferLeadershipRequest { to: to.unwrap_or_default() };
    let client = client(global).await?.one_at_a_time();
    let reply = client.call(async |c| c.nodes().transfer_leadership(request.clone()).await).await?;
    output::done(global.output, &format!("{} is the leader", reply.leader))?;
    Ok(0)
}

async fn inspect(manager: &str, global: &Global) -> Result<u8, Failure> {
    let status = ask(global).await?;
    let found = status.nodes.iter().find(|node| node.name == manager);
    let found = found.or_else(|| status.nodes.iter().find(|node| node.id.to_string() == manager));
    let Some(node) = found else {
        return Err(Failure::new(format!("manager `{manager}` not found"))
            .exit(NOT_FOUND)
            .remedy("run `infrakit manager ls` to list the managers"));
    };
    let request = pb::InspectNodeRequest { manager: node.id.to_string() };
    let details = client(global).await?.call(async |c| c.nodes().inspect(request.clone()).await).await;
    let mut value = node_json(node, status.term);
    if let Ok(details) = &details {
        value["details"] = details_json(details);
    }
    if !output::object(global.output, "Node", value)? {
        output::table(global.output, &NODES, [node_row(node)])?;
        if global.output == Format::Name {
            return Ok(0);
        }
        for condition in &node.conditions {
            output::line(&format!("{}: {}", condition.r#type, condition.message))?;
        }
        if let Ok(details) = &details {
            for (name, value) in details_lines(details) {
                output::line(&format!("{name:<12} {value}"))?;
            }
        }
    }
    if let Err(error) = details {
        report::warn(&format!("cannot get details from manager `{}`: {}", node.name, error.what));
    }
    Ok(0)
}

fn details_json(it: &pb::NodeDetails) -> Value {
    json!({
        "startedAt": output::rfc3339(it.started_ms),
        "certificateEndsAt": it.certificate_ends_ms.map(output::rfc3339),
        "dataDir": it.data_dir,
        "dataBytes": it.data_bytes,
        "diskBytes": it.disk_bytes,
        "diskFreeBytes": it.disk_free_bytes,
        "log": {"first": it.log_first, "last": it.log_last, "applied": it.log_applied, "snapshot": it.log_snapshot},
    })
}

fn details_lines(it: &pb::NodeDetails) -> Vec<(&'static str, String)> {
    let certificate = it.certificate_ends_ms.map(|at| match output::from_now(at) {
        Some(left) => format!("valid until {} (in {left})", output::rfc3339(at)),
        None => format!("expired at {}", output::rfc3339(at)),
    });
    let disk = match (it.disk_free_bytes, it.disk_bytes) {
        (Some(free), Some(all)) => format!("; {} of {} free", HumanBytes(free), HumanBytes(all)),
        _ => String::new(),
    };
    vec![
        ("started", format!("{} ({})", output::rfc3339(it.started_ms), output::ago(it.started_ms))),
        ("certificate", certificate.unwrap_or_else(|| "none".to_owned())),
        ("disk", format!("{} in {}{disk}", HumanBytes(it.data_bytes), it.data_dir)),
        (
            "log",
            format!(
                "entries {} to {}, applied {}, snapshot up to {}",
                it.log_first, it.log_last, it.log_applied, it.log_snapshot
            ),
        ),
    ]
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let status = ask(global).await?;
    let items: Vec<Value> = status.nodes.iter().map(|node| node_json(node, status.term)).collect();
    let list = json!({ "items": items, "outage": status.outage.as_ref().map(outage_json) });
    if !output::object(global.output, "NodeList", list)? {
        output::table(global.output, &NODES, status.nodes.iter().map(node_row))?;
    }
    Ok(tell_outage(&status))
}
