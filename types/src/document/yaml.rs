//! YAML documents, read into trees.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use saphyr_parser::{Event, Parser, ScalarStyle, Span, Tag};

use super::scalar::{self, Readings};
use super::tree::{AMBIGUOUS_YAML, Key, Node, Remark, Tree, Value};
use super::version::Yaml;
use crate::problem::{Place, Problem};

/// A document must not nest deeper than this: it is walked by recursion.
const DEEPEST: usize = 128;
/// A document must not hold more values than this once its aliases and merges are followed; a long text counts as
/// several.
const MOST_NODES: usize = 500_000;
/// As many bytes of a text count as one value more.
const BYTES_OF_A_NODE: usize = 32;

/// Limits on how much of a text is parsed.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Values in the whole text, after aliases and merges are expanded.
    pub(super) values: usize,
    /// Keys of the map at the top of a document.
    pub(super) top_level_keys: usize,
}

impl Limits {
    pub(super) const FILE: Self = Self { values: MOST_NODES, top_level_keys: usize::MAX };
    /// For the additional parses of a diagnosis, which together must cost less than the first.
    pub(super) const RETRY: Self = Self { values: MOST_NODES / 10, ..Self::FILE };
    /// Far more top-level keys than a spec or a configuration file can have.
    pub(super) const KNOWN_KEYS: usize = 1000;
}

/// Passes each document of a text to `visit`, until `visit` stops. Returns whether what was read could be meant as JSON but for
/// numbers and literals that JSON does not have.
pub(super) fn parse(
    text: &str,
    yaml: Yaml,
    limits: Limits,
    is_manifest: bool,
    visit: &mut dyn FnMut(Tree) -> ControlFlow<()>,
) -> Result<bool, Problem> {
    let mut reader = Reader {
        text,
        parser: Parser::new_from_str(text),
        limits,
        is_manifest,
        said: yaml,
        version: yaml,
        directives: text
            .lines()
            .zip(1..)
            .filter_map(|(line, at)| Some((at, line.strip_prefix("%YAML")?)))
            .collect(),
        anchors: BTreeMap::new(),
        earlier: 0,
        nodes: 0,
        bare_key: false,
        odd_literal: false,
    };
    let mut end = 0;
    loop {
        let (event, span) = reader.next()?;
        match event {
            Event::StreamEnd => break,
            Event::StreamStart | Event::Nothing => {}
            Event::DocumentEnd => end = span.start.line(),
            Event::DocumentStart(_) => {
                // YAML 1.2.2 (3.2.2.2) ends an anchor with its document. saphyr-parser 0.3.3 enforces that in `Parser::load`,
                // but `next_event` resolves an alias to the anchor of an earlier document, so those ids are dropped here.
                reader.earlier = reader.anchors.last_key_value().map_or(reader.earlier, |(id, _)| *id);
                reader.anchors.clear();
                reader.version = reader.version_from(end, span.end.line())?;
            }
            other => {
                let root = reader.node(other, span, 0)?;
                // An empty document (such as after a last `---`) says nothing.
                if !matches!(root.value, Value::Null) && visit(Tree { root, source: None }).is_break() {
                    break;
                }
            }
        }
    }
    Ok(reader.odd_literal && !reader.bare_key)
}

struct Reader<'a> {
    text: &'a str,
    parser: Parser<'a, saphyr_parser::StrInput<'a>>,
    limits: Limits,
    is_manifest: bool,
    /// What the caller says.
    said: Yaml,
    /// What holds for this document.
    version: Yaml,
    /// What follows each `%YAML`, by its line.
    directives: BTreeMap<usize, &'a str>,
    anchors: BTreeMap<usize, Anchor>,
    /// The last anchor of the documents before: they are numbered through the file.
    earlier: usize,
    nodes: usize,
    /// A key without quotes was found.
    bare_key: bool,
    /// A scalar without quotes was found that is not JSON.
    odd_literal: bool,
}

/// A value that aliases may name.
struct Anchor {
    node: Node,
    /// What a copy of it counts, and how deep it is.
    cost: usize,
    height: usize,
}

/// The entries of a map that is being read.
#[derive(Default)]
struct Entries {
    list: Vec<(Key, Node)>,
    /// The keys that are written out, as opposed to merged.
    written: BTreeSet<String>,
    /// Where the entries are that were merged.
    merged: BTreeMap<String, usize>,
    /// The place of a merge.
    merge: Option<Place>,
}

