//! Changes values in a user's YAML or JSON file, and leaves every other byte as it is: comments, order, repeated keys and later documents.

use std::ops::Range;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, StrInput};
use serde_json::{Value, json};

/// Each edit removes one difference, so more edits mean that they have no effect.
const MAX_EDITS: usize = 200;

/// Returns the text with the edits after which `read` returns `wanted`, or None if there are no such edits.
///
/// The first document must be a map. Items of lists are matched by their `name`, and keys are never removed. Of a repeated key, the
/// last one is edited. `read` must refuse a document that is nested very deeply.
pub(super) fn edited(text: &str, wanted: &Value, read: impl Fn(&str) -> Option<Value>) -> Option<String> {
    // YAML also ends a line with CR alone.
    let mut text = if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") };
    for _ in 0..MAX_EDITS {
        let current = read(&text)?;
        if is_same(&current, wanted) {
            return Some(text);
        }
        let root = Outliner::root_of(&text)?;
        let (range, new) = Editor { text: &text }.first_edit(&root, 0, &current, wanted)?;
        let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        text.replace_range(range, &new.replace('\n', line_end));
    }
    None
}

/// A block list without items reads as null.
fn is_same(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let mut keys = old.keys().chain(new.keys());
            keys.all(|it| is_same(old.get(it).unwrap_or(&Value::Null), new.get(it).unwrap_or(&Value::Null)))
        }
        (Value::Null, Value::Array(items)) => items.is_empty(),
        _ => old == new,
    }
}

/// Where a value is in the text, in bytes.
struct Node {
    range: Range<usize>,
    is_flow: bool,
    content: Content,
}

enum Content {
    /// Also an alias, whose text is empty.
    Scalar(String),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

struct Outliner<'a> {
    text: &'a str,
    line_starts: Vec<usize>,
    parser: Parser<'a, StrInput<'a>>,
    /// The end of the latest token, which is also the place of a value that is left out.
    end: usize,
}

impl<'a> Outliner<'a> {
    fn root_of(text: &'a str) -> Option<Node> {
        let line_starts = std::iter::once(0).chain(text.match_indices('\n').map(|it| it.0 + 1)).collect();
        let mut outliner = Self { text, line_starts, parser: Parser::new_from_str(text), end: 0 };
        loop {
            match outliner.next()? {
                (Event::StreamStart | Event::DocumentStart(_), _) => {}
                (event, span) => return outliner.node(event, span),
            }
        }
    }

    fn next(&mut self) -> Option<(Event<'a>, Span)> {
        self.parser.next_event()?.ok()
    }

    fn offset(&self, marker: Marker) -> usize {
        let Some(&line) = self.line_starts.get(marker.line().saturating_sub(1)) else {
            return self.text.len();
        };
        self.text[line..].char_indices().nth(marker.col()).map_or(self.text.len(), |it| line + it.0)
    }

    fn node(&mut self, event: Event<'a>, span: Span) -> Option<Node> {
        let start = self.offset(span.start);
        let is_map = matches!(event, Event::MappingStart(..));
        let (value, style) = match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                return self.collection(start, span, is_map);
            }
            Event::Scalar(value, style, ..) => (value.into_owned(), style),
            Event::Alias(_) => (String::new(), ScalarStyle::Literal),
            _ => return None,
        };
        let written = self.text.get(start..self.offset(span.end))?;
        let range = match style {
            ScalarStyle::Plain if value.is_empty() => self.end..self.end,
            ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted => start..start + quoted_length(written)?,
            _ => start..start + written.trim_end().len(),
        };
        self.end = range.end;
        Some(Node { range, is_flow: false, content: Content::Scalar(value) })
    }

    fn collection(&mut self, start: usize, span: Span, is_map: bool) -> Option<Node> {
        // The span has the anchor and the tag, and then the bracket, if there is one.
        let mut words = self.text.get(start..self.offset(span.end))?.split_whitespace();
        let is_flow =
            words.find(|it| !it.starts_with(['&', '!'])).is_some_and(|it| it.starts_with(['{', '[']));
        let mut children = Vec::new();
        let close = loop {
            match self.next()? {
                (Event::MappingEnd | Event::SequenceEnd, span) => break self.offset(span.start),
                (event, span) => children.push(self.node(event, span)?),
            }
        };
        if is_flow {
            // The end of a map may be reported at its trailing comma.
            self.end = close + self.text[close..].find(['}', ']'])? + 1;
        }
        let content = if is_map {
            let mut children = children.into_iter();
            Content::Map(std::iter::from_fn(|| children.next().zip(children.next())).collect())
        } else {
            Content::List(children)
        };
        Some(Node { range: start..self.end, is_flow, content })
    }
}

