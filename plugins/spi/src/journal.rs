//! What changed among the instances of a plugin since a cursor, for plugins with `Changes/0.1.0`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use types::{Description, InstanceId};

/// How many changes one reply has: about a megabyte.
const PAGE: usize = 1000;
/// Of how many instances that are gone that is remembered. Whoever has missed more begins again.
const MOST_GONE: usize = 50_000;

/// One reply of [`Instances::changes`](crate::Instances::changes).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changes {
    /// The cursor was empty or is not known: the caller forgets what it has before it reads on.
    pub reset: bool,
    /// Instances that are new or different, with their properties, as they are now.
    pub changed: Vec<Description>,
    /// Instances that are gone. The caller may never have heard of them.
    pub gone: Vec<InstanceId>,
    /// What the caller sends next time.
    pub cursor: String,
    /// Further changes follow: until they are read, the caller has no listing.
    pub more: bool,
    /// How many instances there are. A caller that has another number after the last reply begins again.
    pub total: usize,
}

/// The order in which instances last changed. A plugin notes every change, under the lock under which it makes it.
#[derive(Debug)]
pub struct Journal {
    /// Tells its cursors from those of an earlier process.
    name: u64,
    /// Changes are numbered from 1. This is the latest, and the latest that is forgotten.
    latest: u64,
    forgotten: u64,
    /// The last change of each instance, both ways.
    numbers: HashMap<InstanceId, u64>,
    instances: BTreeMap<u64, InstanceId>,
    /// Those of them by which it went.
    gone: BTreeSet<u64>,
    page: usize,
    most_gone: usize,
}

impl Default for Journal {
    fn default() -> Self {
        let (latest, forgotten, numbers, instances, gone) = Default::default();
        Self {
            name: rand::random(),
            latest,
            forgotten,
            numbers,
            instances,
            gone,
            page: PAGE,
            most_gone: MOST_GONE,
        }
    }
}

impl Journal {
    /// An instance is new, or its description is another.
    pub fn changed(&mut self, id: &InstanceId) {
        self.latest += 1;
        if let Some(before) = self.numbers.insert(id.clone(), self.latest) {
            self.instances.remove(&before);
            self.gone.remove(&before);
        }
        self.instances.insert(self.latest, id.clone());
    }

    /// An instance is gone.
    pub fn gone(&mut self, id: &InstanceId) {
        self.changed(id);
        self.gone.insert(self.latest);
        if self.gone.len() > self.most_gone
            && let Some(oldest) = self.gone.pop_first()
            && let Some(id) = self.instances.remove(&oldest)
        {
            self.numbers.remove(&id);
            self.forgotten = oldest;
        }
    }

    /// The next changes after a cursor. `describe` gives an instance as it is now, and none of one that is gone.
    pub fn since(&self, cursor: &str, describe: impl Fn(&InstanceId) -> Option<Description>) -> Changes {
        let known = self.read(cursor);
        let (mut read, began) = known.unwrap_or((0, self.latest));
        let total = self.instances.len() - self.gone.len();
        let mut changes = Changes { reset: known.is_none(), total, ..Changes::default() };
        // What went before the caller began is no news.
        let mut news =
            self.instances.range(read + 1..).filter(|(at, _)| **at > began || !self.gone.contains(at));
        for (at, id) in news.by_ref().take(self.page) {
            read = *at;
            match describe(id) {
                Some(description) => changes.changed.push(description),
                None => changes.gone.push(id.clone()),
            }
        }
        changes.more = news.next().is_some();
        changes.cursor = format!("{}-{}-{began}", self.name, if changes.more { read } else { self.latest });
        changes
    }

    /// How far the caller has read, and the latest change when it began; none if it may have missed something.
    fn read(&self, cursor: &str) -> Option<(u64, u64)> {
        let mut numbers = cursor.split('-').map(|it| it.parse::<u64>().ok());
        let (name, read, began) = (numbers.next()??, numbers.next()??, numbers.next()??);
        (name == self.name && (self.forgotten..=self.latest).contains(&read.max(began)))
            .then_some((read, began))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn whoever_reads_to_the_end_has_what_is_there_whatever_changes_in_between() {
        let mut chance = SmallRng::seed_from_u64(1);
        let small = || Journal { page: 3, most_gone: 2, ..Journal::default() };
        let (mut journal, mut there, mut known) = (small(), BTreeMap::new(), BTreeMap::new());
        let (mut cursor, mut resets, mut ends) = (String::new(), 0, 0);
        for step in 0..50_000 {
            let id = InstanceId::new(chance.random_range(0..12).to_string());
            match chance.random_range(0..100) {
                0 => {
                    journal = small();
                    there.keys().for_each(|it| journal.changed(it));
                }
                1..30 => {
                    journal.changed(&id);
                    let tags = [("step".to_owned(), step.to_string())].into();
                    there.insert(
                        id.clone(),
                        Description { id, logical_id: None, tags, properties: None, state: None },
                    );
                }
                30..55 => {
                    journal.gone(&id);
                    there.remove(&id);
                }
                _ => {
                    let changes = journal.since(&cursor, |it| there.get(it).cloned());
                    known.retain(|it, _| !changes.reset && !changes.gone.contains(it));
                    known.extend(changes.changed.into_iter().map(|it| (it.id.clone(), it)));
                    assert!(changes.more || known == there && changes.total == there.len(), "step {step}");
                    (cursor, resets, ends) =
                        (changes.cursor, resets + u32::from(changes.reset), ends + u32::from(!changes.more));
                }
            }
        }
        assert!(resets > 600 && ends > 5 * resets, "{resets} began again, {ends} came to the end");
    }
}
