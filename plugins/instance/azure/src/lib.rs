//! Virtual machines of Microsoft Azure, in one resource group.
//!
//! A machine's name is its URL, and follows from the token, so the plugin has class B. One request creates a machine with its network
//! interface and disks, and one request deletes them all.

mod compute;
mod credentials;
mod properties;
mod virtual_machine;

use cloud::auth::Session;
use cloud::settings::{Aliases, option};
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("subscription", Some("AZURE_SUBSCRIPTION_ID"), "subscription ID"),
    option("resource-group", Some("AZURE_RESOURCE_GROUP"), "resource group of the machines"),
    option("endpoint", None, "URL of Azure Resource Manager [default: https://management.azure.com]"),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[("resource-group", &["AZURE_DEFAULTS_GROUP"])];

/// The variables of the lasting credential that the plugin would use, which are no options.
pub fn credential_variables() -> Vec<String> {
    let names = ["AZURE_CLIENT_SECRET", "AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_AUTHORITY_HOST"];
    cloud::settings::variable(names[0]).map(|_| names.map(str::to_owned).into()).unwrap_or_default()
}

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "azure",
    summary: "creates virtual machines in Microsoft Azure",
    options: OPTIONS,
    schema: cloud::schema::<properties::MachineProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

const PROFILE: Profile = Profile {
    has_console: true,
    shares_names: false,
    attachment_type: Some("disk"),
    ..Profile::new(PluginClass::B, 10, 5.0, 22)
};
const PUBLIC_CLOUD: &str = "https://management.azure.com";

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let resource = settings.endpoint(Ok(PUBLIC_CLOUD.into()))?.unwrap_or_default();
    let api = settings.api(
        Ok(PUBLIC_CLOUD.into()),
        Session::new(credentials::Credentials { resource, subscription: settings.get("subscription") }),
        &compute::DIALECT,
        &PROFILE,
    )?;
    cloud::plugin(
        setup,
        &PROFILE,
        compute::Compute::new(api, settings.client()?, settings, kit::tags::namespace(setup)?),
    )
}
