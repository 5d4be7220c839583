//! ECS instances of Alibaba Cloud, in one region.
//!
//! `RunInstances` takes an idempotency token, so the plugin has class A.

mod credentials;
mod ecs;
mod properties;
mod signature;

use cloud::settings::{Aliases, option};
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("region", Some("ALIBABA_CLOUD_REGION_ID"), "region, such as cn-hangzhou"),
    option(
        "profile",
        Some("ALIBABA_CLOUD_PROFILE"),
        "profile in ~/.aliyun/config.json [default: the current one]"
    ),
    option("endpoint", None, "URL of the API [default: https://ecs.REGION.aliyuncs.com]"),
    option("sts-endpoint", None, "URL of the token service [default: https://sts.aliyuncs.com]"),
    option("metadata-endpoint", None, "URL of the metadata service [default: http://100.100.100.200]"),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[("region", &["ALICLOUD_REGION"])];

/// The variables of the lasting credential that the plugin would use, which are no options. A key with a security token expires.
pub fn credential_variables() -> Vec<String> {
    match cloud::settings::variable("ALIBABA_CLOUD_SECURITY_TOKEN") {
        Some(_) => Vec::new(),
        None => ["ALIBABA_CLOUD_ACCESS_KEY_ID", "ALIBABA_CLOUD_ACCESS_KEY_SECRET"].map(str::to_owned).into(),
    }
}

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "aliyun",
    summary: "creates ECS instances in Alibaba Cloud",
    options: OPTIONS,
    schema: cloud::schema::<properties::InstanceProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// The rate limits depend on the account.
const PROFILE: Profile = Profile { has_console: true, ..Profile::new(PluginClass::A, 10, 5.0, 5) };

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let endpoint = settings.region("region")?.map(|it| format!("https://ecs.{it}.aliyuncs.com"));
    let api = settings.api(
        endpoint,
        signature::Signer(credentials::Credentials::new(settings.clone())),
        &ecs::DIALECT,
        &PROFILE,
    )?;
    cloud::plugin(setup, &PROFILE, ecs::Ecs { api, settings, namespace: kit::tags::namespace(setup)? })
}
