//! `infrakit group`: declare, inspect and change groups.

pub(crate) mod diff;
mod show;
pub(super) mod strays;

use std::time::{Duration, Instant};

use api::{Code, proto as pb};
use clap::Subcommand;
use diagnosis::phrases::{describe_strays, remedy_for_strays};
use show::{inspect, list};

pub(super) use show::{as_spec, brief_json, describe, follow, header, row, wait_json};

use super::changes::{
    CommitArgs, PlanArgs, Wait, about, briefly, group_name, key, scale, wait, wait_until_destroyed,
};
use super::{client, confirm, duration, request_id, watching};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum GroupVerb {
    /// Preview what applying spec files would do (same as `infrakit plan`)
    Plan(PlanArgs),
    /// Create or update objects from spec files (same as `infrakit apply`)
    #[command(visible_alias = "apply")]
    Commit(CommitArgs),
    /// List groups
    #[command(alias = "list")]
    Ls,
    /// Show a group's members and status, and what the group is waiting for
    #[command(visible_alias = "show")]
    #[command(alias = "get")]
    Describe {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// Keep running and print the group again whenever it changes
        #[arg(short, long)]
        watch: bool,
    },
    /// Print a group's stored spec
    Inspect {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
    },
    /// Compare two revisions of a group's spec, or compare the stored spec with a file
    Diff(diff::DiffArgs),
    /// Change the number of members in a group (same as `infrakit scale`)
    #[command(visible_alias = "resize")]
    Scale {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// Desired number of members
        size: u32,
        #[command(flatten)]
        wait: Wait,
    },
    /// Tell the managers whether an unanswered create request produced an instance
    ///
    /// If a request to create an instance gets no reply, and a retry could create a duplicate, the managers
    /// wait for you to decide. `infrakit describe` then shows the slot (the member's position in the group) as
    /// Unknown.
    ///
    /// Check at the infrastructure provider whether the instance exists, then pass --instance or --absent.
    /// The managers trust your answer.
    Resolve {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// The Unknown slot, as `infrakit describe` shows it: a number such as 3, or a logical ID such as db-1
        slot: String,
        /// No instance was created; provision a new one for the slot
        #[arg(long, required_unless_present = "instance", conflicts_with = "instance")]
        absent: bool,
        /// ID of the instance that was created; it becomes the slot's member
        #[arg(long, value_name = "ID")]
        instance: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Turn strays (instances that have a group's tag but are not members) into members
    ///
    /// `infrakit describe` lists strays. The group's size must leave room for each stray as an additional
    /// member. To make room, pause the group and scale it up. Then adopt the strays and resume the group.
    ///
    /// If an adopted instance was not created from the group's current template (the Instance and Flavor
    /// sections of its spec), the managers replace the instance afterwards. To adopt instances from another
    /// cluster, first run `infrakit delete --orphan` in that cluster.
    Adopt {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// IDs of the instances to adopt
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Drain and destroy strays (instances that have a group's tag but are not members)
    ///
    /// `infrakit describe` lists strays. The managers destroy a stray by themselves only if it is their own
    /// duplicate. This command destroys the strays that this cluster created, and those without an owner whose IDs
    /// you pass. Each stray is drained first, which moves its workloads away.
    DestroyStrays {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// IDs of the strays to destroy [default: all strays that this cluster created]
        #[arg(value_name = "ID")]
        ids: Vec<String>,
        /// Confirm that the strays' volumes may be destroyed
        #[arg(long)]
        allow_data_loss: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Pause all actions on a group, including the replacement of failed members
    ///
    /// No instance is created, destroyed, adopted or labelled until the group is resumed, even if the leader
    /// changes. Plugin calls that are already in progress finish. Spec changes that you apply during the
    /// pause are stored, and take effect after `infrakit resume`.
    Pause {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
    },
    /// Resume a paused group
    Resume {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop managing a group and leave its instances running
    ///
    /// The group is deleted from the cluster. Its instances are no longer health-checked, replaced or
    /// updated.
    #[command(visible_alias = "release")]
    Free {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Drain and destroy all members of a group, then delete the group
    Destroy {
        /// Group name
        #[arg(value_parser = group_name)]
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
}

pub(crate) async fn run(verb: GroupVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        GroupVerb::Plan(args) => args.run(global).await,
        GroupVerb::Commit(args) => args.run(global).await,
        GroupVerb::Ls => list(global).await,
        GroupVerb::Describe { name, watch } => describe(&name, watch, global).await,
        GroupVerb::Inspect { name } => inspect(&name, global).await,
        GroupVerb::Diff(args) => diff::run(args, global).await,
        GroupVerb::Scale { name, size, wait } => {
            scale::group(&client(global).await?, &name, size, false, &wait, global).await
        }
        GroupVerb::Pause { name } => pause(&name, global).await,
        GroupVerb::Resume { name, wait } => then_wait(resume(&name, global), &name, &wait, global).await,
        GroupVerb::Resolve { name, slot, absent: _, instance, wait } => {
            then_wait(resolve(&name, slot, instance, global), &name, &wait, global).await
        }
        GroupVerb::Adopt { name, ids, wait } => {
            then_wait(strays::adopt(&name, ids, global), &name, &wait, global).await
        }
        GroupVerb::DestroyStrays { name, ids, allow_data_loss, yes, wait } => {
            then_wait(strays::destroy(&name, ids, yes, allow_data_loss, global), &name, &wait, global).await
        }
        GroupVerb::Free { name, yes } => free(&name, yes, global).await,
        GroupVerb::Destroy { name, yes, wait } => destroy(&name, yes, &wait, global).await,
    }
}

/// Runs a change, and with `--wait` follows the group until it has converged.
async fn then_wait(
    change: impl Future<Output = Result<u8, Failure>>,
    name: &str,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let (timeout, code) = (wait.timeout()?, change.await?);
    if let Some(timeout) = timeout {
        wait::until_converged(&client(global).await?, &key(name)?, timeout).await?;
    }
    Ok(code)
}

async fn resolve(name: &str, slot: String, instance: Option<String>, global: &Global) -> Result<u8, Failure> {
    let resolved = instance.clone().map_or_else(
        || format!("{name}: slot {slot} is marked empty; a new instance will be provisioned"),
        |instance| format!("{name}: slot {slot} is assigned to {instance}"),
    );
    let request = pb::ResolveRequest { request_id: request_id(), group: name.to_owned(), slot, instance };
    client(global).await?.call(async |c| c.groups().resolve(request.clone()).await).await?;
    output::done(global.output, &resolved)?;
    Ok(0)
}

async fn pause(name: &str, global: &Global) -> Result<u8, Failure> {
    let request = about(name);
    client(global).await?.call(async |c| c.groups().pause(request.clone()).await).await?;
    output::done(
        global.output,
        &format!("{name}: paused; all actions are suspended until you run `infrakit resume {name}`"),
    )?;
    Ok(0)
}

async fn resume(name: &str, global: &Global) -> Result<u8, Failure> {
    let request = about(name);
    client(global).await?.call(async |c| c.groups().resume(request.clone()).await).await?;
    output::done(global.output, &format!("{name}: resumed"))?;
    Ok(0)
}

/// How long the calls of a group that is freed are waited for: longer than any of them may take.
const RELEASED_WITHIN: Duration = Duration::from_secs(90);

async fn free(name: &str, yes: bool, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let group = client.call(async |c| c.groups().describe(briefly(name)).await).await?;
    confirm(
        yes,
        &format!(
            "This stops managing `{name}` and leaves its {} running",
            output::counted(group.running, "instance")
        ),
        name,
    )
    .await?;
    let request = about(name);
    client.call(async |c| c.groups().free(request.clone()).await).await?;
    // Calls that are under way are settled first, so that nobody who declares it again makes their instances twice.
    let mut told = false;
    let until = Instant::now() + RELEASED_WITHIN;
    let freed = async {
        loop {
            match client.call(async |c| c.groups().describe(briefly(name)).await).await {
                Err(error) if error.code == Code::NotFound => return Ok(group.running),
                Err(error) => return Err(error.into()),
                Ok(group) if group.lifecycle != "Releasing" => {
                    return Err(Failure::new(format!(
                        "group `{name}` is still managed: its spec was applied again before this command finished"
                    ))
                    .exit(report::FAILED));
                }
                Ok(group) if !told => {
                    report::note(&format!("{name}: {}", group.summary));
                    told = true;
                }
                Ok(group) if Instant::now() > until => {
                    return Err(Failure::new(format!(
                        "timed out waiting for the plugin calls of group `{name}` to finish"
                    ))
                    .cause(group.waits.first().map(|first| first.message.clone()).unwrap_or_default())
                    .remedy(
                        "the group will be freed when the calls finish; to free it immediately and stop \
                         tracking the calls, run the command again",
                    )
                    .exit(report::DEADLINE));
                }
                Ok(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    };
    let left = watching(name, freed).await?;
    output::done(
        global.output,
        &format!("{name}: no longer managed; {} left running", output::counted(left, "instance")),
    )?;
    Ok(0)
}

async fn destroy(name: &str, yes: bool, wait: &Wait, global: &Global) -> Result<u8, Failure> {
    let deadline = duration(&wait.timeout)?;
    let client = client(global).await?;
    let group = client.call(async |c| c.groups().describe(about(name)).await).await?;
    let there = group.slots.iter().filter(|it| !it.instance.is_empty() || it.state == "Creating").count();
    let there = output::counted(there, "instance");
    if let Some(strays) = describe_strays(&group) {
        report::warn(&format!(
            "{name}: {strays} will not be destroyed with the group; {}",
            remedy_for_strays(&group)
        ));
    }
    confirm(yes, &format!("This drains and destroys the {there} of `{name}`"), name).await?;
    let request = about(name);
    client.call(async |c| c.groups().destroy(request.clone()).await).await?;
    let begun = format!("{name}: {there} will be destroyed");
    if !wait.wait {
        output::done(global.output, &begun)?;
        return Ok(0);
    }
    if !matches!(global.output, Format::Json | Format::Yaml) {
        output::line(&begun)?;
    }
    wait_until_destroyed(&client, name, deadline).await?;
    output::done(global.output, &format!("{name}: destroyed"))?;
    Ok(0)
}
