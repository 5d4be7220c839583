//! Spec files, parsed into specs: all problems are reported together, each with its place.
//!
//! Accepts JSON and YAML, which are distinguished automatically, and the three forms of a group of
//! Docker's InfraKit: `v1` (`kind: group`), legacy (`ID`, `Properties`) and the list form.

mod conform;
mod diagnose;
mod encoding;
mod group;
mod json;
pub mod manifest;
mod notes;
mod object;
mod options;
mod reader;
mod rules;
mod scalar;
mod shape;
mod source;
mod spot;
mod suspect;
mod takeover;
mod tree;
mod version;
mod yaml;

use std::ops::ControlFlow;

use self::conform::Conformer;
use self::source::{Source, diagnosed, whole};
use self::tree::Value;
use self::yaml::Limits;
use crate::group::spec::GroupSpec;
use crate::ids::ObjectKey;
use crate::objects::ObjectSpec;
use crate::objects::takeover::Takeover;
use crate::problem::{MAX_PROBLEMS, Problem, Problems, bounded};

pub use crate::problem::nearest;
pub use conform::{KIND_SCHEMAS, PluginSchemas, SCHEMA, hosts_schema};
pub use encoding::{decode_text, decode_text_lossy};
pub use options::Setting;
pub use scalar::truth;
pub use shape::{Shape, forms};
pub use spot::{Document, Spot};
pub use version::Yaml;

/// The largest accepted file: eight of the largest specs.
pub const LARGEST_FILE: usize = 8 * GroupSpec::LARGEST;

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

/// A document as JSON, for a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Converted {
    /// One JSON value.
    pub json: String,
    /// Accepted, but probably not intended.
    pub warnings: Problems,
}

/// What to do about an unrendered template in a file that a command reads.
const RENDER_WITH_FLAGS: &str = "pass `--var NAME=VALUE` or `--template` to render it, or quote the value if the braces are meant for a plugin";

/// The same as [`read_with`] without the schema of any plugin.
pub fn read(file: &str, bytes: &[u8], yaml: Yaml) -> Result<Draft, Problems> {
    read_with(file, bytes, yaml, |_| None)
}

