//! Kubernetes manifests, read as kubectl reads them.

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use serde_json::Value as Json;

use super::encoding::decode_text;
use super::notes::{Notes, join};
use super::source::{Source, diagnosed, whole};
use super::tree::{Node, Value};
use super::version::Yaml;
use super::yaml::Limits;
use super::{spot, suspect};
use crate::problem::{Place, Problem, Problems, bounded};

/// The size limit of a manifest.
pub const MAX_BYTES: usize = 16 << 20;
/// Enough for a manifest of [`MAX_BYTES`] that consists of schemas.
const LIMITS: Limits = Limits { values: MAX_BYTES / 6, ..Limits::FILE };
/// The remedy for a kustomization in place of a manifest.
pub const BUILD_KUSTOMIZATION: &str = "build it with `kubectl kustomize FOLDER >FILE`, and use that file";

/// The objects of a file, with the items of each list in its place. `file` only names it in messages.
pub fn read(file: &str, bytes: &[u8]) -> Result<Vec<Json>, Problems> {
    let named = |list| Problems { file: file.to_owned(), list: bounded(list) };
    if bytes.len() > MAX_BYTES {
        let what = format!("the manifest is larger than the limit of {} MiB", MAX_BYTES >> 20);
        return Err(named(vec![whole(what, "split it into several add-ons")]));
    }
    let text = decode_text(bytes).map_err(|it| named(vec![it]))?;
    let result = diagnosed(&text, LIMITS, "render it first, and use the result", objects_in);
    result.map(|(objects, _)| objects).map_err(named)
}

/// The same for a manifest that a spec has as a list. The problems have no place.
pub fn of_list(items: Vec<Json>) -> Result<Vec<Json>, Problems> {
    let mut notes = Notes::default();
    let mut collector = Collector { objects: Vec::new(), notes: &mut notes };
    for (at, item) in items.into_iter().enumerate() {
        collector.add(item, &format!("Manifest[{at}]"), &|_| Place::default());
    }
    let objects = collector.objects;
    let list = Vec::from_iter(notes.problems.into_iter().map(|it| Problem { place: None, ..it }));
    if list.is_empty() { Ok(objects) } else { Err(Problems { file: String::new(), list: bounded(list) }) }
}

fn objects_in(source: Source<'_>, notes: &mut Notes) -> Result<Vec<Json>, Problem> {
    let mut collector = Collector { objects: Vec::new(), notes };
    if let Some(documents) = json_stream(source.text) {
        for (place, document) in documents {
            collector.add(document, "", &|_| place);
        }
        return Ok(collector.objects);
    }
    Source { is_manifest: true, ..source }.each_document(Yaml::Unsaid, &mut |tree| {
        let root = &tree.root;
        match serde_json::from_str(&tree.json(root)) {
            Ok(document) => collector.add(document, "", &|path| spot::find(root, root.place, path)),
            Err(error) => collector.notes.wrong(
                root.place,
                "",
                format!("the object cannot be converted to JSON: {error}"),
                "",
            ),
        }
        ControlFlow::Continue(())
    })?;
    Ok(collector.objects)
}

/// Several JSON objects without a separator, as `jq` writes them. Each has the line where it starts.
fn json_stream(text: &str) -> Option<Vec<(Place, Json)>> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<serde_json::Map<String, Json>>();
    let mut documents = Vec::new();
    let mut line = 1;
    let mut start = 0;
    while let Some(document) = stream.next() {
        let document = document.ok()?;
        let written = &text[start..stream.byte_offset()];
        let blank_lines = written[..written.find('{')?].matches('\n').count();
        documents.push((Place { line: line + blank_lines, column: 1 }, document.into()));
        line += written.matches('\n').count();
        start = stream.byte_offset();
    }
    (documents.len() > 1).then_some(documents)
}

struct Collector<'a> {
    objects: Vec<Json>,
    notes: &'a mut Notes,
}

