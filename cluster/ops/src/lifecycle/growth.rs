//! Follows a new cluster until all its machines are ready, and tests it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};
use diagnosis::reads;
use template::shell_quote;

use super::refusals::Refusals;
use crate::access::ssh::Remote;
use crate::console::{self, Steps};
use crate::exit;
use crate::failure::Failure;
use crate::managers::growth::Growth;
use crate::spec::file::ClusterFile;

/// A larger group shows only its totals and its failures.
const MAX_SHOWN_MEMBERS: u64 = 20;
pub(crate) const TEST_IMAGE: &str = "busybox:1.37";
pub(crate) const STRANDED_REMEDY: &str = "do not repeat this command; repair the service, or scale it down; `infrakit get services` lists all that run short";
const POLL_INTERVAL: Duration = Duration::from_millis(400);

pub(crate) async fn follow(
    client: &Client,
    file: &ClusterFile,
    until: Instant,
    steps: &mut Steps,
) -> Result<(), Failure> {
    let control_plane = &file.control_plane();
    let mut refusals = Refusals::default();
    let mut shown = BTreeMap::new();
    let mut growth = Growth::default();
    while Instant::now() < until {
        match read(client, control_plane).await {
            Ok((now, groups)) => {
                groups.iter().try_for_each(|it| show(it, &mut shown, steps))?;
                for group in &groups {
                    refusals.check_group(file, group).await.map_err(|it| {
                        let remedy = format!(
                            "{}; the cluster runs, so apply a change with `infrakit apply {}`",
                            it.remedy,
                            file.argument()
                        );
                        it.remedy(remedy)
                    })?;
                }
                growth = now;
                // The file of a restore may ask for a rollout that only a user's consent can finish.
                if !growth.is_whole
                    && groups.iter().all(|it| it.converged || is_held_by_volumes(it, control_plane))
                {
                    for group in groups.iter().filter(|it| !it.converged) {
                        growth.is_whole = true;
                        console::warn(&format!(
                            "group `{0}` differs from the file, and keeps members that hold volumes; see `infrakit why {0}`",
                            group.id
                        ));
                    }
                }
                // A restore must end although an add-on is broken. A warning has named that add-on.
                let is_degraded =
                    groups.iter().flat_map(|it| &it.conditions).any(|it| it.r#type == "AddOnsDegraded");
                if !is_degraded {
                    require_add_ons(&mut growth, &groups);
                }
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
        .exit(exit::DEADLINE))
}

/// Waits until every service that ran before the machines changed runs again.
pub(crate) async fn await_services(
    client: &Client,
    file: &ClusterFile,
    until: Instant,
    steps: &mut Steps,
) -> Result<(), Failure> {
    loop {
        let cluster = reads::object(client, &file.apply_set(), false).await?;
        let open = cluster.items.iter().find(|it| it.name == "services");
        // A new leader has no items at first.
        if open.is_none() && !cluster.items.is_empty() {
            return Ok(());
        }
        let why = open.map_or("", |it| it.message.as_str());
        if open.is_some_and(|it| it.state == "Stalled") || Instant::now() > until {
            return Err(Failure::new(format!(
                "the machines of cluster `{}` are back, but not all of its services",
                file.name
            ))
            .cause(why)
            .remedy(STRANDED_REMEDY));
        }
        steps.explains("waiting for the services", why);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_held_by_volumes(group: &pb::Group, control_plane: &str) -> bool {
    group.id != control_plane
        && group.ready >= group.desired
        && group.waits.iter().any(|it| it.reason == "HoldsVolumes")
}

/// Returns what the test workload has reached.
pub(crate) async fn test_network(file: &ClusterFile, manager: &Remote) -> Result<String, Failure> {
    let script = if file.cluster.is_kubernetes() {
        include_str!("test_kubernetes.sh")
    } else {
        include_str!("test_swarm.sh")
    };
    let image = shell_quote(file.cluster.test_image.as_deref().unwrap_or(TEST_IMAGE));
    let result = manager.run(&format!("image={image}\n{script}")).await;
    let output = result.map_err(|it| Failure::new("the test workload failed").cause(it.cause))?;
    Ok(output.lines().last().unwrap_or_default().to_owned())
}

pub(crate) async fn read(
    client: &Client,
    control_plane: &str,
) -> Result<(Growth, Vec<pb::Group>), api::Error> {
    let mut status = client.status().await?;
    let mut groups = Vec::new();
    status.groups.retain(|it| !crate::managers::members::is_owned(it));
    status.groups.retain(|it| it.id == control_plane || it.state != "Paused");
    for group in &status.groups {
        groups.push(reads::group(client, &group.id).await?);
    }
    let managers = groups.iter().find(|it| it.id == control_plane).map_or(0, |it| it.desired);
    Ok((Growth::of(&status, managers as usize), groups))
}

pub(crate) fn require_add_ons(growth: &mut Growth, groups: &[pb::Group]) {
    let mut conditions = groups.iter().flat_map(|it| &it.conditions);
    if growth.is_whole
        && let Some(unready) = conditions.find(|it| it.r#type == "AddOnsReady" && it.status != "True")
    {
        growth.is_whole = false;
        growth.waits = unready.message.clone();
    }
}

fn describe_boot_step(step: &pb::BootStep) -> String {
    let state = if step.failed {
        "failed"
    } else if step.silent {
        "has stopped reporting"
    } else {
        "is running"
    };
    format!("its boot step `{}` {state}", step.name)
}

pub(crate) fn has_failed_boot(slot: &pb::Slot) -> bool {
    slot.boot_step.as_ref().is_some_and(|step| step.failed)
}

/// Prints the steps that have changed.
fn show(group: &pb::Group, shown: &mut BTreeMap<String, String>, steps: &Steps) -> Result<(), Failure> {
    // This is no failure yet, because a webhook may only lack a Node to run on.
    if let Some(degraded) = group.conditions.iter().find(|it| it.r#type == "AddOnsDegraded")
        && shown.insert(degraded.r#type.clone(), degraded.message.clone()).as_ref() != Some(&degraded.message)
    {
        console::warn(&degraded.message);
    }
    for slot in group.slots.iter().filter(|it| !it.instance.is_empty()) {
        let member = format!("{}/{}", group.id, slot.slot);
        let is_replaced = group.slots.iter().any(|it| it.slot == slot.slot && it.incoming && !slot.incoming);
        if has_failed_boot(slot) && slot.template_revision == group.target_revision && !is_replaced {
            return Err(Failure::new(format!("{member} did not boot")).cause(&slot.message).remedy(format!(
                "see `infrakit logs {member}`; apply a corrected file, or run `infrakit instance replace {member}`"
            )));
        }
        let step = match &slot.boot_step {
            _ if slot.state == "Ready" => "ready".to_owned(),
            Some(step) => describe_boot_step(step),
            None if shown.contains_key(&slot.instance) => continue,
            None => format!("created as instance {}", slot.instance),
        };
        if group.desired <= MAX_SHOWN_MEMBERS
            && shown.insert(slot.instance.clone(), step.clone()).as_ref() != Some(&step)
        {
            steps.done(&format!("{member}: {step}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_boot_is_recognized_whatever_the_message_says() {
        let slot = |failed, message: &str| pb::Slot {
            boot_step: Some(pb::BootStep { name: "install".into(), failed, silent: false }),
            message: message.into(),
            ..pb::Slot::default()
        };
        assert!(has_failed_boot(&slot(true, "any words")));
        assert!(!has_failed_boot(&slot(false, "its boot step `install` failed")));
        assert!(!has_failed_boot(&pb::Slot::default()));
    }
}
