//! `info`, which every object has.

use clap::Args;
use serde_json::Value;

use super::target::Target;
use super::verb::{Act, Verb};
use crate::report::Failure;

pub(super) static VERB: Verb = Verb::of::<Info>("info");

/// Show the plugin's description of its API or of its template functions
#[derive(Args)]
struct Info {
    /// The description to show
    #[arg(value_parser = ["api", "template"])]
    what: String,
}

impl Act for Info {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let what = if self.what == "api" { "api" } else { "functions" };
        let text = target.client.info(what).await?;
        let value: Value = serde_json::from_str(&text).map_err(|error| {
            Failure::new(format!(
                "plugin `{}` returned a description of its API that is not valid JSON",
                target.name
            ))
            .cause(error.to_string())
        })?;
        target.value("PluginInfo", &value)
    }
}
