//! The open connections of a listener, and which of them to close.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Context;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use rustix::process::{Resource, getrlimit};
use tokio::time::Instant;

const ANONYMOUS_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const USER_IDLE_TIMEOUT: Duration = Duration::from_secs(900);
/// A client of a public server that has received something within this time is still downloading.
const DOWNLOAD_PAUSE: Duration = Duration::from_secs(5);
/// The connections of one standing take at most this fraction of the files that the process may open.
const FILES_DIVISOR: u64 = 4;

/// What is known about the other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// It has not authenticated.
    Anonymous,
    /// It has a user's credentials.
    User,
    /// It is another manager, whose connections are neither limited nor closed.
    Peer,
}

/// Which limit leaves no room for a connection.
#[derive(Debug, PartialEq)]
pub(super) enum Full {
    Address,
    Listener,
}

#[derive(Default)]
struct Signal {
    is_closed: AtomicBool,
    waker: AtomicWaker,
}

struct Entry {
    address: IpAddr,
    standing: Standing,
    requests: usize,
    active_at: Instant,
    signal: Arc<Signal>,
}

/// Removing an entry closes its connection.
impl Drop for Entry {
    fn drop(&mut self) {
        self.signal.is_closed.store(true, Ordering::Release);
        self.signal.waker.wake();
    }
}

type Entries = BTreeMap<u64, Entry>;

pub(super) struct Table {
    max: usize,
    is_public: bool,
    next_id: AtomicU64,
    entries: Mutex<Entries>,
}

impl Table {
    pub(super) fn new(max: usize, is_public: bool) -> Arc<Self> {
        Arc::new(Self { max, is_public, next_id: AtomicU64::new(0), entries: Mutex::default() })
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(self: &Arc<Self>, address: IpAddr) -> Result<Handle, Full> {
        let (mut entries, standing, signal) = (self.entries(), Standing::Anonymous, Arc::<Signal>::default());
        self.make_room(&mut entries, standing, address)?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        entries.insert(
            id,
            Entry { address, standing, requests: 0, active_at: Instant::now(), signal: signal.clone() },
        );
        Ok(Handle { table: self.clone(), id, signal })
    }

    /// One address gets three quarters of the connections, because all clients may be behind one proxy.
    fn make_room(&self, entries: &mut Entries, standing: Standing, address: IpAddr) -> Result<(), Full> {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let max = (files / FILES_DIVISOR).min(self.max as u64) as usize;
        let alike = || entries.iter().filter(|(_, it)| it.standing == standing);
        let full = match alike().filter(|(_, it)| it.address == address).count() {
            own if own >= max - max / 4 => Full::Address,
            _ if alike().count() >= max => Full::Listener,
            _ => return Ok(()),
        };
        let can_go = |it: &Entry| match standing {
            _ if self.is_public => it.active_at.elapsed() >= DOWNLOAD_PAUSE,
            Standing::Anonymous => true,
            _ => it.requests == 0,
        };
        let candidates =
            alike().filter(|(_, it)| can_go(it) && (full == Full::Listener || it.address == address));
        let id = candidates.min_by_key(|(_, it)| it.active_at).map(|(id, _)| *id).ok_or(full)?;
        entries.remove(&id);
        Ok(())
    }

    pub(super) fn close_idle(&self) {
        self.entries().retain(|_, it| match it.standing {
            _ if it.requests > 0 => true,
            Standing::Anonymous => it.active_at.elapsed() < ANONYMOUS_IDLE_TIMEOUT,
            Standing::User => it.active_at.elapsed() < USER_IDLE_TIMEOUT,
            Standing::Peer => true,
        });
    }
}

/// A connection's place in the limits of its listener.
#[derive(Clone)]
pub struct Handle {
    table: Arc<Table>,
    id: u64,
    signal: Arc<Signal>,
}

impl Handle {
    /// Raises the connection's standing, or closes the connection if there is no room for another user.
    pub fn promote(&self, standing: Standing) {
        let mut entries = self.table.entries();
        let Some(address) = entries.get(&self.id).filter(|it| it.standing < standing).map(|it| it.address)
        else {
            return;
        };
        if standing == Standing::User && self.table.make_room(&mut entries, standing, address).is_err() {
            tracing::warn!(%address, "closed a connection, because there are too many authenticated user connections");
            entries.remove(&self.id);
        }
        entries.entry(self.id).and_modify(|it| it.standing = standing);
    }

    /// The connection is not idle until the result is dropped.
    pub fn busy(&self) -> Busy {
        self.note_activity(1);
        Busy(self.clone())
    }

    fn note_activity(&self, requests: isize) {
        if let Some(it) = self.table.entries().get_mut(&self.id) {
            (it.requests, it.active_at) = (it.requests.saturating_add_signed(requests), Instant::now());
        }
    }

    /// The writes of other servers include the pings of HTTP/2.
    pub(super) fn note_write(&self) {
        if self.table.is_public {
            self.note_activity(0);
        }
    }

    pub(super) fn release(&self) {
        self.table.entries().remove(&self.id);
    }

    pub(super) fn check_open(&self, cx: &Context<'_>) -> io::Result<()> {
        self.signal.waker.register(cx.waker());
        if self.signal.is_closed.load(Ordering::Acquire) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }
}

/// A request in progress.
pub struct Busy(Handle);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.note_activity(-1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    fn is_open(it: &Handle) -> bool {
        !it.signal.is_closed.load(Ordering::Acquire)
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_displaces_only_itself_and_idle_connections_end() {
        let table = Table::new(8, false);
        let known = [1, 1, 1, 2].map(|it| table.add(from(it)).unwrap());
        known
            .iter()
            .zip([Standing::Peer, Standing::User, Standing::User])
            .for_each(|(it, standing)| it.promote(standing));
        let _stream = known[1].busy();
        let flood = Vec::from_iter((0..100).map(|_| table.add(from(1)).unwrap()));
        assert_eq!(flood.iter().position(is_open), Some(94));
        for (wait, open) in [(Duration::ZERO, 4), (ANONYMOUS_IDLE_TIMEOUT, 3), (USER_IDLE_TIMEOUT, 2)] {
            tokio::time::advance(wait).await;
            table.close_idle();
            assert_eq!(known.each_ref().map(is_open), [0, 1, 2, 3].map(|it| it < open));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_is_displaced_only_when_it_has_stalled() {
        let table = Table::new(4, true);
        let all = [1, 1, 1, 2].map(|it| table.add(from(it)).unwrap());
        assert_eq!([1, 3].map(|it| table.add(from(it)).err()), [Some(Full::Address), Some(Full::Listener)]);
        tokio::time::advance(DOWNLOAD_PAUSE).await;
        all[0].note_write();
        assert!(table.add(from(3)).is_ok());
        assert_eq!(all.each_ref().map(is_open), [true, false, true, true]);
    }
}
