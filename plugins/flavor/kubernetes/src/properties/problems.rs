//! Describes what is wrong with a property.

use model::Problem;

pub(crate) fn problem(
    path: impl Into<String>,
    what: impl Into<String>,
    remedy: impl Into<String>,
) -> Problem {
    Problem { place: None, path: path.into(), what: what.into(), remedy: remedy.into() }
}
