//! Where the user has written a group's plugin properties, for messages.

use model::GroupId;
use model::draft::Spot;

/// Follows the path of a cluster file in the name of its expanded text.
pub(crate) const RENDERED_SUFFIX: &str = " (rendered)";

/// The properties of a group's instance plugin, or those of its flavor.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub(crate) file: &'a str,
    pub(crate) group: &'a GroupId,
    pub(crate) spots: &'a [Spot; 2],
    pub(crate) is_flavor: bool,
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
        let field = match (self.is_flavor, path.split_once(".Properties.")) {
            (false, _) if path.is_empty() => "the provider's settings".to_owned(),
            (false, _) => format!("the provider's setting {path}"),
            (true, Some((_, field))) => field.to_owned(),
            (true, None) => "the settings".to_owned(),
        };
        format!("{file}: {field} of `{}`", self.group)
    }

    /// Names only the file and the line, or the file and the group.
    pub(crate) fn line_of(&self, path: &str) -> String {
        match self.file.strip_suffix(RENDERED_SUFFIX) {
            Some(file) => format!("{file}: `{}`", self.group),
            None => format!("{}:{}", self.file, self.spots[usize::from(self.is_flavor)].of_property(path).0),
        }
    }

    pub(crate) fn is_cluster_file(&self) -> bool {
        self.file.ends_with(RENDERED_SUFFIX)
    }
}
