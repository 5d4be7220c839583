//! The verbs of instance plugins.

use clap::Args;
use spi::{Call, Instances};

use super::input::Input;
use super::members::Columns;
use super::target::Target;
use super::verb::{Act, Verb};
use crate::commands::instance::{self, InstanceVerb, SPEC};
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] = &[
    Verb::of::<Describe>("describe"),
    Verb::of::<Provision>("provision"),
    Verb::of::<Validate>("validate"),
    Verb::of::<Destroy>("destroy"),
];

/// List instances
#[derive(Args)]
struct Describe {
    /// Show only the instances with these IDs
    ids: Vec<String>,
    #[command(flatten)]
    columns: Columns,
}

impl Act for Describe {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let instances = target.client.instances(target.name.subtype());
        let found = instances.describe(&self.columns.tags()?, true).await?;
        self.columns.print(target, found, &self.ids).await
    }
}

/// Create an instance from a spec {Properties, Tags, Init, LogicalID, Attachments}, and print its ID
#[derive(Args)]
struct Provision {
    #[command(flatten)]
    spec: Input,
}

impl Act for Provision {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (file, json) = self.spec.map(&SPEC).await?;
        let spec = spi::instance_spec_from_json(&json)
            .map_err(|error| Failure::new(format!("{file}: {error}")).exit(report::INVALID_FILE))?;
        let instances = target.client.instances(target.name.subtype());
        let id = instances.provision(&spec, &Call::default()).await?;
        target.done(id.as_str(), &[id.as_str().into()])
    }
}

/// Validate instance properties
#[derive(Args)]
struct Validate {
    #[command(flatten)]
    properties: Input,
}

impl Act for Validate {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let properties = self.properties.json().await?;
        target.client.instances(target.name.subtype()).validate(&properties).await?;
        target.done("validate:ok", &[])
    }
}

/// Destroy instances, without confirmation
#[derive(Args)]
struct Destroy {
    /// Instance IDs
    #[arg(required = true)]
    ids: Vec<String>,
}

impl Act for Destroy {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (plugin, ids) = (target.name.to_string(), self.ids);
        let verb = InstanceVerb::Destroy {
            plugin,
            ids,
            keep_size: false,
            shrink: false,
            allow_data_loss: false,
            yes: true,
            wait: Default::default(),
        };
        instance::run(verb, &target.global).await
    }
}
