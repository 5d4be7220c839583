//! Checks the managers, groups, objects and plugins, and suggests remedies.

mod each_manager;
pub mod finding;
mod leftovers;
mod owners;
mod provider_outage;

use std::time::Duration;

use api::proto::Finding;
use api::{Client, proto as pb};

use crate::phrases::{describe_outage, describe_strays, remedy_for_outage, remedy_for_strays, without_slot};
use crate::reads;
use finding::{bad, good, of_check, of_flavors, reported, warning};
use owners::Owners;
use provider_outage::ProviderOutage;

/// The timeout of each call that a check makes.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The findings for a cluster with this status. `with_plugins` adds the checks of each manager's plugins.
pub async fn diagnose(client: &Client, status: &pb::ClusterStatus, with_plugins: bool) -> Vec<Finding> {
    let (client, mut findings) = (&client.clone().with_deadline(CALL_TIMEOUT), Vec::new());
    managers(status, &mut findings);
    let mut provider_outage = None;
    if status.outage.is_none() {
        let objects = reads::objects(client, "").await;
        let owners = Owners::read(client, &status.groups, objects.as_deref().unwrap_or_default()).await;
        provider_outage = ProviderOutage::find(&status.groups, objects.as_deref().unwrap_or_default());
        groups(status, &owners, provider_outage.as_ref(), &mut findings);
        findings.extend(flavors(client).await);
        let stalled = objects.map(|it| stalled_objects(&it, provider_outage.as_ref()));
        findings.extend(of_check("the objects other than groups", stalled));
        findings.extend(leftovers::find(client, status).await);
    }
    let reported_plugin = provider_outage.as_ref().map(|it| it.plugin.as_str());
    each_manager::check(client, status, with_plugins, reported_plugin, &mut findings).await;
    findings
}

