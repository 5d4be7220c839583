//! The JSON Schemas of specs, and the choice of the schema that gives a spec's values their types.

use std::sync::LazyLock;

use serde_json::Value as Json;
use types::document::Shape;
use types::document::conform::Conformer;
use types::document::notes::join;
use types::document::tree::{Node, Value};

use crate::ids::ObjectKind;
use crate::objects;

/// The JSON Schema of files with groups. The reader checks more: contradictions, and values that YAML versions read differently.
pub const SCHEMA: &str = include_str!("group.schema.json");
/// The JSON Schema of each other kind, by its name. Its references point into [`SCHEMA`].
pub const KIND_SCHEMAS: &str = include_str!("kinds.schema.json");

static GROUPS: LazyLock<Json> = LazyLock::new(|| serde_json::from_str(SCHEMA).expect("a test parses it"));
static KINDS: LazyLock<Json> =
    LazyLock::new(|| serde_json::from_str(KIND_SCHEMAS).expect("a test parses it"));

/// The JSON Schema of a list of hosts, as in a cluster's `Provider.Hosts`.
pub fn hosts_schema() -> &'static Json {
    &KINDS["cluster"]["properties"]["properties"]["properties"]["Provider"]["properties"]["Hosts"]
}

/// A document with one spec, or with a list of specs.
pub(super) fn specs(conformer: &mut Conformer<'_>, root: &mut Node) {
    let Value::Sequence(items) = &mut root.value else { return spec(conformer, root, "") };
    for (at, item) in items.iter_mut().enumerate() {
        spec(conformer, item, &format!("[{at}]"));
    }
}

fn spec(conformer: &mut Conformer<'_>, node: &mut Node, path: &str) {
    let kind = node.get("kind").and_then(Node::as_text).and_then(objects::kind);
    let form = match kind {
        Some(ObjectKind::Other(kind)) => return object(conformer, node, kind, path),
        _ if node.get("kind").or(node.get("metadata")).is_some() => "group",
        _ if node.get("ID").is_some() => "legacy",
        _ => "listed",
    };
    conformer.fields(node, &Shape::within(&GROUPS, &GROUPS["$defs"][form]), path);
}

/// A map with the `metadata`, `properties` and `options` of an object.
pub(super) fn object(conformer: &mut Conformer<'_>, node: &mut Node, kind: &str, path: &str) {
    conformer.select_plugins(node.get("properties"));
    if let Some(metadata) = node.get_mut("metadata") {
        let shape = Shape::within(&GROUPS, &GROUPS["$defs"]["group"]["properties"]["metadata"]);
        conformer.fields(metadata, &shape, &join(path, "metadata"));
    }
    conformer.fields(node, &Shape::within(&GROUPS, &KINDS[kind]), path);
}
