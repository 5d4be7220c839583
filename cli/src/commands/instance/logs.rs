//! `infrakit instance logs`: a member's log, through the managers.

use std::time::Duration;

use api::{Code, proto as pb};
use clap::Args;
use diagnosis::reads::{CATCH_UP_INTERVAL, end_of_log, next_log};
use serde_json::json;

use crate::commands::client;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct LogsArgs {
    /// The member, as GROUP/SLOT (such as web/0) or an instance ID
    member: String,
    /// Keep printing new lines; if a member given as GROUP/SLOT is replaced, continue with the log of its
    /// replacement
    #[arg(short, long)]
    follow: bool,
    /// Begin with the last N lines [default: up to 256 KiB]
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<usize>,
}

pub(super) async fn run(args: LogsArgs, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let mut last = end_of_log(&client, &args.member, args.tail.unwrap_or(usize::MAX)).await?;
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
