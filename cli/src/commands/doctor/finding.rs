//! The result of one check of `infrakit doctor`.

/// How severe a finding is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grade {
    Good,
    /// It works, and needs attention.
    Warning,
    Bad,
}

/// The result of one check.
pub(super) struct Finding {
    pub(super) grade: Grade,
    pub(super) what: String,
    pub(super) remedy: String,
}

impl Finding {
    pub(super) fn good(what: impl Into<String>) -> Self {
        Self { grade: Grade::Good, what: what.into(), remedy: String::new() }
    }

    /// What a plugin reports about its provider. `place` names its manager, or is empty.
    pub(super) fn of_plugin(it: &api::proto::PluginFinding, place: &str) -> Self {
        Self::reported(&format!("plugin `{}`{place}: {}", it.plugin, it.what), &it.remedy)
    }

    /// A finding in a plugin's words. Without a remedy, nothing is wrong.
    pub(super) fn reported(what: &str, remedy: &str) -> Self {
        let what = kit::escape::line(what);
        if remedy.is_empty() { Self::good(what) } else { Self::bad(what, kit::escape::line(remedy)) }
    }

    pub(super) fn warning(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { grade: Grade::Warning, what: what.into(), remedy: remedy.into() }
    }

    pub(super) fn bad(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { grade: Grade::Bad, what: what.into(), remedy: remedy.into() }
    }
}

impl Grade {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Grade::Good => "ok",
            Grade::Warning => "warn",
            Grade::Bad => "FAIL",
        }
    }
}
