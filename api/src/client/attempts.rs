//! Decides which manager a call asks next, and when it gives up.
//!
//! Nothing here is generic, because [`Client::call`] is compiled again for each of its callers.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::{Client, is_not_supported, is_refused};
use crate::error::{Code, Error, is_unauthenticated};

/// How long all addresses may refuse connections before the call fails, once one has answered: a restart takes less.
const GONE: Duration = Duration::from_secs(4);
/// The same before: nothing may be there, or a manager that was started a moment ago.
const ABSENT: Duration = Duration::from_secs(1);

/// Pauses between rounds: a leadership transfer takes milliseconds, an election longer.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The attempts of one call. Each round asks the managers in order. The next one is asked when the earlier ones have failed, or
/// have not connected within `side_by_side`. A manager that is connected may take its time.
pub(super) struct Attempts<'a> {
    client: &'a Client,
    began: Instant,
    deadline: Pin<Box<Sleep>>,
    /// Delays the next attempt.
    delay: Option<Pin<Box<Sleep>>>,
    pause: Duration,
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
    pub(super) fn new(client: &'a Client) -> Self {
        Self {
            client,
            began: Instant::now(),
            deadline: Box::pin(sleep(client.deadline)),
            delay: None,
            pause: FIRST_PAUSE,
            last_error: Error::new(Code::Unavailable, "no manager is responding"),
            round: Round::default(),
        }
    }

    /// The index of the manager to ask now. Fails when the deadline has passed.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Error>> {
        let Self { client, round, .. } = self;
        if self.deadline.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(client.in_vain(client.deadline, self.last_error.clone())));
        }
        while round.asked < client.managers.len() {
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(context));
            }
            self.delay = Some(Box::pin(sleep(client.side_by_side)));
            if !round.open.iter().any(|at| client.managers[*at].is_connected.load(Ordering::Relaxed)) {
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
        let is_gone = is_refused(&status);
        let is_rejection = is_unauthenticated(&status) || is_not_supported(&status);
        let mut error = Error::from(status);
        if !is_rejection && error.code != Code::Unavailable {
            return Err(error);
        }
        error.cause = format!("{}: {}", self.client.managers[at].address, error.cause);
        if is_rejection {
            self.round.rejection = Some(error);
        } else {
            self.round.has_reached_one |= !is_gone;
            self.last_error = error;
        }
        self.round.open.retain(|it| *it != at);
        if self.round.open.is_empty() {
            self.delay = None;
            if self.round.asked == self.client.managers.len() {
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
            let limit = if self.client.has_answered.load(Ordering::Relaxed) { GONE } else { ABSENT };
            if self.began.elapsed() > limit {
                return Err(self.client.in_vain(limit, self.last_error.clone()));
            }
        }
        self.delay = Some(Box::pin(sleep(self.pause)));
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tonic::{Response, Status};

    use super::*;
    use crate::Addresses;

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
        connected.managers[0].is_connected.store(true, Ordering::Relaxed);
        assert_eq!(run(connected, &replies).await, (vec![0], Some(0)));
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
