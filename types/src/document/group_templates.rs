//! Finds the templates of the groups in a spec file, for a plugin that tags machines before their group is applied.
//!
//! Only `model` checks a whole spec. A test there compares the two readers.

use std::ops::ControlFlow;

use crate::document::notes::Notes;
use crate::document::tree::{Node, Tree, Value};
use crate::document::{RENDER_WITH_FLAGS, Yaml, load};
use crate::ids::{GroupId, PluginName};
use crate::part::{Opaque, Part};
use crate::problem::Problems;
use crate::template::Template;

impl Template {
    /// The name and the template of each group in a file. `file` only names the file in messages.
    pub fn read_groups(file: &str, bytes: &[u8]) -> Result<Vec<(GroupId, Self)>, Problems> {
        let (groups, _warnings) = load(file, bytes, RENDER_WITH_FLAGS, |source, notes| {
            let mut groups = Vec::new();
            source.with_known_keys().each_document(Yaml::Unsaid, &mut |tree| {
                let specs = match &tree.root.value {
                    Value::Sequence(specs) => &specs[..],
                    _ => std::slice::from_ref(&tree.root),
                };
                for spec in specs.iter().filter(|spec| is_group(spec)) {
                    match read_group(&tree, spec, notes) {
                        Some(group) => groups.push(group),
                        None => notes.wrong(
                            spec.place,
                            "",
                            "the group lacks a valid name, Instance or Flavor",
                            "run `infrakit validate` on the file for details",
                        ),
                    }
                }
                ControlFlow::Continue(())
            })?;
            Ok(groups)
        })?;
        Ok(groups)
    }
}

/// The forms of Docker's InfraKit have no `kind`.
fn is_group(spec: &Node) -> bool {
    spec.get("kind").and_then(Node::as_text).is_none_or(|kind| kind.eq_ignore_ascii_case("group"))
}

fn read_group(tree: &Tree, spec: &Node, notes: &mut Notes) -> Option<(GroupId, Template)> {
    let properties = spec.get("Properties")?;
    let name = match (spec.get("metadata"), spec.get("ID")) {
        (Some(metadata), _) => name_in(metadata)?,
        (None, Some(id)) => id.as_typed()?,
        // An element of the list form wraps the form with an `ID`.
        (None, None) => return read_group(tree, properties, notes),
    };
    let instance = read_part(tree, properties, "Instance", notes)?;
    let flavor = read_part(tree, properties, "Flavor", notes)?;
    Some((GroupId::check(name).ok()?, Template { instance, flavor }))
}

/// `workers` and `group/workers` name the same group.
fn name_in(metadata: &Node) -> Option<&str> {
    let last_segment = || metadata.get("name")?.as_typed()?.rsplit('/').next();
    metadata.get("id").and_then(Node::as_typed).or_else(last_segment)
}

fn read_part(tree: &Tree, group: &Node, field: &str, notes: &mut Notes) -> Option<Part> {
    let part = group.get(field)?;
    let (plugin, _major) = PluginName::with_major(part.get("Plugin")?.as_typed()?).ok()?;
    let properties = part.get("Properties").map_or_else(Opaque::null, |node| {
        notes.opaque(node, &format!("{field}.Properties"));
        Opaque::from_json(tree.json(node))
    });
    Some(Part { plugin, properties })
}
