//! Checks that the add-ons' URLs exist. A control-plane machine that cannot download one never becomes ready.

use std::time::Duration;

use futures_util::future::join_all;
use kit::http::{Bytes, Client, Config, Request, StatusCode, Tls, header};
use model::Problem;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::properties::problem;

const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_REDIRECTS: usize = 5;

/// The status with which the server says that the URL does not exist. Other failures prove nothing, because the machines may
/// have other routes, certificates and permissions than the managers.
async fn absence(url: &str) -> Option<StatusCode> {
    let (client, until) = (Client::new(&Config::for_api(Tls::default())).ok()?, Instant::now() + TIMEOUT);
    let mut url = url.to_owned();
    for _ in 0..=MAX_REDIRECTS {
        let response = client.send(Request::get(&url).body(Bytes::new()).ok()?, 0, until).await.ok()?;
        if !response.status().is_redirection() {
            return Some(response.status())
                .filter(|it| [StatusCode::NOT_FOUND, StatusCode::GONE].contains(it));
        }
        url = response.headers().get(header::LOCATION)?.to_str().ok()?.to_owned();
    }
    None
}

impl Cluster<'_> {
    pub(crate) async fn missing_add_ons(&self) -> Vec<Problem> {
        let mut checks = Vec::new();
        for (at, add_on) in self.properties.fields.kube_add_ons.iter().enumerate() {
            let url = &add_on.path;
            if url.starts_with("https://") || url.starts_with("http://") {
                checks.push(async move {
                    // A rollout is reviewed every second, but a user who has just uploaded the file needs a new answer.
                    if self.context.read_only {
                        self.shared.absent_urls.remove(url);
                    }
                    let status = self
                        .shared
                        .absent_urls
                        .get_or_fetch(url, async { Ok::<_, ()>(absence(url).await) })
                        .await
                        .ok()??;
                    let what = format!(
                        "the URL of the add-on `{}` returns {status}",
                        model::problem::excerpt(&add_on.name)
                    );
                    Some(problem(
                        format!("KubeAddOns[{at}].Path"),
                        what,
                        "correct the URL, or put the manifest there",
                    ))
                });
            }
        }
        join_all(checks).await.into_iter().flatten().collect()
    }
}
