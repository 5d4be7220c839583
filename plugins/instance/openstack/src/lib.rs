//! Servers of OpenStack Nova.
//!
//! Nova has no idempotency token and allows two servers of one name, so the plugin has class C. Tags are server metadata, which is
//! set at creation.

mod config;
mod keystone;
mod lookups;
mod nova;
mod properties;
mod servers;

use cloud::settings::option;
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

pub use config::credential_variables;

const OPTIONS: &[KindOption] = cloud::options![
    option(
        "cloud",
        Some("OS_CLOUD"),
        "name of the cloud in clouds.yaml [default: none; the OS_* variables are used]"
    ),
    option("region", None, "OpenStack region [default: the cloud's region_name]"),
    option("endpoint", None, "URL of the Nova API [default: from the service catalog]"),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "openstack",
    summary: "creates servers in an OpenStack cloud, using the Nova API",
    options: OPTIONS,
    schema: cloud::schema::<properties::ServerProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// Nova has no rate limit of its own, but a gateway in front of it may.
const PROFILE: Profile = Profile {
    has_console: true,
    can_hide_tags: true,
    exists_when_accepted: true,
    ..Profile::new(PluginClass::C, 5, 10.0, 1)
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    // This only checks the TLS options. The client also depends on clouds.yaml, which is read later.
    settings.client()?;
    let rate = settings.rate(&PROFILE)?;
    cloud::plugin(setup, &PROFILE, servers::Servers::new(nova::Nova::new(settings, rate)))
}
