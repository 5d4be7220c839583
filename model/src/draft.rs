//! Spec files, parsed into specs: all problems are reported together, each with its place.
//!
//! Accepts JSON and YAML, which are distinguished automatically, and the three forms of a group of
//! Docker's InfraKit: `v1` (`kind: group`), legacy (`ID`, `Properties`) and the list form.

mod conform;
mod group;
mod object;
mod reader;
mod rules;
mod takeover;

use std::ops::ControlFlow;

use types::document::conform::Conformer;
use types::document::notes::Notes;
use types::document::source::whole;
use types::document::{RENDER_WITH_FLAGS, json, load, no_document};

use self::reader::Declared;
use crate::group::spec::GroupSpec;
use crate::ids::ObjectKey;
use crate::objects::ObjectSpec;
use crate::objects::takeover::Takeover;
use crate::problem::{MAX_PROBLEMS, Problem, Problems};

pub use crate::problem::nearest;
pub use conform::{KIND_SCHEMAS, SCHEMA, hosts_schema};
pub use types::document::{
    Converted, Document, LARGEST_FILE, PluginSchemas, Setting, Shape, Spot, Yaml, all_to_json, decode_text,
    decode_text_lossy, forms, is_json_schema, manifest, options, options_with_warnings, properties_from_json,
    to_document, to_json, truth,
};

/// The valid specs of a file, with warnings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    /// The specs in the order of the file; no group twice.
    pub specs: Vec<GroupSpec>,
    /// The places of the instance and the flavor of each spec, for problems that are found later.
    pub parts: Vec<[Spot; 2]>,
    /// The objects of other kinds.
    pub objects: Vec<ObjectSpec>,
    /// The renames and imports in the metadata of all kinds.
    pub takeovers: Vec<Takeover>,
    /// Accepted, but probably not intended.
    pub warnings: Problems,
}

/// The same as [`read_with`] without the schema of any plugin.
pub fn read(file: &str, bytes: &[u8], yaml: Yaml) -> Result<Draft, Problems> {
    read_with(file, bytes, yaml, |_| None)
}

/// Reads specs from `bytes`; `file` only names them in messages.
pub fn read_with(file: &str, bytes: &[u8], yaml: Yaml, plugins: PluginSchemas) -> Result<Draft, Problems> {
    let ((specs, parts, objects, takeovers), warnings) =
        load(file, bytes, RENDER_WITH_FLAGS, |source, notes| {
            let mut specs = Vec::new();
            let mut declared = Declared::default();
            source.with_known_keys().each_document(yaml, &mut |mut tree| {
                conform::specs(&mut Conformer::new(notes, plugins), &mut tree.root);
                group::decode(&tree, notes, &mut declared, &mut specs);
                if notes.problems.len() > MAX_PROBLEMS {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            if specs.is_empty() && declared.objects.is_empty() && notes.problems.is_empty() {
                notes.problems.push(whole("the file has no group", "declare one with `kind: group`"));
            }
            // Every spec that is valid has one of each, in this order.
            Ok((specs, declared.parts.as_chunks().0.to_vec(), declared.objects, declared.takeovers))
        })?;
    Ok(Draft { specs, parts, objects, takeovers, warnings })
}

/// Reads an object whose `properties` and `options` are JSON texts, as it would be read from a file.
pub fn object_from_json(
    key: &ObjectKey,
    properties: &str,
    options: &str,
    plugins: PluginSchemas,
) -> Result<ObjectSpec, Vec<Problem>> {
    let unplaced =
        |list: Vec<Problem>| Vec::from_iter(list.into_iter().map(|it| Problem { place: None, ..it }));
    let mut parts = Vec::new();
    for (name, text) in [("properties", properties), ("options", options)] {
        let text = if text.is_empty() { "null" } else { text };
        serde_json::from_str::<serde_json::Value>(text).map_err(|it| vec![whole(it.to_string(), "")])?;
        parts.push(format!("\"{name}\":{text}"));
    }
    let mut tree = json::parse(&format!("{{{}}}", parts.join(","))).map_err(|it| unplaced(vec![it]))?;
    let mut notes = Notes::default();
    conform::object(&mut Conformer::new(&mut notes, plugins), &mut tree.root, key.kind.as_str(), "");
    if !notes.problems.is_empty() {
        return Err(unplaced(notes.problems));
    }
    let fields = ["properties", "options"].map(|it| tree.root.get(it));
    object::decode(&tree, key.clone(), (&tree.root, ""), fields).map(|(spec, _)| spec).map_err(unplaced)
}

/// The same as [`to_json`] for a map with these fields only.
pub fn map_to_json(
    file: &str,
    bytes: &[u8],
    yaml: Yaml,
    known: &[&'static str],
) -> Result<Converted, Problems> {
    let (json, warnings) = load(file, bytes, RENDER_WITH_FLAGS, |source, notes| {
        let tree = source.with_known_keys().document(yaml)?.ok_or_else(no_document)?;
        Ok(group::decode_map(&tree, known, notes))
    })?;
    Ok(Converted { json, warnings })
}

#[cfg(test)]
mod tests;