impl Entries {
    fn push(&mut self, key: Key, node: Node) {
        self.written.insert(key.taken().to_owned());
        match self.merged.remove(key.taken()) {
            // A key takes precedence over what was merged before it.
            Some(at) => self.list[at] = (key, node),
            None => self.list.push((key, node)),
        }
    }

    /// Adds what `<<` names: of several maps, the first that has a key.
    fn merge(&mut self, place: Place, node: Node, is_manifest: bool) -> Result<(), Problem> {
        let maps = match node.value {
            Value::Mapping(entries) => vec![entries],
            Value::Sequence(items) if items.iter().all(|it| matches!(it.value, Value::Mapping(_))) => {
                let entries = items.into_iter().filter_map(|it| match it.value {
                    Value::Mapping(entries) => Some(entries),
                    _ => None,
                });
                entries.collect()
            }
            other => {
                let what = format!("`<<` takes a map or a list of maps, found {}", other.kind());
                return Err(problem(
                    place,
                    what,
                    "give it a map to merge, or quote `<<` to use it as an ordinary key",
                ));
            }
        };
        let mut own = BTreeSet::new();
        for (key, node) in maps.into_iter().flatten() {
            let name = key.taken();
            if self.written.contains(name) {
                if is_manifest {
                    continue;
                }
                // InfraKit's reader took the later one, every other reader the one that is written out.
                let what = format!(
                    "`{name}` is set before a `<<` merge that also sets it, and YAML parsers disagree on which value wins"
                );
                return Err(problem(place, what, "move `<<` to the top of the map"));
            }
            if !own.insert(name.to_owned()) {
                continue;
            }
            match self.merged.get(name) {
                // Of two merges, the last one won.
                Some(at) => self.list[*at] = (key, node),
                None => {
                    self.merged.insert(name.to_owned(), self.list.len());
                    self.list.push((key, node));
                }
            }
        }
        self.merge = Some(place);
        Ok(())
    }
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), Problem> {
        let error = match self.parser.next_event() {
            Some(Ok(found)) => return Ok(found),
            None => return Ok((Event::StreamEnd, Span::default())),
            Some(Err(error)) => error,
        };
        let place = Place { line: error.marker().line(), column: error.marker().col() + 1 };
        if !error.info().contains("unknown anchor") {
            return Err(problem(place, format!("not valid YAML: {}", error.info()), ""));
        }
        Err(self.no_anchor(place))
    }

    /// What is said of an alias without an anchor in its document.
    fn no_anchor(&self, place: Place) -> Problem {
        let line = self.text.lines().nth(place.line.saturating_sub(1)).unwrap_or_default();
        let rest: String = line.chars().skip(place.column - 1).collect();
        let name: String = rest
            .trim_start_matches('*')
            .chars()
            .take_while(|c| !c.is_whitespace() && !"[]{},".contains(*c))
            .collect();
        if self.text.contains(&format!("&{name}")) {
            problem(
                place,
                format!(
                    "the alias `*{name}` refers to an anchor that is defined later or in another document"
                ),
                "define the anchor before the alias, in the same document",
            )
        } else {
            problem(
                place,
                format!("the alias `*{name}` has no anchor `&{name}`"),
                "define the anchor, or quote the value if it is a string",
            )
        }
    }

    /// The version of the document whose directives and start are in these lines.
    fn version_from(&self, after: usize, to: usize) -> Result<Yaml, Problem> {
        if let Some((line, version)) = self.directives.range(after..).next().filter(|(line, _)| **line <= to)
        {
            let place = Place { line: *line, column: 1 };
            let declared = match version.split('#').next().unwrap_or_default().trim() {
                "1.1" => Yaml::V1_1,
                "1.2" => Yaml::V1_2,
                other => {
                    let what = format!("YAML {other} is not supported");
                    return Err(problem(place, what, "use `%YAML 1.2` or `%YAML 1.1`"));
                }
            };
            if self.said != Yaml::Unsaid && self.said != declared {
                let what = "the `%YAML` directive and `--yaml` name different YAML versions".to_owned();
                return Err(problem(place, what, "remove one of them"));
            }
            return Ok(declared);
        }
        Ok(self.said)
    }

    fn counted(&mut self, place: Place, more: usize) -> Result<(), Problem> {
        self.nodes += more;
        if self.nodes > self.limits.values {
            let what =
                format!("the file has more than {} values after aliases are expanded", self.limits.values);
            return Err(problem(place, what, "split it into several files"));
        }
        Ok(())
    }

    fn node(&mut self, event: Event<'a>, span: Span, depth: usize) -> Result<Node, Problem> {
        let place = place_of(&span);
        if depth > DEEPEST {
            return Err(too_deep(place));
        }
        self.counted(place, 1)?;
        let mut plain = None;
        let (anchor, value, remark) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.counted(place, text.len() / BYTES_OF_A_NODE)?;
                let (value, remark) = self.scalar(place, &text, style, tag.as_deref())?;
                if style == ScalarStyle::Plain
                    && tag.is_none()
                    && (remark.is_some() || !matches!(value, Value::String(_)))
                {
                    plain = Some(text.into());
                }
                (anchor, value, remark)
            }
            Event::SequenceStart(anchor, tag) => {
                let remark = self.tag(place, tag.as_deref(), "!!seq")?;
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        (Event::SequenceEnd, _) => break,
                        (event, span) => items.push(self.node(event, span, depth + 1)?),
                    }
                }
                (anchor, Value::Sequence(items), remark)
            }
            Event::MappingStart(anchor, tag) => {
                let remark = self.tag(place, tag.as_deref(), "!!map")?;
                let entries = self.entries(depth)?;
                let remark = remark.or_else(|| self.merge_remark(entries.merge));
                (anchor, Value::Mapping(entries.list), remark)
            }
            Event::Alias(id) if id <= self.earlier => return Err(self.no_anchor(place)),
            Event::Alias(id) => {
                let Some(&Anchor { cost, height, .. }) = self.anchors.get(&id) else {
                    return Err(problem(
                        place,
                        "an alias refers to itself",
                        "replace the alias with a value",
                    ));
                };
                self.counted(place, cost)?;
                if depth + height > DEEPEST {
                    return Err(too_deep(place));
                }
                return Ok(Node { place, ..self.anchors[&id].node.clone() });
            }
            other => return Err(problem(place, format!("not valid YAML: unexpected {other:?}"), "")),
        };
        let node = Node { place, value, range: 0..0, plain, remark: remark.map(Box::new) };
        if anchor > 0 {
            let (cost, height) = cost_and_height(node.taken());
            self.counted(place, cost)?;
            self.anchors.insert(anchor, Anchor { node: node.clone(), cost, height });
        }
        Ok(node)
    }

    fn entries(&mut self, depth: usize) -> Result<Entries, Problem> {
        let mut entries = Entries::default();
        loop {
            let (event, span) = self.next()?;
            let place = place_of(&span);
            let (name, style, tag) = match event {
                Event::MappingEnd => return Ok(entries),
                Event::Scalar(name, style, _, tag) => (name, style, tag),
                _ => return Err(problem(place, "a key is not a string", "use a plain name as the key")),
            };
            let is_bare = style == ScalarStyle::Plain;
            self.bare_key |= is_bare;
            let tag = tag.as_deref();
            let says_merge = tag.map_or(is_bare, |tag| scalar::written(tag) == "!!merge");
            let is_merge = &*name == "<<" && says_merge && self.version != Yaml::V1_2;
            let key = match is_merge {
                true => None,
                false => Some(self.key(place, &name, style, tag)?),
            };
            let (event, span) = self.next()?;
            let node = self.node(event, span, depth + 1)?;
            match key {
                Some(key) => entries.push(key, node),
                None => entries.merge(place, node, self.is_manifest)?,
            }
            if depth == 0 && entries.list.len() > self.limits.top_level_keys {
                let what =
                    format!("the document has more than {} top-level keys", self.limits.top_level_keys);
                return Err(problem(place, what, "check that this is the file you meant to pass"));
            }
        }
    }

    fn key(
        &mut self,
        place: Place,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
    ) -> Result<Key, Problem> {
        let (name, older) =
            scalar::key(text, style, tag).map_err(|what| problem(place, what, "quote the key"))?;
        Ok(match self.version {
            _ if self.is_manifest => Key { place, name, older: None },
            Yaml::Unsaid => Key { place, name, older },
            Yaml::V1_1 => Key { place, name: older.unwrap_or(name), older: None },
            Yaml::V1_2 => Key { place, name, older: None },
        })
    }

    fn scalar(
        &mut self,
        place: Place,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
    ) -> Result<(Value, Option<Remark>), Problem> {
        let Readings { newer, older, is_told } = scalar::scalar(text, style, tag);
        // An absent value is no literal.
        if style == ScalarStyle::Plain && !text.is_empty() && !self.odd_literal {
            self.odd_literal |= serde_json::from_str::<serde_json::Value>(text).is_err();
        }
        let refuse = |what| problem(place, what, "remove any tag, and quote the value if it is a string");
        let remark = |what, taken, older| Remark {
            place,
            what,
            taken,
            older,
            is_refused: true,
            remedy: AMBIGUOUS_YAML,
        };
        match (self.version, newer, older) {
            (Yaml::V1_2, newer, _) => newer.map(|value| (value, None)).map_err(refuse),
            (Yaml::V1_1, _, Some(older)) => Ok((older, None)),
            (Yaml::Unsaid, Ok(_), Some(older)) if !is_told => Ok((older, None)),
            (Yaml::Unsaid, Ok(newer), Some(older)) => {
                let (new, old) = (newer.shown(), older.shown());
                let what = format!("`{text}` is {old} in YAML 1.1 and {new} in YAML 1.2");
                Ok((newer, Some(remark(what, format!("read as {old}"), Some(older)))))
            }
            (Yaml::Unsaid, Err(what), Some(older)) => {
                let taken = format!("read as {}", older.shown());
                Ok((older, Some(remark(what, taken, None))))
            }
            (_, newer, None) => newer.map(|value| (value, None)).map_err(refuse),
        }
    }

    /// Judges the tag of a list or a map.
    fn tag(&self, place: Place, tag: Option<&Tag>, own: &str) -> Result<Option<Remark>, Problem> {
        match (scalar::collection_tag(tag, own), self.version) {
            (Ok(()), _) | (Err(_), Yaml::V1_1) => Ok(None),
            (Err(what), Yaml::V1_2) => Err(problem(place, what, "remove the tag")),
            (Err(what), Yaml::Unsaid) => {
                let taken = "the tag is ignored".to_owned();
                Ok(Some(Remark { place, what, taken, older: None, is_refused: true, remedy: AMBIGUOUS_YAML }))
            }
        }
    }

    fn merge_remark(&self, merge: Option<Place>) -> Option<Remark> {
        let place = merge.filter(|_| self.version == Yaml::Unsaid)?;
        let what = "`<<` merges maps in YAML 1.1 and is an ordinary key in YAML 1.2".to_owned();
        let remedy = "to confirm that, begin the file with the lines `%YAML 1.1` and `---`";
        Some(Remark {
            place,
            what,
            taken: "read as a merge".to_owned(),
            older: None,
            is_refused: false,
            remedy,
        })
    }
}

