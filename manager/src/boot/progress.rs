//! The latest report of each booting machine. It is not replicated, because machines repeat their reports to a new leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use model::access::TokenId;
use model::boot::Boots;
use model::redaction::Redactor;
use parking_lot::Mutex;

/// Its texts are redacted.
pub(crate) struct Progress {
    pub(crate) step: String,
    pub(crate) output: String,
    /// The number of lines that the boot has printed so far.
    pub(crate) lines: u64,
    pub(crate) at: Instant,
    /// For the machine's next report.
    pub(crate) redactor: Option<Arc<Redactor>>,
}

#[derive(Default)]
pub(crate) struct Reports {
    latest: Mutex<BTreeMap<TokenId, Arc<Progress>>>,
    /// For the machines that have got a deferred step.
    redactors: Mutex<BTreeMap<TokenId, Arc<Redactor>>>,
}

impl Reports {
    pub(crate) fn get(&self, token: &TokenId) -> Option<Arc<Progress>> {
        self.latest.lock().get(token).cloned()
    }

    pub(crate) fn redactor(&self, token: &TokenId) -> Option<Arc<Redactor>> {
        let extended = self.redactors.lock().get(token).cloned();
        extended.or_else(|| self.get(token)?.redactor.clone())
    }

    pub(crate) fn set_redactor(&self, token: TokenId, redactor: Arc<Redactor>) {
        self.redactors.lock().insert(token, redactor);
    }

    /// The first report of a machine also removes those of machines that no longer boot.
    pub(crate) fn insert(&self, token: TokenId, progress: Progress, boots: &Boots) {
        let mut reports = self.latest.lock();
        if reports.insert(token, Arc::new(progress)).is_none() {
            reports.retain(|token, _| boots.get(token).is_some());
            self.redactors.lock().retain(|token, _| boots.get(token).is_some());
        }
    }
}

/// The last whole lines that fit into `max_bytes`.
pub(crate) fn last_lines(text: &str, max_bytes: usize) -> &str {
    let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1));
    starts.map(|at| &text[at..]).find(|it| it.len() <= max_bytes).unwrap_or_default()
}
