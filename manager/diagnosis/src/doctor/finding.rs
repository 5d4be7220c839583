//! The result of one check.

use std::collections::BTreeMap;

use api::proto::{Finding, FlavorFinding, PluginFinding};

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

/// The findings of a check that needs a call. A call that fails has proved nothing, so it is reported too.
pub(super) fn of_check(subject: &str, result: Result<Vec<Finding>, api::Error>) -> Vec<Finding> {
    match result {
        Ok(findings) => findings,
        Err(error) => {
            vec![warning(format!("cannot check {subject}: {error}"), "run `infrakit doctor` again")]
        }
    }
}

/// What flavors report. A problem that several groups share, such as a mirror's outage, is one finding.
pub(super) fn of_flavors(all: &[FlavorFinding]) -> Vec<Finding> {
    let (mut positions, mut shared) = (BTreeMap::new(), Vec::<(&FlavorFinding, Vec<&str>)>::new());
    for it in all {
        let position = *positions.entry((&it.what, &it.remedy)).or_insert(shared.len());
        match shared.get_mut(position) {
            Some((_, groups)) => groups.push(&it.group),
            None => shared.push((it, vec![&it.group])),
        }
    }
    let finding = |(it, groups): (&FlavorFinding, Vec<&str>)| {
        let noun = if groups.len() == 1 { "group" } else { "groups" };
        reported(&format!("{noun} `{}`: {}", groups.join("`, `"), it.what), &it.remedy)
    };
    shared.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_of_several_groups_is_reported_once() {
        let all = [("a", "no mirror"), ("a", "no quorum"), ("b", "no mirror")].map(|(group, what)| {
            FlavorFinding { group: group.into(), what: what.into(), remedy: "repair it".into() }
        });
        assert_eq!(
            of_flavors(&all),
            [bad("groups `a`, `b`: no mirror", "repair it"), bad("group `a`: no quorum", "repair it")]
        );
    }

    #[test]
    fn a_check_that_could_not_run_is_reported() {
        for code in [api::Code::Unavailable, api::Code::Conflict] {
            assert_eq!(
                of_check("the flavors", Err(api::Error::new(code, "no response").cause("reset"))),
                [warning("cannot check the flavors: no response: reset", "run `infrakit doctor` again")]
            );
        }
    }
}
