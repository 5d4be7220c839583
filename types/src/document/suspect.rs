//! Finds text that looks like JSON or YAML syntax but is not: characters that word processors, chat tools and web pages
//! substitute, Markdown fences, and template actions.
//!
//! The scan also runs on files that no parser accepts, so it only approximates where comments, quoted strings and block
//! scalars are. Its results select messages. They never decide whether a file is accepted, or what it means.

use std::ops::Range;

use super::json::looks_like_json;
use crate::problem::Place;

/// Bounds the memory that a scan needs.
const MAX_SUSPECTS: usize = 50_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    CurlyQuote,
    /// A space other than U+0020.
    Space,
    Invisible,
    /// A dash or bullet in place of `-`.
    Dash,
    /// The full-width form of a JSON or YAML delimiter.
    FullWidth,
    /// A tab where YAML needs spaces.
    Tab,
    /// A `//` or `/*` comment.
    Comment,
    Fence,
    /// A `{{` that cannot be part of a string.
    Template,
}

#[derive(Debug, Clone)]
pub(super) struct Suspect {
    pub(super) kind: Kind,
    pub(super) found: char,
    pub(super) place: Place,
    /// The bytes of `found` in the text.
    pub(super) range: Range<usize>,
    /// The text that the author probably meant.
    pub(super) replacement: &'static str,
    pub(super) is_quoted: bool,
    /// Whether it is probably a mistake even in a file that is accepted. A dash in a sentence is not.
    pub(super) is_likely_mistake: bool,
}

/// The kind and the ASCII replacement of a look-alike or invisible character.
fn classify(c: char) -> Option<(Kind, &'static str)> {
    Some(match c {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' | '＂' => (Kind::CurlyQuote, "\""),
        '‘' | '’' | '‚' | '‛' | '＇' => (Kind::CurlyQuote, "'"),
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => (Kind::Space, " "),
        '\u{85}' | '\u{2028}' | '\u{2029}' => (Kind::Invisible, "\n"),
        '\0'..='\u{8}'
        | '\u{1a}'
        | '\u{7f}'
        | '\u{ad}'
        | '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2069}'
        | '\u{feff}' => (Kind::Invisible, ""),
        '\u{2010}'..='\u{2015}' | '−' | '•' | '◦' | '－' => (Kind::Dash, "-"),
        '：' => (Kind::FullWidth, ": "),
        '，' => (Kind::FullWidth, ","),
        '［' => (Kind::FullWidth, "["),
        '］' => (Kind::FullWidth, "]"),
        '｛' => (Kind::FullWidth, "{"),
        '｝' => (Kind::FullWidth, "}"),
        _ => return None,
    })
}

/// The suspects outside comments, in the order of the text.
pub(super) fn scan(text: &str) -> Vec<Suspect> {
    let mut scanner = Scanner { is_json: looks_like_json(text), ..Scanner::default() };
    let mut offset = 0;
    for (line, number) in lines(text).zip(1..) {
        scanner.line(line.trim_end_matches(['\r', '\n']), number, offset);
        offset += line.len();
    }
    scanner.found
}

/// The lines with their endings, which are LF, CRLF or CR, as in YAML.
pub(super) fn lines(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = match text.bytes().position(|byte| byte == b'\n' || byte == b'\r') {
            Some(at) if text[at..].starts_with("\r\n") => at + 2,
            Some(at) => at + 1,
            None => text.len(),
        };
        let line;
        (line, text) = text.split_at(end);
        (!line.is_empty()).then_some(line)
    })
}

#[derive(Default)]
struct Scanner {
    is_json: bool,
    found: Vec<Suspect>,
    /// The quoted string that the scan is in.
    string: Option<Quoted>,
    /// Inside a block scalar: the indentation that its lines exceed.
    block: Option<usize>,
    /// How many `[` and `{` are open.
    flow_depth: usize,
    /// The indentation of the latest key or list marker.
    parent_indent: usize,
    /// Inside an unquoted key or value, where quotes and brackets have no meaning.
    in_word: bool,
    has_content: bool,
}

struct Quoted {
    quote: char,
    is_escaped: bool,
    /// After `{{` and before `}}`.
    in_action: bool,
    has_curly_quote: bool,
}

/// One character with its surroundings.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    c: char,
    before: Option<char>,
    /// The rest of the line, after `c`.
    rest: &'a str,
    place: Place,
    offset: usize,
}

impl Cursor<'_> {
    fn is_before_blank(&self) -> bool {
        self.rest.chars().next().is_none_or(char::is_whitespace)
    }

    fn is_before_word(&self) -> bool {
        self.rest.starts_with(char::is_alphanumeric)
    }

    fn is_after_word(&self) -> bool {
        self.before.is_some_and(char::is_alphanumeric)
    }

    /// Elsewhere than at the start of a line, a space must follow, because `//host/share` and `/*` are also paths.
    fn opens_comment(&self, starts_line: bool) -> bool {
        let text = self.rest.strip_prefix(['/', '*']).filter(|_| self.c == '/');
        text.is_some_and(|text| starts_line || text.starts_with(' '))
    }

    fn opens_action(&self) -> bool {
        self.c == '{' && self.rest.starts_with('{')
    }
}

