//! Compute nodes of RackHD, which has not been maintained since 2018.
//!
//! A node is taken by adding a tag, which is not an atomic claim, so the plugin has class C.

mod claims;
mod nodes;

use cloud::auth::{Login, Session, Ticket, exchange};
use cloud::json::text;
use cloud::settings::option;
use cloud::{Api, Dialect, Profile, Request, Settings, async_trait};
use serde_json::json;
use spi::{Error, Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option(
        "endpoint",
        Some("INFRAKIT_INSTANCE_RACKHD_ENDPOINT"),
        "URL of RackHD, such as http://rackhd.example:9090"
    ),
    option("username", Some("INFRAKIT_INSTANCE_RACKHD_USERNAME"), "user name [default: no login]"),
    option("password", Some("INFRAKIT_INSTANCE_RACKHD_PASSWORD"), "password"),
    option(
        "release-workflow",
        None,
        "workflow that runs on a node when its member is destroyed [default: Graph.PowerOff.Node]"
    ),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "rackhd",
    summary: "runs workflows on compute nodes in RackHD",
    options: OPTIONS,
    schema: cloud::schema::<nodes::NodeProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// RackHD has no rate limit, and a listing takes two requests for each node. With this rate, 500 nodes are listed about once a minute.
const PROFILE: Profile = Profile { reuses_ids: true, ..Profile::new(PluginClass::C, 2, 100.0, 1001) };

const DIALECT: Dialect = Dialect {
    conflict: &["multiple task graphs"],
    ..Dialect::new(|reply| Some((String::new(), reply.body["message"].as_str()?.to_owned())))
};

struct Password {
    endpoint: Result<String, Error>,
    settings: Settings,
}

#[async_trait]
impl Login for Password {
    async fn login(&self, client: &kit::http::Client) -> Result<Ticket, Error> {
        // RackHD can run without authentication, and every request needs some header.
        let Some(user) = self.settings.get("username") else {
            return Ticket::until_rejected("accept", "application/json".into());
        };
        let body = json!({"username": user, "password": self.settings.require("password")?});
        let reply =
            exchange(client, Request::post(format!("{}/login", self.endpoint.clone()?)).json(&body)).await?;
        Ticket::until_rejected("authorization", format!("JWT {}", text(&reply.body["token"])))
    }
}

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    let endpoint = settings.required_endpoint()?;
    let session = Session::new(Password { endpoint: endpoint.clone(), settings: settings.clone() });
    let api = Api::new(
        settings.client()?,
        endpoint.map(|it| it + "/api/2.0"),
        session,
        &DIALECT,
        settings.rate(&PROFILE)?,
    );
    let release = settings.get("release-workflow").unwrap_or_else(|| nodes::POWER_OFF.into());
    cloud::plugin(setup, &PROFILE, nodes::Nodes::new(api, release))
}
