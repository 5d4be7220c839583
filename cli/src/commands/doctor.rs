//! `infrakit doctor`: diagnoses problems and suggests remedies.

mod each_manager;
mod finding;

use std::time::Duration;

use api::proto as pb;
use serde_json::{Value, json};
use spi::Directory;

use super::group::strays;
use super::outage::{NO_LEADER, describe_outage};
use super::{client, means_cluster_plugins, plugins_dir};
use crate::global::Global;
use crate::output;
use crate::report::{FAILED, Failure};
use finding::{Finding, Grade};

pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    let mut findings = Vec::new();
    let is_remote = means_cluster_plugins(global);
    match status(global).await {
        Ok((client, status)) => {
            managers(&status, &mut findings);
            if status.outage.is_none() {
                groups(&status, &mut findings);
                findings.extend(flavors(&client).await);
                findings.extend(stalled_objects(&client).await);
            }
            each_manager::check(&client, &status, is_remote, &mut findings).await;
        }
        Err(failure) => {
            let remedy = if failure.remedy.is_empty() {
                "start a majority of the managers, or pass the addresses of running managers with --host"
                    .to_owned()
            } else {
                failure.remedy
            };
            findings.push(Finding::bad(format!("cannot reach the managers: {}", failure.what), remedy));
        }
    }
    if !is_remote {
        plugins(global, &mut findings).await;
    }
    let worst = findings.iter().any(|it| it.grade == Grade::Bad);
    let json = |it: &Finding| json!({"grade": it.grade.as_str(), "what": it.what, "remedy": it.remedy});
    let items: Vec<Value> = findings.iter().map(json).collect();
    if !output::object(global.output, "Diagnosis", json!({ "items": items }))? {
        for finding in &findings {
            output::line(&format!("{:<5} {}", finding.grade.as_str(), finding.what))?;
            if !finding.remedy.is_empty() {
                output::line(&format!("      {}", finding.remedy))?;
            }
        }
    }
    Ok(if worst { FAILED } else { 0 })
}

async fn status(global: &Global) -> Result<(api::Client, pb::ClusterStatus), Failure> {
    let client = client(global).await?.with_deadline(Duration::from_secs(10));
    let status = client.status().await?;
    Ok((client, status))
}

fn managers(status: &pb::ClusterStatus, findings: &mut Vec<Finding>) {
    let voters: Vec<_> = status.nodes.iter().filter(|node| node.role != "Learner").collect();
    let reached = voters.iter().filter(|node| node.status == "Reachable").count();
    let borne = reached.saturating_sub(voters.len() / 2 + 1);
    if let Some(outage) = &status.outage {
        findings.push(Finding::bad(describe_outage(outage), NO_LEADER));
        for node in status.nodes.iter().filter(|node| node.status != "Reachable") {
            let since = node.last_ack_ms.unwrap_or_default() / 1000;
            let what = format!("manager `{}` at {} has not responded for {since} s", node.name, node.address);
            findings.push(Finding::bad(what, "restart the manager with its usual command"));
        }
        return;
    }
    findings.push(Finding::good(format!(
        "cluster {} is available: lineage {}, term {}, {reached} of {} voters reachable",
        status.cluster.get(..8).unwrap_or(&status.cluster),
        status.lineage,
        status.term,
        voters.len()
    )));
    for node in status.nodes.iter().filter(|node| node.status != "Reachable") {
        findings.push(Finding::bad(
            format!("the leader cannot reach manager `{}` at {}", node.name, node.address),
            format!(
                "restart the manager with its usual command; if it is permanently lost, join a new \
                 manager and run `infrakit node rm {}`",
                node.name
            ),
        ));
    }
    if voters.len() == 1 {
        findings.push(Finding::warning(
            "a single-manager cluster cannot tolerate a manager failure",
            "add two managers with `infrakit manager start --join`",
        ));
    } else if borne == 0 {
        findings.push(Finding::warning(
            "the cluster will lose quorum if one more voter fails",
            "restart the unreachable managers, or join a new manager",
        ));
    }
    if voters.len().is_multiple_of(2) {
        findings.push(Finding::warning(
            format!(
                "the number of voters is even: {} voters tolerate no more failures than {}",
                voters.len(),
                voters.len() - 1
            ),
            "join another manager",
        ));
    }
    differences(status, findings);
}

/// In what the managers differ from each other, and should not for long.
fn differences(status: &pb::ClusterStatus, findings: &mut Vec<Finding>) {
    for node in status.nodes.iter().filter(|node| node.lag.is_some_and(|lag| lag > 1000)) {
        findings.push(Finding::warning(
            format!(
                "manager `{}` is {} log entries behind the leader",
                node.name,
                node.lag.unwrap_or_default()
            ),
            "if the manager does not catch up, check its disk and network",
        ));
    }
    for node in &status.nodes {
        for condition in &node.conditions {
            let what = format!("manager `{}`: {}", node.name, condition.message);
            findings.push(match condition.r#type.as_str() {
                "ClockSkewed" => Finding::warning(
                    what,
                    "synchronize the clocks of both machines (NTP); certificates are rejected if the \
                     clocks differ by a day",
                ),
                "Duplicated" => Finding::bad(
                    what,
                    "stop the duplicate process; to add it as a separate manager, join it with an empty \
                     --data-dir",
                ),
                _ => Finding::warning(what, format!("run `infrakit node inspect {}` for details", node.name)),
            });
        }
    }
    let mut versions: Vec<&str> = status.nodes.iter().map(|node| node.version.as_str()).collect();
    versions.sort_unstable();
    versions.dedup();
    if versions.len() > 1 {
        findings.push(Finding::warning(
            format!("the managers run different versions: {}", versions.join(", ")),
            "upgrade all managers to the newest version; new features are enabled once every manager \
             supports them",
        ));
    }
}

