//! What plugins report to `infrakit doctor`.

use serde::{Deserialize, Serialize};

use crate::bounds::shorten;

/// Further findings of one call are dropped.
const MAX_FINDINGS: usize = 50;

/// The result of one check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Finding {
    /// What was found.
    pub what: String,
    /// What to do about it. Empty if nothing is wrong.
    pub remedy: String,
}

impl Finding {
    /// Something that works.
    pub fn good(what: impl Into<String>) -> Self {
        Self { what: what.into(), remedy: String::new() }
    }

    /// Something that does not work.
    pub fn bad(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { what: what.into(), remedy: remedy.into() }
    }

    /// Cuts a plugin's findings to the limits.
    pub(crate) fn bounded(all: Vec<Self>) -> Vec<Self> {
        all.into_iter().take(MAX_FINDINGS).map(|it| Self::bad(shorten(it.what), shorten(it.remedy))).collect()
    }
}
