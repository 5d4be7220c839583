//! Stops, restarts and destroys containers. A container gets its stop signal and its stop timeout first. That may take longer
//! than a call, so the work continues in the background, and a repeated call joins it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{RestartContainerOptionsBuilder, StopContainerOptionsBuilder};
use parking_lot::Mutex;
use spi::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use types::tags::Tags;

use crate::{engine, labels, listing};

/// What the engine itself waits after the signal, if the container does not say.
const USUAL_SECONDS: i64 = 10;
/// The longest time to stop that is granted. A container may ask for no end at all, and then a rollout would
/// wait for ever.
const LONGEST_SECONDS: i64 = 600;
/// How much longer than that the client waits for the engine's answer.
const SPARE: Duration = Duration::from_secs(60);

type Outcome = Option<Result<(), Error>>;

/// The stops and removals in progress.
#[derive(Default)]
pub(crate) struct Stops(Arc<Mutex<BTreeMap<String, watch::Receiver<Outcome>>>>);

impl Stops {
    /// Stops and removes a container, or finds that this is being done. If it outlives the call, the outcome
    /// is not known yet, and the next call finds it.
    pub(crate) async fn destroy(&self, docker: &Docker, id: &str, until: Instant) -> Result<(), Error> {
        let (docker, owned) = (docker.clone(), id.to_owned());
        let mut outcome = self.join(format!("destroy {id}"), async move { end(&docker, &owned).await });
        match tokio::time::timeout_at(until, outcome.wait_for(Option::is_some)).await {
            Ok(Ok(ended)) => ended.clone().unwrap_or(Ok(())),
            Ok(Err(_)) => Err(Error::unsure("docker: removing the container was interrupted")),
            Err(_) => {
                let short = id.get(..12).unwrap_or(id);
                Err(Error::unsure(format!(
                    "docker: container `{short}` is still stopping; it will be removed once it has stopped"
                )))
            }
        }
    }

    /// Stops a container and keeps it.
    pub(crate) async fn stop(&self, docker: &Docker, id: &str, until: Instant) -> Result<(), Error> {
        let (docker, owned) = (docker.clone(), id.to_owned());
        let mut outcome =
            self.join(format!("stop {id}"), async move { stop_and_keep(&docker, &owned).await });
        match tokio::time::timeout_at(until, outcome.wait_for(Option::is_some)).await {
            Ok(Ok(ended)) => ended.clone().unwrap_or(Ok(())),
            Ok(Err(_)) => Err(Error::unsure("docker: stopping the container was interrupted")),
            Err(_) => {
                Err(Error::unsure(format!("docker: container `{}` is still stopping", listing::short(id))))
            }
        }
    }

    /// Starts `work`, unless work with this key is in progress.
    fn join(
        &self,
        key: String,
        work: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) -> watch::Receiver<Outcome> {
        let mut running = self.0.lock();
        if let Some(known) = running.get(&key) {
            return known.clone();
        }
        let (told, outcome) = watch::channel(None);
        running.insert(key.clone(), outcome.clone());
        let running = Arc::clone(&self.0);
        // It ends by the time that the container has to stop.
        tokio::spawn(async move {
            let ended = work.await;
            running.lock().remove(&key);
            told.send_replace(Some(ended));
        });
        outcome
    }
}

async fn end(docker: &Docker, id: &str) -> Result<(), Error> {
    if let Some(found) = engine::inspect(docker, id).await? {
        let state = found.state.unwrap_or_default();
        // One that restarts again and again is Running and Restarting. A paused one is killed as it is:
        // it could not hear a signal, and woken up it would work again, perhaps beside its successor.
        if state.running == Some(true) && state.paused != Some(true) {
            let asked = found.config.and_then(|config| config.stop_timeout);
            match stop(docker, id, granted(asked)).await {
                Err(error) if engine::status(&error) != Some(404) => {
                    // The forced removal below kills it.
                    tracing::warn!(
                        id,
                        error = engine::message(&error),
                        "cannot stop the container gracefully; killing it"
                    );
                }
                Ok(()) | Err(_) => {}
            }
        }
        // The engine would also remove the anonymous volumes that came from another container, once that container is gone.
        let owns_volumes = found.host_config.and_then(|it| it.volumes_from).is_none_or(|it| it.is_empty());
        engine::remove_container(docker, id, owns_volumes).await?;
    }
    labels::forget(docker, id).await
}

