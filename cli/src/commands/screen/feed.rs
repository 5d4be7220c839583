//! What the managers say, as messages for a screen. When the one that answers stops or no longer leads, another is
//! called, and the screen says so.

use std::time::Duration;

use api::{Client, Code, proto as pb};
use diagnosis::reads::{self, Everything};
use tokio::sync::mpsc::{Receiver, Sender};
use tokio_stream::StreamExt;

use super::group::{News, Order};
use crate::commands::changes::about;
use crate::commands::events::{self, Shown};
use crate::report::Failure;

/// From this size on, members are shown as numbers, and not sent one by one.
const MOST_SLOTS: u64 = 2000;
/// Pause before another manager is called.
const AGAIN: Duration = Duration::from_millis(200);
/// How often all groups are listed.
const LIST_EVERY: Duration = Duration::from_secs(1);

/// Follows a group until that is not possible any more.
pub(super) async fn group(client: &Client, name: &str, news: &Sender<News>) -> Failure {
    // Until it is known how large it is.
    let mut brief = true;
    loop {
        match in_one_form(client, name, brief, news).await {
            Ok(()) => brief = !brief,
            Err(error) if matches!(error.code, Code::Unavailable | Code::Busy) => {
                let _ = news.send(News::Lost(why(error))).await;
                tokio::time::sleep(AGAIN).await;
            }
            Err(error) => return error.into(),
        }
    }
}

/// What a person can do something about.
fn why(error: api::Error) -> String {
    if error.cause.is_empty() { error.what } else { error.cause }
}

/// Follows it with or without its members, until its size requires the other form.
async fn in_one_form(
    client: &Client,
    name: &str,
    brief: bool,
    news: &Sender<News>,
) -> Result<(), api::Error> {
    let request = pb::GroupRequest { brief, ..about(name) };
    let mut stream = client.call(async |c| c.groups().watch(request.clone()).await).await?;
    while let Some(group) = stream.next().await {
        let group = group.map_err(api::Error::from)?;
        if brief != (group.desired > MOST_SLOTS) {
            return Ok(());
        }
        let _ = news.send(News::Group(Box::new(group))).await;
    }
    Err(api::Error::new(Code::Unavailable, "the manager closed the stream"))
}

/// Follows the events of a group until that is not possible any more.
pub(super) async fn events(client: &Client, name: &str, news: &Sender<News>) -> Failure {
    let mut shown = Shown::default();
    loop {
        let told = events::follow(client, name, true, &mut shown, async |event| {
            let _ = news.send(News::Event(Box::new(event))).await;
            Ok(())
        });
        match told.await {
            // That nobody answers is said where the group is followed.
            Err(failure) if failure.number != Some(Code::Unavailable.number()) => return failure,
            _ => tokio::time::sleep(AGAIN).await,
        }
    }
}

/// Does what is ordered with a key.
pub(super) async fn orders(
    client: &Client,
    name: &str,
    mut orders: Receiver<Order>,
    news: &Sender<News>,
) -> Failure {
    while let Some(order) = orders.recv().await {
        let about = about(name);
        let done = client.call(async |c| match order {
            Order::Pause => c.rollouts().pause(about.clone()).await,
            Order::Resume => c.rollouts().resume(about.clone()).await,
            Order::ResumeGroup => c.groups().resume(about.clone()).await,
            Order::Promote => c.rollouts().promote(about.clone()).await,
            Order::Abort => c.rollouts().abort(about.clone()).await,
        });
        let done = done.await.map(drop).map_err(Failure::from);
        let _ = news.send(News::Done(order, done)).await;
    }
    // The screen is gone, and this with it.
    std::future::pending().await
}

/// Polls the groups and the other objects. An error has the reason why they cannot be listed at the moment.
pub(super) async fn groups(client: &Client, news: &Sender<Result<Everything, String>>) -> Failure {
    loop {
        let told = match reads::everything(client).await {
            Ok(list) => Ok(list),
            Err(error) if error.code == Code::Unavailable => Err(why(error)),
            Err(error) => return error.into(),
        };
        let _ = news.send(told).await;
        tokio::time::sleep(LIST_EVERY).await;
    }
}
