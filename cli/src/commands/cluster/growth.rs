//! Follows a new cluster until all its machines are ready.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};
use diagnosis::reads;

use crate::commands::bootstrap::Growth;
use crate::progress::Steps;
use crate::report::{self, Failure};

/// A larger group shows only its totals and its failures.
const MAX_SHOWN_MEMBERS: u64 = 20;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn follow(
    client: &Client,
    control_plane: &str,
    until: Instant,
    steps: &mut Steps,
) -> Result<(), Failure> {
    let (mut shown, mut growth) = (BTreeMap::new(), Growth::default());
    while Instant::now() < until {
        match read(client, control_plane).await {
            Ok((now, groups)) => {
                groups.iter().try_for_each(|it| show(it, &mut shown, steps))?;
                growth = now;
            }
            Err(error) if error.code == Code::Unavailable => growth.waits = error.what,
            Err(error) => return Err(error.into()),
        }
        if growth.is_whole {
            steps.done(&growth.text);
            return Ok(());
        }
        steps.explains(&growth.text, &growth.waits);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::new(format!("timed out waiting for the machines; {}", growth.text))
        .cause(growth.waits)
        .exit(report::DEADLINE))
}

async fn read(client: &Client, control_plane: &str) -> Result<(Growth, Vec<pb::Group>), api::Error> {
    let (mut status, mut groups) = (client.status().await?, Vec::new());
    status.groups.retain(|it| it.flavor_plugin != model::objects::owned::NO_FLAVOR);
    for group in &status.groups {
        groups.push(reads::group(client, &group.id).await?);
    }
    let managers = groups.iter().find(|it| it.id == control_plane).map_or(0, |it| it.desired);
    Ok((Growth::of(&status, managers as usize), groups))
}

/// Prints the steps that have changed.
fn show(group: &pb::Group, shown: &mut BTreeMap<String, String>, steps: &Steps) -> Result<(), Failure> {
    for slot in group.slots.iter().filter(|it| !it.instance.is_empty()) {
        let member = format!("{}/{}", group.id, slot.slot);
        let boot = slot.message.find("its boot step `").and_then(|at| slot.message[at..].split(';').next());
        let is_replaced = group.slots.iter().any(|it| it.slot == slot.slot && it.incoming && !slot.incoming);
        if boot.is_some_and(|it| it.ends_with("` failed"))
            && slot.template_revision == group.target_revision
            && !is_replaced
        {
            return Err(Failure::new(format!("{member} did not boot")).cause(&slot.message).remedy(format!(
                "see `infrakit instance logs {member}`; apply a corrected file, or run `infrakit instance replace {member}`"
            )));
        }
        let step = match boot {
            _ if slot.state == "Ready" => "ready".to_owned(),
            Some(step) => step.to_owned(),
            None if shown.contains_key(&slot.instance) => continue,
            None => format!("created as {}", slot.instance),
        };
        if group.desired <= MAX_SHOWN_MEMBERS
            && shown.insert(slot.instance.clone(), step.clone()).as_ref() != Some(&step)
        {
            steps.done(&format!("{member}: {step}"));
        }
    }
    Ok(())
}
