//! Instances of Google Compute Engine, in one zone.
//!
//! An instance's name and the `requestId` of its creation both follow from the token, so the plugin has class A. Labels allow neither
//! dots nor upper case, so the tags are stored as JSON in one metadata item.

mod compute;
mod instance;
mod properties;

use cloud::auth::Session;
use cloud::google::{Credentials, DIALECT};
use cloud::settings::{Aliases, option};
use cloud::{Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

use compute::Compute;

const OPTIONS: &[KindOption] = cloud::options![
    option(
        "project",
        Some("GOOGLE_CLOUD_PROJECT"),
        "project ID [default: that of the credentials, or of the machine that the plugin runs on]"
    ),
    option(
        "zone",
        Some("CLOUDSDK_COMPUTE_ZONE"),
        "zone, such as europe-west1-b [default: that of the machine that the plugin runs on]"
    ),
    option(
        "credentials",
        Some("GOOGLE_APPLICATION_CREDENTIALS"),
        "JSON file with credentials [default: gcloud's file, then the metadata server]"
    ),
    option("endpoint", None, "URL of the API [default: https://compute.googleapis.com/compute/v1]"),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[
    ("project", &["CLOUDSDK_CORE_PROJECT", "INFRAKIT_GOOGLE_PROJECT"]),
    ("zone", &["INFRAKIT_GOOGLE_ZONE"]),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "google",
    summary: "creates virtual machines in Google Compute Engine",
    options: OPTIONS,
    schema: cloud::schema::<properties::InstanceProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

const PROFILE: Profile = Profile {
    has_console: true,
    attachment_type: Some("disk"),
    serves_compute: true,
    ..Profile::new(PluginClass::A, 5, 25.0, 3)
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let credentials = Credentials { file: settings.get("credentials") };
    let endpoint = Ok("https://compute.googleapis.com/compute/v1".into());
    let api = settings.api(endpoint, Session::new(credentials.clone()), &DIALECT, &PROFILE)?;
    cloud::plugin(setup, &PROFILE, Compute::new(api, settings, credentials))
}
