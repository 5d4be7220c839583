//! Calls Nova, and classifies its errors.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use cloud::auth::unavailable;
use cloud::json::items;
use cloud::settings::variable;
use cloud::{Api, Dialect, Reply, Request, Settings, paging};
use kit::http;
use parking_lot::Mutex;
use spi::Error;

use crate::config::Cloud;
use crate::keystone::Keystone;

/// Of the Stein release (2019). Earlier ones silently leave the servers of an unreachable cell out of a listing.
const MICROVERSION: &str = "compute 2.69";
/// The last one in which Nova answers for the image and network services.
const PROXY_MICROVERSION: &str = "compute 2.35";
/// How often the settings are read again, so that changed credentials need no restart.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Nova's errors have no codes. Their only field is named after the HTTP status.
pub(crate) const DIALECT: Dialect = Dialect {
    throttled: &["overLimit"],
    quota: &[
        "quota exceeded",
        "exceeds allowed",
        "maximum number of metadata",
        "maximum number of ports",
        "maximum number of volumes",
    ],
    capacity: &[
        "no valid host",
        "exceeded maximum number of retries",
        "no more ip addresses",
        "no fixed ip addresses",
    ],
    ..Dialect::new(|reply| {
        let mut fields = reply.body.as_object()?.iter();
        fields.find_map(|(name, it)| Some((name.clone(), it["message"].as_str()?.to_owned())))
    })
};

pub(crate) struct Nova {
    settings: Settings,
    rate: f64,
    connection: Mutex<Option<Connection>>,
}

struct Connection {
    /// The settings, and when each of their TLS files was modified.
    source: (Cloud, [Option<SystemTime>; 3]),
    read_at: Instant,
    api: Arc<Api>,
}

impl Nova {
    pub(crate) fn new(settings: Settings, rate: f64) -> Self {
        Self { settings, rate, connection: Mutex::default() }
    }

    fn api(&self) -> Result<Arc<Api>, Error> {
        let mut current = self.connection.lock();
        let connection = match current.take() {
            Some(old) if old.read_at.elapsed() < RELOAD_INTERVAL => old,
            // A file that is being rewritten must not end a working session.
            Some(old) => self.connect(Some(&old)).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot reload the cloud's settings; using the previous ones");
                Connection { read_at: Instant::now(), ..old }
            }),
            None => self.connect(None)?,
        };
        Ok(Arc::clone(&current.insert(connection).api))
    }

    /// Reads the settings. If they are unchanged, the session continues, and so does its pause after a rejected password.
    fn connect(&self, old: Option<&Connection>) -> Result<Connection, Error> {
        let cloud =
            Cloud::find(self.settings.get("cloud").as_deref(), variable)?.with_options(&self.settings);
        cloud.token_url().and(cloud.login())?;
        let modified =
            ["cacert", "cert", "key"].map(|it| std::fs::metadata(cloud.get(it)?).ok()?.modified().ok());
        let source = (cloud.clone(), modified);
        let api = match old.filter(|it| it.source == source) {
            Some(old) => Arc::clone(&old.api),
            None => {
                let client = http::Client::new(&http::Config::for_api(cloud.tls()))
                    .map_err(|it| Error::internal(format!("cannot use the cloud's TLS file {it}")))?;
                let endpoint = Err(unavailable("the URL of Nova is not known before the login"));
                Arc::new(Api::new(
                    client.clone(),
                    endpoint,
                    Keystone::new(client, cloud),
                    &DIALECT,
                    self.rate,
                ))
            }
        };
        Ok(Connection { source, read_at: Instant::now(), api })
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Reply, Error> {
        let is_proxy = ["/images", "/os-networks"].iter().any(|it| request.target.starts_with(*it));
        self.send_as(if is_proxy { PROXY_MICROVERSION } else { MICROVERSION }, request).await
    }

    /// Sends a request with this microversion.
    pub(crate) async fn send_as(&self, version: &str, request: Request) -> Result<Reply, Error> {
        self.api()?
            .send(request.header("accept", "application/json").header("openstack-api-version", version))
            .await
    }

    /// All pages of the list `field`. Only the marker is taken from Nova's link, whose host can be wrong behind a proxy.
    pub(crate) async fn pages(&self, first: &Request, field: &str) -> Result<Vec<Reply>, Error> {
        paging::by_marker(|marker| async move {
            let page = self.send(first.clone().optional_query("marker", marker)).await?;
            if !page.body[field].is_array() {
                return Err(first.unanswered(&format!("the reply has no list `{field}`")));
            }
            let next = next_marker(&page, field);
            Ok((vec![page], next))
        })
        .await
    }
}

fn next_marker(page: &Reply, field: &str) -> Option<String> {
    let link = items(&page.body[format!("{field}_links")]).iter().find(|it| it["rel"] == "next")?;
    let (_, query) = link["href"].as_str()?.split_once('?')?;
    form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "marker").map(|(_, it)| it.into_owned())
}