impl Scanner {
    fn line(&mut self, line: &str, number: usize, offset: usize) {
        let content = line.trim_start_matches(' ');
        let indent = line.len() - content.len();
        self.block = self.block.filter(|parent| content.is_empty() || indent > *parent);
        let is_script = self.block.is_some();
        let is_fence =
            (indent == 0 || !self.has_content) && ["```", "~~~"].iter().any(|it| content.starts_with(it));
        self.has_content |= !content.is_empty();
        self.in_word = false;
        let (mut before, mut in_property) = (None, false);
        for ((at, c), column) in line.char_indices().zip(1..) {
            let (rest, place) = (&line[at + c.len_utf8()..], Place { line: number, column });
            let cursor = Cursor { c, before, rest, place, offset: offset + at };
            before = Some(c);
            if is_fence && at == indent {
                return self.push(Kind::Fence, cursor, "", false);
            } else if is_script {
                self.character(cursor);
            } else if self.string.is_some() {
                self.quoted(cursor);
            } else if c == '#' && cursor.before.is_none_or(|it| it == ' ' || it == '\t') {
                return;
            } else if !self.in_word && cursor.opens_comment(at == indent && self.flow_depth == 0) {
                return self.push(Kind::Comment, cursor, " #", true);
            } else if in_property || !self.in_word && matches!(c, '&' | '!') {
                // An anchor or a tag comes before the value, which may still be quoted.
                in_property = c != ' ';
            } else {
                self.character(cursor);
                self.syntax(cursor);
            }
        }
    }

    /// Follows the structure outside strings.
    fn syntax(&mut self, cursor: Cursor<'_>) {
        let in_flow = self.flow_depth > 0;
        if cursor.opens_action() && (in_flow || !self.in_word) {
            self.push(Kind::Template, cursor, "", false);
        }
        match cursor.c {
            '\t' if !self.in_word && !self.is_json && !cursor.rest.is_empty() => {
                self.push(Kind::Tab, cursor, "  ", false);
            }
            c if c.is_whitespace() => {}
            '[' | '{' if in_flow || !self.in_word => {
                (self.flow_depth, self.in_word) = (self.flow_depth + 1, false)
            }
            ']' | '}' if in_flow => self.flow_depth -= 1,
            ',' if in_flow => self.in_word = false,
            ':' if cursor.is_before_blank() || in_flow && !self.in_word => self.in_word = false,
            _ if self.in_word => {}
            '|' | '>' if !in_flow => self.block = Some(self.parent_indent),
            c => {
                self.parent_indent = cursor.place.column - 1;
                if matches!(c, '"' | '\'') {
                    self.string = Some(Quoted {
                        quote: c,
                        is_escaped: false,
                        in_action: false,
                        has_curly_quote: false,
                    });
                } else {
                    self.in_word = !(matches!(c, '-' | '?') && cursor.is_before_blank());
                }
            }
        }
    }

    fn quoted(&mut self, cursor: Cursor<'_>) {
        let Some(string) = &mut self.string else { return };
        if std::mem::take(&mut string.is_escaped) {
            return;
        }
        match (cursor.c, classify(cursor.c)) {
            ('\\', _) => string.is_escaped = string.quote == '"',
            ('\'', _) if string.quote == '\'' && cursor.rest.starts_with('\'') => string.is_escaped = true,
            ('{', _) if cursor.opens_action() => string.in_action = true,
            ('}', _) => string.in_action = false,
            (c, _) if c == string.quote => {
                // As in `"{{ var "name" }}"`, which is only a string after rendering.
                if string.in_action && cursor.is_before_word() {
                    self.push(Kind::Template, cursor, "", false);
                }
                self.string = None;
            }
            (c, Some((Kind::CurlyQuote, straight))) => {
                // As in `"name”`, where only the closing quote was substituted. Other curly quotes in a string are deliberate.
                let closes = straight.starts_with(string.quote) && !string.has_curly_quote;
                string.has_curly_quote |= straight.starts_with(string.quote);
                let is_last = cursor.rest.chars().next().is_none_or(|next| ":,]}".contains(next));
                if closes && is_last && matches!(c, '”' | '’' | '“') {
                    self.push(Kind::CurlyQuote, cursor, straight, false);
                    self.string = None;
                }
            }
            _ => self.character(cursor),
        }
    }

    /// Records a look-alike or invisible character.
    fn character(&mut self, cursor: Cursor<'_>) {
        let Some((kind, replacement)) = classify(cursor.c) else { return };
        let is_unquoted = self.string.is_none();
        // Other scripts and emoji use these characters as part of ordinary text.
        let is_foreign_text = cursor.before.is_some_and(|it| !it.is_ascii() && classify(it).is_none());
        let starts_value = is_unquoted && self.block.is_none() && !self.in_word;
        let is_likely_mistake = match kind {
            Kind::CurlyQuote if replacement == "'" && cursor.is_after_word() && cursor.is_before_word() => {
                return;
            }
            Kind::CurlyQuote => {
                starts_value || !is_foreign_text && !matches!(cursor.c, '’' | '″' | '«' | '»')
            }
            // A list marker, or the start of a flag such as `--port`.
            Kind::Dash => {
                let starts_flag = cursor.rest.starts_with(|it: char| it.is_ascii_alphabetic() || it == '-');
                starts_value || starts_flag && cursor.before.is_none_or(|it| " \"'-".contains(it))
            }
            Kind::FullWidth => is_unquoted && self.block.is_none() && !is_foreign_text,
            Kind::Space | Kind::Invisible | Kind::Tab | Kind::Comment | Kind::Fence | Kind::Template => {
                !is_foreign_text
            }
        };
        self.push(kind, cursor, replacement, is_likely_mistake);
    }

    fn push(&mut self, kind: Kind, cursor: Cursor<'_>, replacement: &'static str, is_likely_mistake: bool) {
        if self.found.len() < MAX_SUSPECTS {
            let (found, range) = (cursor.c, cursor.offset..cursor.offset + cursor.c.len_utf8());
            self.found.push(Suspect {
                kind,
                found,
                place: cursor.place,
                range,
                replacement,
                is_quoted: self.string.is_some(),
                is_likely_mistake,
            });
        }
    }
}
