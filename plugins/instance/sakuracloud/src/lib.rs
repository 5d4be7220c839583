//! Servers of Sakura Cloud, in one zone.
//!
//! The API has no idempotency token, and names can repeat, so the plugin has class C. A server is created without a disk, then gets
//! one, and receives its user data when it is started. Its description holds the tags.

mod documents;
mod properties;
mod servers;

use cloud::auth::{Fixed, basic};
use cloud::settings::option;
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("token", Some("SAKURACLOUD_ACCESS_TOKEN"), "access token of an API key"),
    option("secret", Some("SAKURACLOUD_ACCESS_TOKEN_SECRET"), "secret of the API key"),
    option("zone", Some("SAKURACLOUD_ZONE"), "zone, such as is1a"),
    option(
        "endpoint",
        None,
        "URL of the API [default: https://secure.sakura.ad.jp/cloud/zone/ZONE/api/cloud/1.1]"
    ),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "sakuracloud",
    summary: "creates servers in Sakura Cloud",
    options: OPTIONS,
    schema: cloud::schema::<properties::ServerProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// The rate is the one to which Sakura's own tools keep.
const PROFILE: Profile = Profile::new(PluginClass::C, 5, 10.0, 6);

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    let auth =
        Fixed(settings.require("token").and_then(|token| Ok(basic(&token, &settings.require("secret")?))));
    let endpoint = settings
        .region("zone")?
        .map(|it| format!("https://secure.sakura.ad.jp/cloud/zone/{it}/api/cloud/1.1"));
    cloud::plugin(
        setup,
        &PROFILE,
        servers::Servers(settings.api(endpoint, auth, &servers::DIALECT, &PROFILE)?),
    )
}
