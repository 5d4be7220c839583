//! `infrakit why`: the causal chain, from the commit to the step that is waited for.

mod chain;
mod changes;
mod find;
mod text;

use api::{Client, Code, proto as pb};
use clap::Args;
use serde_json::{Value, json};
use tokio_stream::StreamExt;

use super::group::about;
use super::{client, objects};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::{self, Failure};
use chain::{Known, Link, chain};
use find::{Found, find};

#[derive(Args)]
pub(crate) struct WhyArgs {
    /// What to explain: a group (web), a slot, which is one member's position in a group (web/3), an
    /// instance ID, or another object (ingress/web)
    #[arg(value_name = "GROUP|GROUP/SLOT|INSTANCE|KIND/NAME")]
    what: String,
}

pub(crate) async fn run(args: WhyArgs, global: &Global) -> Result<u8, Failure> {
    let (client, what) = (client(global).await?, args.what);
    if let Some(group) = described(&client, &what).await? {
        return whole_group(&client, &what, group, global).await;
    }
    if let Some((group, slot)) = what.split_once('/')
        && let Some(group) = described(&client, group).await?
        && group.slots.iter().any(|it| it.slot == slot)
    {
        return member(&client, &what, group, slot, global).await;
    }
    if let Ok(key) = model::objects::key(&what) {
        if key.as_group().is_none() {
            if let Ok(object) = objects::get(&client, &what, false).await {
                return objects::show::explain(&object, &events(&client, "").await?, global);
            }
        } else if let Some(group) = described(&client, &key.name).await? {
            return whole_group(&client, &what, group, global).await;
        }
    }
    let groups = client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups;
    let mut whole = Vec::new();
    for group in &groups {
        // One that was removed meanwhile has no members.
        whole.extend(described(&client, &group.id).await?);
    }
    let events = events(&client, "").await?;
    let found = find(&what, &whole, &events);
    match &found[..] {
        [] => Err(Failure::new(format!(
            "no group, slot or instance named `{what}` was found"
        ))
        .cause("the name matches nothing in the current groups or in the retained events")
        .remedy(
            "run `infrakit group ls` to list groups, or `infrakit group describe GROUP` to list slots and \
             instances",
        )
        .exit(report::NOT_FOUND)),
        [Found::Member { group, slot }] => {
            let (group, slot) = ((*group).clone(), (*slot).to_owned());
            member(&client, &what, group, &slot, global).await
        }
        found => {
            let links: Vec<Link> = found.iter().flat_map(|it| it.links(&what)).collect();
            print(&what, &find::summary(&what, found), found, &links, None, global)
        }
    }
}

async fn whole_group(client: &Client, what: &str, group: pb::Group, global: &Global) -> Result<u8, Failure> {
    let summary = format!("{}: {}", group.id, group.summary);
    let known = known(client, group).await?;
    let log = last_output(client, &known.group, None).await;
    print(what, &summary, &[], &chain(&known, None), log, global)
}

async fn member(
    client: &Client,
    what: &str,
    group: pb::Group,
    slot: &str,
    global: &Global,
) -> Result<u8, Failure> {
    let known = known(client, group).await?;
    let of_slot = known.group.slots.iter().filter(|it| it.slot == slot);
    let states: Vec<&str> = of_slot.map(|it| &*it.state).collect();
    let summary = format!("{}/{slot}: {}", known.group.id, states.join(", replacement "));
    let found = [Found::Member { group: &known.group, slot }];
    let log = last_output(client, &known.group, Some(slot)).await;
    print(what, &summary, &found, &chain(&known, Some(slot)), log, global)
}

/// The end of the log of the first member that has exited, in this slot or in any. None if it cannot be read soon.
async fn last_output(client: &Client, group: &pb::Group, slot: Option<&str>) -> Option<pb::LogsReply> {
    const LINES: usize = 10;
    let has_exited = |it: &&pb::Slot| matches!(it.state.as_str(), "Failed" | "Stopped");
    let member = group.slots.iter().filter(|it| slot.is_none_or(|slot| it.slot == slot)).find(has_exited)?;
    let client = client.clone().with_deadline(std::time::Duration::from_secs(5));
    let mut log = super::instance::end_of_log(&client, &member.instance, LINES).await.ok()?;
    log.text += &log.unfinished;
    Some(log).filter(|it| !it.text.is_empty())
}

/// A group with its slots; none if there is no group of that name.
async fn described(client: &Client, name: &str) -> Result<Option<pb::Group>, Failure> {
    match client.call(async |c| c.groups().describe(about(name)).await).await {
        Ok(group) => Ok(Some(group)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn known(client: &Client, group: pb::Group) -> Result<Known, Failure> {
    let name = &group.id;
    let rollout = client.call(async |c| c.rollouts().status(about(name)).await).await?;
    let (events, changes) = (events(client, name).await?, changed(client, &group).await?);
    Ok(Known { group, rollout, changes, events })
}

/// What the latest revision changed; nothing when the one before is not kept.
async fn changed(client: &Client, group: &pb::Group) -> Result<Vec<String>, Failure> {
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
        Err(error) => Err(Failure::from(error)),
    };
    let (old, new) = (spec(before).await?, spec(group.revision).await?);
    Ok(old.zip(new).map(|(old, new)| changes::changes(&old, &new)).unwrap_or_default())
}

/// The events that are kept, oldest first.
async fn events(client: &Client, group: &str) -> Result<Vec<pb::Event>, Failure> {
    let request = pb::EventsRequest { group: group.to_owned(), follow: false, after: 0 };
    let mut stream = client.call(async |c| c.cluster().events(request.clone()).await).await?;
    let mut events = Vec::new();
    while let Some(event) = stream.next().await {
        events.push(event.map_err(api::Error::from)?);
    }
    Ok(events)
}

fn print(
    what: &str,
    summary: &str,
    found: &[Found<'_>],
    links: &[Link],
    log: Option<pb::LogsReply>,
    global: &Global,
) -> Result<u8, Failure> {
    let value = json!({
        "about": what,
        "summary": summary,
        "log": log.as_ref().map(|it| json!({"instance": it.instance, "text": it.text})),
        "found": found.iter().map(Found::as_json).collect::<Vec<_>>(),
        "links": links.iter().map(as_json).collect::<Vec<_>>(),
    });
    if !output::object(global.output, "Explanation", value)? {
        output::line(summary)?;
        let now = jiff::Timestamp::now().as_millisecond() as u64;
        output::block(&text::lines(links, now, output::width()))?;
        if let Some(log) = log {
            output::line(&format!("Last output of {}:", log.instance))?;
            log.text
                .lines()
                .try_for_each(|line| output::line(&format!("  {}", line.replace('\t', "    "))))?;
        }
    }
    Ok(0)
}

fn as_json(it: &Link) -> Value {
    let some = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    json!({
        "at": it.at.map(rfc3339),
        "type": it.kind.as_str(),
        "reason": it.reason,
        "message": it.message,
        "holds": it.is_now,
        "times": it.times,
        "until": it.until.map(rfc3339),
        "acts": some(&it.acts),
        "next": some(&it.next),
    })
}