impl Collector<'_> {
    fn add(&mut self, mut object: Json, path: &str, place_of: &dyn Fn(&str) -> Place) {
        if object.is_null() {
            return;
        }
        let Some((item_kind, items)) = take_items(&mut object) else {
            match fault(&object) {
                Some((what, remedy)) => self.notes.wrong(place_of(path), path, what, remedy),
                None => self.objects.push(object),
            }
            return;
        };
        for (at, mut item) in items.into_iter().enumerate() {
            // The API server omits the type in the items of a list such as `PodList`.
            if item.is_object() && item["kind"].is_null() && item["apiVersion"].is_null() {
                item["kind"] = item_kind.as_str().into();
                item["apiVersion"] = object["apiVersion"].clone();
            }
            self.add(item, &join(path, &format!("items[{at}]")), place_of);
        }
    }
}

/// The kind of a list's items, and the items. `None` for any other object.
fn take_items(object: &mut Json) -> Option<(String, Vec<Json>)> {
    let item_kind = object["kind"].as_str()?.strip_suffix("List")?.to_owned();
    match object.get_mut("items")? {
        Json::Array(items) => Some((item_kind, std::mem::take(items))),
        Json::Null => Some((item_kind, Vec::new())),
        _ => None,
    }
}

/// Why a document is no object that can be applied, and the remedy.
fn fault(object: &Json) -> Option<(String, &'static str)> {
    if !object.is_object() {
        let remedy = "write a map with apiVersion, kind and metadata, and separate the objects with `---`";
        return Some(("this is not a Kubernetes object".to_owned(), remedy));
    }
    if object["apiVersion"].as_str().is_some_and(|it| it.starts_with("kustomize.config.k8s.io/")) {
        return Some(("this is a kustomization, not a manifest".to_owned(), BUILD_KUSTOMIZATION));
    }
    let fields = [
        ("apiVersion", &object["apiVersion"]),
        ("kind", &object["kind"]),
        ("metadata.name", &object["metadata"]["name"]),
    ];
    let (field, value) = fields.into_iter().find(|(_, it)| it.as_str().is_none_or(str::is_empty))?;
    let remedy = if value.is_number() || value.is_boolean() { "quote its value" } else { "add that field" };
    Some((format!("the object has no valid {field}"), remedy))
}

/// A spec file in which the add-ons' manifests have only ASCII characters. Every character keeps its line and column.
///
/// The descriptions in vendors' manifests have curly quotes and dashes, which are no reason for a warning.
pub(super) fn with_plain_manifests(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || !text.to_ascii_lowercase().contains("addons") {
        return text.into();
    }
    let mut finder = ManifestFinder::default();
    // The caller has parsed this text already.
    let _ = Source::new(text, Limits::FILE).each_document(Yaml::Unsaid, &mut |tree| {
        finder.visit(&tree.root, false);
        ControlFlow::Continue(())
    });
    finder.reach(Place { line: usize::MAX, column: 1 });
    let mut ranges = finder.ranges.iter().peekable();
    let mut plain = String::with_capacity(text.len());
    for (content, line) in suspect::lines(text).zip(1..) {
        for (character, column) in content.chars().zip(1..) {
            let place = Place { line, column };
            while ranges.next_if(|it| it.end <= place).is_some() {}
            let is_replaced = !character.is_ascii() && ranges.peek().is_some_and(|it| it.contains(&place));
            plain.push(if is_replaced { 'x' } else { character });
        }
    }
    plain.into()
}

/// A node knows only its start, so a manifest extends to the next key or value outside it.
#[derive(Default)]
struct ManifestFinder {
    ranges: Vec<Range<Place>>,
    open: Option<Place>,
}

impl ManifestFinder {
    /// The contents of an alias have the earlier places of its anchor, and end nothing.
    fn reach(&mut self, place: Place) {
        self.ranges.extend(self.open.take_if(|start| *start < place).map(|start| start..place));
    }

