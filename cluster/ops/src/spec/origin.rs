//! Where the user has written a group's plugin properties, for messages.

use model::draft::Spot;
use model::{GroupId, Problem};

/// Follows the path of a cluster file in the name of its expanded text.
pub(crate) const RENDERED_SUFFIX: &str = " (rendered)";

/// The properties of a group's instance plugin, or those of its flavor.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub file: &'a str,
    pub group: &'a GroupId,
    pub spots: &'a [Spot; 2],
    pub is_flavor: bool,
}

impl Origin<'_> {
    /// Names the file and the property at `path`.
    ///
    /// The author of a cluster file has seen neither the expanded text nor its list of flavors. The message then has the group
    /// instead of a line number, and the field as the cluster file spells it.
    pub(crate) fn of_property(&self, path: &str) -> String {
        let Some(file) = self.file.strip_suffix(RENDERED_SUFFIX) else {
            let (place, path) = self.spots[usize::from(self.is_flavor)].of_property(path);
            return format!("{}:{place}: {path}", self.file);
        };
        let field = manager::cluster_file::field_of_property(self.is_flavor, path);
        format!("{file}: {field} of `{}`", self.group)
    }

    /// One line about a problem of the properties at `below`.
    pub fn describe(&self, below: &str, problem: Problem) -> String {
        let path = self.of_property(&join(below, &problem.path));
        kit::escape::line(&Problem { path, ..problem }.to_string())
    }

    /// One line for each problem for which a plugin has rejected the properties at `below`.
    pub(crate) fn describe_rejection(&self, below: &str, error: spi::Error) -> Vec<String> {
        let problems = if error.problems.is_empty() { vec![unplaced(error.message)] } else { error.problems };
        problems.into_iter().map(|it| self.describe(below, it)).collect()
    }

    /// Names only the file and the line, or the file and the group.
    pub fn line_of(&self, path: &str) -> String {
        match self.file.strip_suffix(RENDERED_SUFFIX) {
            Some(file) => format!("{file}: `{}`", self.group),
            None => format!("{}:{}", self.file, self.spots[usize::from(self.is_flavor)].of_property(path).0),
        }
    }

    pub(crate) fn is_cluster_file(&self) -> bool {
        self.file.ends_with(RENDERED_SUFFIX)
    }
}

/// Appends a key to the path of a property. Either may be empty.
pub fn join(path: &str, key: &str) -> String {
    if path.is_empty() || key.is_empty() { format!("{path}{key}") } else { format!("{path}.{key}") }
}

/// A problem that consists only of a text.
pub(crate) fn unplaced(what: String) -> Problem {
    Problem { place: None, path: String::new(), what, remedy: String::new() }
}
