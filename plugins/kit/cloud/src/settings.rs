//! The options of a plugin, and the options that all of these plugins have.

use std::collections::BTreeMap;

use kit::http::{self, Config, Tls};
use spi::credential::trimmed;
pub use spi::credential::variable;
use spi::{Error, KindOption, NotMade, Setup};

use crate::api::Api;
use crate::auth::{Auth, unavailable};
use crate::errors::Dialect;
use crate::provider::Profile;

/// An option, and the environment variable that sets it.
pub const fn option(key: &'static str, variable: Option<&'static str>, summary: &'static str) -> KindOption {
    KindOption { key, summary, variable }
}

/// The options that follow a plugin's own.
#[doc(hidden)]
pub const COMMON: [KindOption; 6] = [
    option(
        "namespace",
        None,
        "tags, as KEY=VALUE,..., that every new machine gets; machines without them are neither listed nor changed",
    ),
    option(
        "ca-file",
        None,
        "PEM file with the certificate authorities or server certificates to trust [default: the system's]",
    ),
    option("insecure", None, "set to true to skip TLS certificate verification [default: false]"),
    option(
        "listing-lag",
        None,
        "how long a change may take to appear in the provider's machine list [default: depends on the provider]",
    ),
    option(
        "listing-interval",
        None,
        "how often to poll the provider's machine list [default: as often as 20% of its rate limit allows]",
    ),
    option(
        "rate-limit",
        None,
        "requests per second that the account allows [default: depends on the provider]",
    ),
];

/// The options of a kind: these, and the ones that all plugins of this crate have.
#[macro_export]
macro_rules! options {
    ($($own:expr),* $(,)?) => {{
        use $crate::settings::COMMON;
        &[$($own,)* COMMON[0], COMMON[1], COMMON[2], COMMON[3], COMMON[4], COMMON[5]]
    }};
}

/// For each key of an option, its further environment variables. A plugin exports these, because a cluster's managers need their values.
pub type Aliases = &'static [(&'static str, &'static [&'static str])];

/// A file in the user's home directory.
pub fn in_home(path: &str) -> String {
    std::env::home_dir().unwrap_or_default().join(path).display().to_string()
}

/// The options of one plugin.
#[derive(Clone)]
pub struct Settings {
    options: BTreeMap<String, String>,
    known: &'static [KindOption],
}

impl Settings {
    /// `known` are the options of the plugin's kind.
    pub fn new(setup: &Setup, known: &'static [KindOption]) -> Self {
        Self { options: setup.options.clone(), known }
    }

    /// Takes each option that is not set from the first of its further variables.
    #[must_use]
    pub fn with_aliases(mut self, aliases: Aliases) -> Self {
        for (key, variables) in aliases {
            if self.get(key).is_none() {
                self.options
                    .extend(variables.iter().find_map(|it| variable(it)).map(|it| ((*key).to_owned(), it)));
            }
        }
        self
    }

    /// An option without the white space around it, unless it is empty.
    pub fn get(&self, key: &str) -> Option<String> {
        trimmed(key, self.options.get(key)?)
    }

    /// An option without which no request can be made.
    pub fn require(&self, key: &str) -> Result<String, Error> {
        self.get(key).ok_or_else(|| {
            let variable = self.known.iter().find(|it| it.key == key).and_then(|it| it.variable);
            let other = variable.map(|it| format!(" or the variable {it}")).unwrap_or_default();
            unavailable(format!("the option `{key}` is not set; start the plugin with --set {key}=…{other}"))
        })
    }

    /// A required option that becomes part of a host name.
    pub fn region(&self, key: &str) -> Result<Result<String, Error>, NotMade> {
        match self.get(key).filter(|it| !it.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')) {
            Some(other) => Err(NotMade::Options(format!(
                "{key}: `{other}` is not valid; use letters, digits and hyphens"
            ))),
            None => Ok(self.require(key)),
        }
    }

