//! Decides when to send entries to a follower: immediately if a commit is waiting for that follower, and
//! otherwise in a batch with later entries.
//!
//! This does not affect safety. It only delays messages, which any network may do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use model::NodeId;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::types::{LogId, Types};
use crate::wire::ENTRIES_AT_ONCE;

/// How long a leader may delay the commit index; further entries carry it along.
const HELD: Duration = Duration::from_millis(2);

/// The least time between two requests to a spare follower. A write waits about twice as long when that is needed after all:
/// once when a faster follower fails, and for as long as the disk of the leader is slower still.
const PAUSE: Duration = Duration::from_millis(5);

/// How many pauses follow each other as long as entries are committed in each.
const MOST_PAUSES: u32 = 5;

type Request = AppendEntriesRequest<Types>;

/// The last entry that each follower has acknowledged.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<BTreeMap<NodeId, LogId>>>);

impl Progress {
    /// Notes that `peer` has the log up to `last`. Whether it is spare: the leader and others were a majority of the
    /// `voters` before it.
    pub(super) fn is_spare(&self, peer: NodeId, last: LogId, voters: &BTreeSet<NodeId>) -> bool {
        let mut all = self.0.lock();
        all.insert(peer, last);
        let was_faster = |it: &&NodeId| **it != peer && all.get(it).is_some_and(|has| *has >= last);
        voters.iter().filter(was_faster).count() >= (voters.len() / 2).max(1)
    }
}

/// Pauses after each request with entries while the follower is `spare`: openraft puts all that is written meanwhile into
/// the next one, which costs one message and one sync. Writes that are further apart go to all followers at once.
///
/// `committed` says how far the others have got without it.
pub(super) fn spaced(
    requests: impl Stream<Item = Request>,
    spare: watch::Receiver<bool>,
    committed: impl Fn() -> u64,
) -> impl Stream<Item = Request> {
    let begin = (Box::pin(requests), spare, committed, false);
    stream::unfold(begin, |(mut requests, mut spare, committed, may_pause)| async move {
        let pauses = if may_pause && *spare.borrow() { MOST_PAUSES } else { 0 };
        for _ in 0..pauses {
            let before = committed();
            let is_needed = tokio::time::timeout(PAUSE, spare.wait_for(|spare| !spare)).await.is_ok();
            if is_needed || committed() == before {
                break;
            }
        }
        let request = requests.next().await?;
        // After a full one, more is waiting.
        let may_pause = (1..ENTRIES_AT_ONCE).contains(&request.entries.len());
        Some((request, (requests, spare, committed, may_pause)))
    })
}

/// Delays a request with nothing but a new commit index: usually the next one with entries carries it too,
/// which halves the messages for a single write.
pub(super) fn hold_back<S>(requests: S) -> impl Stream<Item = Request>
where
    S: Stream<Item = Request> + Unpin,
{
    struct Held {
        request: Request,
        until: Instant,
    }
    // The first one of a stream finds the end of the peer's log.
    let begin = (requests.fuse(), None::<Held>, true);
    stream::unfold(begin, |(mut requests, mut held, first)| async move {
        let sent = loop {
            let next = match &held {
                None => requests.next().await,
                Some(Held { until, .. }) => tokio::select! {
                    biased;
                    next = requests.next() => next,
                    () = tokio::time::sleep_until(*until) => break held?.request,
                },
            };
            match next {
                Some(request) if request.entries.is_empty() && !first => {
                    let until = held.map_or_else(|| Instant::now() + HELD, |before| before.until);
                    held = Some(Held { request, until });
                }
                Some(request) => break request,
                None => break held?.request,
            }
        };
        Some((sent, (requests, None, false)))
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, Vote};
    use crate::{codec, proto as pb};

    fn id(index: u64) -> LogId {
        LogId { index, ..codec::from_log_id(pb::LogId::default()) }
    }

    fn request(entries: usize) -> Request {
        Request {
            vote: Vote::new(1, 1),
            prev_log_id: None,
            entries: vec![Entry { log_id: id(1), payload: EntryPayload::Blank }; entries],
            leader_commit: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_spare_follower_waits_longer_only_while_the_others_commit() {
        let (_spare, is_spare) = watch::channel(true);
        let began = Instant::now();
        let stalls_at = PAUSE * (MOST_PAUSES + 1);
        let committed = || began.elapsed().min(stalls_at).as_millis() as u64;
        let times =
            spaced(stream::iter([1, 1, 1].map(request)), is_spare, committed).map(|_| began.elapsed());
        assert_eq!(times.collect::<Vec<_>>().await, [Duration::ZERO, PAUSE * MOST_PAUSES, stalls_at + PAUSE]);
    }

    #[test]
    fn just_those_are_spare_that_answer_after_a_majority() {
        for size in 2..=7 {
            let (progress, voters) = (Progress::default(), (1..=size).map(NodeId).collect());
            let mut followers: Vec<NodeId> = (2..=size).map(NodeId).collect();
            for index in 1..=size {
                progress.is_spare(NodeId(99), id(index), &voters);
                for (before, peer) in (1..).zip(&followers) {
                    assert_eq!(progress.is_spare(*peer, id(index), &voters), before * 2 > size, "of {size}");
                }
                followers.rotate_left(1);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_spare_follower_that_has_caught_up_waits() {
        let (spare, is_spare) = watch::channel(true);
        let requests = stream::iter([ENTRIES_AT_ONCE, 1, 1, 1, 1].map(request));
        let began = Instant::now();
        let mut times = pin!(spaced(requests, is_spare, || 0).map(|_| began.elapsed()));
        for expected in [Duration::ZERO, Duration::ZERO, PAUSE] {
            assert_eq!(times.next().await, Some(expected));
        }
        let (next, _) = tokio::join!(times.next(), async { spare.send_replace(false) });
        assert_eq!((next, times.next().await), (Some(PAUSE), Some(PAUSE)), "it is needed again");
    }
}
