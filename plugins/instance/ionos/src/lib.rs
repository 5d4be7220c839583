//! Servers of IONOS Cloud, the successor of 1&1's cloud, in one virtual data center.
//!
//! The API has no idempotency token, and names can repeat, so the plugin has class C. Labels cannot be part of a creation, so the tags
//! are stored in the names of the server's boot volume and network interface.

mod properties;
mod servers;

use cloud::auth::{Fixed, basic};
use cloud::settings::option;
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("datacenter", Some("IONOS_DATACENTER_ID"), "ID of the virtual data center"),
    option("token", Some("IONOS_TOKEN"), "authentication token"),
    option("username", Some("IONOS_USERNAME"), "user name, which is used with `password` instead of a token"),
    option("password", Some("IONOS_PASSWORD"), "password"),
    option("endpoint", Some("IONOS_API_URL"), "URL of the API [default: https://api.ionos.com/cloudapi/v6]"),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "ionos",
    summary: "creates servers in IONOS Cloud; its old name `oneandone` also works",
    options: OPTIONS,
    schema: cloud::schema::<properties::ServerProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// The rate limit depends on the contract.
const PROFILE: Profile = Profile::new(PluginClass::C, 30, 5.0, 12);

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    let auth = match settings.get("username").filter(|_| settings.get("token").is_none()) {
        Some(user) => Fixed(settings.require("password").map(|it| basic(&user, &it))),
        None => Fixed::bearer(settings.require("token")),
    };
    let api =
        settings.api(Ok("https://api.ionos.com/cloudapi/v6".into()), auth, &servers::DIALECT, &PROFILE)?;
    cloud::plugin(setup, &PROFILE, servers::Servers::new(api, settings))
}
