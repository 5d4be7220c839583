//! Finds the region and the credentials as the AWS CLI does, and renews the credentials.

mod expiry;
mod profiles;
mod program;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::web_identity_token::WebIdentityTokenCredentialsProvider;
use aws_config::{BehaviorVersion, Region};
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use kit::http;
use spi::Error;
use spi::credential::variable;
use tokio::time::Instant;

use crate::expiry::RENEWAL_MARGIN;
pub use crate::expiry::epoch_seconds;
use crate::profiles::{Profiles, causes};

/// The remedy for credentials that have expired or are rejected.
pub const RENEW: &str = "check the plugin's credentials and the clock of its machine, and renew an expired session with `aws login` or `aws sso login`";

/// Credentials are renewed at least this often, because their files may change.
const MAX_AGE: Duration = Duration::from_secs(900);
/// The shortest time between two searches, which may run a program or call a service.
const MIN_AGE: Duration = Duration::from_secs(3);

/// What signs a request.
#[derive(Clone)]
pub struct Session {
    pub region: String,
    pub credentials: Credentials,
    /// From `AWS_ENDPOINT_URL` or the profile.
    pub endpoint: Option<String>,
    /// Where the credentials are from, for messages.
    pub source: String,
}

/// Nothing is searched before the first call, so a plugin that is not used contacts no metadata service.
pub struct Sessions {
    region: Option<String>,
    profile: Option<String>,
    http: http::Client,
    given: Option<Session>,
    latest: tokio::sync::Mutex<Option<Found>>,
}

struct Found {
    at: Instant,
    renew_at: Instant,
    session: Result<Session, Error>,
}

impl Sessions {
    pub fn new(region: Option<String>, profile: Option<String>, http: http::Client) -> Self {
        Self { region, profile, http, given: None, latest: Default::default() }
    }

    /// With these keys only, whatever the environment has.
    pub fn with_keys(region: &str, id: &str, secret: &str, http: http::Client) -> Self {
        let credentials = Credentials::new(id, secret, None, None, "given");
        let source = "an access key".to_owned();
        let given = Some(Session { region: region.to_owned(), credentials, endpoint: None, source });
        Self { given, ..Self::new(None, None, http) }
    }

    pub async fn current(&self) -> Result<Session, Error> {
        if let Some(session) = &self.given {
            return Ok(session.clone());
        }
        let mut latest = self.latest.lock().await;
        if let Some(found) = latest.as_ref().filter(|it| Instant::now() < it.renew_at) {
            return found.session.clone();
        }
        let searched = self.search().await;
        let lifetime = searched.as_ref().map_or(MIN_AGE, |it| time_left(it).saturating_sub(RENEWAL_MARGIN));
        // The old credentials bridge a short outage of their source.
        let old = latest.take().and_then(|it| it.session.ok()).filter(|it| it.credentials.expiry().is_some());
        let session = searched.or_else(|error| old.filter(|it| !time_left(it).is_zero()).ok_or(error));
        let at = Instant::now();
        *latest =
            Some(Found { at, renew_at: at + lifetime.clamp(MIN_AGE, MAX_AGE), session: session.clone() });
        session
    }

    /// AWS has rejected the credentials, and the user may have replaced them.
    pub async fn renew_soon(&self) {
        self.latest.lock().await.iter_mut().for_each(|it| it.renew_at = it.at + MIN_AGE);
    }

    /// Lets the user enter an MFA code if the profile needs one, which a call with a deadline cannot wait for. It also reports
    /// damaged files, before they can pass for an outage.
    pub async fn sign_in(&self) -> Result<(), Error> {
        if self.keys_in_environment()?.is_some() {
            return Ok(());
        }
        let profiles = Profiles::read(self.profile.as_deref());
        match profiles.obstacle() {
            Some(obstacle) => program::credentials(&profiles.name, obstacle, true).await.map(drop),
            None => profiles.check(),
        }
    }

    /// As with `aws --profile`, these keys do not count beside the option `profile`: they may belong to another account.
    fn keys_in_environment(&self) -> Result<Option<Credentials>, Error> {
        let Some(id) = variable("AWS_ACCESS_KEY_ID").filter(|_| self.profile.is_none()) else {
            return Ok(None);
        };
        let secret = variable("AWS_SECRET_ACCESS_KEY").ok_or_else(|| {
            Error::internal("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY; set both, or neither")
        })?;
        let token = variable("AWS_SECURITY_TOKEN").or_else(|| variable("AWS_SESSION_TOKEN"));
        Ok(Some(Credentials::new(id, secret, token, None, "environment")))
    }

