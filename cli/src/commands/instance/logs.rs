//! `infrakit logs`: a member's log, through the managers.

use std::time::Duration;

use api::{Client, Code, proto as pb};
use clap::Args;
use diagnosis::reads::{CATCH_UP_INTERVAL, end_of_log, next_log};
use serde_json::json;

use crate::commands::changes::names::{joined, key};
use crate::commands::changes::summaries;
use crate::commands::client;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct LogsArgs {
    /// The member, as GROUP/SLOT (such as web/0) or an instance ID; a group stands for its first member that is not ready, or else its first member
    member: String,
    #[arg(hide = true, value_name = "NAME")]
    name_after_kind: Option<String>,
    /// Keep printing new lines; if a member given as GROUP/SLOT is replaced, continue with the log of its
    /// replacement
    #[arg(short, long)]
    follow: bool,
    /// Begin with the last N lines [default: up to 256 KiB]
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<usize>,
}

pub(crate) async fn run(mut args: LogsArgs, global: &Global) -> Result<u8, Failure> {
    args.member = joined(&args.member, args.name_after_kind.as_deref())?;
    let (client, lines) = (client(global).await?, args.tail.unwrap_or(usize::MAX));
    let mut last = match end_of_log(&client, &args.member, lines).await {
        Err(error) if error.code == Code::NotFound => {
            args.member = choose_member(&client, &args.member).await?.ok_or(error)?;
            end_of_log(&client, &args.member, lines).await?
        }
        other => other?,
    };
    if !args.follow {
        last.text += &last.unfinished;
        print(&last, global)?;
        return Ok(0);
    }
    print(&last, global)?;
    let mut trouble = String::new();
    loop {
        tokio::time::sleep(if last.more { CATCH_UP_INTERVAL } else { POLL_INTERVAL }).await;
        match next_log(&client, &args.member, &last).await {
            Ok(reply) => {
                if reply.instance != last.instance {
                    report::note(&format!("{} is now instance {}", args.member, reply.instance));
                }
                print(&reply, global)?;
                (last, trouble) = (reply, String::new());
            }
            Err(error) if error.code == Code::NotFound && args.member == last.instance => {
                report::note(&format!("instance {} is gone", last.instance));
                break;
            }
            Err(error) if error.code == Code::NotFound && is_group_gone(&client, &args.member).await => {
                report::note(&format!("the group of {} was deleted", args.member));
                break;
            }
            // The slot may be between two instances, or the cluster between two leaders.
            Err(error)
                if matches!(error.code, Code::NotFound | Code::Unavailable | Code::PluginUnavailable) =>
            {
                if trouble != error.what {
                    report::warn(&format!("{}; retrying", error.what));
                }
                (last.more, trouble) = (false, error.what);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(0)
}

async fn is_group_gone(client: &Client, member: &str) -> bool {
    let Some(group) = member.split_once('/').and_then(|it| key(it.0).ok()) else { return false };
    matches!(summaries::find(client, &group).await, Ok(None))
}

/// `None` if there is no such group.
async fn choose_member(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    let Some(id) = key(name).ok().and_then(|it| it.as_group()) else { return Ok(None) };
    let group = match diagnosis::reads::group(client, id.as_str()).await {
        Err(error) if error.code == Code::NotFound => return Ok(None),
        other => other?,
    };
    let members = diagnosis::order::in_order(&group.slots).into_iter().filter(|it| !it.instance.is_empty());
    let chosen = members
        .min_by_key(|it| (["Gone", "Deleting"].contains(&&*it.state), it.state == "Ready"))
        .ok_or_else(|| {
        Failure::new(format!("group `{id}` has no instance, and therefore no log"))
            .remedy(format!("run `infrakit why {id}`"))
            .exit(report::NOT_FOUND)
    })?;
    report::note(&format!("showing the log of {id}/{} ({}, {})", chosen.slot, chosen.instance, chosen.state));
    Ok(Some(if chosen.incoming { chosen.instance.clone() } else { format!("{id}/{}", chosen.slot) }))
}

fn print(log: &pb::LogsReply, global: &Global) -> Result<(), Failure> {
    if log.text.is_empty()
        || output::object(global.output, "Log", json!({"instance": log.instance, "text": log.text}))?
    {
        return Ok(());
    }
    output::raw(log.text.lines().map(|line| escaped(line) + "\n").collect::<String>().as_bytes())
}

/// A guest must not control the terminal. Tabs are harmless, and stack traces are full of them.
fn escaped(line: &str) -> String {
    line.split('\t').map(kit::escape::line).collect::<Vec<_>>().join("\t")
}
