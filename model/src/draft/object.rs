//! Objects other than groups, decoded from a tree. Their kinds read them as JSON, and the problems get their places here.

use serde_json::Value;

use types::document::spot;
use types::document::tree::{Node, Tree};

use crate::ids::ObjectKey;
use crate::objects::{self, ObjectSpec};
use crate::problem::Problem;

/// The spec and the warnings, or all problems. `fields` has the nodes of `properties` and `options`, and `path` is that of `object`.
pub(super) fn decode(
    tree: &Tree,
    key: ObjectKey,
    (object, path): (&Node, &str),
    fields: [Option<&Node>; 2],
) -> Result<(ObjectSpec, Vec<Problem>), Vec<Problem>> {
    let placed = |problem: Problem| {
        let below = |(name, node): (&str, Option<&Node>)| {
            let (rest, node) = (problem.path.strip_prefix(name)?, node?);
            Some(spot::find(node, node.place, rest))
        };
        let place = ["properties", "options"].into_iter().zip(fields).find_map(below).unwrap_or(object.place);
        let dot = if path.is_empty() || problem.path.is_empty() { "" } else { "." };
        Problem { place: Some(place), path: format!("{path}{dot}{}", problem.path), ..problem }
    };
    let json = |node: Option<&Node>| {
        node.map_or(Ok(Value::Null), |it| serde_json::from_str(&tree.json(it))).map_err(|error| {
            let what = format!("the spec cannot be converted to JSON: {error}");
            vec![placed(Problem { place: None, path: String::new(), what, remedy: String::new() })]
        })
    };
    match objects::check(key, json(fields[0])?, json(fields[1])?) {
        Ok((spec, warnings)) => Ok((spec, warnings.into_iter().map(placed).collect())),
        Err(problems) => Err(problems.into_iter().map(placed).collect()),
    }
}
