//! Declared physical machines, which are powered through their Redfish BMC and boot from the network.
//!
//! A BMC has no dependable place for tags, so the plugin records each machine's tenant in a directory. It gives a token at most one
//! machine, and so has class B.

mod bmc;
mod boot_source;
mod claims;
mod machines;

use std::time::Duration;

use cloud::settings::option;
use cloud::{Profile, Settings};
use images::Images;
use images::netboot::{self, Netboot};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("machines", None, "YAML or JSON file that declares the machines; required"),
    option("dir", None, "directory for the record of which member has which machine; required"),
    option("username", Some("REDFISH_USERNAME"), "user name at the BMCs, unless a machine has its own"),
    option("password", Some("REDFISH_PASSWORD"), "password at the BMCs, unless a machine has its own"),
    option(
        "bmc-timeout",
        None,
        "how long a BMC may take to answer one request, from 5s to 80s [default: 30s]"
    ),
    netboot::LISTEN,
    netboot::URL,
    netboot::ROUTED,
    images::IMAGE_DIR,
    images::IMAGE_RETENTION,
    images::IMAGE_SOURCES,
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "redfish",
    summary: "boots declared physical machines from the network, through their Redfish BMC",
    options: OPTIONS,
    schema: cloud::schema::<machines::MachineProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// Each request of a listing goes to another BMC. With this rate, 500 machines are listed every 11 s.
const PROFILE: Profile = Profile {
    reuses_ids: true,
    // A BMC does not notice that a network boot has failed.
    reports_start: false,
    // One step can try several forms of a request on a slow BMC.
    step_timeout: Duration::from_secs(300),
    ..Profile::new(PluginClass::B, 1, 250.0, 500)
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    let required = |key| settings.require(key).map_err(|it| NotMade::Options(it.message));
    let (bmcs, dir) =
        (bmc::declared(&required("machines")?, &settings)?, std::path::PathBuf::from(required("dir")?));
    let claims = claims::Claims::open(&dir).map_err(|it| NotMade::Failed(it.message))?;
    let images = Images::open(setup, Some(dir.join("images")))?;
    cloud::plugin(
        setup,
        &PROFILE,
        machines::Machines { bmcs, claims, netboot: Netboot::start_for_dhcp(setup, &images)?, images },
    )
}
