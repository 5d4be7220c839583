//! Finds credentials in the order of Azure's `DefaultAzureCredential`.

use std::io::ErrorKind;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use cloud::auth::{Login, Ticket, exchange, read_file, unavailable};
use cloud::json::text;
use cloud::settings::variable;
use cloud::{Reply, Request, async_trait, segment};
use kit::http;
use serde_json::Value;
use spi::Error;

/// An identity service is on the local link, and accepts a connection immediately or does not exist.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_IDENTITY_REPLY: usize = 1 << 20;
/// As in Azure's SDKs.
const CLI_TIMEOUT: Duration = Duration::from_secs(10);
/// The CLI returns a cached token that has at least five minutes left.
const CLI_TOKEN_LIFETIME: Duration = Duration::from_secs(300);

pub(crate) struct Credentials {
    /// The API that the token is for.
    pub(crate) resource: String,
    /// Selects the tenant, if the CLI is logged in to several.
    pub(crate) subscription: Option<String>,
}

/// The reply of an identity service, whatever its status. The service is never reached through a proxy.
async fn ask_locally(request: Request) -> Option<Reply> {
    let config = http::Config {
        proxies: http::Proxies::default(),
        connect_timeout: Some(CONNECT_TIMEOUT),
        ..http::Config::default()
    };
    let client = http::Client::new(&config).ok()?;
    let mut builder =
        http::Request::builder().method(request.method).uri(request.target).header("metadata", "true");
    for (name, value) in request.headers {
        builder = builder.header(name, value);
    }
    let until = cloud::current_deadline().min(tokio::time::Instant::now() + IDENTITY_TIMEOUT);
    let request = builder.body(request.body).ok()?;
    let (head, bytes) = client.send(request, MAX_IDENTITY_REPLY, until).await.ok()?.into_parts();
    Some(Reply {
        status: head.status,
        headers: head.headers,
        body: serde_json::from_slice(&bytes).unwrap_or_default(),
        bytes,
    })
}

impl Credentials {
    async fn service_principal(
        &self,
        client: &http::Client,
        mut form: Vec<(&str, String)>,
    ) -> Result<Ticket, Error> {
        let needed = |name: &str| {
            variable(name)
                .ok_or_else(|| unavailable(format!("the Azure credentials are incomplete; set {name}")))
        };
        let host = variable("AZURE_AUTHORITY_HOST").unwrap_or_else(|| "login.microsoftonline.com".into());
        let scheme = if host.contains("://") { "" } else { "https://" };
        let url = format!(
            "{scheme}{}/{}/oauth2/v2.0/token",
            host.trim_end_matches('/'),
            segment(&needed("AZURE_TENANT_ID")?)
        );
        form.push(("client_id", needed("AZURE_CLIENT_ID")?));
        form.push(("grant_type", "client_credentials".into()));
        form.push(("scope", format!("{}/.default", self.resource)));
        Ticket::bearer(&exchange(client, Request::post(url).form(&form)).await?)
    }

    fn identity_request(&self) -> Request {
        let get = |url: String, version: &str, client_key: &str| {
            Request::get(url)
                .query("api-version", version)
                .query("resource", &self.resource)
                .optional_query(client_key, variable("AZURE_CLIENT_ID"))
        };
        match ["IDENTITY_ENDPOINT", "IDENTITY_HEADER", "MSI_ENDPOINT", "MSI_SECRET"].map(variable) {
            // App Service and Container Apps.
            [Some(url), Some(secret), ..] => {
                get(url, "2019-08-01", "client_id").header("x-identity-header", secret)
            }
            // Azure Machine Learning.
            [.., Some(url), Some(secret)] => get(url, "2017-09-01", "clientid").header("secret", secret),
            // Cloud Shell.
            [.., Some(url), None] => Request::post(url).form(&[("resource", &self.resource)]),
            _ => {
                let host = variable("AZURE_POD_IDENTITY_AUTHORITY_HOST")
                    .unwrap_or_else(|| "http://169.254.169.254".into());
                get(
                    format!("{}/metadata/identity/oauth2/token", host.trim_end_matches('/')),
                    "2018-02-01",
                    "client_id",
                )
            }
        }
    }

    /// None if the machine has no managed identity.
    async fn managed_identity(&self) -> Result<Option<Ticket>, Error> {
        let Some(reply) = ask_locally(self.identity_request()).await else { return Ok(None) };
        // The service is being updated or is overloaded. With the CLI's login, the plugin would act as a different account.
        if matches!(reply.status.as_u16(), 410 | 429)
            || reply.status.is_server_error() && reply.body.is_object()
        {
            return Err(unavailable(format!(
                "Azure's managed identity service is unavailable (HTTP status {}); try again in a minute",
                reply.status
            )));
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let left = text(&reply.body["expires_on"])
            .parse()
            .ok()
            .and_then(|it| Duration::from_secs(it).checked_sub(now));
        Ok(Ticket::bearer(&reply).ok().map(|it| Ticket { lifetime: it.lifetime.or(left), ..it }))
    }

    async fn of_cli(&self) -> Result<Ticket, Error> {
        let failed = |why: &str| {
            unavailable(format!(
                "`az account get-access-token` failed: {}; run `az login`",
                kit::escape::line(why.trim())
            ))
        };
        let mut command = tokio::process::Command::new("az");
        command
            .args(["account", "get-access-token", "--output", "json", "--resource", &self.resource])
            .stdin(Stdio::null())
            .kill_on_drop(true);
        if let Some(subscription) = &self.subscription {
            command.arg("--subscription").arg(subscription);
        }
        let output = match tokio::time::timeout(CLI_TIMEOUT, command.output()).await {
            Ok(Ok(output)) => output,
            Ok(Err(error)) if error.kind() == ErrorKind::NotFound => {
                return Err(unavailable(
                    "no Azure credentials were found; set AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET, assign a managed identity, or run `az login`",
                ));
            }
            Ok(Err(error)) => return Err(failed(&error.to_string())),
            Err(_) => return Err(failed(&format!("it took over {} s", CLI_TIMEOUT.as_secs()))),
        };
        let reply: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let Some(token) = reply["accessToken"].as_str() else {
            // The other lines can be a debug log with tokens.
            let log = String::from_utf8_lossy(&output.stderr);
            let cause = log.lines().find_map(|it| it.strip_prefix("ERROR:")).or(log.lines().last());
            return Err(failed(cause.unwrap_or("it printed no token")));
        };
        Ok(Ticket {
            header: "authorization",
            value: format!("Bearer {token}"),
            lifetime: Some(CLI_TOKEN_LIFETIME),
        })
    }
}

#[async_trait]
impl Login for Credentials {
    async fn login(&self, client: &http::Client) -> Result<Ticket, Error> {
        if let Some(secret) = variable("AZURE_CLIENT_SECRET") {
            return self.service_principal(client, vec![("client_secret", secret)]).await;
        }
        if let Some(path) = variable("AZURE_FEDERATED_TOKEN_FILE") {
            let kind =
                ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer".into());
            return self.service_principal(client, vec![kind, ("client_assertion", read_file(&path)?)]).await;
        }
        let only_cli =
            variable("AZURE_TOKEN_CREDENTIALS").is_some_and(|it| it == "dev" || it == "AzureCliCredential");
        if !only_cli && let Some(ticket) = self.managed_identity().await? {
            return Ok(ticket);
        }
        self.of_cli().await
    }
}
