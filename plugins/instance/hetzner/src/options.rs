//! The options of the plugin.

use cloud::settings::option;
use spi::KindOption;

pub(crate) const OPTIONS: &[KindOption] = cloud::options![
    option("token", Some("HCLOUD_TOKEN"), "API token of the project, with permission to read and write"),
    option("endpoint", Some("HCLOUD_ENDPOINT"), "URL of the API [default: https://api.hetzner.cloud/v1]"),
];