fn managers(status: &pb::ClusterStatus, findings: &mut Vec<Finding>) {
    let voters: Vec<_> = status.nodes.iter().filter(|node| node.role != "Learner").collect();
    let reached = voters.iter().filter(|node| node.status == "Reachable").count();
    let borne = reached.saturating_sub(voters.len() / 2 + 1);
    if let Some(outage) = &status.outage {
        findings.push(bad(describe_outage(outage), remedy_for_outage(outage)));
        for node in status.nodes.iter().filter(|node| node.status != "Reachable") {
            let since = node.last_ack_ms.unwrap_or_default() / 1000;
            let what = format!("manager `{}` at {} has not responded for {since} s", node.name, node.address);
            findings.push(bad(what, "restart the manager with its usual command"));
        }
        return;
    }
    findings.push(good(format!(
        "cluster {} is available: lineage {}, term {}, {reached} of {} voters reachable",
        status.cluster.get(..8).unwrap_or(&status.cluster),
        status.lineage,
        status.term,
        voters.len()
    )));
    for node in status.nodes.iter().filter(|node| node.status != "Reachable") {
        findings.push(bad(
            format!("the leader cannot reach manager `{}` at {}", node.name, node.address),
            format!(
                "restart the manager with its usual command; if it is permanently lost, join a new \
                 manager and run `infrakit manager rm {}`",
                node.name
            ),
        ));
    }
    if voters.len() == 1 {
        findings.push(warning(
            "a single-manager cluster cannot tolerate a manager failure",
            "set ControlPlane.Size to 3 in the cluster file; without such a file, add two managers with \
             `infrakit manager start --join`",
        ));
    } else if borne == 0 {
        findings.push(warning(
            "the cluster will lose quorum if one more voter fails",
            "restart the unreachable managers, or join a new manager",
        ));
    }
    if voters.len().is_multiple_of(2) {
        findings.push(warning(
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
        findings.push(warning(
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
                "ClockSkewed" => warning(
                    what,
                    "synchronize the clocks of both machines (NTP); certificates are rejected if the \
                     clocks differ by a day",
                ),
                "Duplicated" => bad(
                    what,
                    "stop the duplicate process; to add it as a separate manager, join it with an empty \
                     --data-dir",
                ),
                _ => warning(what, format!("run `infrakit manager inspect {}` for details", node.name)),
            });
        }
    }
    let mut versions: Vec<&str> = status.nodes.iter().map(|node| node.version.as_str()).collect();
    versions.sort_unstable();
    versions.dedup();
    if versions.len() > 1 {
        findings.push(warning(
            format!("the managers run different versions: {}", versions.join(", ")),
            "upgrade all managers to the newest version; new features are enabled once every manager \
             supports them",
        ));
    }
}

fn groups(
    status: &pb::ClusterStatus,
    owners: &Owners,
    provider_outage: Option<&ProviderOutage>,
    findings: &mut Vec<Finding>,
) {
    // Owned groups are parts of other objects.
    let declared = status.groups.iter().filter(|it| it.flavor_plugin != model::objects::owned::NO_FLAVOR);
    let converged = declared.clone().filter(|group| group.converged).count();
    findings.push(good(format!("{converged} of {} groups have converged", declared.count())));
    findings.extend(provider_outage.map(ProviderOutage::finding));
    for group in
        status.groups.iter().filter(|group| !provider_outage.is_some_and(|it| it.explains_group(group)))
    {
        let owner = owners.of(&group.id);
        let subject = owner.map_or_else(|| format!("group `{}`", group.id), |it| it.subject.clone());
        let about_owner = |message: &str| {
            owner.map(|it| {
                (format!("{subject}: {}", without_slot(message)), format!("run `infrakit why {}`", it.object))
            })
        };
        for condition in group.conditions.iter().filter(|it| it.is_trouble()) {
            if let Some((what, remedy)) = about_owner(&condition.message) {
                findings.push(bad(what, remedy));
                continue;
            }
            let (ready, desired) = (group.ready, group.desired);
            let what = format!("group `{}` ({ready} of {desired} ready): {}", group.id, condition.message);
            let remedy = format!(
                "run `infrakit describe {}` to see its members and what they are waiting for",
                group.id
            );
            findings.push(bad(what, remedy));
        }
        if let Some(strays) = describe_strays(group) {
            let what = format!("{subject} has {strays}: unmanaged instances that have the group's tag");
            findings.push(warning(what, remedy_for_strays(group)));
        }
        if group.state == "Paused" {
            findings.push(warning(
                format!("{subject} is paused, with {} of {} members ready", group.ready, group.desired),
                format!("run `infrakit resume {}` to resume it", group.id),
            ));
            continue;
        }
        let is_told = group.conditions.iter().any(|it| it.r#type == "Stalled");
        if !group.converged && !is_told && group.state != "Observed" {
            let why = group.waits.first().map_or(group.summary.as_str(), |wait| wait.message.as_str());
            if let Some((what, remedy)) = about_owner(why) {
                findings.push(warning(what, remedy));
                continue;
            }
            findings.push(warning(
                format!("group `{}` has {} of {} members ready: {why}", group.id, group.ready, group.desired),
                format!(
                    "the group may still be converging; run `infrakit describe {}` to see what it \
                     is waiting for",
                    group.id
                ),
            ));
        }
    }
}

fn stalled_objects(objects: &[pb::Object], provider_outage: Option<&ProviderOutage>) -> Vec<Finding> {
    let finding = |it: &pb::Object| {
        let is_explained = provider_outage.is_some_and(|outage| outage.explains_object(it));
        let stalled = (it.state == "Stalled" && !is_explained)
            .then(|| (&it.summary, format!("infrakit why {}", it.name)));
        let others = it.conditions.iter().filter(|it| it.is_trouble() && it.r#type != "Stalled");
        let all = stalled.into_iter().chain(others.map(|it| (&it.message, it.next.clone())));
        let troubles =
            all.map(|(what, next)| reported(&format!("{}: {what}", it.name), &format!("run `{next}`")));
        let risks = it.conditions.iter().filter(|it| it.is_warning());
        let warnings = risks
            .map(|risk| warning(format!("{}: {}", it.name, risk.message), format!("run `{}`", risk.next)));
        Vec::from_iter(troubles.chain(warnings))
    };
    objects.iter().flat_map(finding).collect()
}

/// What the flavors report about the systems that they run.
async fn flavors(client: &Client) -> Vec<Finding> {
    let reply = client.call(async |c| c.flavors().diagnose(pb::DiagnoseFlavorsRequest {}).await).await;
    of_check("the systems that run on the groups", reply.map(|it| of_flavors(&it.findings)))
}
