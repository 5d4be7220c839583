use std::io;
use std::sync::Arc;

use api::last_backup::{LastBackup, VARIABLE};
use futures_util::{StreamExt, TryStreamExt, stream};
use model::failpoints::{Protection, leave_out};
use model::objects::cluster::{BackupLocation, Backups};
use model::state::Variable;
use model::{LogIndex, Millis, NodeId, State, Term, Timestamp};
use raft::{Backup, Identity, Key, Published};
use rand::{RngExt, SeedableRng};

use crate::Error;
use crate::archive::{Chunks, Sealed, seal};
use crate::history::{History, Site, compare_with_storage, has_run_at, prepare_restore};
use crate::names::BackupName;
use crate::store::{Store, save};

const HOUR: i64 = 3600;

fn chunks(data: &[u8], size: usize) -> Chunks<'_> {
    stream::iter(data.chunks(size).map(|it| Ok(it.to_vec()))).boxed_local()
}

fn state() -> Vec<u8> {
    let identity = Identity { cluster: "c".into(), lineage: 1, node: NodeId(1) };
    Backup::of(
        &identity,
        &Published { state: Arc::default(), index: LogIndex(7) },
        &[],
        Term(1),
        Timestamp(1),
    )
    .encode()
    .into()
}

/// A name in the format of 0.5.0.
fn name(second: i64, key_id: &str) -> BackupName {
    BackupName {
        at: jiff::Timestamp::from_second(second).unwrap(),
        cluster: "my-prod".into(),
        key_id: key_id.into(),
        history: "main".into(),
        sequence: 0,
    }
}

async fn verify(file: &[u8], key: &Key) -> Result<u64, Error> {
    Ok(Sealed::read(chunks(file, 4099)).await?.verify(key).await?.1)
}

#[tokio::test]
async fn a_snapshot_of_several_frames_is_read_back_whole() {
    let key = Key::draw();
    let snapshot = b"planted".repeat(400_000);
    let file = seal(&key, state(), chunks(&snapshot, 2_000_000)).try_concat().await.unwrap();
    assert!(!file[..9999].windows(7).any(|it| it == b"planted"));
    assert_eq!(verify(&file, &key).await.unwrap(), snapshot.len() as u64);
    assert!(
        Sealed::read(chunks(&file, 70_001)).await.unwrap().snapshot(&key).try_concat().await.unwrap()
            == snapshot
    );
    assert!(verify(&file, &Key::draw()).await.unwrap_err().cause_text().contains(&key.id()));
}

#[tokio::test]
async fn no_byte_can_be_changed_and_no_part_can_be_left_out() {
    let key = Key::draw();
    let parts: Vec<_> = seal(&key, state(), chunks(b"onetwo", 3)).try_collect().await.unwrap();
    let file = parts.concat();
    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        assert!(
            verify(&changed, &key).await.is_err() && verify(&file[..at], &key).await.is_err(),
            "byte {at}"
        );
    }
    for order in [&[0, 1, 2, 4][..], &[0, 1, 3, 2, 4], &[0, 1, 2, 2, 3, 4]] {
        assert!(verify(&Vec::from_iter(order.iter().flat_map(|it| parts[*it].clone())), &key).await.is_err());
    }
}

#[test]
fn retention_keeps_the_latest_and_one_of_each_day() {
    let all = Vec::from_iter((0..96).map(|it| name(it * HOUR, "aa")));
    let expired = all[95].supersedes(&all, 2, 3);
    assert_eq!(Vec::from_iter((0..96).filter(|it| !expired.contains(&&all[*it]))), [47, 71, 94, 95]);
    assert_eq!(BackupName::parse("my-prod-19700101T010000Z-aa.backup").as_ref(), Some(&all[1]));
}

#[test]
fn a_name_is_read_only_as_it_is_written() {
    let text = "my-prod-19700101T010000Z-0a1b.42-aa.backup";
    let expected = BackupName { history: "0a1b".into(), sequence: 42, ..name(HOUR, "aa") };
    assert_eq!(BackupName::parse(text), Some(expected));
    for (from, to) in
        [(".42", ".042"), (".42", ".0"), (".42", ".99999999999"), ("0a1b", "a/b"), ("aa.", "x.")]
    {
        assert_eq!(BackupName::parse(&text.replace(from, to)), None, "{to}");
    }
}

fn spec(keep: u32) -> Backups {
    Backups {
        to: BackupLocation::Directory(String::new()),
        endpoint: None,
        region: String::new(),
        interval: Millis(0),
        keep,
        keep_days: 0,
        before_rollout: true,
    }
}

#[test]
fn a_listing_reveals_a_lost_backup_and_another_writer() {
    let numbered =
        |history: &str, sequence| BackupName { history: history.into(), sequence, ..name(0, "aa") };
    let mut record =
        LastBackup::new(numbered("main", 5).to_string(), &spec(1), 1, Timestamp(0), &State::default());
    let mut findings = |stored: &[BackupName]| {
        compare_with_storage(&mut record, stored, Timestamp(1));
        (record.missing.take().is_some(), record.foreign.take().map(|it| it.name))
    };
    assert_eq!(findings(&[numbered("dead", 9), numbered("main", 5)]), (false, None));
    assert_eq!(findings(&[numbered("dead", 8), numbered("main", 6)]), (false, None));
    assert_eq!(findings(&[numbered("main", 4)]), (true, None));
    let copy = numbered("copy", 6);
    assert_eq!(findings(&[copy.clone(), numbered("main", 5)]), (false, Some(copy.to_string())));
    assert_eq!(findings(&[copy, numbered("main", 5)]), (false, None));
}

