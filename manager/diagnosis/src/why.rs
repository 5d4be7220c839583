//! Explains the state of a group, slot, instance or other object.

mod chain;
pub mod changes;
mod find;
mod object;

use api::{Client, Code, Error, proto as pb};
use futures_util::StreamExt;

use crate::reads;
use chain::{Known, Link, chain};
use find::{Found, find};

/// `what` is a group, `GROUP/SLOT`, an instance ID or `KIND/NAME`, and is tried in that order.
pub async fn explain(client: &Client, what: &str) -> Result<pb::Explanation, Error> {
    if let Some(group) = described(client, what).await? {
        return whole_group(client, group).await;
    }
    if let Some((group, slot)) = what.split_once('/')
        && let Some(group) = described(client, group).await?
        && group.slots.iter().any(|it| it.slot == slot)
    {
        return member(client, group, slot).await;
    }
    if let Ok(key) = model::objects::key(what) {
        if key.as_group().is_none() {
            if let Ok(found) = reads::object(client, what, false).await {
                return Ok(object::explain(found, events(client, "").await?));
            }
        } else if let Some(group) = described(client, &key.name).await? {
            return whole_group(client, group).await;
        }
    }
    instance(client, what).await
}

async fn instance(client: &Client, id: &str) -> Result<pb::Explanation, Error> {
    let mut groups = Vec::new();
    for group in reads::groups(client).await? {
        // A group that was removed meanwhile has no members.
        groups.extend(described(client, &group.id).await?);
    }
    let events = events(client, "").await?;
    match &find(id, &groups, &events)[..] {
        [] => Err(Error::new(
            Code::NotFound,
            format!("no group, slot or instance named `{}` was found", model::problem::excerpt(id)),
        )
        .cause("the name matches nothing in the current groups or in the retained events")
        .remedy(
            "run `infrakit get groups` to list groups, or `infrakit describe GROUP` to list slots and \
             instances",
        )),
        [Found::Member { group, slot }] => member(client, (*group).clone(), slot).await,
        found => {
            let links = found.iter().flat_map(|it| it.links(id)).collect();
            Ok(explanation(find::summary(id, found), found, links))
        }
    }
}

async fn whole_group(client: &Client, group: pb::Group) -> Result<pb::Explanation, Error> {
    let summary = format!("{}: {}", group.id, group.summary);
    let known = known(client, group).await?;
    let log = last_output(client, &known.group, None).await;
    Ok(pb::Explanation { log, ..explanation(summary, &[], chain(&known, None)) })
}

async fn member(client: &Client, group: pb::Group, slot: &str) -> Result<pb::Explanation, Error> {
    let known = known(client, group).await?;
    let of_slot = known.group.slots.iter().filter(|it| it.slot == slot);
    let states: Vec<&str> = of_slot.map(|it| &*it.state).collect();
    let summary = format!("{}/{slot}: {}", known.group.id, states.join(", replacement "));
    let found = [Found::Member { group: &known.group, slot }];
    let log = last_output(client, &known.group, Some(slot)).await;
    Ok(pb::Explanation { log, ..explanation(summary, &found, chain(&known, Some(slot))) })
}

fn explanation(summary: String, found: &[Found<'_>], links: Vec<Link>) -> pb::Explanation {
    pb::Explanation {
        summary,
        matches: found.iter().map(Found::to_message).collect(),
        steps: links.into_iter().map(Link::into_message).collect(),
        ..Default::default()
    }
}

/// The end of the log of the first member that has exited, in this slot or in any. None if it cannot be read soon.
async fn last_output(client: &Client, group: &pb::Group, slot: Option<&str>) -> Option<pb::LogsReply> {
    const LINES: usize = 10;
    let has_exited = |it: &&pb::Slot| matches!(it.state.as_str(), "Failed" | "Stopped");
    let member = group.slots.iter().filter(|it| slot.is_none_or(|slot| it.slot == slot)).find(has_exited)?;
    let client = client.clone().with_deadline(std::time::Duration::from_secs(5));
    let mut log = reads::end_of_log(&client, &member.instance, LINES).await.ok()?;
    log.text += &log.unfinished;
    Some(log).filter(|it| !it.text.is_empty())
}

/// A group with its slots; none if there is no group of that name.
async fn described(client: &Client, name: &str) -> Result<Option<pb::Group>, Error> {
    match reads::group(client, name).await {
        Err(error) if error.code == Code::NotFound => Ok(None),
        other => other.map(Some),
    }
}

async fn known(client: &Client, group: pb::Group) -> Result<Known, Error> {
    let request = pb::GroupRequest { group: group.id.clone(), ..Default::default() };
    let rollout = client.call(async |c| c.rollouts().status(request.clone()).await).await?;
    let (events, changes) = (events(client, &group.id).await?, changed(client, &group).await?);
    Ok(Known { group, rollout, changes, events })
}

/// What the latest revision changed; nothing when the one before is not kept.
async fn changed(client: &Client, group: &pb::Group) -> Result<Vec<String>, Error> {
    let history = async |revision| {
        let request = pb::HistoryRequest { group: group.id.clone(), revision };
        client.call(async |c| c.rollouts().history(request.clone()).await).await
    };
    let kept = history(None).await?.revisions;
    let Some(before) = kept.iter().map(|it| it.revision).filter(|it| *it < group.revision).max() else {
        return Ok(kept.last().map(|it| it.summary.clone()).into_iter().collect());
    };
    let spec = async |revision| match history(Some(revision)).await {
        Ok(reply) => Ok(reply.revisions.into_iter().next().and_then(|it| it.spec).map(api::written_spec)),
        // It was dropped meanwhile.
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    };
    let (old, new) = (spec(before).await?, spec(group.revision).await?);
    Ok(old.zip(new).map(|(old, new)| changes::changes(&old, &new)).unwrap_or_default())
}

/// The events that are kept, oldest first.
async fn events(client: &Client, group: &str) -> Result<Vec<pb::Event>, Error> {
    let request = pb::EventsRequest { group: group.to_owned(), follow: false, after: 0 };
    let mut stream = client.call(async |c| c.cluster().events(request.clone()).await).await?;
    let mut events = Vec::new();
    while let Some(event) = stream.next().await {
        events.push(event.map_err(Error::from)?);
    }
    Ok(events)
}
