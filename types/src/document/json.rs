//! JSON documents, read into trees.

use jsonc_parser::ast;
use jsonc_parser::common::Ranged;

use super::tree::{Key, Node, Tree, Value};
use crate::problem::{Place, Problem};

pub(super) fn looks_like_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
}

pub fn parse(text: &str) -> Result<Tree, Problem> {
    let strict = jsonc_parser::ParseOptions {
        allow_comments: false,
        allow_loose_object_property_names: false,
        allow_trailing_commas: false,
        allow_missing_commas: false,
        allow_single_quoted_strings: false,
        allow_hexadecimal_numbers: false,
        allow_unary_plus_numbers: false,
        allow_bare_decimal_point_numbers: false,
        allow_non_finite_numbers: false,
        allow_extended_string_escapes: false,
    };
    let parsed = jsonc_parser::parse_to_ast(text, &Default::default(), &strict).map_err(|error| Problem {
        place: Some(Place { line: error.line_display(), column: error.column_display() }),
        path: String::new(),
        what: format!("not valid JSON: {}", error.kind()),
        remedy: syntax_remedy(text.get(error.range().start..).unwrap_or_default()).to_owned(),
    })?;
    let lines = Lines::of(text);
    let root = parsed.value.map_or(
        Node {
            place: Place { line: 1, column: 1 },
            value: Value::Null,
            range: 0..0,
            plain: None,
            remark: None,
        },
        |value| from_json(value, &lines),
    );
    // The parser accepts more than JSON, such as a form feed between values. Such a source must not be copied to a plugin.
    let is_json = serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok();
    Ok(Tree { root, source: is_json.then(|| text.to_owned()) })
}

/// The remedy for a syntax error at the start of `rest`. Python writes `NaN` and `Infinity` into JSON by default.
fn syntax_remedy(rest: &str) -> &'static str {
    let word = rest.trim_start_matches(['-', '+']);
    if word.starts_with("NaN") || word.starts_with("Infinity") {
        "JSON has no `NaN` or `Infinity`, so write a finite number or a quoted string"
    } else {
        ""
    }
}

fn from_json(value: ast::Value<'_>, lines: &Lines<'_>) -> Node {
    let (range, value) = match value {
        ast::Value::NullKeyword(it) => (it.range, Value::Null),
        ast::Value::BooleanLit(it) => (it.range, Value::Bool(it.value)),
        ast::Value::NumberLit(it) => (it.range, Value::Number(it.value.to_owned())),
        ast::Value::StringLit(it) => (it.range, Value::String(it.value.into_owned())),
        ast::Value::Array(it) => {
            (it.range, Value::Sequence(it.elements.into_iter().map(|item| from_json(item, lines)).collect()))
        }
        ast::Value::Object(it) => (
            it.range,
            Value::Mapping(
                it.properties
                    .into_iter()
                    .map(|property| {
                        let key = Key {
                            place: lines.place(property.name.start()),
                            name: property.name.into_string(),
                            older: None,
                        };
                        (key, from_json(property.value, lines))
                    })
                    .collect(),
            ),
        ),
    };
    Node { place: lines.place(range.start), value, range: range.start..range.end, plain: None, remark: None }
}

/// Finds the line and column of offsets.
struct Lines<'a> {
    text: &'a str,
    starts: Vec<usize>,
    /// The number of characters before each block of [`BLOCK`] bytes. A file may be one line of megabytes.
    characters: Vec<usize>,
}

const BLOCK: usize = 256;

fn count_characters(bytes: &[u8]) -> usize {
    // Every character has one byte that is not a continuation byte.
    bytes.iter().filter(|byte| **byte & 0xc0 != 0x80).count()
}

impl<'a> Lines<'a> {
    fn of(text: &'a str) -> Self {
        let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let mut characters = vec![0];
        for block in text.as_bytes().chunks(BLOCK) {
            characters.push(characters[characters.len() - 1] + count_characters(block));
        }
        Self { text, starts, characters }
    }

    fn characters_before(&self, offset: usize) -> usize {
        self.characters[offset / BLOCK]
            + count_characters(&self.text.as_bytes()[offset / BLOCK * BLOCK..offset])
    }

    fn place(&self, offset: usize) -> Place {
        let line = self.starts.partition_point(|start| *start <= offset);
        Place {
            line,
            column: self.characters_before(offset) - self.characters_before(self.starts[line - 1]) + 1,
        }
    }
}