    fn visit(&mut self, node: &Node, is_in_add_ons: bool) {
        self.reach(node.place);
        match &node.value {
            Value::Sequence(items) => items.iter().for_each(|it| self.visit(it, is_in_add_ons)),
            Value::Mapping(entries) => {
                for (key, value) in entries {
                    self.reach(key.place);
                    let is = |name: &str| key.name.eq_ignore_ascii_case(name);
                    if is_in_add_ons && is("Manifest") {
                        self.open.get_or_insert(key.place);
                    } else {
                        self.visit(value, is_in_add_ons || is("AddOns") || is("KubeAddOns"));
                    }
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
    const JSON: &str = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}"#;

    fn objects(text: &str) -> Vec<Json> {
        read("m.yaml", text.as_bytes()).unwrap_or_else(|it| panic!("{it}"))
    }

    #[test]
    fn values_have_the_meaning_that_kubectl_gives_them_and_keys_stay_text() {
        let written = "{a: 0644, b: yes, c: 1e3, d: 2001-01-01, e: =, f: 1.10, g: '1.10', h: 1:30, on: 1, 53: x, i: 1, i: 2, <<: {i: 3}}";
        let expected = json!({
            "a": 420, "b": true, "c": 1000, "d": "2001-01-01", "e": "=", "f": 1.1, "g": "1.10", "h": "1:30", "on": 1, "53": "x", "i": 2,
        });
        assert_eq!(objects(&format!("{MAP}spec: {written}"))[0]["spec"], expected);
    }

    #[test]
    fn every_form_of_a_file_gives_the_same_objects() {
        let map: Json = serde_json::from_str(JSON).unwrap();
        let list = format!(r#"{{"apiVersion": "v1", "kind": "List", "items": [{JSON}, {JSON}]}}"#);
        for text in [
            format!("# comment\n---\n{MAP}---\n# Source: empty.yaml\n---\n{MAP}...\n---\n"),
            format!("\u{feff}{MAP}---\n{MAP}").replace('\n', "\r\n"),
            format!("{JSON}\n{JSON}\n"),
            format!("{JSON}\n---\n{JSON}\n"),
            format!("kind: List\nitems: [{list}]\n---\nkind: List\nitems:\n"),
            format!("{MAP}---\napiVersion: v1\nkind: ConfigMapList\nitems: [{{metadata: {{name: a}}}}]"),
            list,
        ] {
            assert_eq!(objects(&text), [map.clone(), map.clone()], "{text}");
        }
        assert!(objects("# nothing\n").is_empty());
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (text, expected) in [
            (format!("{MAP}---\nkind: Pod\n"), "m.yaml:5:1: the object has no valid apiVersion"),
            (MAP.replace("name: a", "name: 1"), "no valid metadata.name; quote its value"),
            (
                format!("kind: List\nitems:\n- {JSON}\n- a\n"),
                "m.yaml:4:3: items[1]: this is not a Kubernetes object",
            ),
            (format!("{JSON}\n\n{{}}"), "m.yaml:3:1: the object has no valid apiVersion"),
            (format!("{MAP}data:\n\ta: b\n"), "m.yaml:5:1: the file contains a tab"),
            (format!("{MAP}data: {{{{ .Values.data }}}}\n"), "m.yaml:4:7: the file is a template"),
            (
                "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization".to_owned(),
                "kubectl kustomize",
            ),
            (" ".repeat(MAX_BYTES + 1), "larger than the limit of 16 MiB"),
        ] {
            let message = read("m.yaml", text.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(expected), "{expected}: {message}");
        }
    }

    #[test]
    fn a_manifest_may_be_larger_than_a_spec_file() {
        let schema = String::from_iter((0..10_000).map(|it| format!("  field{it}:\n    type: string\n")));
        let document = format!("---\n{MAP}spec:\n{schema}");
        let count = MAX_BYTES / document.len();
        assert_eq!(objects(&document.repeat(count)).len(), count);
    }

    #[test]
    fn only_curly_quotes_outside_manifests_cause_warnings() {
        let descriptions = "        description: the “best” one\n".repeat(200);
        let text = format!(
            "Before: “a”\nAddOns:\n  a:\n    Manifest: |\n{descriptions}  b: {{Manifest: [{{a: “b”}}], URL: “c”}}\nManifest: “d”\n"
        );
        let warnings = crate::document::to_json("f", text.as_bytes(), Yaml::Unsaid).unwrap().warnings.list;
        let places = Vec::from_iter(warnings.iter().filter_map(|it| it.place).map(|it| it.to_string()));
        assert_eq!(places, ["1:9", "205:34", "206:11"]);
    }
}
