//! The list of nodes, shared by the many questions that a group has about its instances.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::engine::{Engine, Node, Trouble};

/// How old a list may be: a group asks about all its instances within that time.
const FRESH: Duration = Duration::from_secs(1);

/// What the engine said last, and when it was asked.
type Answer = (Instant, Result<Arc<Vec<Node>>, Trouble>);

/// The latest list.
#[derive(Default)]
pub(crate) struct Nodes(Mutex<Option<Answer>>);

impl Nodes {
    /// The nodes as they were a second ago or later. Whoever asks meanwhile waits for the same answer, a failure too.
    pub(crate) async fn recent(&self, engine: &dyn Engine) -> Result<Arc<Vec<Node>>, Trouble> {
        let arrived = Instant::now();
        let mut latest = self.0.lock().await;
        if let Some((asked, answer)) = &*latest
            && *asked + FRESH >= arrived
        {
            return answer.clone();
        }
        let asked = Instant::now();
        let answer = engine.nodes().await.map(Arc::new);
        *latest = Some((asked, answer.clone()));
        answer
    }

    /// Call this after changing a node, so that its next health check sees the change.
    pub(crate) async fn forget(&self) {
        *self.0.lock().await = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;

    #[tokio::test(start_paused = true)]
    async fn a_hundred_questions_are_one_call() {
        let fake = Arc::new(Fake::default());
        fake.is_slow(Duration::from_secs(3));
        let nodes = Arc::new(Nodes::default());
        let ask = || {
            let (nodes, fake) = (Arc::clone(&nodes), Arc::clone(&fake));
            tokio::spawn(async move { nodes.recent(&*fake).await })
        };
        let asked: Vec<_> = (0..100).map(|_| ask()).collect();
        for one in asked {
            assert!(one.await.expect("it ends").is_ok());
        }
        assert_eq!(fake.lists(), 1);
        tokio::time::sleep(FRESH * 2).await;
        // Who hangs up does not leave the others without an answer.
        let first = ask();
        tokio::time::sleep(Duration::from_millis(10)).await;
        let second = ask();
        first.abort();
        assert!(second.await.expect("it ends").is_ok());
        assert_eq!(fake.lists(), 3);
        fake.is_away(true);
        tokio::time::sleep(FRESH * 2).await;
        let both = (ask(), ask());
        assert!(both.0.await.expect("it ends").is_err() && both.1.await.expect("it ends").is_err());
        assert_eq!(fake.lists(), 4, "a failure is shared, or each would wait for its own");
    }
}
