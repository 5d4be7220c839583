//! HashiCorp's configuration language, version 1: names with values, and blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::Failure;
use crate::value::Value;
use crate::weight::DEEPEST_VALUE;

/// The text as a map. A block is a list of maps, since there may be several of one name; a label of a block is one
/// more level.
pub(crate) fn read(text: &str) -> Result<Value, Failure> {
    let mut reader = Reader { text, at: 0, depth: 0 };
    let entries = reader.entries()?;
    match reader.peek() {
        None => Ok(entries),
        Some(c) => Err(reader.wrong(&format!("unmatched `{c}`"))),
    }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> Reader<'a> {
    fn wrong(&self, why: &str) -> Failure {
        let line = self.text[..self.at].matches('\n').count() + 1;
        format!("invalid HCL at line {line}: {why}").into()
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The next character that is neither blank nor in a comment.
    fn peek(&mut self) -> Option<char> {
        loop {
            let rest = self.rest();
            self.at += rest.len() - rest.trim_start().len();
            let rest = self.rest();
            if rest.starts_with('#') || rest.starts_with("//") {
                self.at += rest.find('\n').unwrap_or(rest.len());
            } else if rest.starts_with("/*") {
                self.at += rest.find("*/").map_or(rest.len(), |end| end + 2);
            } else {
                return rest.chars().next();
            }
        }
    }

    fn take(&mut self, wanted: char) -> bool {
        let found = self.peek() == Some(wanted);
        self.at += if found { wanted.len_utf8() } else { 0 };
        found
    }

    /// Up to a `}` that is not its own, or the end.
    fn entries(&mut self) -> Result<Value, Failure> {
        self.depth += 1;
        if self.depth > DEEPEST_VALUE / 2 {
            return Err(self.wrong("too many levels of nesting"));
        }
        let mut entries: BTreeMap<Arc<str>, Value> = BTreeMap::new();
        let mut blocks: BTreeMap<Arc<str>, Vec<Value>> = BTreeMap::new();
        while !matches!(self.peek(), None | Some('}')) {
            let name: Arc<str> = self.name()?.into();
            if self.take('=') || self.take(':') {
                let value = self.value()?;
                blocks.remove(&name);
                entries.insert(name, value);
            } else {
                let block = self.block()?;
                let earlier = || match entries.get(&name) {
                    Some(Value::List(list)) => list.to_vec(),
                    _ => Vec::new(),
                };
                blocks.entry(name.clone()).or_insert_with(earlier).push(block);
            }
            self.take(',');
        }
        self.depth -= 1;
        entries.extend(blocks.into_iter().map(|(name, all)| (name, all.into())));
        Ok(Value::Map(crate::Map::new(entries)))
    }

    /// The labels of a block, and what is in its braces.
    fn block(&mut self) -> Result<Value, Failure> {
        let mut labels = Vec::new();
        while self.peek().is_some_and(|c| c != '{') {
            labels.push(self.name()?);
            if labels.len() > DEEPEST_VALUE / 4 {
                return Err(self.wrong("a block has too many labels"));
            }
        }
        let body = self.braces()?;
        Ok(labels.into_iter().rev().fold(body, |body, label| Value::map([(label, Value::list([body]))])))
    }

    fn braces(&mut self) -> Result<Value, Failure> {
        if !self.take('{') {
            return Err(self.wrong("`{` or `=` is missing"));
        }
        let entries = self.entries()?;
        if self.take('}') { Ok(entries) } else { Err(self.wrong("`}` is missing")) }
    }

    fn name(&mut self) -> Result<String, Failure> {
        if self.peek() == Some('"') {
            return self.quoted();
        }
        match self.word() {
            "" => Err(self.wrong("a name is missing")),
            word => Ok(word.to_owned()),
        }
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let end = rest.find(|c: char| !c.is_alphanumeric() && !"_-.+".contains(c)).unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    fn value(&mut self) -> Result<Value, Failure> {
        match self.peek() {
            Some('"') => self.quoted().map(Value::from),
            Some('{') => Ok(Value::list([self.braces()?])),
            Some('[') => self.list(),
            Some('<') => self.heredoc(),
            _ => {
                let word = self.word();
                match word {
                    "true" => return Ok(true.into()),
                    "false" => return Ok(false.into()),
                    _ => {}
                }
                if let Some(digits) = word.strip_prefix("0x") {
                    return i64::from_str_radix(digits, 16)
                        .map(Value::Int)
                        .map_err(|_| self.wrong("invalid number"));
                }
                let whole = word.parse().map(Value::Int);
                let is_number = word.starts_with(|c: char| c.is_ascii_digit() || c == '-');
                whole.or_else(|_| word.parse().map(Value::Float)).ok().filter(|_| is_number).ok_or_else(
                    || {
                        let why = format!("`{word}` is not a valid value; strings need quotes");
                        self.wrong(&why)
                    },
                )
            }
        }
    }

    fn list(&mut self) -> Result<Value, Failure> {
        self.depth += 1;
        if self.depth > DEEPEST_VALUE / 2 {
            return Err(self.wrong("too many levels of nesting"));
        }
        self.take('[');
        let mut items = Vec::new();
        while !self.take(']') {
            items.push(self.value()?);
            if !self.take(',') && self.peek() != Some(']') {
                return Err(self.wrong("`,` or `]` is missing"));
            }
        }
        self.depth -= 1;
        Ok(items.into())
    }

    /// A text in quotes. What stands in `${..}` is kept as it is, quotes and all.
    fn quoted(&mut self) -> Result<String, Failure> {
        let rest = &self.rest()[1..];
        let mut out = String::new();
        let mut braces = 0;
        let mut chars = rest.char_indices().peekable();
        while let Some((at, c)) = chars.next() {
            match c {
                '"' if braces == 0 => {
                    self.at += at + 2;
                    return Ok(out);
                }
                '\n' if braces == 0 => break,
                '\\' if braces == 0 => match chars.next() {
                    Some((_, 'n')) => out.push('\n'),
                    Some((_, 't')) => out.push('\t'),
                    Some((_, 'r')) => out.push('\r'),
                    Some((_, c @ ('"' | '\\'))) => out.push(c),
                    _ => return Err(self.wrong("unknown escape sequence in a string")),
                },
                c => {
                    match c {
                        '$' if chars.peek().is_some_and(|(_, next)| *next == '{') && braces == 0 => {
                            chars.next();
                            out.push_str("${");
                            braces = 1;
                            continue;
                        }
                        '{' if braces > 0 => braces += 1,
                        '}' if braces > 0 => braces -= 1,
                        _ => {}
                    }
                    out.push(c);
                }
            }
        }
        Err(self.wrong("unterminated string"))
    }

    /// `<<NAME`, lines, and `NAME` alone; `<<-NAME` takes away the blanks that all lines begin with.
    fn heredoc(&mut self) -> Result<Value, Failure> {
        let rest = self.rest();
        let begun = rest.strip_prefix("<<").and_then(|rest| rest.split_once('\n'));
        let Some((mark, body)) = begun else {
            return Err(self.wrong("a heredoc (`<<`) needs a marker followed by a new line"));
        };
        let is_indented = mark.starts_with('-');
        let mark = mark.trim_start_matches('-').trim();
        let mut lines = Vec::new();
        let mut length = rest.len() - body.len();
        for line in body.split_inclusive('\n') {
            if line.trim() == mark {
                self.at += length + line.trim_end().len();
                let blanks = |line: &&str| line.len() - line.trim_start_matches([' ', '\t']).len();
                let shared = if is_indented { lines.iter().map(blanks).min().unwrap_or(0) } else { 0 };
                return Ok(lines.iter().map(|line| &line[shared..]).collect::<String>().into());
            }
            length += line.len();
            lines.push(line);
        }
        Err(self.wrong(&format!("the heredoc has no closing `{mark}`")))
    }
}
