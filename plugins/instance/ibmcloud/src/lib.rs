//! Virtual server instances of IBM Cloud VPC, in one region.
//!
//! A name is unique in a region, and follows from the token, so the plugin has class B. An instance cannot be created with tags, but
//! its boot volume can, so the tags are stored there.

mod instances;
mod properties;

use cloud::auth::{Login, Session, Ticket, exchange, read_file};
use cloud::settings::{Aliases, option};
use cloud::{Profile, Request, Settings, async_trait};
use spi::{Error, Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("region", Some("IBMCLOUD_REGION"), "region, such as eu-de"),
    option("api-key", Some("IBMCLOUD_API_KEY"), "API key"),
    option(
        "trusted-profile",
        Some("IBMCLOUD_CR_PROFILE"),
        "ID of a trusted profile, which is used with `token-file` instead of an API key"
    ),
    option(
        "token-file",
        Some("IBMCLOUD_CR_TOKEN"),
        "file with the compute resource token of the container that the plugin runs in"
    ),
    option("endpoint", None, "URL of the API [default: https://REGION.iaas.cloud.ibm.com/v1]"),
    option(
        "iam-endpoint",
        Some("IBMCLOUD_IAM_API_ENDPOINT"),
        "URL of the token service [default: https://iam.cloud.ibm.com]"
    ),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[("region", &["IC_REGION"]), ("api-key", &["IC_API_KEY"])];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "ibmcloud",
    summary: "creates virtual server instances in IBM Cloud VPC",
    options: OPTIONS,
    schema: cloud::schema::<properties::InstanceProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// The API has no documented rate limit.
const PROFILE: Profile =
    Profile { attachment_type: Some("volume"), ..Profile::new(PluginClass::B, 10, 5.0, 10) };

struct Iam(Settings);

#[async_trait]
impl Login for Iam {
    async fn login(&self, client: &kit::http::Client) -> Result<Ticket, Error> {
        let grant = |kind: &str| ("grant_type", format!("urn:ibm:params:oauth:grant-type:{kind}"));
        let form = match self.0.get("trusted-profile") {
            None => vec![grant("apikey"), ("apikey", self.0.require("api-key")?)],
            Some(id) => vec![
                grant("cr-token"),
                ("profile_id", id),
                ("cr_token", read_file(&self.0.require("token-file")?)?),
            ],
        };
        let url = self.0.get("iam-endpoint").unwrap_or_else(|| "https://iam.cloud.ibm.com".into());
        Ticket::bearer(
            &exchange(
                client,
                Request::post(format!("{}/identity/token", url.trim_end_matches('/'))).form(&form),
            )
            .await?,
        )
    }
}

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let endpoint = settings.region("region")?.map(|it| format!("https://{it}.iaas.cloud.ibm.com/v1"));
    let api = settings.api(endpoint, Session::new(Iam(settings.clone())), &instances::DIALECT, &PROFILE)?;
    cloud::plugin(setup, &PROFILE, instances::Instances::new(api))
}
