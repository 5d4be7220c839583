//! Droplets and cloud firewalls of DigitalOcean.
//!
//! The API has no idempotency token, and names can repeat, so the plugin has class C.

mod cluster;
mod droplets;
mod firewall_rules;
mod firewalls;
mod locked_key;
mod properties;

use cloud::auth::Fixed;
use cloud::json::text;
use cloud::settings::{Aliases, option};
use cloud::{Api, Dialect, Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

pub use cluster::ClusterBlueprint;

const OPTIONS: &[KindOption] = cloud::options![
    option("token", Some("DIGITALOCEAN_TOKEN"), "personal access token"),
    option(
        "endpoint",
        Some("DIGITALOCEAN_API_URL"),
        "URL of the API [default: https://api.digitalocean.com]"
    ),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "digitalocean",
    summary: "creates Droplets at DigitalOcean",
    options: OPTIONS,
    schema: cloud::schema::<properties::DropletProperties>("1.0.0").with_types(|| {
        [(firewalls::SUBTYPE, spi::json_schema::<firewall_rules::FirewallProperties>())].into()
    }),
    make: |setup| Box::pin(async move { make(&setup) }),
};

const PROFILE: Profile = Profile {
    attachment_type: Some("volume"),
    serves_compute: true,
    ..Profile::new(PluginClass::C, 10, 5000.0 / 3600.0, 5)
};

/// All of these have the status 422 and the same code.
const DIALECT: Dialect = Dialect {
    quota: &["droplet limit", "size is currently restricted"],
    capacity: &[
        "not available in this region",
        "out of capacity",
        "region is unavailable",
        "region is not available",
        "size is unavailable",
    ],
    conflict: &["pending event"],
    ..Dialect::new(|reply| Some((text(&reply.body["id"]), reply.body["message"].as_str()?.to_owned())))
};

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases =
    &[("token", &["DIGITALOCEAN_ACCESS_TOKEN", "INFRAKIT_DIGITALOCEAN_ACCESS_TOKEN"])];

fn connect(setup: &Setup) -> Result<Api, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let auth = Fixed::bearer(settings.require("token"));
    settings.api(Ok("https://api.digitalocean.com".into()), auth, &DIALECT, &PROFILE)
}

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let (plugin, checks) =
        cloud::plugin_and_preflight(setup, &PROFILE, droplets::Droplets::new(connect(setup)?))?;
    firewalls::add_to(plugin, checks, connect(setup)?, setup)
}
