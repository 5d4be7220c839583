//! Follows an object until it has converged, or is gone.

use std::ops::ControlFlow;
use std::time::Duration;

use api::{Client, proto as pb};

use super::deadline::Deadline;
use super::names::key;
use super::summaries;
use crate::report::{self, Failure};

pub(crate) async fn until_converged(
    client: &Client,
    name: &str,
    revision: u64,
    deadline: impl Into<Deadline>,
) -> Result<(), Failure> {
    follow(client, name, deadline.into(), |object| match object {
        Some(it) if it.state == "Paused" => {
            Err(Failure::new(format!("{name} is paused, so it cannot converge"))
                .remedy(format!("the change is stored; run `infrakit resume {name}` to apply it")))
        }
        Some(it)
            if it.state == "Stalled"
                && name.starts_with("cluster/")
                && it.summary.starts_with("services: ") =>
        {
            Err(Failure::new(format!("{name}: {}", it.summary.trim_start_matches("services: "))).remedy(
                "repair the service or scale it down; `infrakit get services` lists all that run short",
            ))
        }
        Some(it) => Ok(it.state == "Converged" && it.revision >= revision),
        None => Err(Failure::new(format!("{name} was deleted before it converged")).exit(report::NOT_FOUND)),
    })
    .await
}

pub(crate) async fn until_deleted(client: &Client, name: &str, timeout: Duration) -> Result<(), Failure> {
    follow(client, name, timeout.into(), |object| Ok(object.is_none_or(|it| it.state != "Deleting"))).await
}

/// Prints the state of the resources that have not converged, because a group may be waiting for them.
pub(super) async fn note_open_resources(client: &Client, applied: &[pb::ObjectChange]) {
    let all = diagnosis::reads::objects(client, "resource").await.unwrap_or_default();
    let names = std::collections::BTreeSet::from_iter(applied.iter().map(|it| &it.name));
    for it in all.iter().filter(|it| it.state != "Converged" && names.contains(&it.name)) {
        report::note(&format!("{}: {}", it.name, it.summary));
    }
}

pub(super) async fn follow(
    client: &Client,
    name: &str,
    deadline: Deadline,
    is_done: impl Fn(Option<&pb::Object>) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let key = key(name)?;
    let check = async || {
        let object = summaries::find(client, &key).await?;
        Ok(match is_done(object.as_ref())? {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(object.map_or("does not exist".to_owned(), |it| it.summary)),
        })
    };
    deadline.poll(name, &format!("why {name}"), check).await
}
