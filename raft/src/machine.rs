//! The replicated state machine for openraft: decode, `State::apply`, publish.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use model::event::Event;
use model::state::Applied;
use model::{Change, LogIndex, State, Term};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

use crate::codec;
use crate::published::Published;
use crate::safety::divergence::Digests;
use crate::storage::snapshot::{self, EVENTS_STORED, stored};
use crate::storage::store::{Blocking, Db};
use crate::types::{Encoded, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};

/// How many events are retained: some history for hundreds of groups.
const EVENTS_KEPT: usize = 4096;

/// Logins displace only each other beyond this number, so that they cannot flush the other events.
const MAX_LOGIN_EVENTS: usize = 300;

/// The size of the largest entry that is applied on the replica's own thread.
const MAX_INLINE_ENTRY: usize = 64 << 10;

/// A running openraft with this machine.
pub(crate) type Raft = openraft::Raft<Types, Machine>;

/// The state of one replica.
pub(crate) struct Machine {
    db: Db,
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    published: watch::Sender<Published>,
    declared: watch::Sender<Published>,
    history: History,
    digests: Digests,
}

/// Publish the state: after every batch, and after those that changed a group or a manager.
pub(crate) struct Readers {
    pub(crate) published: watch::Receiver<Published>,
    pub(crate) declared: watch::Receiver<Published>,
    pub(crate) history: History,
}

/// The retained events, and a subscription to new ones.
#[derive(Clone)]
pub(crate) struct History {
    kept: Arc<Mutex<VecDeque<Arc<Event>>>>,
    /// The last entry of which events may be missing.
    dropped: Arc<AtomicU64>,
    live: broadcast::Sender<Arc<Event>>,
}

impl History {
    fn new() -> Self {
        Self { kept: Arc::default(), dropped: Arc::default(), live: broadcast::Sender::new(EVENTS_KEPT) }
    }

    fn add(&self, events: Vec<Event>) {
        let mut kept = self.kept.lock();
        for event in events {
            let event = Arc::new(event);
            if event.is_login() {
                let oldest =
                    (0..kept.len()).rev().filter(|at| kept[*at].is_login()).nth(MAX_LOGIN_EVENTS - 1);
                oldest.and_then(|at| kept.remove(at));
            }
            if kept.len() == EVENTS_KEPT {
                self.drop_until(kept.pop_front().expect("it is full").index);
            }
            kept.push_back(event.clone());
            // Nobody may be listening.
            let _ = self.live.send(event);
        }
    }

    /// Events of entries that are not known here, beside others that are.
    fn catch_up(&self, events: Vec<Event>) {
        let known = self.follow().0.last().map_or(LogIndex(0), |event| event.index);
        if events.len() >= EVENTS_STORED && events[0].index > known {
            self.drop_until(events[0].index);
        }
        self.add(events.into_iter().filter(|event| event.index > known).collect());
    }

    fn drop_until(&self, entry: LogIndex) {
        self.dropped.fetch_max(entry.0, Ordering::SeqCst);
    }

    pub(crate) fn dropped(&self) -> LogIndex {
        LogIndex(self.dropped.load(Ordering::SeqCst))
    }

    /// What is kept, and what follows without a gap.
    pub(crate) fn follow(&self) -> (Vec<Arc<Event>>, broadcast::Receiver<Arc<Event>>) {
        let kept = self.kept.lock();
        (kept.iter().cloned().collect(), self.live.subscribe())
    }
}

impl Machine {
    /// Begins at the stored snapshot; openraft replays the log from there.
    pub(crate) fn open(db: Db, digests: Digests) -> io::Result<(Self, Readers)> {
        let history = History::new();
        let (state, applied, membership) = match snapshot::load(&db)? {
            None => Default::default(),
            Some(stored) => {
                let state = codec::decode_state(&stored.snapshot)?;
                history.catch_up(codec::decode_events(&stored.snapshot)?);
                (state, stored.meta.last_log_id, stored.meta.last_membership)
            }
        };
        let (published, read) = watch::channel(Published::of(&state, applied));
        let (declared, read_declared) = watch::channel(Published::of(&state, applied));
        let readers = Readers { published: read, declared: read_declared, history: history.clone() };
        let machine = Self { db, state, applied, membership, published, declared, history, digests };
        Ok((machine, readers))
    }

    /// Applying a large entry can take seconds, during which this thread must go on sending and acknowledging heartbeats.
    async fn apply_command(&mut self, log: model::LogId, encoded: Encoded) -> io::Result<Applied> {
        if encoded.0.len() <= MAX_INLINE_ENTRY {
            let command = codec::decode_command(&encoded)?;
            // A rename rewrites stored specs, however small its own entry is.
            if !matches!(&command.change, Change::DeclareObjects { renames, .. } if !renames.is_empty()) {
                return Ok(self.state.apply(log, &command));
            }
        }
        let mut state = self.state.clone();
        let apply = move || Ok((state.apply(log, &codec::decode_command(&encoded)?), state));
        let (applied, state) = Blocking::beside(&self.db).run(apply).await?;
        self.state = state;
        Ok(applied)
    }

