//! Places in a file, for problems that are found later.

use std::sync::Arc;

use super::tree::{Node, Value};
use crate::problem::Place;

/// Where a spec names a plugin: line and column, and the path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spot {
    /// Line and column.
    pub place: Place,
    /// Its path, such as `properties.Instance`.
    pub path: String,
    pub properties: Option<Arc<Node>>,
}

impl Spot {
    /// The place of a property by its path, such as `Config.Env[0]`, and its path in the file. One that is not there has the
    /// place of what it would be in; without a path, it is that of the plugin.
    pub fn of_property(&self, path: &str) -> (Place, String) {
        match &self.properties {
            Some(properties) if !path.is_empty() => {
                let dot = if path.starts_with('[') { "" } else { "." };
                (find(properties, properties.place, path), format!("{}.Properties{dot}{path}", self.path))
            }
            _ => (self.place, self.path.clone()),
        }
    }
}

/// A file as JSON, which still knows where its values are.
pub struct Document {
    /// One JSON value.
    pub json: String,
    pub(super) root: Node,
}

impl Document {
    /// The place of a value by its path, such as `[0].port`.
    pub fn place(&self, path: &str) -> Place {
        find(&self.root, self.root.place, path)
    }
}

pub fn find(node: &Node, place: Place, path: &str) -> Place {
    let path = path.strip_prefix('.').unwrap_or(path);
    let inner = match node.taken() {
        Value::Sequence(items) => path.strip_prefix('[').and_then(|rest| {
            let (at, rest) = rest.split_once(']')?;
            let item = items.get(at.parse::<usize>().ok()?)?;
            Some((item, item.place, rest))
        }),
        Value::Mapping(entries) => {
            let found = entries.iter().filter_map(|(key, value)| {
                let rest = path.strip_prefix(key.taken())?;
                (rest.is_empty() || rest.starts_with(['.', '['])).then_some((value, key.place, rest))
            });
            // A key may have a dot in it: the longest that fits.
            found.min_by_key(|(_, _, rest)| rest.len())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    };
    inner.map_or(place, |(value, place, rest)| find(value, place, rest))
}
