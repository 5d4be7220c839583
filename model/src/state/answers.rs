//! The first answers to requests: one that is repeated gets the same again, and has no second effect.

use std::sync::Arc;

use imbl::{OrdMap, Vector};

use crate::answer::Answer;
use crate::ids::RequestId;
use crate::limits::ANSWERS_KEPT;

/// So many answers are indexed together. Every change of the index copies some kilobytes, for readers have the version before.
const AT_ONCE: usize = 32;

type Entry = Arc<(RequestId, Answer)>;

/// The latest [`ANSWERS_KEPT`] answers. Which of them are indexed differs between replicas, and shows nowhere.
#[derive(Debug, Clone, Default)]
pub struct Answers {
    indexed: Arc<Indexed>,
    /// They come after those, and have pushed out as many of them as there is no room for.
    recent: Vec<Entry>,
}

#[derive(Debug, Clone, Default)]
struct Indexed {
    /// Oldest first.
    answers: Vector<Entry>,
    /// The index of each in `answers`, plus `dropped`.
    places: OrdMap<RequestId, u64>,
    dropped: u64,
}

impl Answers {
    /// None, after so many were dropped.
    pub fn after(dropped: u64) -> Self {
        Self { indexed: Arc::new(Indexed { dropped, ..Indexed::default() }), recent: Vec::new() }
    }

    /// What was answered to a request, as long as it is kept.
    pub fn get(&self, id: RequestId) -> Option<&Answer> {
        let indexed = || {
            let place = self.indexed.places.get(&id).filter(|it| **it >= self.dropped())?;
            self.indexed.answers.get(usize::try_from(place - self.indexed.dropped).ok()?)
        };
        self.recent.iter().find(|it| it.0 == id).or_else(indexed).map(|it| &it.1)
    }

    /// Keeps the answer to a request that has none, and drops the oldest if there are too many.
    pub fn keep(&mut self, id: RequestId, answer: Answer) {
        self.recent.push(Arc::new((id, answer)));
        if self.recent.len() < AT_ONCE {
            return;
        }
        let Indexed { answers, places, dropped } = Arc::make_mut(&mut self.indexed);
        for kept in self.recent.drain(..) {
            if answers.len() == ANSWERS_KEPT
                && let Some(oldest) = answers.pop_front()
            {
                places.remove(&oldest.0);
                *dropped += 1;
            }
            places.insert(kept.0, *dropped + answers.len() as u64);
            answers.push_back(kept);
        }
    }

    /// Oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &(RequestId, Answer)> {
        self.indexed.answers.iter().skip(self.pushed_out()).chain(&self.recent).map(Arc::as_ref)
    }

    /// How many are kept.
    pub fn count(&self) -> usize {
        self.indexed.answers.len() + self.recent.len() - self.pushed_out()
    }

    /// How many were dropped, ever.
    pub fn dropped(&self) -> u64 {
        self.indexed.dropped + self.pushed_out() as u64
    }

    /// Whether the index has a place for each of its answers.
    pub(super) fn is_consistent(&self) -> bool {
        self.indexed.answers.len() == self.indexed.places.len()
    }

    fn pushed_out(&self) -> usize {
        (self.indexed.answers.len() + self.recent.len()).saturating_sub(ANSWERS_KEPT)
    }
}

impl PartialEq for Answers {
    fn eq(&self, other: &Self) -> bool {
        self.dropped() == other.dropped() && self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::ids::NodeId;

    #[test]
    fn they_are_a_queue_of_the_latest_whenever_they_are_indexed() {
        // An id comes again at once after its answer was dropped, or later.
        for ids in [ANSWERS_KEPT + 1, ANSWERS_KEPT + 2 * AT_ONCE] {
            let (mut answers, mut queue) = (Answers::default(), VecDeque::new());
            for n in 0..ids + 3 * AT_ONCE {
                let (id, answer) = (RequestId((n % ids) as u128), Answer::Joined(NodeId(n as u64)));
                assert_eq!(answers.get(id), None, "after {n}");
                answers.keep(id, answer.clone());
                queue.push_back((id, answer));
                queue.drain(..queue.len().saturating_sub(ANSWERS_KEPT));
                assert_eq!((answers.count(), answers.dropped()), (queue.len(), (n + 1 - queue.len()) as u64));
                if n + AT_ONCE < ANSWERS_KEPT {
                    continue;
                }
                assert!(answers.iter().eq(&queue) && answers.is_consistent());
                assert!(queue.iter().all(|(id, answer)| answers.get(*id) == Some(answer)));
                // As it is read from a snapshot.
                let mut read = Answers::after(answers.dropped());
                queue.iter().for_each(|(id, answer)| read.keep(*id, answer.clone()));
                assert!(read == answers);
            }
        }
    }
}
