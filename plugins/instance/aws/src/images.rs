//! Finds the newest of a series of AMIs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::Api;
use crate::errors::Failure;
use crate::wire::{items, text};

/// The account of the Debian project.
const DEBIAN_OWNER: &str = "136693071363";

/// A series of AMIs whose names end with their date.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ImageLookup {
    /// The ID of the publisher's account, or `self`. It is required because anyone can publish an image with any name.
    pub(crate) owner: String,
    /// A pattern, such as `debian-13-amd64-*`. The available image whose name sorts last is used.
    pub(crate) name: String,
}

impl ImageLookup {
    /// For a name such as `debian-13`.
    pub(crate) fn debian(name: &str, architecture: &str) -> Option<Self> {
        name.strip_prefix("debian-")?.parse::<u8>().ok()?;
        Some(Self { owner: DEBIAN_OWNER.to_owned(), name: format!("{name}-{architecture}-*") })
    }

    pub(crate) async fn newest(&self, api: &Api) -> Result<Option<Value>, Failure> {
        let input = json!({"Owners": [self.owner], "Filters": [{"Name": "name", "Values": [self.name]}]});
        let response = api.call("ec2:DescribeImages", input).await?;
        let available = items(&response["ImagesSet"]).iter().filter(|it| it["ImageState"] == "available");
        Ok(available.max_by_key(|it| text(&it["Name"])).cloned())
    }
}
