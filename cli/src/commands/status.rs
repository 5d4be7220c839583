//! `infrakit status`: the cluster as a whole.

use api::proto as pb;
use cluster_ops::managers::members::is_owned;
use diagnosis::reads;
use serde_json::json;

use super::group::{brief_json, header, row};
use super::node::{NODES, node_json, node_row};
use super::outage::{outage_json, tell_outage};
use super::{client, objects};
use crate::global::{Format, Global};
use crate::output;
use crate::report::Failure;

pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let mut status = client.status().await?;
    let pb::ObjectList { objects, prunes, .. } = match status.outage {
        None => reads::object_list(&client, "", 0).await?,
        Some(_) => pb::ObjectList::default(),
    };
    let prune_json = |it: &pb::PendingPrune| json!({"applySet": it.apply_set, "names": it.names, "waitingFor": it.waiting_for});
    let value = json!({
        "cluster": status.cluster,
        "lineage": status.lineage,
        "term": status.term,
        "leader": status.leader,
        "appliedIndex": status.applied_index,
        "version": status.version,
        "featureLevel": status.level,
        "outage": status.outage.as_ref().map(outage_json),
        "nodes": status.nodes.iter().map(|node| node_json(node, status.term)).collect::<Vec<_>>(),
        "groups": status.groups.iter().map(brief_json).collect::<Vec<_>>(),
        "objects": objects.iter().map(objects::brief_json).collect::<Vec<_>>(),
        "prunes": prunes.iter().map(prune_json).collect::<Vec<_>>(),
    });
    if output::object(global.output, "ClusterStatus", value)? {
        return Ok(tell_outage(&status));
    }
    // Their objects show them.
    status.groups.retain(|it| !is_owned(it));
    let format = if global.output == Format::Wide { Format::Wide } else { Format::Table };
    let leader = status.nodes.iter().find(|node| node.id == status.leader);
    let voters: Vec<_> = status.nodes.iter().filter(|node| node.role != "Learner").collect();
    let reachable = voters.iter().filter(|node| node.status == "Reachable").count();
    let converged = status.groups.iter().filter(|group| group.converged).count();
    output::line(&format!(
        "cluster {}: leader {} in term {}, {reachable}/{} voters reachable, {converged}/{} groups converged",
        status.cluster.get(..8).unwrap_or(&status.cluster),
        leader.map_or("none", |node| node.name.as_str()),
        status.term,
        voters.len(),
        status.groups.len(),
    ))?;
    output::line("")?;
    output::table(format, &NODES, status.nodes.iter().map(node_row))?;
    if !status.groups.is_empty() {
        output::line("")?;
        output::table(format, header(format), status.groups.iter().map(|group| row(group, format)))?;
    }
    if !objects.is_empty() {
        output::line("")?;
        objects::print_table(&objects, format)?;
    }
    for it in &prunes {
        output::line("")?;
        output::line(&format!("pending deletion of {}: {}", it.names.join(", "), it.waiting_for))?;
    }
    for group in &status.groups {
        for condition in group.conditions.iter().filter(|it| it.is_trouble()) {
            output::line("")?;
            output::line(&format!("condition {} of {}: {}", condition.r#type, group.id, condition.message))?;
        }
    }
    Ok(tell_outage(&status))
}
