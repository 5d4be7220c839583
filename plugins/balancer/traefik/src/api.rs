//! Reads Traefik's API.

use std::collections::BTreeMap;
use std::time::Duration;

use kit::http::{self, Bytes, Request};
use serde_json::Value;
use spi::{Class, Error};
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE: usize = 64 << 20;

/// The services of the file provider, with their servers and whether each is up.
pub(crate) type Services = BTreeMap<String, BTreeMap<String, bool>>;

pub(crate) struct Api {
    url: String,
    http: http::Client,
}

impl Api {
    pub(crate) fn at(url: &str) -> Result<Self, String> {
        if !spi::http::is_url(url) || url.parse::<http::Uri>().is_err() {
            return Err("the option `api` is not an http:// or https:// URL".to_owned());
        }
        let http =
            http::Client::new(&http::Config::for_api(http::Tls::default())).map_err(|it| it.to_string())?;
        Ok(Self { url: url.trim_end_matches('/').to_owned(), http })
    }

    async fn get(&self, path: &str) -> Result<Value, Error> {
        let failed = |why: String| {
            Error::new(Class::Unavailable, format!("Traefik's API does not answer at {}: {why}", self.url))
        };
        let request =
            Request::get(format!("{}/api/{path}", self.url)).body(Bytes::new()).map_err(Error::internal)?;
        let response = self
            .http
            .send(request, MAX_RESPONSE, Instant::now() + TIMEOUT)
            .await
            .map_err(|it| failed(it.to_string()))?;
        if !response.status().is_success() {
            return Err(failed(format!("status {}", response.status())));
        }
        serde_json::from_slice(response.body()).map_err(|it| failed(it.to_string()))
    }

    /// The names of the TCP entry points, by port.
    pub(crate) async fn entry_points(&self) -> Result<BTreeMap<u32, String>, Error> {
        let read = |it: &Value| {
            let port = it["address"].as_str()?.trim_end_matches("/tcp").rsplit(':').next()?.parse().ok()?;
            Some((port, it["name"].as_str()?.to_owned()))
        };
        Ok(self
            .get("entrypoints?per_page=10000")
            .await?
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(read)
            .collect())
    }

    pub(crate) async fn services(&self) -> Result<Services, Error> {
        let all = self.get("rawdata").await?;
        let read = |(name, service): (&String, &Value)| {
            let server = |it: &Value| {
                let name = it["url"].as_str().or(it["address"].as_str())?;
                Some((
                    name.to_owned(),
                    service["status"] == "enabled" && service["serverStatus"][name] != "DOWN",
                ))
            };
            let servers =
                service["loadBalancer"]["servers"].as_array().into_iter().flatten().filter_map(server);
            Some((name.strip_suffix("@file")?.to_owned(), servers.collect()))
        };
        Ok(["services", "tcpServices"]
            .iter()
            .filter_map(|it| all[it].as_object())
            .flatten()
            .filter_map(read)
            .collect())
    }
}
