//! What a selector promises: never more than the worst of its choices.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use spi::{Call, Directory, Error, Hello, Promised, Promises};
use types::limits::LISTINGS_LAG;
use types::plugin::PluginClass;
use types::{Millis, PluginName};

use crate::options::Rule;

/// How long a choice is waited for: whoever shakes hands with a selector waits, too.
const SOON: Duration = Duration::from_secs(1);

/// Of one that has never answered, nothing is known. Starting and restarting are decided for each rule, by `wrapped`.
const NOTHING: Promised =
    Promised { class: PluginClass::D, lists_within: Millis(0), starts: true, restarts: true };

/// The choices of all selectors of this process: there is one handshake for them.
pub(crate) struct Behind {
    directory: Directory,
    choices: Vec<(Rule, PluginName)>,
    handshakes: Mutex<BTreeMap<PluginName, Hello>>,
}

impl Behind {
    pub(crate) fn new(directory: Directory, choices: Vec<(Rule, PluginName)>) -> Self {
        let deadline = directory.deadline().min(SOON);
        Self { directory: directory.with_deadline(deadline), choices, handshakes: Mutex::default() }
    }

    /// Whether a repeated token creates no second instance there, as far as is known.
    pub(crate) fn knows_tokens(&self, choice: &PluginName) -> bool {
        self.last(choice).is_some_and(|it| it.class_of(choice.subtype()).dedupes())
    }

    /// The latest handshake of a choice.
    pub(crate) fn last(&self, choice: &PluginName) -> Option<Hello> {
        self.handshakes.lock().get(choice).cloned()
    }

    /// Shakes hands with a choice, which hears who leads. One that does not answer promises what it did before.
    async fn ask(&self, choice: &PluginName, call: &Call) -> Promised {
        let hello = async { self.directory.find(choice)?.client().hello_as(call).await };
        if let Ok::<_, Error>(hello) = hello.await {
            self.handshakes.lock().insert(choice.clone(), hello);
        }
        self.last(choice).map_or(NOTHING, |hello| Promised {
            class: hello.class_of(choice.subtype()),
            lists_within: hello.lists_within().unwrap_or_default(),
            ..NOTHING
        })
    }
}

#[async_trait]
impl Promises for Behind {
    async fn promised(&self, call: &Call) -> Promised {
        let leader = Call { epoch: call.epoch.clone(), ..Call::default() };
        let all = join_all(self.choices.iter().map(|it| self.ask(&it.1, &leader))).await;
        worst(&all, self.choices.iter().any(|(rule, _)| *rule == Rule::Tiered))
    }

    fn wrapped(&self, subtype: &str) -> Option<Vec<(PluginName, Hello)>> {
        let own = self.choices.iter().filter(|(rule, _)| rule.name() == subtype);
        Some(own.map(|(_, name)| (name.clone(), self.last(name).unwrap_or_default())).collect())
    }
}

fn worst(all: &[Promised], has_tiers: bool) -> Promised {
    let badness = |class: &PluginClass| match class {
        PluginClass::A => 0,
        PluginClass::B => 1,
        PluginClass::C => 2,
        PluginClass::D => 3,
    };
    // A repeated call may find room in an earlier tier, while the first one still creates in a later one.
    let of_tiers = has_tiers.then_some(PluginClass::C);
    let class = all.iter().map(|it| it.class).chain(of_tiers).max_by_key(badness).unwrap_or_default();
    let lists_within = all.iter().map(|it| it.lists_within).max().unwrap_or_default();
    // Once a lag is declared, it must also cover the choices that declare none.
    let has_unknown_lag = all.iter().any(|it| it.class == PluginClass::C && it.lists_within == Millis(0));
    Promised {
        class,
        lists_within: if has_unknown_lag && lists_within > Millis(0) {
            lists_within.max(LISTINGS_LAG)
        } else {
            lists_within
        },
        ..NOTHING
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every pair of choices.
    #[test]
    fn a_selector_is_never_better_than_its_worst_choice() {
        use PluginClass::{A, C, D};
        let of = |class, seconds| Promised { class, lists_within: Millis::seconds(seconds), ..NOTHING };
        for (one, other, both) in [
            (of(A, 0), of(A, 0), of(A, 0)),
            (of(A, 5), of(A, 0), of(A, 5)),
            (of(A, 0), of(C, 0), of(C, 0)),
            (of(A, 5), of(C, 0), of(C, 120)),
            (of(A, 5), of(C, 9), of(C, 9)),
            (of(A, 0), of(D, 0), of(D, 0)),
            (of(C, 0), of(D, 0), of(D, 0)),
        ] {
            assert_eq!(worst(&[one, other], false), both);
            assert_eq!(worst(&[other, one], false), both);
        }
        assert_eq!(worst(&[of(A, 0)], true).class, C, "tiers do not know where a token went");
    }
}
