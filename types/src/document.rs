//! JSON and YAML files, which are distinguished automatically. All problems are reported together, each with its place.

pub mod conform;
mod diagnose;
mod encoding;
mod group_templates;
pub mod json;
pub mod manifest;
pub mod notes;
mod options;
mod scalar;
mod shape;
pub mod source;
pub mod spot;
mod suspect;
pub mod tree;
mod version;
mod yaml;

use std::ops::ControlFlow;

use self::conform::Conformer;
use self::source::{Source, diagnosed, whole};
use self::tree::Value;
use self::yaml::Limits;
use crate::limits::MAX_SPEC_BYTES;
use crate::problem::{Problem, Problems, bounded};

pub use conform::PluginSchemas;
pub use encoding::{decode_text, decode_text_lossy};
pub use options::Setting;
pub use scalar::truth;
pub use shape::{Shape, forms};
pub use spot::{Document, Spot};
pub use version::Yaml;

/// The largest accepted file: eight of the largest specs.
pub const LARGEST_FILE: usize = 8 * MAX_SPEC_BYTES;

/// A document as JSON, for a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Converted {
    /// One JSON value.
    pub json: String,
    /// Accepted, but probably not intended.
    pub warnings: Problems,
}

/// What to do about an unrendered template in a file that a command reads.
pub const RENDER_WITH_FLAGS: &str = "pass `--var NAME=VALUE` or `--template` to render it, or quote the value if the braces are meant for a plugin";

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
pub fn load<T>(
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

pub fn no_document() -> Problem {
    whole("the file is empty", "write one JSON or YAML document in it")
}
