//! Devices of a service that has the API of Packet. The hosted service, later Equinix Metal, closed in June 2026.
//!
//! The API has no idempotency token, and host names can repeat, so the plugin has class C.

mod devices;
mod properties;

use cloud::auth::Auth;
use cloud::json::strings;
use cloud::settings::{Aliases, option};
use cloud::{Dialect, Profile, Request, Settings, async_trait};
use images::Images;
use images::netboot::{self, Netboot};
use spi::{Error, Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("endpoint", None, "URL of a service with Packet's API; required"),
    option("project", Some("METAL_PROJECT_ID"), "ID of the project"),
    option("token", Some("METAL_AUTH_TOKEN"), "API token"),
    netboot::LISTEN,
    netboot::URL,
    images::IMAGE_DIR,
    images::IMAGE_RETENTION,
    images::IMAGE_SOURCES,
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[
    ("project", &["INFRAKIT_PACKET_PROJECT"]),
    ("token", &["PACKET_AUTH_TOKEN", "INFRAKIT_PACKET_API_TOKEN"]),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "packet",
    summary: "creates devices at a service with the API of Packet (Equinix Metal), which has closed",
    options: OPTIONS,
    schema: cloud::schema::<properties::DeviceProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// The API had no documented rate limit.
const PROFILE: Profile =
    Profile { reuses_ids: true, serves_compute: true, ..Profile::new(PluginClass::C, 10, 5.0, 6) };

const DIALECT: Dialect = Dialect {
    quota: &["reached the maximum"],
    capacity: &["available servers", "not enough capacity"],
    conflict: &["while it is provisioning"],
    ..Dialect::new(|reply| {
        let all = reply.body["error"]
            .as_str()
            .map_or_else(|| strings(&reply.body["errors"]).join("; "), str::to_owned);
        (!all.is_empty()).then(|| (String::new(), all))
    })
};

const CLOSED: &str = "Packet, later Equinix Metal, closed on 30 June 2026, so the packet plugin has no default endpoint; for your own \
    machines use the plugin maas or redfish, for another host of bare metal (such as Latitude.sh or OVHcloud) use terraform, or name a \
    compatible service with --set endpoint=URL";

struct Token(Result<String, Error>);

#[async_trait]
impl Auth for Token {
    async fn sign(&self, _: &kit::http::Client, request: Request) -> Result<Request, Error> {
        Ok(request.header("x-auth-token", self.0.clone()?))
    }
}

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let endpoint = settings.get("endpoint").ok_or_else(|| NotMade::Options(CLOSED.into()))?;
    let api = settings.api(Ok(endpoint), Token(settings.require("token")), &DIALECT, &PROFILE)?;
    let images = Images::open(setup, None)?;
    cloud::plugin(
        setup,
        &PROFILE,
        devices::Devices { api, settings, netboot: Netboot::start(setup, &images)?, images },
    )
}