    fn publish(&self) {
        let now = Published::of(&self.state, self.applied);
        // First, so that whoever is woken by the other finds it here.
        self.published.send_replace(now.clone());
        // Most who wait, wait for groups: a variable that is written ten thousand times a second must not
        // wake them all.
        self.declared.send_if_modified(|known| {
            let same = known.state.groups.ptr_eq(&now.state.groups)
                && known.state.objects.ptr_eq(&now.state.objects)
                && known.state.prunes.ptr_eq(&now.state.prunes)
                && known.state.managers.ptr_eq(&now.state.managers)
                && known.state.learners.ptr_eq(&now.state.learners)
                && known.state.authorities == now.state.authorities;
            if !same {
                *known = now;
            }
            !same
        });
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    /// Applies one batch; it is published once, before anybody is answered, so that whoever has
    /// an answer also sees its effect.
    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        let mut events = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            let answer = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(sealed) => {
                    let log = model::LogId { term: Term(id.leader_id.term), index: LogIndex(id.index) };
                    let applied = self.apply_command(log, sealed).await?;
                    events.extend(applied.events);
                    Some(applied.answer)
                }
                EntryPayload::Membership(members) => {
                    self.membership = StoredMembership::new(Some(id), members);
                    None
                }
            };
            self.state.apply_membership(|node| self.membership.get_node(&node.0).is_some());
            // Where the disk is memory, in tests and simulations, every entry is held against what must hold.
            if cfg!(debug_assertions) && !self.db.blocks() {
                self.state.check().unwrap_or_else(|broken| panic!("after {id:?}: {broken}"));
            }
            self.applied = Some(id);
            self.digests.applied(id.index, &self.state, self.db.blocks());
            if let Some(responder) = responder {
                answers.push((responder, answer));
            }
        }
        // First, so that whoever reads both has all events of what is published.
        self.history.add(events);
        self.publish();
        for (responder, answer) in answers {
            responder.send(answer);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            db: self.db.clone(),
            state: self.state.clone(),
            events: self.history.follow().0,
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> Result<(), io::Error> {
        // Read before it replaces anything.
        let state = codec::decode_state(&data)?;
        let events = codec::decode_events(&data)?;
        let stored = Snapshot { meta: meta.clone(), snapshot: data };
        let db = self.db.clone();
        Blocking::beside(&db).run(move || snapshot::store(&db, &stored)).await?;
        self.state = state;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish();
        self.history.catch_up(events);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let db = self.db.clone();
        Blocking::beside(&db).run(move || snapshot::load(&db)).await
    }
}

/// Writes a snapshot of the state as it was when the builder was made.
pub(crate) struct Builder {
    db: Db,
    state: State,
    events: Vec<Arc<Event>>,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (db, state, meta) = (self.db.clone(), self.state.clone(), self.meta.clone());
        let events = self.events.clone();
        Blocking::beside(&db)
            .run(move || {
                if let Err(broken) = state.check() {
                    tracing::error!(
                        %broken,
                        "the cluster state is inconsistent, which indicates a bug or faulty memory"
                    );
                }
                let snapshot =
                    Snapshot { meta, snapshot: Bytes::from(codec::encode_snapshot(&state, stored(&events))) };
                snapshot::store(&db, &snapshot)?;
                Ok(snapshot)
            })
            .await
    }
}

#[cfg(test)]
mod tests {
    use model::Timestamp;
    use model::event::{Kind, Subject};

    use super::*;

    fn events(entries: std::ops::RangeInclusive<usize>) -> Vec<Event> {
        let event = |entry| Event {
            index: LogIndex(entry as u64),
            at: Timestamp(0),
            by: "a test".into(),
            group: None,
            kind: Kind::VariableSet,
            message: String::new(),
            about: Subject::default(),
        };
        entries.map(event).collect()
    }

    #[test]
    fn a_history_knows_up_to_where_it_lacks_events() {
        let history = History::new();
        history.add(events(1..=EVENTS_KEPT));
        assert_eq!(history.dropped(), LogIndex(0));
        history.catch_up(events(EVENTS_KEPT + 3 - EVENTS_STORED..=EVENTS_KEPT + 2));
        assert_eq!(history.dropped(), LogIndex(2), "the snapshot follows on, and the oldest make room");
        history.catch_up(events(9_001..=9_000 + EVENTS_STORED));
        assert_eq!(
            history.dropped(),
            LogIndex(9_001),
            "what came before the events of the snapshot is unknown"
        );
    }

    #[test]
    fn logins_do_not_displace_other_events() {
        let (history, mut all) = (History::new(), events(1..=2 * EVENTS_KEPT));
        all[1..].iter_mut().for_each(|it| it.kind = model::event::Kind::PersonLoggedIn);
        history.add(all.clone());
        let kept = history.follow().0;
        assert_eq!((stored(&kept).next(), stored(&kept).last()), (all.first(), all.last()));
    }
}
