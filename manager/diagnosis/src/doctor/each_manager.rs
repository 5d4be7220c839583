//! The checks that ask every manager about its own machine.

use std::collections::BTreeSet;
use std::time::Duration;

use api::proto::Finding;
use api::{Client, proto as pb};
use futures_util::future::join_all;

use super::finding::{bad, good, of_check, of_plugin, warning};
use crate::reads::plugins_of_managers;

/// With less free space, the next snapshot or write-ahead log may not fit.
const MIN_FREE_BYTES: u64 = 128 << 20;

/// The problem of `reported_plugin` with its provider is among the findings already.
pub(super) async fn check(
    client: &Client,
    status: &pb::ClusterStatus,
    with_plugins: bool,
    reported_plugin: Option<&str>,
    findings: &mut Vec<Finding>,
) {
    let reachable: Vec<pb::Node> =
        status.nodes.iter().filter(|it| it.status == "Reachable").cloned().collect();
    machines(client, &reachable, findings).await;
    if !with_plugins {
        return;
    }
    let used = status.groups.iter().flat_map(|it| [&it.instance_plugin, &it.flavor_plugin]);
    let used: BTreeSet<&str> = used
        .filter(|it| *it != model::objects::owned::NO_FLAVOR)
        .filter_map(|it| it.split('/').next())
        .collect();
    for (manager, listed) in plugins_of_managers(client, &reachable).await {
        match listed {
            Ok(listed) => findings.extend(plugins(&manager, &listed, &used)),
            Err(error) => findings.push(warning(
                format!("cannot list the plugins of manager `{manager}`: {}", error.what),
                "run `infrakit doctor` on that manager's machine",
            )),
        }
    }
    findings.extend(
        join_all(reachable.iter().map(|node| providers(client, node, reported_plugin)))
            .await
            .into_iter()
            .flatten(),
    );
}

/// What a manager's plugins report about their credentials and permissions.
async fn providers(client: &Client, node: &pb::Node, reported_plugin: Option<&str>) -> Vec<Finding> {
    let request = pb::InspectNodeRequest { manager: node.id.to_string() };
    let reply = client.call(async |c| c.nodes().diagnose_plugins(request.clone()).await).await;
    let place = format!(" of manager `{}`", node.name);
    let is_new = |it: &&pb::PluginFinding| Some(it.plugin.as_str()) != reported_plugin;
    let findings =
        reply.map(|it| it.findings.iter().filter(is_new).map(|it| of_plugin(it, &place)).collect());
    of_check(&format!("the provider credentials{place}"), findings)
}

/// Any manager can become the leader, so each needs every plugin that a group uses.
fn plugins(manager: &str, listed: &[pb::Plugin], used: &BTreeSet<&str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let (running, dead): (Vec<_>, Vec<_>) = listed.iter().partition(|it| it.error.is_empty());
    findings.extend(dead.iter().map(|it| {
        let what = format!("plugin `{}` of manager `{manager}` does not respond: {}", it.name, it.error);
        bad(what, "restart the plugin, or remove its entry from that manager's plugin directory")
    }));
    for missing in used.iter().filter(|name| listed.iter().all(|it| it.name != **name)) {
        findings.push(bad(
            format!(
                "manager `{manager}` has no plugin `{missing}`, so it cannot manage the groups that use it"
            ),
            "start the plugin on that manager's machine, in the manager's plugin directory",
        ));
    }
    if !running.is_empty() {
        let names: Vec<&str> = running.iter().map(|it| it.name.as_str()).collect();
        findings.push(good(format!("plugins running on manager `{manager}`: {}", names.join(", "))));
    }
    findings
}

async fn machines(client: &Client, nodes: &[pb::Node], findings: &mut Vec<Finding>) {
    let client = &client.clone().with_deadline(Duration::from_secs(3));
    let inspect = async |node: &pb::Node| {
        let request = pb::InspectNodeRequest { manager: node.id.to_string() };
        client.call(async |c| c.nodes().inspect(request.clone()).await).await.unwrap_or_default()
    };
    let details = join_all(nodes.iter().map(inspect)).await;
    if details.iter().any(|it| it.backup_key == "NotExported") {
        findings.push(warning(
            "the backup key exists only on the managers, so the backups cannot be restored if all managers are lost",
            "run `infrakit backup --export-key FILE`, and store the file away from the backups",
        ));
    }
    findings.extend(nodes.iter().zip(&details).flat_map(|(node, it)| machine(&node.name, it)));
}

fn machine(manager: &str, details: &pb::NodeDetails) -> Vec<Finding> {
    let mut findings = Vec::new();
    if details.backup_key == "InBackupDirectory" {
        findings.push(warning(
            format!("manager `{manager}` has its backup key in the same directory as its backups"),
            "move backup.key to a safe place, since existing backups need it; new backups then use the cluster's key",
        ));
    }
    if let Some(free) = details.disk_free_bytes.filter(|it| *it < MIN_FREE_BYTES) {
        findings.push(bad(
            format!("manager `{manager}` has only {} MiB free in {}", free >> 20, details.data_dir),
            "free some space on that disk; a manager stops when it cannot write",
        ));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_reported() {
        let grades = |disk_free_bytes| {
            let details = pb::NodeDetails { disk_free_bytes, ..Default::default() };
            Vec::from_iter(machine("m2", &details).into_iter().map(|it| it.grade))
        };
        assert_eq!(grades(Some(0)), ["FAIL"]);
        assert!(grades(Some(1 << 30)).is_empty() && grades(None).is_empty());
    }
}
