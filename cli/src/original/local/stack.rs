//! The verbs of a whole cluster.

use clap::{ArgAction, Args};
use model::Opaque;

use super::controller::objects;
use super::input::{Declared, Input};
use super::target::Target;
use super::verb::{Act, Verb};
use crate::report::Failure;

pub(super) const VERBS: &[Verb] = &[
    Verb::of::<Specs>("specs"),
    Verb::of::<Inspect>("inspect"),
    Verb::of::<Enforce>("enforce"),
    Verb::of::<Terminate>("terminate"),
    Verb::of::<Leader>("leader"),
];

/// Show whether this socket accepts changes (IsLeader), and the leader's address
#[derive(Args)]
struct Leader {}

impl Act for Leader {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let stack = target.client.stack();
        let (leads, at) = (stack.is_leader().await?, stack.leader_location().await?.unwrap_or_default());
        let item = serde_json::json!({"IsLeader": leads, "LeaderLocation": at});
        target.done(&format!("IsLeader: {leads}\nLeaderLocation: {at}"), &[item])
    }
}

/// List the committed specs
#[derive(Args)]
struct Specs {}

impl Act for Specs {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        target.table(objects(target.client.stack().specs().await?))
    }
}

/// List the committed specs; JSON and YAML output includes their current state
#[derive(Args)]
struct Inspect {}

impl Act for Inspect {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        target.table(objects(target.client.stack().inspect().await?))
    }
}

/// Specs that are only looked at unless somebody says otherwise, as in Docker's InfraKit.
#[derive(Args)]
struct Asked {
    #[command(flatten)]
    specs: Input,
    /// Show the plan without changing anything; pass --pretend=false to apply it
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true")]
    #[arg(action = ArgAction::Set, hide_possible_values = true)]
    pretend: bool,
}

/// Commit all specs in a file
#[derive(Args)]
struct Enforce {
    #[command(flatten)]
    asked: Asked,
}

/// Destroy the resources of all specs in a file
#[derive(Args)]
struct Terminate {
    #[command(flatten)]
    asked: Asked,
}

impl Act for Enforce {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        change(self.asked, false, target).await
    }
}

impl Act for Terminate {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        change(self.asked, true, target).await
    }
}

async fn change(asked: Asked, destroy: bool, target: &Target) -> Result<u8, Failure> {
    let declared = asked.specs.specs().await?;
    let items: Vec<_> = declared.iter().map(|it| it.spec.clone()).collect();
    let mut told = Vec::new();
    if asked.pretend {
        // A stack cannot say it; its controller of all groups can.
        let controller = target.client.controller("groups");
        for it in &declared {
            let plan = controller.change(&it.whole(), destroy, true).await?.plan.join("; ");
            told.push(format!("Committing {} would involve: {plan}", it.name));
        }
        told.push("Nothing was changed; pass --pretend=false to apply this plan".to_owned());
        return target.done(&told.join("\n"), &items);
    }
    let specs: Vec<Opaque> = declared.iter().map(Declared::whole).collect();
    if destroy {
        target.client.stack().terminate(&specs).await?;
    } else {
        target.client.stack().enforce(&specs).await?;
    }
    told.extend(declared.iter().map(|it| match destroy {
        true => format!("Destroy {} initiated", it.name),
        false => format!("Committed {}", it.name),
    }));
    target.done(&told.join("\n"), &items)
}