/// Reads specs from `bytes`; `file` only names them in messages.
pub fn read_with(file: &str, bytes: &[u8], yaml: Yaml, plugins: PluginSchemas) -> Result<Draft, Problems> {
    let ((specs, parts, objects, takeovers), warnings) =
        load(file, bytes, RENDER_WITH_FLAGS, |source, notes| {
            let mut specs = Vec::new();
            source.with_known_keys().each_document(yaml, &mut |mut tree| {
                Conformer::new(notes, plugins).specs(&mut tree.root);
                group::decode(&tree, notes, &mut specs);
                if notes.problems.len() > MAX_PROBLEMS {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            if specs.is_empty() && notes.objects.is_empty() && notes.problems.is_empty() {
                notes.problems.push(whole("the file has no group", "declare one with `kind: group`"));
            }
            // Every spec that is valid has one of each, in this order.
            Ok((
                specs,
                notes.parts.as_chunks().0.to_vec(),
                std::mem::take(&mut notes.objects),
                std::mem::take(&mut notes.takeovers),
            ))
        })?;
    Ok(Draft { specs, parts, objects, takeovers, warnings })
}

/// Converts a JSON or YAML document to JSON, for commands that pass a file to a plugin.
pub fn to_json(file: &str, bytes: &[u8], yaml: Yaml) -> Result<Converted, Problems> {
    let (json, warnings) = load(file, bytes, RENDER_WITH_FLAGS, |source, notes| {
        let tree = source.document(yaml)?.ok_or_else(no_document)?;
        notes.opaque(&tree.root, "");
        Ok(tree.json(&tree.root))
    })?;
    Ok(Converted { json, warnings })
}

/// The same for a file that has a JSON Schema, which decides the types of its values.
pub fn to_document(file: &str, bytes: &[u8], schema: &serde_json::Value) -> Result<Document, Problems> {
    let (document, _) = load(file, bytes, "render it first with `infrakit template`", |source, notes| {
        let mut tree = source.document(Yaml::Unsaid)?.ok_or_else(no_document)?;
        Conformer::new(notes, |_| None).file(&mut tree.root, schema);
        Ok(Document { json: tree.json(&tree.root), root: tree.root })
    })?;
    Ok(document)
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
    let mut notes = notes::Notes::default();
    Conformer::new(&mut notes, plugins).object(&mut tree.root, key.kind.as_str(), "");
    if !notes.problems.is_empty() {
        return Err(unplaced(notes.problems));
    }
    let fields = ["properties", "options"].map(|it| tree.root.get(it));
    object::decode(&tree, key.clone(), (&tree.root, ""), fields).map(|(spec, _)| spec).map_err(unplaced)
}

/// A plugin's properties, as they would be read from a file. `None` if the plugin has no schema, or if the text is no JSON.
pub fn properties_from_json(plugin: &str, properties: &str, plugins: PluginSchemas) -> Option<String> {
    let mut notes = notes::Notes::default();
    let mut conformer = Conformer::new(&mut notes, plugins);
    let schema = conformer.schema_of(plugin)?;
    // This limits the depth.
    serde_json::from_str::<serde_json::Value>(properties).ok()?;
    let mut tree = json::parse(properties).ok()?;
    conformer.properties(&mut tree.root, schema, "");
    Some(tree.json(&tree.root))
}

/// Every document of a file as JSON, whatever is in it.
pub fn all_to_json(file: &str, bytes: &[u8], yaml: Yaml) -> Result<Vec<String>, Problems> {
    let (all, _) = load(file, bytes, RENDER_WITH_FLAGS, |source, _| {
        let mut all = Vec::new();
        source.each_document(yaml, &mut |tree| {
            all.push(tree.json(&tree.root));
            ControlFlow::Continue(())
        })?;
        Ok(all)
    })?;
    Ok(all)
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

/// Reads a file of options; an empty one has none.
pub fn options(file: &str, bytes: &[u8]) -> Result<Vec<Setting>, Problems> {
    options_with_warnings(file, bytes).map(|(settings, _)| settings)
}

/// The same as [`options`], with warnings about curly quotes and other look-alike characters that became data.
pub fn options_with_warnings(file: &str, bytes: &[u8]) -> Result<(Vec<Setting>, Problems), Problems> {
    load(file, bytes, "render it first with `infrakit template`", |source, notes| {
        let Some(tree) = source.with_known_keys().document(Yaml::Unsaid)? else { return Ok(Vec::new()) };
        Ok(options::decode(&tree).unwrap_or_else(|problems| {
            notes.problems = problems;
            Vec::new()
        }))
    })
}

/// Whether the file is a JSON Schema, such as the output of `infrakit schema show`. A spec that names its schema in a
/// `$schema` key is not one.
pub fn is_json_schema(bytes: &[u8]) -> bool {
    let Ok(text) = text_of(bytes) else { return false };
    // Most specs have none of these words, and need not be parsed twice.
    if !["$schema", "$defs", "object"].iter().any(|word| text.contains(word)) {
        return false;
    }
    let source = Source::new(&text, Limits::FILE).with_known_keys();
    let Ok(Some(tree)) = source.document(Yaml::Unsaid) else { return false };
    let Value::Mapping(entries) = &tree.root.value else { return false };
    let get = |name: &str| entries.iter().find(|(key, _)| key.name == name).map(|(_, node)| &node.value);
    let names_meta_schema =
        matches!(get("$schema"), Some(Value::String(url)) if url.contains("json-schema.org/"));
    let has_keywords =
        get("$defs").is_some() || matches!(get("type"), Some(Value::String(it)) if it == "object");
    // Draft 4 of JSON Schema has a keyword `id`.
    let is_spec_key = |name: &str| {
        ["kind", "metadata", "ID", "Plugin"].iter().any(|it| it.eq_ignore_ascii_case(name))
            && !(name == "id" && names_meta_schema && get("Properties").is_none())
    };
    (names_meta_schema || has_keywords) && !entries.iter().any(|(key, _)| is_spec_key(&key.name))
}

/// Decodes `bytes` and runs `decode` on the text. Returns the result with its warnings. If the problems have one underlying
/// cause, such as non-breaking spaces, only that cause is reported.
fn load<T>(
    file: &str,
    bytes: &[u8],
    template_remedy: &str,
    decode: impl Fn(Source<'_>, &mut notes::Notes) -> Result<T, Problem>,
) -> Result<(T, Problems), Problems> {
    let named = |list| Problems { file: file.to_owned(), list: bounded(list) };
    let text = text_of(bytes).map_err(|problem| named(vec![problem]))?;
    let (value, warnings) = diagnosed(&text, Limits::FILE, template_remedy, decode).map_err(named)?;
    Ok((value, named([diagnose::warnings(&manifest::with_plain_manifests(&text)), warnings].concat())))
}

/// The text of a file that is within [`LARGEST_FILE`], both as it is stored and as UTF-8.
fn text_of(bytes: &[u8]) -> Result<std::borrow::Cow<'_, str>, Problem> {
    let text = (bytes.len() <= LARGEST_FILE).then(|| decode_text(bytes)).transpose()?;
    text.filter(|text| text.len() <= LARGEST_FILE).ok_or_else(|| {
        whole(
            format!("the file is larger than the limit of {LARGEST_FILE} bytes"),
            "split it into several files",
        )
    })
}

fn no_document() -> Problem {
    whole("the file is empty", "write one JSON or YAML document in it")
}

#[cfg(test)]
mod tests;
