//! The names of backups, their order, and which of them retention removes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use model::failpoints::{Protection, is_left_out};

/// The history of a cluster that `cluster create` has created, and of every backup of 0.5.0.
pub(crate) const FIRST_HISTORY: &str = "main";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const SUFFIX: &str = ".backup";
const SECONDS_PER_DAY: i64 = 86_400;

/// Such as `prod-20270101T120000Z-main.42-0123456789ab.backup`. Within one history, the order is that of the backups.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    pub cluster: String,
    /// The ID of the cluster's first backup key, which distinguishes it from an earlier cluster with the same name. After a rotation,
    /// only the backup's header names the key that opens it.
    pub key_id: String,
    /// Distinguishes a cluster from its restored copies. See [`crate::history`].
    pub history: String,
    /// Higher than in every earlier backup of the history. It is 0 in the names of 0.5.0, which have only their time.
    pub sequence: u64,
    /// By the machine's wall clock.
    pub at: Timestamp,
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-", self.cluster, self.at.strftime(TIME_FORMAT))?;
        if self.sequence > 0 {
            write!(f, "{}.{}-", self.history, self.sequence)?;
        }
        write!(f, "{}{SUFFIX}", self.key_id)
    }
}

/// Sorts the oldest first, and keeps each history together. Only the order of the histories depends on a clock.
pub fn sort(all: &mut [BackupName]) {
    all.sort();
    let history = |name: &BackupName| (name.key_id.clone(), name.history.clone());
    let latest = BTreeMap::from_iter(all.iter().map(|name| (history(name), name.at)));
    all.sort_by_cached_key(|name| latest[&history(name)]);
}

impl BackupName {
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, key_id) = text.strip_suffix(SUFFIX)?.rsplit_once('-')?;
        let (before, last) = rest.rsplit_once('-')?;
        let ((cluster, time), history, sequence) = match last.split_once('.') {
            // A larger number would leave no room for the next one.
            Some((history, sequence)) => (before.rsplit_once('-')?, history, sequence.parse::<u32>().ok()?),
            None => ((before, last), FIRST_HISTORY, 0),
        };
        let name = Self {
            cluster: cluster.to_owned(),
            key_id: key_id.to_owned(),
            history: history.to_owned(),
            sequence: sequence.into(),
            at: Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?,
        };
        let is_valid = key_id.bytes().all(|it| it.is_ascii_hexdigit())
            && history.bytes().all(|it| it.is_ascii_alphanumeric())
            && name.to_string() == text;
        is_valid.then_some(name)
    }

    pub(crate) fn shares_history_with(&self, other: &Self) -> bool {
        self.cluster == other.cluster
            && (self.key_id == other.key_id && self.history == other.history
                || is_left_out(Protection::OwnBackups))
    }

    /// Whether this is an earlier backup of the other's history.
    pub fn precedes(&self, other: &Self) -> bool {
        self.shares_history_with(other) && (self.sequence, self.at) < (other.sequence, other.at)
    }

    /// This name with a number above those of its history in `stored`.
    pub fn after(self, stored: &[Self]) -> Self {
        let own = stored.iter().filter(|it| it.shares_history_with(&self));
        let sequence = own.map(|it| it.sequence + 1).fold(self.sequence, Ord::max);
        Self { sequence, ..self }
    }

    fn day(&self) -> i64 {
        self.at.as_second().div_euclid(SECONDS_PER_DAY)
    }

    /// The backups that may be removed now that this backup has been verified. `all` is [sorted](sort).
    ///
    /// Only earlier backups expire, so two leaders cannot remove each other's backups. Only days with a backup count, so neither an
    /// outage nor a wrong clock expires the history.
    pub(crate) fn supersedes<'a>(&self, all: &'a [Self], keep: u32, keep_days: u32) -> Vec<&'a Self> {
        let mut days = BTreeSet::from([self.day()]);
        let mut expired = Vec::new();
        let earlier = all.iter().rev().filter(|name| name.precedes(self));
        for (newer, name) in (1..).zip(earlier) {
            let is_daily = days.insert(name.day()) && days.len() <= keep_days as usize;
            if newer >= keep && !is_daily {
                expired.push(name);
            }
        }
        expired
    }
}
