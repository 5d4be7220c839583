//! The result of one check.

use api::proto::{Finding, PluginFinding};

/// The grade of a failed check.
pub const FAILED: &str = "FAIL";

pub fn good(what: impl Into<String>) -> Finding {
    Finding { grade: "ok".to_owned(), what: what.into(), remedy: String::new() }
}

/// Something that works, and needs attention.
pub fn warning(what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding { grade: "warn".to_owned(), what: what.into(), remedy: remedy.into() }
}

pub fn bad(what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding { grade: FAILED.to_owned(), what: what.into(), remedy: remedy.into() }
}

/// What a plugin reports about its provider. `place` names its manager, or is empty.
pub fn of_plugin(it: &PluginFinding, place: &str) -> Finding {
    reported(&format!("plugin `{}`{place}: {}", it.plugin, it.what), &it.remedy)
}

/// A finding in a plugin's words. Without a remedy, nothing is wrong.
pub(super) fn reported(what: &str, remedy: &str) -> Finding {
    if remedy.is_empty() { good(what) } else { bad(what, remedy) }
}
