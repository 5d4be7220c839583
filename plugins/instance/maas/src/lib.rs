//! Physical machines of Canonical's MAAS.
//!
//! A second allocation takes a second machine, so the plugin has class C. All machines are allocated under one agent name, by which
//! the plugin tells them from the user's other machines.

mod machines;
mod oauth;
mod properties;
mod references;

use std::time::Duration;

use cloud::settings::{Aliases, option};
use cloud::{Api, Dialect, Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("endpoint", Some("MAAS_API_URL"), "URL of MAAS, such as http://maas.example:5240/MAAS"),
    option("api-key", Some("MAAS_API_KEY"), "API key, as CONSUMER:TOKEN:SECRET"),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[("endpoint", &["INFRAKIT_MAAS_URL"]), ("api-key", &["INFRAKIT_MAAS_API_KEY"])];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "maas",
    summary: "deploys physical machines with MAAS",
    options: OPTIONS,
    schema: cloud::schema::<properties::MachineProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// MAAS has no rate limit, but a list of many machines keeps it busy for seconds. It answers a change of power only after the BMC has.
const PROFILE: Profile = Profile {
    reuses_ids: true,
    finds_by_listing: true,
    step_timeout: Duration::from_secs(300),
    ..Profile::new(PluginClass::C, 2, 1.0, 1)
};

/// Errors are plain text.
const DIALECT: Dialect = Dialect {
    capacity: &[
        "no available machine",
        "no machine available",
        "no machine matching",
        "no machine with system id",
        "no more ips available",
    ],
    conflict: &["already in progress"],
    ..Dialect::new(|reply| {
        let text = reply.text();
        (!text.is_empty() && !text.trim_start().starts_with('<')).then(|| (String::new(), text))
    })
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let endpoint =
        settings.required_endpoint()?.map(|it| format!("{}/api/2.0", it.trim_end_matches("/api/2.0")));
    let api = Api::new(
        settings.client()?,
        endpoint,
        oauth::ApiKey(settings.require("api-key")),
        &DIALECT,
        settings.rate(&PROFILE)?,
    );
    cloud::plugin(setup, &PROFILE, machines::Machines::new(api))
}
