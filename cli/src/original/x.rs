//! `infrakit x`: the experimental commands of Docker's InfraKit.

#[cfg(feature = "remoteboot")]
mod remoteboot;

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Client, Code, proto as pb};
use clap::{Args, Subcommand};
use pb::member_request::Order;

use crate::commands::changes::about;
use crate::commands::{client, duration, request_id};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum XVerb {
    /// Continuously replace group members that are older than a maximum age
    ///
    /// Runs until interrupted. Members are replaced one at a time, oldest first, as with `infrakit instance
    /// replace`. Before each replacement, the command waits until all members are ready and up to date, so
    /// that the group's availability limits are respected. Protected members are skipped.
    #[command(visible_alias = "max-age")]
    Maxlife(MaxlifeArgs),
    /// Boot machines over the network with iPXE
    ///
    /// Runs until interrupted, and needs no cluster. It serves a copy of the image as it is at the start. Either
    /// let your DHCP server give the printed URL to iPXE, or pass --enableDHCP to run dnsmasq.
    #[cfg(feature = "remoteboot")]
    Remoteboot(Box<remoteboot::RemotebootArgs>),
}

#[derive(Args)]
pub(crate) struct MaxlifeArgs {
    /// Group name
    group: String,
    /// Maximum age of a member, such as 12h or 720h
    age: String,
}

/// The pause from one listing of the group to the next, by the limit.
fn pause(limit: Duration) -> Duration {
    (limit / 10).clamp(Duration::from_secs(1), Duration::from_secs(60))
}

pub(crate) async fn run(verb: XVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        XVerb::Maxlife(args) => maxlife(args, global).await,
        #[cfg(feature = "remoteboot")]
        XVerb::Remoteboot(args) => remoteboot::run(*args, global).await,
    }
}

async fn maxlife(args: MaxlifeArgs, global: &Global) -> Result<u8, Failure> {
    let limit = duration(&args.age)?;
    if limit.is_zero() {
        return Err(Failure::usage(format!(
            "the maximum age must be greater than zero, but is `{}`",
            args.age
        )));
    }
    let client = client(global).await?;
    // Who is there now is asked for without patience, so that a wrong name is noticed.
    let mut group = describe(&client, &args.group).await?;
    let mut leaving = None;
    let mut refused = BTreeSet::new();
    loop {
        if leaving.as_ref().is_none_or(|it| group.slots.iter().all(|slot| slot.instance != *it)) {
            leaving = None;
            for slot in older(&group, limit) {
                match replace(&client, &slot.instance).await {
                    Ok(()) => {
                        let what = format!("{}/{}: replacing {}", args.group, slot.slot, slot.instance);
                        output::done(global.output, &what)?;
                        leaving = Some(slot.instance.clone());
                        break;
                    }
                    Err(error) if is_passing(&error) => break,
                    Err(error) => {
                        if refused.insert(slot.instance.clone()) {
                            report::warn(&format!("cannot replace {}: {}", slot.instance, error.what));
                        }
                    }
                }
            }
        }
        tokio::time::sleep(pause(limit)).await;
        match describe(&client, &args.group).await {
            Ok(now) => group = now,
            Err(error) if is_passing(&error) => report::warn(&error.what),
            Err(error) => return Err(error.into()),
        }
    }
}

async fn describe(client: &Client, name: &str) -> Result<pb::Group, api::Error> {
    client.call(async |c| c.groups().describe(about(name)).await).await
}

async fn replace(client: &Client, instance: &str) -> Result<(), api::Error> {
    let (request_id, member) = (request_id(), instance.to_owned());
    let request =
        pb::MemberRequest { request_id, member, order: Order::Replace.into(), ..Default::default() };
    client.call(async |c| c.members().order(request.clone()).await).await.map(|_: pb::Member| ())
}

/// Whether the managers may answer otherwise in a while.
fn is_passing(error: &api::Error) -> bool {
    matches!(error.code, Code::Unavailable | Code::Busy)
}

/// The members that are older than the limit, the oldest first; none as long as anything else is under way.
fn older(group: &pb::Group, limit: Duration) -> Vec<&pb::Slot> {
    // By the clock of the managers, as the ages are.
    let Some(now) = group.observed_at_ms.filter(|_| group.converged) else { return Vec::new() };
    let since = |slot: &&pb::Slot| slot.since_ms.unwrap_or(now);
    let is_older = |slot: &&pb::Slot| u128::from(now.saturating_sub(since(slot))) > limit.as_millis();
    let mut found: Vec<&pb::Slot> = group.slots.iter().filter(is_older).collect();
    found.sort_by_key(since);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_goes_first_and_nobody_while_the_group_is_busy() {
        let slot = |instance: &str, since_ms| pb::Slot {
            instance: instance.to_owned(),
            since_ms,
            ..pb::Slot::default()
        };
        let slots =
            vec![slot("a", Some(6_000)), slot("b", Some(1_000)), slot("c", Some(9_500)), slot("d", None)];
        let mut group =
            pb::Group { converged: true, observed_at_ms: Some(10_000), slots, ..pb::Group::default() };
        let names = |group: &pb::Group, seconds| {
            let found = older(group, Duration::from_secs(seconds));
            found.iter().map(|it| it.instance.clone()).collect::<Vec<_>>()
        };
        assert_eq!(names(&group, 3), ["b", "a"]);
        assert_eq!(names(&group, 4), ["b"], "a is exactly as old as it may be");
        assert!(names(&group, 10).is_empty());
        group.converged = false;
        assert!(names(&group, 3).is_empty());
    }
}