fn groups(status: &pb::ClusterStatus, findings: &mut Vec<Finding>) {
    let converged = status.groups.iter().filter(|group| group.converged).count();
    findings.push(Finding::good(format!("{converged} of {} groups have converged", status.groups.len())));
    for group in &status.groups {
        for condition in group.conditions.iter().filter(|it| it.is_trouble()) {
            let (ready, desired) = (group.ready, group.desired);
            let what = format!("group `{}` ({ready} of {desired} ready): {}", group.id, condition.message);
            let remedy = format!(
                "run `infrakit group describe {}` to see its members and what they are waiting for",
                group.id
            );
            findings.push(Finding::bad(what, remedy));
        }
        if let Some(strays) = strays::summary(group) {
            let what =
                format!("group `{}` has {strays}: unmanaged instances that have the group's tag", group.id);
            findings.push(Finding::warning(what, strays::remedy(group)));
        }
        if group.state == "Paused" {
            findings.push(Finding::warning(
                format!(
                    "group `{}` is paused, with {} of {} members ready",
                    group.id, group.ready, group.desired
                ),
                format!("run `infrakit group resume {}` to resume it", group.id),
            ));
            continue;
        }
        let is_told = group.conditions.iter().any(|it| it.r#type == "Stalled");
        if !group.converged && !is_told {
            let why = group.waits.first().map_or(group.summary.as_str(), |wait| wait.message.as_str());
            findings.push(Finding::warning(
                format!("group `{}` has {} of {} members ready: {why}", group.id, group.ready, group.desired),
                format!(
                    "the group may still be converging; run `infrakit group describe {}` to see what it \
                     is waiting for",
                    group.id
                ),
            ));
        }
    }
}

async fn stalled_objects(client: &api::Client) -> Vec<Finding> {
    let finding = |it: &pb::Object| {
        Finding::reported(&format!("{}: {}", it.name, it.summary), &format!("run `infrakit why {}`", it.name))
    };
    super::objects::list(client, "")
        .await
        .unwrap_or_default()
        .iter()
        .filter(|it| it.state == "Stalled")
        .map(finding)
        .collect()
}

/// What the flavors report about the systems that they run. The managers of earlier releases have no such check.
async fn flavors(client: &api::Client) -> Vec<Finding> {
    let reply = client.call(async |c| c.flavors().diagnose(pb::DiagnoseFlavorsRequest {}).await).await;
    let finding =
        |it: &pb::FlavorFinding| Finding::reported(&format!("group `{}`: {}", it.group, it.what), &it.remedy);
    reply.unwrap_or_default().findings.iter().map(finding).collect()
}

async fn plugins(global: &Global, findings: &mut Vec<Finding>) {
    let directory = match plugins_dir(global) {
        Ok(path) => Directory::new(path),
        Err(failure) => {
            findings.push(Finding::warning(failure.what, failure.remedy));
            return;
        }
    };
    let path = directory.path().display().to_string();
    let found = match directory.list() {
        Ok(found) => found,
        Err(error) => {
            let remedy = "start plugins in that directory, or select another directory with --plugins-dir";
            findings.push(Finding::warning(format!("cannot read {path}: {error}"), remedy));
            return;
        }
    };
    if found.is_empty() {
        let remedy =
            "start plugins with `infrakit plugin start`, or select another directory with --plugins-dir";
        findings.push(Finding::warning(format!("there are no plugins in {path}"), remedy));
    }
    let mut answering = Vec::new();
    for plugin in found {
        match tokio::time::timeout(Duration::from_secs(5), plugin.client().hello()).await {
            Ok(Ok(_)) => answering.push(plugin.name.clone()),
            Ok(Err(error)) => findings.push(Finding::bad(
                format!("plugin `{}` does not answer: {error}", plugin.name),
                "restart the plugin; if it is no longer used, remove its entry from the plugin directory",
            )),
            Err(_) => findings.push(Finding::bad(
                format!("plugin `{}` did not answer within 5 s", plugin.name),
                "check the plugin's log and restart it",
            )),
        }
    }
    if !answering.is_empty() {
        findings.push(Finding::good(format!("plugins running in {path}: {}", answering.join(", "))));
    }
    let diagnosed = manager::plugin_list::diagnose(&directory).await.unwrap_or_default();
    findings.extend(diagnosed.iter().map(|it| Finding::of_plugin(it, "")));
}
