//! `infrakit events`: who did what, and what the managers found.

use std::time::Duration;

use api::{Client, proto as pb};
use clap::Args;
use serde_json::json;
use tokio_stream::StreamExt;

use super::changes::names::joined;
use super::changes::{briefly, group_name, is_object};
use super::{client, duration};
use crate::global::{Format, Global};
use crate::output::{self, rfc3339};
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct EventsArgs {
    /// Show only the events of this group, or of this KIND/NAME
    #[arg(value_parser = group_name)]
    pub(crate) group: Option<String>,
    #[arg(hide = true, value_name = "NAME")]
    name_after_kind: Option<String>,
    /// Keep printing new events
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show only the last N events
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) last: Option<usize>,
    /// Show only events newer than this duration, such as 10m
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
}

pub(crate) async fn run(args: EventsArgs, global: &Global) -> Result<u8, Failure> {
    let since = args.since.as_deref().map(duration).transpose()?;
    let Ok(group) = group_name(&joined(&args.group.unwrap_or_default(), args.name_after_kind.as_deref())?);
    let client = client(global).await?;
    let from = since
        .map(|span| (jiff::Timestamp::now().as_millisecond() as u64).saturating_sub(span.as_millis() as u64));
    let mut shown = Shown::default();
    if args.last.is_some() || from.is_some() {
        let request = pb::EventsRequest { group: group.clone(), follow: false, after: 0 };
        let mut stream = client.call(async |c| c.cluster().events(request.clone()).await).await?;
        let mut kept = Vec::new();
        while let Some(event) = stream.next().await {
            kept.push(event.map_err(api::Error::from)?);
        }
        for event in &kept {
            shown.is_new(event.index);
        }
        kept.retain(|event| from.is_none_or(|from| event.at_ms >= from) && !is_hidden(event, global));
        let surplus = args.last.map_or(0, |last| kept.len().saturating_sub(last));
        kept[surplus..].iter().try_for_each(|event| print_event(event, global))?;
        if !args.follow {
            return Ok(0);
        }
    }
    follow(&client, &group, args.follow, &mut shown, async |event| print_event(&event, global)).await?;
    if shown.entry == 0 && is_object(&group) {
        diagnosis::reads::object(&client, &group, true).await?;
    } else if shown.entry == 0 && !group.is_empty() {
        // One that is gone has events still: perhaps the name is wrong.
        client.call(async |c| c.groups().describe(briefly(&group)).await).await?;
    }
    Ok(0)
}

/// Passes on what has not been shown of the events of a group, or of all: once, or for ever.
pub(crate) async fn follow(
    client: &Client,
    group: &str,
    forever: bool,
    shown: &mut Shown,
    mut each: impl AsyncFnMut(pb::Event) -> Result<(), Failure>,
) -> Result<(), Failure> {
    loop {
        let after = shown.entry.saturating_sub(1);
        let request = pb::EventsRequest { group: group.to_owned(), follow: forever, after };
        let mut stream = client.call(async |c| c.cluster().events(request.clone()).await).await?;
        shown.skips = shown.of_entry;
        loop {
            match stream.next().await {
                // What tells of a gap is of no entry.
                Some(Ok(event)) if event.index == 0 || shown.is_new(event.index) => each(event).await?,
                Some(Ok(_)) => {}
                Some(Err(status)) if forever && api::goes_on_elsewhere(&status) => break,
                None if forever => break,
                Some(Err(status)) => return Err(api::Error::from(status).into()),
                None => return Ok(()),
            }
        }
        // Another manager has the same events: it goes on from there.
        tokio::time::sleep(FOLLOWED_AGAIN).await;
    }
}

/// Pause before events are followed at another manager.
const FOLLOWED_AGAIN: Duration = Duration::from_millis(200);

/// What has been shown of the events. An entry may have several, in the same order at every manager.
#[derive(Default)]
pub(crate) struct Shown {
    /// The last entry, and how many of its events.
    entry: u64,
    of_entry: usize,
    /// How many of them come again.
    skips: usize,
}

impl Shown {
    /// Whether the next event, of this entry, has not been shown.
    fn is_new(&mut self, entry: u64) -> bool {
        if entry == self.entry && self.skips > 0 {
            self.skips -= 1;
            return false;
        }
        if entry != self.entry {
            (self.entry, self.of_entry, self.skips) = (entry, 0, 0);
        }
        self.of_entry += 1;
        true
    }
}

/// The group, or the object and the part that an owned group stands for.
fn subject(event: &pb::Event) -> String {
    match event.group.strip_prefix(&(event.owner.replace('/', ".") + ".")) {
        _ if event.group.is_empty() => "-".to_owned(),
        _ if event.owner.is_empty() => event.group.clone(),
        Some(part) => format!("{}/{part}", event.owner),
        None => event.owner.clone(),
    }
}

/// The default format leaves out the bookkeeping of owned groups.
fn is_hidden(event: &pb::Event, global: &Global) -> bool {
    global.output == Format::Table
        && !event.owner.is_empty()
        && ["GroupCommitted", "GroupValidated", "RolloutSucceeded"].contains(&event.kind.as_str())
}

fn print_event(event: &pb::Event, global: &Global) -> Result<(), Failure> {
    if is_hidden(event, global) {
        return Ok(());
    }
    if !matches!(global.output, Format::Json | Format::Yaml) {
        let group = subject(event);
        let (at, kind) = (rfc3339(event.at_ms), &event.kind);
        output::line(&format!("{at}  {kind:<20} {group:<12} {} ({})", event.message, event.by))?;
        return Ok(());
    }
    let value = json!({
        "index": event.index,
        "at": rfc3339(event.at_ms),
        "group": event.group,
        "owner": Some(&event.owner).filter(|it| !it.is_empty()),
        "by": event.by,
        "type": event.kind,
        "message": event.message,
        "slot": Some(&event.slot).filter(|it| !it.is_empty()),
        "instance": Some(&event.instance).filter(|it| !it.is_empty()),
    });
    output::object(global.output, "Event", value)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_come_again_are_shown_once() {
        let mut shown = Shown::default();
        let first = [3, 5, 5, 7];
        assert!(first.iter().all(|entry| shown.is_new(*entry)));
        // The next manager begins with the last entry, and with one more event of it than was shown.
        shown.skips = shown.of_entry;
        assert_eq!([7, 7, 8].map(|entry| shown.is_new(entry)), [false, true, true]);
    }
}
