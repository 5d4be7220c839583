//! YAML as InfraKit's library reads and writes it: YAML 1.1, where `yes` is true and `010` is 8.

mod scalar;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use crate::error::Failure;
use crate::run::MOST_HANDLED;
use crate::value::Map;
use crate::value::Value;
use crate::weight::{BUILT_PART, DEEPEST_VALUE, PART, build_cost};

pub(crate) use write::write;

/// The first document of a text. All its numbers are such as JSON has.
pub(crate) fn read(text: &str) -> Result<Value, Failure> {
    let mut reader = Reader {
        parser: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        line: 0,
        open_end: (!text.ends_with('\n')).then(|| text.chars().count()),
        is_last: false,
        merged: 0,
    };
    loop {
        match reader.next()? {
            Event::StreamStart | Event::DocumentStart(_) | Event::Nothing => {}
            Event::StreamEnd | Event::DocumentEnd => return Ok(Value::Nil),
            event => {
                let value = reader.node(event, 0)?;
                // Its aliases share their maps until here.
                if build_cost(&value)? > MOST_HANDLED / 2 {
                    return Err("the YAML has too many values".into());
                }
                return Ok(value.apart());
            }
        }
    }
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Value>,
    /// Where it reads, from 1.
    line: usize,
    /// The number of characters, if the last line has no end.
    open_end: Option<usize>,
    /// Whether the event reaches to that end.
    is_last: bool,
    /// The weight of the entries that merges have copied.
    merged: usize,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<Event<'a>, Failure> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => {
                self.line = span.start.line();
                self.is_last = self.open_end.is_some_and(|end| span.end.index() >= end);
                Ok(event)
            }
            None => Ok(Event::StreamEnd),
            Some(Err(error)) => {
                Err(format!("invalid YAML at line {}: {}", error.marker().line(), error.info()).into())
            }
        }
    }

    fn wrong(&self, why: &str, remedy: &str) -> Failure {
        Failure::new(format!("invalid YAML at line {}: {why}", self.line), remedy)
    }

    fn node(&mut self, event: Event<'a>, depth: usize) -> Result<Value, Failure> {
        if depth > DEEPEST_VALUE {
            return Err(self.wrong(&format!("more than {DEEPEST_VALUE} levels of nesting"), ""));
        }
        let (anchor, value) = match event {
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).cloned();
                return value.ok_or_else(|| self.wrong("an alias refers to an undefined anchor", ""));
            }
            Event::Scalar(text, style, anchor, tag) => {
                let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
                // The parser adds a line end that is not there.
                let own = if is_block && self.is_last { text.strip_suffix('\n') } else { None };
                (anchor, self.scalar(own.unwrap_or(&text), style, tag.as_deref())?)
            }
            Event::SequenceStart(anchor, _) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        Event::SequenceEnd => break (anchor, Value::list(items)),
                        event => items.push(self.node(event, depth + 1)?),
                    }
                }
            }
            Event::MappingStart(anchor, _) => (anchor, self.map(depth)?),
            _ => return Err(self.wrong("a value is missing", "")),
        };
        if anchor > 0 {
            self.anchors.insert(anchor, value.clone());
        }
        Ok(value)
    }

    fn map(&mut self, depth: usize) -> Result<Value, Failure> {
        let mut entries = BTreeMap::new();
        let mut own = BTreeSet::new();
        loop {
            let (text, style, tag) = match self.next()? {
                Event::MappingEnd => return Ok(Value::Map(Map::new(entries))),
                Event::Scalar(text, style, _, tag) => (text, style, tag),
                _ => return Err(self.wrong("a key is not a string", "use a plain name as the key")),
            };
            let is_merge = &*text == "<<" && style == ScalarStyle::Plain && tag.is_none();
            let name = match is_merge {
                true => None,
                false => Some(self.key(&text, style, tag.as_deref())?),
            };
            let event = self.next()?;
            let value = self.node(event, depth + 1)?;
            match name {
                Some(name) => {
                    own.insert(name.clone());
                    entries.insert(name, value);
                }
                None => {
                    for (name, value) in self.merged(value)? {
                        if own.contains(&name) {
                            let why = format!(
                                "key `{name}` comes before a `<<` merge that also sets it, and YAML parsers disagree on which value wins"
                            );
                            return Err(self.wrong(&why, "put `<<` first"));
                        }
                        entries.insert(name, value);
                    }
                }
            }
        }
    }

    /// What `<<` adds. Of several maps, the first that has a name gives its value.
    fn merged(&mut self, value: Value) -> Result<BTreeMap<Arc<str>, Value>, Failure> {
        let maps = match value {
            Value::List(list) => list.to_vec(),
            value => vec![value],
        };
        let mut merged = BTreeMap::new();
        for map in maps.into_iter().rev() {
            let Value::Map(map) = map else {
                return Err(
                    self.wrong("`<<` takes a map or a list of maps", "quote `<<` if it is an ordinary key")
                );
            };
            let entries = map.entries();
            self.merged += PART + entries.keys().map(|name| BUILT_PART + name.len()).sum::<usize>();
            if self.merged > MOST_HANDLED / 2 {
                return Err(self.wrong("the `<<` merges copy too many entries", ""));
            }
            merged.extend(entries);
        }
        Ok(merged)
    }

    fn key(&self, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Arc<str>, Failure> {
        match self.scalar(text, style, tag)? {
            Value::String(name) => Ok(name),
            Value::Bool(it) => Ok(it.to_string().into()),
            Value::Float(it) if it.fract() == 0.0 && it.abs() < 9e15 => Ok(format!("{it}").into()),
            other => {
                Err(self
                    .wrong(&format!("a map key is {}, but must be a string", other.kind()), "quote the key"))
            }
        }
    }

    fn scalar(&self, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, Failure> {
        let tag = tag.map(|tag| match tag.handle.as_str() {
            "tag:yaml.org,2002:" => format!("!!{}", tag.suffix),
            handle => format!("{handle}{}", tag.suffix),
        });
        scalar::read(text, style == ScalarStyle::Plain, tag.as_deref())
            .map_err(|why| self.wrong(&why, "quote it"))
    }
}