#[tokio::test]
async fn each_cluster_keeps_its_last_good_backup_despite_failures_copies_and_wrong_clocks() {
    assert_eq!(simulate_retention().await, Ok(()));
    leave_out(&[Protection::BackupReadBack]);
    assert_eq!(simulate_retention().await, Err("a failed backup has changed the stored ones"));
    leave_out(&[Protection::OwnBackups]);
    assert_eq!(simulate_retention().await, Err("the backup of another cluster is gone"));
}

/// A cluster in one account.
struct Simulated {
    managers: Backup,
    site: Site,
    /// The backups that this account has written, the oldest first.
    written: Vec<BackupName>,
}

impl Simulated {
    /// Replaces this account's cluster by a restore, which begins `lineage`.
    fn restore(&mut self, mut backup: Backup, lineage: u32, stored: &[BackupName]) {
        prepare_restore(&mut backup, &self.site, stored);
        backup.state.lineages = backup.state.lineages.followed_by(lineage, LogIndex(7));
        self.site.insert(lineage);
        self.managers = backup;
    }
}

/// Three accounts share one storage, and restore each other's backups. Returns the first violation.
async fn simulate_retention() -> Result<(), &'static str> {
    for seed in 0..8 {
        let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
        let directory = tempfile::tempdir().unwrap();
        let store = Store::Directory(directory.path().into());
        let key = Key::draw();
        let spec = spec(rng.random_range(1..4));
        let namesake = name(0, "aa");
        let of_earlier_release = name(99 * HOUR, &key.id());
        let mut original = Backup::decode(state().into()).unwrap();
        original.state.lineages = 1.into();
        let mut clusters = [Site::from([1]), Site::new(), Site::new()].map(|site| Simulated {
            managers: original.clone(),
            site,
            written: Vec::new(),
        });
        for old in [&namesake, &of_earlier_release] {
            store.write(old, seal(&key, original.encode().into(), chunks(b"old", 9))).await.unwrap();
        }
        clusters[0].written.push(of_earlier_release);
        for round in 2..40 {
            let before = store.list("my-prod").await.unwrap();
            let index = rng.random_range(0..clusters.len());
            let cluster = &mut clusters[index];
            let restores = cluster.site.is_empty() || rng.random_ratio(1, 6);
            if restores {
                let own = Vec::from_iter(before.iter().filter(|it| **it != namesake));
                let chosen = own[rng.random_range(0..own.len())];
                let backup = Sealed::read(store.read(chosen)).await.unwrap().state(&key).await.unwrap();
                cluster.restore(backup, round, &before);
            }
            let state = &mut cluster.managers.state;
            let history = History::of(state);
            let wrong_clock = name(rng.random_range(0..99 * HOUR), &key.id());
            let new =
                BackupName { sequence: history.next_sequence(state), history: history.id, ..wrong_clock }
                    .after(&before);
            let encoded = Vec::from(cluster.managers.encode());
            let fault = if restores { 2 } else { rng.random_range(0..3) };
            let sealed = match fault {
                0 => seal(&key, encoded, chunks(b"data", 2)).take(3).boxed_local(),
                1 => seal(
                    &key,
                    encoded,
                    stream::iter([Err(Error::Read(io::Error::other("etcd has stopped")))]).boxed_local(),
                ),
                _ => seal(&key, encoded, chunks(b"data", 2)),
            };
            let is_saved = save(&store, &spec, &new, &key, sealed).await.is_ok();
            let after = store.list("my-prod").await.unwrap();
            if before.iter().any(|it| !after.contains(it) && !cluster.written.contains(it)) {
                return Err("the backup of another cluster is gone");
            }
            if fault != 2 && after != before {
                return Err("a failed backup has changed the stored ones");
            }
            assert_eq!(is_saved, fault == 2);
            assert_eq!(directory.path().read_dir().unwrap().count(), after.len());
            if !is_saved {
                continue;
            }
            let record = LastBackup::new(new.to_string(), &spec, 1, Timestamp(0), &State::default());
            let variable =
                Variable { value: serde_json::json!(record).to_string().into(), index: LogIndex(7) };
            cluster.managers.state.variables.insert(VARIABLE.to_owned(), variable);
            cluster.written.push(new.clone());
            let is_of_history = |it: &&BackupName| it.key_id == new.key_id && it.history == new.history;
            let remaining = after.iter().rev().filter(is_of_history);
            let latest = cluster.written.iter().rev().filter(is_of_history).take(spec.keep as usize);
            assert!(remaining.eq(latest), "seed {seed}: {after:?}");
            for (other, account) in clusters.iter().enumerate() {
                let is_claimed = has_run_at(&clusters[index].managers.state, &account.site);
                assert_eq!(is_claimed, other == index, "seed {seed}: a plain restore in account {other}");
            }
        }
    }
    Ok(())
}
