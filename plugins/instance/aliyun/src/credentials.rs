//! Finds credentials in the order of Alibaba Cloud's default chain.

use std::time::Duration;

use cloud::auth::{exchange, from_metadata, read_file, read_json, unavailable};
use cloud::json::{items, text};
use cloud::settings::{in_home, variable};
use cloud::{Request, Settings, segment};
use kit::http;
use kit::memo::Memo;
use serde_json::Value;
use spi::Error;

/// Temporary keys are valid for at least a quarter of an hour when they are handed out.
const LIFETIME: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub(crate) struct Key {
    pub(crate) id: String,
    pub(crate) secret: String,
    /// Empty unless the key is temporary.
    pub(crate) token: String,
}

impl Key {
    fn of(document: &Value, fields: [&str; 3]) -> Result<Self, Error> {
        let [id, secret, token] = fields.map(|it| text(&document[it]));
        if id.is_empty() {
            Err(unavailable("the credentials have no access key; check the plugin's credentials"))
        } else {
            Ok(Self { id, secret, token })
        }
    }
}

const TEMPORARY: [&str; 3] = ["AccessKeyId", "AccessKeySecret", "SecurityToken"];

/// The current time as the API writes it.
pub(crate) fn timestamp() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

pub(crate) struct Credentials {
    settings: Settings,
    latest: Memo<Key>,
}

impl Credentials {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings, latest: Memo::new(LIFETIME) }
    }

    pub(crate) async fn key(&self, client: &http::Client) -> Result<Key, Error> {
        if let Some(key) = self.latest.get("") {
            return Ok(key);
        }
        self.find(client).await.inspect(|it| self.latest.insert("", it.clone()))
    }

    pub(crate) fn forget(&self) {
        self.latest.remove("");
    }

    async fn find(&self, client: &http::Client) -> Result<Key, Error> {
        let own = |name: &str| variable(&format!("ALIBABA_CLOUD_{name}"));
        if let (Some(id), Some(secret)) = (own("ACCESS_KEY_ID"), own("ACCESS_KEY_SECRET")) {
            return Ok(Key { id, secret, token: own("SECURITY_TOKEN").unwrap_or_default() });
        }
        if let (Some(role), Some(provider), Some(file)) =
            (own("ROLE_ARN"), own("OIDC_PROVIDER_ARN"), own("OIDC_TOKEN_FILE"))
        {
            let url = self.settings.get("sts-endpoint").unwrap_or_else(|| "https://sts.aliyuncs.com".into());
            let request = Request::post(url + "/")
                .query("Action", "AssumeRoleWithOIDC")
                .query("Version", "2015-04-01")
                .query("Format", "JSON");
            let token = read_file(&file)?;
            let form = [
                ("RoleArn", role),
                ("OIDCProviderArn", provider),
                ("OIDCToken", token),
                ("RoleSessionName", "infrakit".into()),
            ];
            return Key::of(
                &exchange(client, request.query("Timestamp", timestamp()).form(&form)).await?.body["Credentials"],
                TEMPORARY,
            );
        }
        let path = in_home(".aliyun/config.json");
        if std::path::Path::new(&path).exists() {
            return self.of_profile(&path);
        }
        let none = || {
            unavailable(
                "no Alibaba Cloud credentials were found; set ALIBABA_CLOUD_ACCESS_KEY_ID and ALIBABA_CLOUD_ACCESS_KEY_SECRET",
            )
        };
        match own("ECS_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            true => Err(none()),
            false => self.of_this_machine().await.map_err(|_| none()),
        }
    }

    fn of_profile(&self, path: &str) -> Result<Key, Error> {
        let file = read_json(path)?;
        let name = self.settings.get("profile").unwrap_or_else(|| text(&file["current"]));
        match items(&file["profiles"]).iter().find(|it| it["name"] == name) {
            Some(it) if it["mode"] == "AK" || it["mode"] == "StsToken" => {
                Key::of(it, ["access_key_id", "access_key_secret", "sts_token"])
            }
            _ => Err(unavailable(format!(
                "{path} has no profile `{name}` with the mode AK or StsToken; run `aliyun configure --mode AK`"
            ))),
        }
    }

    /// The key of the instance's RAM role.
    async fn of_this_machine(&self) -> Result<Key, Error> {
        let url = self.settings.get("metadata-endpoint").unwrap_or_else(|| "http://100.100.100.200".into());
        let session = Request::put(format!("{url}/latest/api/token"))
            .header("x-aliyun-ecs-metadata-token-ttl-seconds", "60");
        let session = from_metadata(session).await?.text();
        let read = |role: &str| {
            let request =
                Request::get(format!("{url}/latest/meta-data/ram/security-credentials/{}", segment(role)));
            from_metadata(request.header("x-aliyun-ecs-metadata-token", session.clone()))
        };
        Key::of(&read(read("").await?.text().trim()).await?.body, TEMPORARY)
    }
}
