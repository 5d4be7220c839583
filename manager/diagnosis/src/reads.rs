//! Read-only calls that several commands make.

use std::time::Duration;

use api::{Client, proto as pb};
use futures_util::future::join_all;

/// The pause before the rest of a log is requested, in which an unfinished line can be completed.
pub const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// A group with its slots.
pub async fn group(client: &Client, name: &str) -> Result<pb::Group, api::Error> {
    let request = pb::GroupRequest { group: name.to_owned(), ..Default::default() };
    client.call(async |c| c.groups().describe(request.clone()).await).await
}

/// All groups, without their slots.
pub async fn groups(client: &Client) -> Result<Vec<pb::Group>, api::Error> {
    Ok(client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups)
}

pub async fn object(client: &Client, name: &str, brief: bool) -> Result<pb::Object, api::Error> {
    client.call(async |c| c.objects().get(pb::GetObjectRequest { name: name.to_owned(), brief }).await).await
}

/// The objects of one kind, or of all for an empty one.
pub async fn objects(client: &Client, kind: &str) -> Result<Vec<pb::Object>, api::Error> {
    Ok(object_list(client, kind, 0).await?.objects)
}

/// The groups, and the objects of all other kinds.
pub type Everything = (Vec<pb::Group>, Vec<pb::Object>);

pub async fn everything(client: &Client) -> Result<Everything, api::Error> {
    Ok((groups(client).await?, objects(client, "").await?))
}

/// The deletions that the managers have not begun yet.
pub async fn prunes(client: &Client) -> Result<Vec<pb::PendingPrune>, api::Error> {
    Ok(object_list(client, "", 1).await?.prunes)
}

/// The first page of the objects, or all for a `page_size` of 0, with the pending prunes.
pub async fn object_list(client: &Client, kind: &str, page_size: u32) -> Result<pb::ObjectList, api::Error> {
    let request = pb::ListObjectsRequest { kind: kind.to_owned(), page_size, ..Default::default() };
    client.call(async |c| c.objects().list(request.clone()).await).await
}

/// The plugins of each manager, by the manager's name.
pub async fn plugins_of_managers(
    client: &Client,
    nodes: &[pb::Node],
) -> Vec<(String, Result<Vec<pb::Plugin>, api::Error>)> {
    let client = &client.clone().with_deadline(Duration::from_secs(6));
    let ask = async |node: &pb::Node| {
        let request = pb::InspectNodeRequest { manager: node.id.to_string() };
        let reply = client.call(async |c| c.nodes().plugins(request.clone()).await).await;
        (node.name.clone(), reply.map(|it| it.plugins))
    };
    join_all(nodes.iter().map(ask)).await
}

/// The last lines of a member's log.
pub async fn end_of_log(client: &Client, member: &str, lines: usize) -> Result<pb::LogsReply, api::Error> {
    let mut log = next_log(client, member, &pb::LogsReply::default()).await?;
    if log.more {
        tokio::time::sleep(CATCH_UP_INTERVAL).await;
        let rest = next_log(client, member, &log).await?;
        let before = if rest.instance == log.instance { log.text } else { String::new() };
        log = pb::LogsReply { text: before + &rest.text, ..rest };
    }
    let skipped = log.text.lines().count().saturating_sub(lines);
    log.text = log.text.split_inclusive('\n').skip(skipped).collect();
    Ok(log)
}

/// The part of a member's log that follows `last`.
pub async fn next_log(
    client: &Client,
    member: &str,
    last: &pb::LogsReply,
) -> Result<pb::LogsReply, api::Error> {
    let request = pb::LogsRequest { member: member.to_owned(), cursor: last.cursor.clone() };
    client.call(async |c| c.members().logs(request.clone()).await).await
}