    async fn search(&self) -> Result<Session, Error> {
        let client = self.http.clone();
        let http = http_client_fn(move |settings, _| {
            let timeout = settings.read_timeout().unwrap_or(Duration::from_secs(10));
            SharedHttpConnector::new(SdkConnector { client: client.clone(), timeout })
        });
        let profiles = Profiles::read(self.profile.as_deref());
        let keys = self.keys_in_environment()?;
        if keys.is_none() && profiles.obstacle().is_none() {
            profiles.check()?;
        }
        let mut loader = aws_config::defaults(BehaviorVersion::latest())
            .http_client(http.clone())
            .profile_files(profiles.files.clone())
            .profile_name(&profiles.name);
        let in_environment = || ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(variable);
        if let Some(region) = self.region.clone().or_else(in_environment) {
            loader = loader.region(Region::new(region));
        }
        let config = loader.load().await;
        let region = config.region().map(Region::to_string).ok_or_else(|| {
            Error::internal(
                "no AWS region is set; set AWS_REGION for the plugin, or start it with `--set region=REGION`",
            )
        })?;
        // It becomes part of a host name.
        if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Err(Error::internal(format!(
                "`{region}` is not an AWS region; use a name such as eu-west-1"
            )));
        }
        let settings =
            ProviderConfig::without_region().with_http_client(http).with_region(config.region().cloned());
        let (credentials, source) = match keys {
            Some(keys) => (keys, "AWS_ACCESS_KEY_ID".to_owned()),
            None => self.load(&profiles, &settings, config.credentials_provider()).await?,
        };
        let endpoint = config.endpoint_url().map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned);
        Ok(Session { region, credentials, endpoint, source })
    }

    /// Returns the credentials with their source. `default_chain` ends with the role of the container or the machine.
    async fn load(
        &self,
        profiles: &Profiles,
        settings: &ProviderConfig,
        default_chain: Option<SharedCredentialsProvider>,
    ) -> Result<(Credentials, String), Error> {
        const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
        let name = &profiles.name;
        let profile = format!("the profile `{name}`");
        if let Some(obstacle) = profiles.obstacle() {
            return Ok((program::credentials(name, obstacle, false).await?, profile));
        }
        // Unlike the SDK, the AWS CLI prefers a web identity to a profile that has no role.
        if self.profile.is_none()
            && variable(WEB_IDENTITY).is_some()
            && profiles.setting("role_arn").is_none()
        {
            let provider = WebIdentityTokenCredentialsProvider::builder().configure(settings).build();
            return Ok((provided(&provider).await?.ok_or_else(no_credentials)?, WEB_IDENTITY.to_owned()));
        }
        let provider = ProfileFileCredentialsProvider::builder().configure(settings);
        let provider = provider.profile_files(profiles.files.clone()).profile_name(name).build();
        if let Some(credentials) = provided(&provider).await? {
            return Ok((credentials, profile));
        }
        if self.profile.is_some() {
            return Err(Error::internal(format!(
                "the AWS profile `{name}` has no credentials; correct the option `profile`"
            )));
        }
        let credentials = provided(&default_chain.ok_or_else(no_credentials)?).await?;
        Ok((credentials.ok_or_else(no_credentials)?, "the role of this machine".to_owned()))
    }
}

/// None if the provider does not apply.
async fn provided(provider: &impl ProvideCredentials) -> Result<Option<Credentials>, Error> {
    match provider.provide_credentials().await {
        Ok(credentials) => Ok(Some(credentials)),
        Err(CredentialsError::CredentialsNotLoaded(_)) => Ok(None),
        Err(error) => {
            Err(Error::internal(format!("cannot load the AWS credentials: {}; {RENEW}", causes(&error))))
        }
    }
}

/// The setting `ca_bundle` of the profile that this option, or else the environment, selects.
pub fn ca_bundle(profile: Option<&str>) -> Option<PathBuf> {
    Profiles::read(profile).setting("ca_bundle").map(profiles::expand_home)
}

fn time_left(session: &Session) -> Duration {
    session
        .credentials
        .expiry()
        .map_or(Duration::MAX, |it| it.duration_since(SystemTime::now()).unwrap_or_default())
}

fn no_credentials() -> Error {
    Error::internal(
        "no AWS credentials were found; give the plugin's machine an instance profile, or set AWS_PROFILE, or \
         AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, for the plugin",
    )
}

/// Lets the SDK use the plugin's HTTP client, with its proxies and certificate authorities.
#[derive(Debug)]
struct SdkConnector {
    client: http::Client,
    timeout: Duration,
}

impl HttpConnector for SdkConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let (client, until) = (self.client.clone(), Instant::now() + self.timeout);
        HttpConnectorFuture::new(async move {
            let request = request.try_into_http1x().map_err(|it| ConnectorError::user(it.into()))?;
            let request = request.map(|body| http::Bytes::copy_from_slice(body.bytes().unwrap_or_default()));
            let response =
                client.send(request, 1 << 20, until).await.map_err(|it| ConnectorError::io(it.into()))?;
            HttpResponse::try_from(response.map(SdkBody::from))
                .map_err(|it| ConnectorError::other(it.into(), None))
        })
    }
}
