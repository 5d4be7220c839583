//! Server profiles of HPE OneView.
//!
//! A profile's name is unique, and follows from the token, so the plugin has class B. The profile's description holds the tags.

mod profiles;

use cloud::auth::{Auth, Login, Session, Ticket, exchange};
use cloud::json::{compact, text};
use cloud::settings::{Aliases, option};
use cloud::{Api, Profile, Request, Settings, async_trait};
use kit::http;
use serde_json::json;
use spi::{Error, Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("endpoint", Some("ONEVIEWSDK_IP"), "host name or URL of the appliance"),
    option("username", Some("ONEVIEWSDK_USERNAME"), "user name"),
    option("password", Some("ONEVIEWSDK_PASSWORD"), "password"),
    option(
        "domain",
        Some("ONEVIEWSDK_AUTH_LOGIN_DOMAIN"),
        "login domain (authentication directory) of the user [default: the appliance's default]"
    ),
    option("api-version", Some("ONEVIEWSDK_API_VERSION"), "version of the API [default: 3800]"),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[
    ("endpoint", &["INFRAKIT_ONEVIEW_OVURL"]),
    ("username", &["INFRAKIT_ONEVIEW_OVUSER"]),
    ("password", &["INFRAKIT_ONEVIEW_OVPASS"]),
    ("ca-file", &["ONEVIEWSDK_SSL_CERTIFICATE"]),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "oneview",
    summary: "assigns server profiles to physical machines in HPE OneView",
    options: OPTIONS,
    schema: cloud::schema::<profiles::ProfileProperties>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// OneView has no documented rate limit.
const PROFILE: Profile = Profile { reuses_ids: true, ..Profile::new(PluginClass::B, 5, 5.0, 10) };

struct Password {
    endpoint: Result<String, Error>,
    version: String,
    settings: Settings,
}

#[async_trait]
impl Login for Password {
    async fn login(&self, client: &http::Client) -> Result<Ticket, Error> {
        let request = Request::post(format!("{}/rest/login-sessions", self.endpoint.clone()?))
            .header("x-api-version", &self.version);
        let (user, password) = (self.settings.require("username")?, self.settings.require("password")?);
        let body = json!({"userName": user, "password": password, "authLoginDomain": self.settings.get("domain"), "loginMsgAck": true});
        Ticket::until_rejected(
            "auth",
            text(&exchange(client, request.json(&compact(body))).await?.body["sessionID"]),
        )
    }
}

/// Adds the version of the API to every request.
struct Versioned(Session<Password>, String);

#[async_trait]
impl Auth for Versioned {
    async fn sign(&self, client: &http::Client, request: Request) -> Result<Request, Error> {
        self.0.sign(client, request.header("x-api-version", &self.1)).await
    }

    async fn renew(&self, signed: &Request) -> bool {
        self.0.renew(signed).await
    }
}

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES);
    let (endpoint, version) =
        (settings.required_endpoint()?, settings.get("api-version").unwrap_or_else(|| "3800".into()));
    let session = Session::new(Password {
        endpoint: endpoint.clone(),
        version: version.clone(),
        settings: settings.clone(),
    });
    let api = Api::new(
        settings.client()?,
        endpoint,
        Versioned(session, version),
        &profiles::DIALECT,
        settings.rate(&PROFILE)?,
    );
    cloud::plugin(setup, &PROFILE, profiles::Profiles::new(api))
}