async fn stop_and_keep(docker: &Docker, id: &str) -> Result<(), Error> {
    let short = listing::short(id);
    let found = engine::inspect(docker, id).await?;
    let found = found.ok_or_else(|| Error::not_found(format!("container `{short}` not found")))?;
    if found.host_config.is_some_and(|it| it.auto_remove == Some(true)) {
        return Err(Error::invalid(format!(
            "docker: stopping container `{short}` would delete it; remove HostConfig.AutoRemove"
        )));
    }
    // The label comes first, so that no listing shows the container as failed.
    let run = found.state.and_then(|it| it.started_at).unwrap_or_default();
    if labels::added_to(docker, id).await?.get(labels::STOPPED_RUN) != Some(&run) {
        labels::add(docker, id, &Tags::from([(labels::STOPPED_RUN.to_owned(), run)])).await?;
    }
    stop(docker, id, granted(found.config.and_then(|it| it.stop_timeout))).await.map_err(engine::unsure)
}

/// Stops a container as its image says, and starts it again.
pub(crate) async fn restart(docker: &Docker, id: &str) -> Result<(), Error> {
    let found = engine::inspect(docker, id).await?;
    let seconds = granted(found.and_then(|it| it.config?.stop_timeout));
    let wait = Duration::from_secs(seconds.unsigned_abs()) + SPARE;
    let options = RestartContainerOptionsBuilder::default().t(seconds.try_into().unwrap_or(i32::MAX)).build();
    docker.clone().with_timeout(wait).restart_container(id, Some(options)).await.map_err(engine::failed)
}

/// How many seconds a container has after its signal. Negative is without an end.
fn granted(asked: Option<i64>) -> i64 {
    match asked {
        None => USUAL_SECONDS,
        Some(seconds) if (0..=LONGEST_SECONDS).contains(&seconds) => seconds,
        Some(_) => LONGEST_SECONDS,
    }
}

/// Succeeds for a container that has already stopped.
async fn stop(docker: &Docker, id: &str, seconds: i64) -> Result<(), bollard::errors::Error> {
    let wait = Duration::from_secs(seconds.unsigned_abs()) + SPARE;
    // The engine takes the signal from the container.
    let options = StopContainerOptionsBuilder::default().t(seconds.try_into().unwrap_or(i32::MAX)).build();
    docker.clone().with_timeout(wait).stop_container(id, Some(options)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_has_the_time_it_asks_for_but_not_for_ever() {
        for (asked, seconds) in
            [(None, 10), (Some(0), 0), (Some(3), 3), (Some(600), 600), (Some(601), 600), (Some(-1), 600)]
        {
            assert_eq!(granted(asked), seconds, "{asked:?}");
        }
    }

    #[tokio::test]
    async fn volumes_from_another_container_are_kept() {
        use crate::fake::{Fake, Reply};
        for (inspected, flag) in [("{}", "v=true"), (r#"{"HostConfig":{"VolumesFrom":["data"]}}"#, "v=false")]
        {
            let engine = Fake::serve(move |line| match line.contains("/containers/a/json") {
                true => Reply::Now(200, inspected.to_owned()),
                false => Reply::Now(200, "{}".to_owned()),
            });
            end(&engine.docker().await, "a").await.expect("it is removed");
            assert!(engine.asked("DELETE")[0].contains(flag), "{inspected}");
        }
    }
}
