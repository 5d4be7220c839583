//! Finds the instances that this cluster has created, but whose group or resource it does not have.

use std::collections::{BTreeMap, BTreeSet};

use api::proto::Finding;
use api::{Client, proto as pb};
use model::problem::excerpt;
use model::tags;
use serde_json::Value;

use super::finding::warning;

pub(super) async fn find(client: &Client, status: &pb::ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    if status.lineage > 1 {
        findings.extend(newer_than_backup(client, status).await);
    }
    if status.level >= 4 {
        findings.extend(of_destroyed_groups(client, status).await);
    }
    findings
}

async fn newer_than_backup(client: &Client, status: &pb::ClusterStatus) -> Vec<Finding> {
    let unchecked = |why: &str| {
        warning(
            excerpt(&format!("cannot look for instances from before the recovery: {why}")),
            "run `infrakit doctor` again",
        )
    };
    let request = own_instances(status);
    let list = match client.call(async |c| c.members().list(request.clone()).await).await {
        Ok(list) => list,
        Err(error) => return vec![unchecked(&error.what)],
    };
    let known = BTreeSet::from_iter(status.groups.iter().map(|it| it.id.as_str()));
    let mut findings = by_group(
        &list,
        |group, token| !known.contains(group) && is_from_before_recovery(token, status),
        "the recovered cluster does not have",
        "apply the current specs to adopt these instances; if no spec declares their group, check at the provider whether they are still needed",
    );
    findings.extend(list.errors.iter().map(|(plugin, why)| unchecked(&format!("{plugin}: {why}"))));
    findings
}

/// A plugin that cannot list its instances is left to the checks of plugins.
async fn of_destroyed_groups(client: &Client, status: &pb::ClusterStatus) -> Vec<Finding> {
    let request = pb::ListInstancesRequest { of_destroyed_groups: true, ..own_instances(status) };
    let list = match client.call(async |c| c.members().list(request.clone()).await).await {
        Ok(list) => list,
        Err(error) => {
            let what = format!("cannot look for instances of deleted groups: {}", error.what);
            return vec![warning(excerpt(&what), "run `infrakit doctor` again")];
        }
    };
    by_group(
        &list,
        |_, token| !is_from_before_recovery(token, status),
        "was deleted or renamed",
        "check at the provider whether they are still needed; `infrakit instance destroy PLUGIN ID` removes one",
    )
}

fn own_instances(status: &pb::ClusterStatus) -> pb::ListInstancesRequest {
    pb::ListInstancesRequest {
        tags: [(tags::OWNER.to_owned(), status.cluster.clone())].into(),
        ..Default::default()
    }
}

fn is_from_before_recovery(token: &str, status: &pb::ClusterStatus) -> bool {
    tags::lineage_of(token).is_some_and(|it| it < status.lineage)
}

/// One warning for each group and plugin. `is_leftover` gets an instance's group and its idempotency token.
fn by_group(
    list: &pb::InstanceList,
    is_leftover: impl Fn(&str, &str) -> bool,
    fate: &str,
    remedy: &str,
) -> Vec<Finding> {
    let mut leftovers = BTreeMap::<(String, &str), Vec<String>>::new();
    for it in &list.instances {
        let instance: Value = serde_json::from_str(&it.description).unwrap_or_default();
        let tag = |name: &str| instance["Tags"][name].as_str().unwrap_or_default();
        if is_leftover(tag(tags::GROUP), tag(tags::INTENT)) {
            leftovers
                .entry((tag(tags::GROUP).to_owned(), &it.plugin))
                .or_default()
                .extend(instance["ID"].as_str().map(str::to_owned));
        }
    }
    let finding = |((group, plugin), ids): ((String, &str), Vec<String>)| {
        let ids = ids.join(", ");
        warning(
            excerpt(&format!("plugin `{plugin}` lists instances of `{group}`, which {fate}: {ids}")),
            remedy,
        )
    };
    leftovers.into_iter().map(finding).collect()
}
