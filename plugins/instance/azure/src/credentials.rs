//! Finds credentials in the order of Azure's `DefaultAzureCredential`.

use std::time::Duration;

use cloud::auth::{Login, Ticket, exchange, from_metadata, read_file, unavailable};
use cloud::settings::variable;
use cloud::{Request, async_trait, segment};
use kit::http;
use serde_json::Value;
use spi::Error;

const CLI_TIMEOUT: Duration = Duration::from_secs(8);
/// The CLI returns a cached token that has at least five minutes left.
const CLI_TOKEN_LIFETIME: Duration = Duration::from_secs(300);

pub(crate) struct Credentials {
    /// The API that the token is for.
    pub(crate) resource: String,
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

    async fn managed_identity(&self) -> Result<Ticket, Error> {
        let host =
            variable("AZURE_POD_IDENTITY_AUTHORITY_HOST").unwrap_or_else(|| "http://169.254.169.254".into());
        let request = Request::get(format!("{}/metadata/identity/oauth2/token", host.trim_end_matches('/')))
            .header("metadata", "true");
        let request = request.query("api-version", "2018-02-01").query("resource", &self.resource);
        Ticket::bearer(
            &from_metadata(request.optional_query("client_id", variable("AZURE_CLIENT_ID"))).await?,
        )
    }

    async fn of_cli(&self) -> Option<Ticket> {
        let mut command = tokio::process::Command::new("az");
        command
            .args(["account", "get-access-token", "--output", "json", "--resource", &self.resource])
            .kill_on_drop(true);
        let output = tokio::time::timeout(CLI_TIMEOUT, command.output()).await.ok()?.ok()?;
        let reply: Value = serde_json::from_slice(&output.stdout).ok()?;
        let value = format!("Bearer {}", reply["accessToken"].as_str()?);
        Some(Ticket { header: "authorization", value, lifetime: Some(CLI_TOKEN_LIFETIME) })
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
            return self
                .service_principal(client, vec![kind, ("client_assertion", read_file(&path)?.trim().into())])
                .await;
        }
        let only_cli =
            variable("AZURE_TOKEN_CREDENTIALS").is_some_and(|it| it == "dev" || it == "AzureCliCredential");
        if !only_cli && let Ok(ticket) = self.managed_identity().await {
            return Ok(ticket);
        }
        self.of_cli().await.ok_or_else(|| {
            unavailable("no Azure credentials were found; set AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET, assign a managed identity, or run `az login`")
        })
    }
}
