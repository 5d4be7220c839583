//! The verbs of the plugins of 2017 that make whole sets of things from one spec.

use clap::Args;
use model::Opaque;
use serde_json::{Value, json};

use super::input::Input;
use super::target::Target;
use super::verb::{Act, Verb};
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] =
    &[Verb::of::<Commit>("commit"), Verb::of::<Describe>("describe"), Verb::of::<Destroy>("destroy")];

/// The fields of a spec.
const SPEC: [&str; 2] = ["ID", "Properties"];

async fn read(spec: &Input) -> Result<(String, Opaque), Failure> {
    let (file, json) = spec.map(&SPEC).await?;
    let spec: Value = serde_json::from_str(&json).unwrap_or_default();
    let wrong = || Failure::new(format!("{file}: ID must be a non-empty string")).exit(report::INVALID_FILE);
    let id = spec["ID"].as_str().filter(|it| !it.is_empty()).ok_or_else(wrong)?;
    Ok((id.to_owned(), Opaque::from_json(spec["Properties"].to_string())))
}

fn tell(target: &Target, id: &str, details: &str) -> Result<u8, Failure> {
    target.done(details, &[json!({"ID": id, "Details": details})])
}

/// Create the resources in a spec {ID, Properties}
#[derive(Args)]
struct Commit {
    #[command(flatten)]
    spec: Input,
    /// Show the plan without changing anything
    #[arg(short, long)]
    pretend: bool,
}

impl Act for Commit {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, properties) = read(&self.spec).await?;
        tell(target, &id, &target.client.resources().commit(&id, &properties, self.pretend).await?)
    }
}

/// Show the existing resources of a spec {ID, Properties}
#[derive(Args)]
struct Describe {
    #[command(flatten)]
    spec: Input,
}

impl Act for Describe {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, properties) = read(&self.spec).await?;
        tell(target, &id, &target.client.resources().describe(&id, &properties).await?)
    }
}

/// Destroy the resources in a spec {ID, Properties}
#[derive(Args)]
struct Destroy {
    #[command(flatten)]
    spec: Input,
    /// Show the plan without changing anything
    #[arg(short, long)]
    pretend: bool,
}

impl Act for Destroy {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, properties) = read(&self.spec).await?;
        tell(target, &id, &target.client.resources().destroy(&id, &properties, self.pretend).await?)
    }
}