fn problem(place: Place, what: impl Into<String>, remedy: &str) -> Problem {
    Problem { place: Some(place), path: String::new(), what: what.into(), remedy: remedy.to_owned() }
}

fn too_deep(place: Place) -> Problem {
    problem(place, format!("the document has more than {DEEPEST} levels of nesting"), "reduce the nesting")
}

/// What a value counts, and how many levels are below it.
fn cost_and_height(value: &Value) -> (usize, usize) {
    let of = |text: &str| 1 + text.len() / BYTES_OF_A_NODE;
    let below = |all: &mut dyn Iterator<Item = (usize, usize)>| {
        all.fold((1, 0), |(cost, height), (c, h)| (cost + c, height.max(h + 1)))
    };
    match value {
        Value::Sequence(items) => below(&mut items.iter().map(|item| cost_and_height(item.taken()))),
        Value::Mapping(entries) => below(&mut entries.iter().map(|(key, item)| {
            let (cost, height) = cost_and_height(item.taken());
            (of(&key.name) + cost, height)
        })),
        Value::String(text) | Value::Number(text) => (of(text), 0),
        Value::Null | Value::Bool(_) => (1, 0),
    }
}

fn place_of(span: &Span) -> Place {
    Place { line: span.start.line(), column: span.start.col() + 1 }
}
