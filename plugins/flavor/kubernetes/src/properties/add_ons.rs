//! The property `AddOns`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use types::Problem;
use types::problem::excerpt;

use super::problems::{is_name, problem};

const MAX_ADD_ONS: usize = 50;

/// The Kubernetes objects of one add-on. Set either `Manifest`, or `URL` and `SHA256`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct AddOnSource {
    /// A list of objects, or YAML text. Use a list with `secret://NAME`, so that the value cannot break the YAML. In a
    /// cluster's file, it can also be the path of a file or folder.
    #[serde(rename = "Manifest")]
    #[schemars(extend("type" = ["array", "string", "null"]))]
    pub(crate) manifest: Option<Value>,
    /// Where the managers download the manifest, which can have up to 16 MiB.
    #[serde(rename = "URL")]
    pub(crate) url: String,
    /// The SHA-256 of the file at `URL`.
    #[serde(rename = "SHA256")]
    pub(crate) sha256: String,
}

pub(super) fn problems(all: &BTreeMap<String, AddOnSource>) -> Vec<Problem> {
    if all.len() > MAX_ADD_ONS {
        return vec![problem(
            "AddOns",
            format!(
                "there are {} add-ons, including any built-in ones, and the limit is {MAX_ADD_ONS}",
                all.len()
            ),
            "merge some of them",
        )];
    }
    let check = |(name, it): (&String, &AddOnSource)| {
        let scheme = it.url.parse::<http::Uri>().ok().and_then(|it| it.scheme_str().map(str::to_owned));
        let (what, remedy) = if !is_name(name, 63, "-_.") {
            ("this is not a valid name", "use up to 63 letters, digits, `-`, `_` and `.`")
        } else if it.manifest.is_some() != (it.url.is_empty() && it.sha256.is_empty()) {
            ("an add-on needs exactly one source", "set either Manifest, or URL and SHA256")
        } else if it.manifest.is_some() {
            return None;
        } else if !matches!(scheme.as_deref(), Some("http" | "https")) && !it.url.contains("secret://") {
            ("URL is not an http or https URL", "correct it, or use Manifest for a local file")
        } else if it.sha256.len() != 64 || !it.sha256.chars().all(|it| it.is_ascii_hexdigit()) {
            (
                "a URL needs SHA256, with 64 hexadecimal digits",
                "compute the checksum with `curl -fsSL URL | sha256sum`",
            )
        } else {
            return None;
        };
        Some(problem(format!("AddOns.{}", excerpt(name)), what, remedy))
    };
    all.iter().filter_map(check).collect()
}
