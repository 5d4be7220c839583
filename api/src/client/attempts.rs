//! Decides which manager a call asks next, and when it gives up.
//!
//! Nothing here is generic, because `Client::call` is compiled again for each of its callers.

use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::{Instant, Sleep, sleep};

use crate::error::{Code, Error, is_unauthenticated};
use crate::services::Services;

/// How long all addresses may refuse connections before the call fails, once one has answered: a restart takes less.
const GONE: Duration = Duration::from_secs(4);
/// The same before: nothing may be there, or a manager that was started a moment ago.
const ABSENT: Duration = Duration::from_secs(1);

/// Pauses between rounds: a leadership transfer takes milliseconds, an election longer.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(Duration::from_millis(100))
    .without_max_times();

#[derive(Clone)]
pub(super) struct Manager {
    pub(super) address: String,
    pub(super) services: Services,
    /// Whether it has said something on the present connection.
    pub(super) is_connected: Arc<AtomicBool>,
    /// Whether the address may well be unreachable, so that a connection timeout is no reason to keep trying.
    pub(super) is_fallback: bool,
}

/// The attempts of one call. Each round asks the managers in order. The next one is asked when the earlier ones have failed, or
/// have not connected within `side_by_side`. A manager that is connected may take its time.
pub(super) struct Attempts<'a> {
    managers: &'a [Manager],
    timeout: Duration,
    side_by_side: Duration,
    has_answered: &'a AtomicBool,
    began: Instant,
    deadline: Pin<Box<Sleep>>,
    /// Delays the next attempt.
    delay: Option<Pin<Box<Sleep>>>,
    pauses: ExponentialBackoff,
    last_error: Error,
    round: Round,
}

#[derive(Default)]
struct Round {
    asked: usize,
    /// The managers that have not answered yet.
    open: Vec<usize>,
    /// Whether a manager was reached, but was unavailable.
    has_reached_one: bool,
    /// From a manager that does not accept the credentials or does not know the call. Another manager may.
    rejection: Option<Error>,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(
        managers: &'a [Manager],
        timeout: Duration,
        side_by_side: Duration,
        has_answered: &'a AtomicBool,
    ) -> Self {
        Self {
            managers,
            timeout,
            side_by_side,
            has_answered,
            began: Instant::now(),
            deadline: Box::pin(sleep(timeout)),
            delay: None,
            pauses: PAUSES.build(),
            last_error: Error::new(Code::Unavailable, "no manager is responding"),
            round: Round::default(),
        }
    }

    /// The index of the manager to ask now. Fails when the deadline has passed.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Error>> {
        if self.deadline.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(self.in_vain(self.timeout)));
        }
        let round = &mut self.round;
        while round.asked < self.managers.len() {
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(context));
            }
            self.delay = Some(Box::pin(sleep(self.side_by_side)));
            if !round.open.iter().any(|at| self.managers[*at].is_connected.load(Ordering::Relaxed)) {
                let at = round.asked;
                round.asked += 1;
                round.open.push(at);
                return Poll::Ready(Ok(at));
            }
        }
        Poll::Pending
    }

    /// Fails if further attempts are pointless.
    pub(super) fn record_failure(&mut self, at: usize, status: tonic::Status) -> Result<(), Error> {
        let manager = &self.managers[at];
        let is_gone =
            is_refused(&status) || manager.is_fallback && !manager.is_connected.load(Ordering::Relaxed);
        let is_rejection = is_unauthenticated(&status) || is_not_supported(&status);
        let mut error = Error::from(status);
        if !is_rejection && error.code != Code::Unavailable {
            return Err(error);
        }
        error.cause = format!("{}: {}", self.managers[at].address, error.cause);
        if is_rejection {
            self.round.rejection = Some(error);
        } else {
            self.round.has_reached_one |= !is_gone;
            self.last_error = error;
        }
        self.round.open.retain(|it| *it != at);
        if self.round.open.is_empty() {
            self.delay = None;
            if self.round.asked == self.managers.len() {
                return self.end_round();
            }
        }
        Ok(())
    }

    fn end_round(&mut self) -> Result<(), Error> {
        let round = std::mem::take(&mut self.round);
        if !round.has_reached_one {
            if let Some(error) = round.rejection {
                return Err(error);
            }
            let limit = if self.has_answered.load(Ordering::Relaxed) { GONE } else { ABSENT };
            if self.began.elapsed() > limit {
                return Err(self.in_vain(limit));
            }
        }
        self.delay = self.pauses.next().map(|pause| Box::pin(sleep(pause)));
        Ok(())
    }

    fn in_vain(&self, waited: Duration) -> Error {
        let last = self.last_error.clone();
        let asked: Vec<&str> = self.managers.iter().map(|it| it.address.as_str()).collect();
        Error {
            what: format!("no manager answered within {waited:?}"),
            cause: format!("tried {}; last error: {}", asked.join(", "), last.cause),
            remedy: "start a majority of the managers, or pass the addresses of running managers with --host"
                .into(),
            ..last
        }
    }
}

