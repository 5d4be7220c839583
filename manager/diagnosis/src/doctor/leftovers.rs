//! Finds the instances of groups and resources that a restored cluster does not know, because they are newer than its backup.

use std::collections::{BTreeMap, BTreeSet};

use api::proto::Finding;
use api::{Client, proto as pb};
use model::problem::excerpt;
use model::tags;
use serde_json::Value;

use super::finding::warning;

pub(super) async fn find(client: &Client, status: &pb::ClusterStatus) -> Vec<Finding> {
    let own = [(tags::OWNER.to_owned(), status.cluster.clone())];
    let request = pb::ListInstancesRequest { tags: own.into(), ..Default::default() };
    if status.lineage <= 1 {
        return Vec::new();
    }
    let unchecked = |why: &str| {
        warning(
            excerpt(&format!("cannot look for instances from before the recovery: {why}")),
            "run `infrakit doctor` again",
        )
    };
    let list = match client.call(async |c| c.members().list(request.clone()).await).await {
        Ok(list) => list,
        Err(error) => return vec![unchecked(&error.what)],
    };
    let known = BTreeSet::from_iter(status.groups.iter().map(|it| it.id.as_str()));
    let mut unknown = BTreeMap::<(String, &str), Vec<String>>::new();
    for it in &list.instances {
        let instance: Value = serde_json::from_str(&it.description).unwrap_or_default();
        let tag = |name: &str| instance["Tags"][name].as_str().unwrap_or_default();
        if !known.contains(tag(tags::GROUP))
            && tags::lineage_of(tag(tags::INTENT)).is_some_and(|it| it < status.lineage)
        {
            unknown
                .entry((tag(tags::GROUP).to_owned(), &it.plugin))
                .or_default()
                .extend(instance["ID"].as_str().map(str::to_owned));
        }
    }
    let finding = |((group, plugin), ids): ((String, &str), Vec<String>)| {
        warning(
            excerpt(&format!(
                "plugin `{plugin}` lists instances of `{group}`, which the recovered cluster does not have: {}",
                ids.join(", ")
            )),
            "apply the current specs, which adopts them; if no spec has them, check at the provider whether they are still needed",
        )
    };
    unknown
        .into_iter()
        .map(finding)
        .chain(list.errors.iter().map(|(plugin, why)| unchecked(&format!("{plugin}: {why}"))))
        .collect()
}