/// The parser's span of a quoted scalar includes its anchor, and the comment after it.
fn quoted_length(written: &str) -> Option<usize> {
    let bytes = written.as_bytes();
    let mut at = written.find(['"', '\''])? + 1;
    let quote = bytes[at - 1];
    loop {
        match (quote, *bytes.get(at)?) {
            (b'"', b'\\') => at += 2,
            (b'\'', b'\'') if bytes.get(at + 1) == Some(&b'\'') => at += 2,
            (_, byte) if byte == quote => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// A range of the text, and its replacement.
type Edit = (Range<usize>, String);

struct Editor<'a> {
    text: &'a str,
}

impl Editor<'_> {
    /// The edit for one difference within a map or a list. `key_end` is the end of the key whose value `node` is.
    fn first_edit(&self, node: &Node, key_end: usize, old: &Value, new: &Value) -> Option<Edit> {
        match &node.content {
            Content::Map(entries) => self.edit_map(node, entries, old, new),
            Content::List(items) => self.edit_list(node, items, key_end, old.as_array()?, new.as_array()?),
            Content::Scalar(_) => None,
        }
    }

    fn edit_map(&self, map: &Node, entries: &[(Node, Node)], old: &Value, new: &Value) -> Option<Edit> {
        let (name, wanted) = new.as_object()?.iter().find(|(name, it)| !is_same(&old[name], it))?;
        let is_named = |key: &Node| matches!(&key.content, Content::Scalar(it) if it == name);
        let Some((key, value)) = entries.iter().rfind(|it| is_named(&it.0)) else {
            if map.is_flow {
                return Some(push_flow(map, &format!("{}: {wanted}", json!(name))));
            }
            let column = self.column(entries.first()?.0.range.start);
            return Some(self.add_lines(map.range.end, column, &json!({name: wanted})));
        };
        let has_content = match &value.content {
            Content::Scalar(_) => false,
            Content::List(items) => !items.is_empty() && wanted.is_array(),
            Content::Map(entries) => !entries.is_empty() && wanted.is_object(),
        };
        if has_content {
            return self.first_edit(value, key.range.end, &old[name], wanted);
        }
        let start = key.range.end + self.text[key.range.end..].find(':')? + 1;
        let end = value.range.end.max(start);
        if map.is_flow || !wanted.is_array() && !wanted.is_object() {
            return Some((start..end, format!(" {wanted}")));
        }
        let column = self.column(key.range.start) + if wanted.is_object() { 2 } else { 0 };
        let (line_end, lines) = self.add_lines(end, column, wanted);
        Some((start..line_end.end, format!("{}{lines}", &self.text[end..line_end.end])))
    }

    fn edit_list(
        &self,
        list: &Node,
        items: &[Node],
        key_end: usize,
        old: &[Value],
        new: &[Value],
    ) -> Option<Edit> {
        let Some(at) = (0..old.len()).find(|at| new.get(*at) != Some(&old[*at])) else {
            let added = new.get(old.len())?;
            if list.is_flow {
                return Some(push_flow(list, &added.to_string()));
            }
            return Some(self.add_lines(
                list.range.end,
                self.column(self.dash_after(key_end)?),
                &json!([added]),
            ));
        };
        let item = items.get(at)?;
        if let Some(changed) =
            new.get(at).filter(|it| it["name"] == old[at]["name"] && old.len() <= new.len())
        {
            return self.first_edit(item, key_end, &old[at], changed);
        }
        let previous_end = at.checked_sub(1).map(|it| items[it].range.end);
        let range = match (list.is_flow, previous_end, items.get(at + 1)) {
            (false, ..) => {
                let dash = self.dash_after(previous_end.unwrap_or(key_end))?;
                self.line_end(self.text[..dash].rfind('\n')?)..self.line_end(item.range.end)
            }
            (true, _, Some(next)) => item.range.start..next.range.start,
            (true, Some(previous_end), None) => previous_end..item.range.end,
            (true, None, None) => item.range.start..list.range.end - 1,
        };
        Some((range, String::new()))
    }

    /// The first dash that begins a later line.
    fn dash_after(&self, at: usize) -> Option<usize> {
        let line_starts = self.text[at..].match_indices('\n').map(|it| at + it.0 + 1);
        let mut rests = line_starts.map(|it| self.text[it..].trim_start_matches(' '));
        rests.find(|it| it.starts_with('-')).map(|it| self.text.len() - it.len())
    }

    fn column(&self, at: usize) -> usize {
        self.text[..at].chars().rev().take_while(|it| *it != '\n').count()
    }

    /// The position before the line's CRLF or LF.
    fn line_end(&self, at: usize) -> usize {
        let end = self.text[at..].find('\n').map_or(self.text.len(), |it| at + it);
        end - usize::from(self.text[..end].ends_with('\r'))
    }

    /// Adds a value in block style after the line that contains `at`.
    fn add_lines(&self, at: usize, column: usize, value: &Value) -> Edit {
        let end = self.line_end(at);
        let indent = " ".repeat(column);
        (end..end, api::yaml::write(value).lines().flat_map(|it| ["\n", &indent, it]).collect())
    }
}

/// Adds JSON after the last child of a flow collection.
fn push_flow(collection: &Node, child: &str) -> Edit {
    let end = match &collection.content {
        Content::List(items) => items.last().map(|it| it.range.end),
        Content::Map(entries) => entries.last().map(|it| it.1.range.end),
        Content::Scalar(_) => None,
    };
    let at = end.unwrap_or(collection.range.start + 1);
    (at..at, if end.is_some() { format!(", {child}") } else { child.to_owned() })
}
