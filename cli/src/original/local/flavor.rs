//! The verbs of flavor plugins.

use std::path::PathBuf;

use clap::Args;
use model::tags::Tags;
use model::{Allocation, Description, Opaque};
use serde_json::{Value, json};
use spi::{Flavors, Index, InstanceSpec};

use super::input::{self, Input};
use super::members;
use super::target::{Table, Target, viewed};
use super::verb::{Act, Verb};
use crate::files::Variables;
use crate::output;
use crate::report::Failure;

pub(super) const VERBS: &[Verb] =
    &[Verb::of::<Prepare>("prepare"), Verb::of::<Validate>("validate"), Verb::of::<Healthy>("healthy")];

/// The members of a group.
#[derive(Args)]
struct Size {
    /// The size of the group
    #[arg(long, default_value_t = 1, conflicts_with = "logical_ids")]
    size: u32,
    /// The logical IDs of the group
    #[arg(long, value_delimiter = ',')]
    logical_ids: Vec<String>,
}

impl Size {
    fn allocation(&self) -> Allocation {
        match &self.logical_ids[..] {
            [] => Allocation::Size(self.size),
            ids => Allocation::LogicalIds(ids.iter().map(|id| id.as_str().into()).collect()),
        }
    }
}

/// Show the instance spec that the flavor generates from its properties
#[derive(Args)]
struct Prepare {
    #[command(flatten)]
    properties: Input,
    #[command(flatten)]
    size: Size,
    /// The logical ID of the instance
    #[arg(long)]
    logical_id: Option<String>,
    /// The name of the group
    #[arg(long, default_value = "example")]
    index_group: String,
    /// The value of Index.Sequence that is passed to the flavor [default: the size of the group]
    #[arg(long)]
    index_sequence: Option<u32>,
    /// Format the spec with this Go template
    #[arg(long, value_name = "TEMPLATE")]
    view: Option<String>,
}

impl Act for Prepare {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let properties = self.properties.json().await?;
        let allocation = self.size.allocation();
        let spec = InstanceSpec {
            properties: Opaque::null(),
            tags: Tags::new(),
            init: String::new(),
            logical_id: self.logical_id.as_deref().map(Into::into),
            attachments: Vec::new(),
        };
        let sequence = self.index_sequence.unwrap_or(allocation.count() as u32);
        let index = Index { group: self.index_group.as_str().into(), sequence };
        let flavors = target.client.flavors(target.name.subtype());
        let prepared = flavors.prepare(&properties, spec, &allocation, &index).await?;
        let value: Value = serde_json::from_str(&spi::instance_spec_to_json(&prepared)).unwrap_or_default();
        match &self.view {
            Some(view) => output::block(&viewed(view, value).await?).map(|()| 0),
            None => target.value("InstanceSpec", &value),
        }
    }
}

/// Validate the properties of the flavor
#[derive(Args)]
struct Validate {
    #[command(flatten)]
    properties: Input,
    #[command(flatten)]
    size: Size,
}

impl Act for Validate {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let properties = self.properties.json().await?;
        let flavors = target.client.flavors(target.name.subtype());
        flavors.validate(&properties, &self.size.allocation()).await?;
        target.done("validate:ok", &[])
    }
}

/// Run the flavor's health check on instances
#[derive(Args)]
struct Healthy {
    /// Instance IDs
    #[arg(required = true)]
    ids: Vec<String>,
    /// The flavor's properties in JSON or YAML, rendered as a template: a file, a URL, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    properties: Option<PathBuf>,
    #[command(flatten)]
    variables: Variables,
    /// Instance tags to pass to the flavor
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    tags: Vec<String>,
    /// Also pass each ID as the instance's logical ID
    #[arg(short, long)]
    logical_id: bool,
}

impl Act for Healthy {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let properties = match &self.properties {
            Some(file) => input::json(file, &self.variables).await?,
            None => Opaque::null(),
        };
        let tags = members::tags(&self.tags)?;
        let flavors = target.client.flavors(target.name.subtype());
        let header = vec!["ID", "HEALTH", "MESSAGE"];
        let mut table = Table { kind: "HealthList", header, rows: Vec::new(), items: Vec::new() };
        for id in &self.ids {
            let logical_id = self.logical_id.then(|| id.as_str().into());
            let (id, tags) = (id.as_str().into(), tags.clone());
            let instance = Description { id, logical_id, tags, properties: None, state: None };
            let verdict = flavors.healthy(&properties, &instance).await?;
            let (id, health) = (instance.id.to_string(), format!("{:?}", verdict.health));
            table.items.push(json!({"ID": id, "Health": health, "Message": verdict.message}));
            table.rows.push(vec![id, health, verdict.message]);
        }
        target.table(table)
    }
}