    /// The option `endpoint` without a final slash, or else `default`.
    pub fn endpoint(&self, default: Result<String, Error>) -> Result<Result<String, Error>, NotMade> {
        match self.get("endpoint") {
            None => Ok(default),
            Some(url) => plain_url(&url).map(Ok).map_err(|why| NotMade::Options(format!("endpoint: {why}"))),
        }
    }

    /// The option `endpoint` of a provider that users host themselves. Its scheme defaults to HTTPS.
    pub fn required_endpoint(&self) -> Result<Result<String, Error>, NotMade> {
        let checked =
            |url: String| plain_url(&if url.contains("://") { url } else { format!("https://{url}") });
        match self.require("endpoint").map(checked) {
            Ok(result) => result.map(Ok).map_err(|why| NotMade::Options(format!("endpoint: {why}"))),
            Err(missing) => Ok(Err(missing)),
        }
    }

    /// Moves `USER:PASSWORD@` from the option `endpoint` to the options `username` and `password`, unless those are set.
    #[must_use]
    pub fn with_user_of_endpoint(mut self) -> Self {
        let url = self.get("endpoint").unwrap_or_default();
        let (scheme, rest) = url.split_once("://").unwrap_or(("https", &url));
        if let Some((user, host)) = rest.rsplit_once('@') {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            for (key, value) in [("username", name), ("password", password)] {
                let decoded = percent_encoding::percent_decode_str(value).decode_utf8_lossy().into_owned();
                self.options.insert(key.into(), self.get(key).unwrap_or(decoded));
            }
            self.options.insert("endpoint".into(), format!("{scheme}://{host}"));
        }
        self
    }

    /// An HTTP client with the TLS options.
    pub fn client(&self) -> Result<http::Client, NotMade> {
        self.client_with(Config::for_api)
    }

    /// Like [`client`](Self::client), with another configuration.
    pub fn client_with(&self, config: impl FnOnce(Tls) -> Config) -> Result<http::Client, NotMade> {
        let insecure = kit::switch("insecure", self.get("insecure").as_deref()).map_err(NotMade::Options)?;
        let tls = Tls { ca_file: self.get("ca-file").map(kit::pem::file), insecure, identity: None };
        http::Client::new(&config(tls)).map_err(|it| NotMade::Options(format!("ca-file: {it}")))
    }

    /// The provider's rate limit, in requests per second.
    pub fn rate(&self, profile: &Profile) -> Result<f64, NotMade> {
        let Some(text) = self.get("rate-limit") else { return Ok(profile.rate) };
        let invalid = || {
            NotMade::Options(format!("rate-limit: `{text}` is not valid; write a number from 0.1 to 10000"))
        };
        text.parse().ok().filter(|it| (0.1..=10_000.0).contains(it)).ok_or_else(invalid)
    }

    /// The client of an API at the option `endpoint`, or else at `default`.
    pub fn api(
        &self,
        default: Result<String, Error>,
        auth: impl Auth + 'static,
        dialect: &'static Dialect,
        profile: &Profile,
    ) -> Result<Api, NotMade> {
        Ok(Api::new(self.client()?, self.endpoint(default)?, auth, dialect, self.rate(profile)?))
    }
}

/// An HTTP or HTTPS URL without a final slash. The error does not repeat the URL, which may contain a password.
pub fn plain_url(url: &str) -> Result<String, &'static str> {
    let uri: Option<http::Uri> = url.parse().ok();
    match uri.filter(|it| matches!(it.scheme_str(), Some("http" | "https")) && it.query().is_none()) {
        None => Err("it is not a valid URL; write it like https://api.example.com"),
        Some(uri) if uri.authority().is_some_and(|it| it.as_str().contains('@')) => {
            Err("the URL contains credentials; remove them, and use the options for credentials")
        }
        Some(_) => Ok(url.trim_end_matches('/').to_owned()),
    }
}
