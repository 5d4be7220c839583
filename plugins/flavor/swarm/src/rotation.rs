//! Which machines were given a join token and have not joined: when none is left, the token is replaced.
//!
//! This is known to one process. A machine that another one has prepared, and that joins later than the token is
//! replaced, is refused by the Swarm, and its group replaces it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::engine::Role;
use crate::verdict::JOINS_WITHIN;

/// A token: that of a role in a Swarm.
pub(crate) type Token = (String, Role);

/// The machines by their links.
#[derive(Default)]
pub(crate) struct Issued(Mutex<BTreeMap<String, (Token, Instant)>>);

impl Issued {
    /// A machine has got this token.
    pub(crate) fn given(&self, link: &str, token: Token) {
        let mut all = self.0.lock();
        // Who has not joined by now never will.
        all.retain(|_, (_, given)| given.elapsed() < JOINS_WITHIN);
        all.insert(link.to_owned(), (token, Instant::now()));
    }

    /// The token that this machine has joined with, if nobody else is still to use it. It is told until it is
    /// [replaced](Self::replaced).
    pub(crate) fn used_up(&self, link: &str) -> Option<Token> {
        let mut all = self.0.lock();
        let token = all.get(link)?.0.clone();
        let others = all.iter().filter(|(other, (its, given))| {
            *other != link && *its == token && given.elapsed() < JOINS_WITHIN
        });
        if others.count() == 0 {
            return Some(token);
        }
        all.remove(link);
        None
    }

    /// A token was replaced, after this machine had joined with it.
    pub(crate) fn replaced(&self, link: &str) {
        self.0.lock().remove(link);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_is_replaced_when_its_last_machine_has_joined() {
        let issued = Issued::default();
        let token = |role| ("swarm".to_owned(), role);
        for link in ["a", "b"] {
            issued.given(link, token(Role::Worker));
        }
        issued.given("m", token(Role::Manager));
        assert_eq!(issued.used_up("stranger"), None);
        assert_eq!(issued.used_up("a"), None, "b is still to join");
        assert_eq!(issued.used_up("b"), Some(token(Role::Worker)));
        assert_eq!(issued.used_up("b"), Some(token(Role::Worker)), "the Swarm could not be asked");
        issued.replaced("b");
        assert_eq!(issued.used_up("b"), None);
        issued.given("lost", token(Role::Manager));
        tokio::time::sleep(JOINS_WITHIN).await;
        assert_eq!(issued.used_up("m"), Some(token(Role::Manager)), "one that never came is not waited for");
    }
}
