//! Posts a notification.

use std::time::Duration;

use model::{Opaque, Part};
use serde_json::{Value, json};
use spi::http::{self, Trust};

use super::Plugins;

const TIMEOUT: Duration = Duration::from_secs(10);

impl Plugins {
    pub(super) async fn call_webhook(&self, url: &str, body: String) -> Result<(), String> {
        let properties = Opaque::from_json(json!({"URL": url}).to_string());
        let resolved =
            self.properties(&Part { plugin: "webhook".into(), properties }).map_err(|it| it.message)?;
        let resolved: Value = serde_json::from_str(resolved.as_json()).unwrap_or_default();
        let url = resolved["URL"].as_str().unwrap_or_default().trim();
        let headers = [("content-type".to_owned(), "application/json".to_owned())];
        match http::send("POST", url, &headers, body.into_bytes(), Trust::System, 0, TIMEOUT).await?.status {
            200..300 => Ok(()),
            status => Err(format!("the receiver answers with status {status}")),
        }
    }
}