/// Whether the program of the manager, or of the leader that it asked, does not know the call.
fn is_not_supported(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unimplemented
}

/// Whether nothing listens at the address, or its name is not known.
fn is_refused(status: &tonic::Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            let is_gone = matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound);
            // The standard library has no kind for it.
            return is_gone || error.to_string().starts_with("failed to lookup address information");
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tonic::{Response, Status};

    use super::*;
    use crate::{Addresses, Client};

    fn client() -> Client {
        Client::new(&Addresses::parse("/none/a,/none/b").unwrap(), None)
            .unwrap()
            .with_deadline(Duration::from_secs(5))
    }

    /// Each attempt takes the next reply: its duration in milliseconds, and its code. Returns when each attempt began, and which
    /// one succeeded.
    async fn run(client: Client, replies: &[(u64, tonic::Code)]) -> (Vec<u128>, Option<usize>) {
        let (began, times) = (Instant::now(), Mutex::new(Vec::new()));
        let result = client
            .call(async |_| {
                let attempt = times.lock().unwrap().len();
                times.lock().unwrap().push(began.elapsed().as_millis());
                sleep(Duration::from_millis(replies[attempt].0)).await;
                match replies[attempt].1 {
                    tonic::Code::Ok => Ok(Response::new(attempt)),
                    code => Err(Status::new(code, "no")),
                }
            })
            .await;
        (times.into_inner().unwrap(), result.ok())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_manager_that_has_not_connected_is_overtaken() {
        let replies = [(1000, tonic::Code::Ok), (1, tonic::Code::Ok)];
        assert_eq!(run(client(), &replies).await, (vec![0, 300], Some(1)));
        assert_eq!(run(client().one_at_a_time(), &replies).await, (vec![0], Some(0)));
        let connected = client();
        connected.managers()[0].is_connected.store(true, Ordering::Relaxed);
        assert_eq!(run(connected, &replies).await, (vec![0], Some(0)));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_fallback_does_not_hide_a_rejection() {
        let mut managers = client().managers().to_vec();
        managers[1].is_fallback = true;
        let replies = [(1, tonic::Code::Unimplemented), (1, tonic::Code::Unavailable), (1, tonic::Code::Ok)];
        assert_eq!(run(Client::of(managers.clone()), &replies).await.1, None);
        managers[1].is_connected.store(true, Ordering::Relaxed);
        assert_eq!(run(Client::of(managers), &replies).await.1, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_repeat_until_an_answer_a_rejection_by_all_or_the_deadline() {
        use tonic::Code::{Ok, Unavailable, Unimplemented};
        let replies = [(1, Unimplemented), (1, Unavailable), (1, Ok)];
        assert_eq!(run(client(), &replies).await, (vec![0, 1, 12], Some(2)));
        assert_eq!(run(client(), &[(1, Unimplemented); 2]).await, (vec![0, 1], None));
        assert_eq!(run(client(), &[(6000, Ok), (1, Unavailable)]).await, (vec![0, 300], None));
    }
}
