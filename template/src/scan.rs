//! Takes a text apart: what is printed as it is, and what stands between `{{` and `}}`. By the rules of Go 1.19.

use crate::error::Fault;

#[derive(Debug, PartialEq)]
pub(crate) enum Piece<'a> {
    Text(&'a str),
    /// What stands between the braces, without the marks that trim, and where it begins.
    Action {
        at: usize,
        inner: &'a str,
    },
}

const OPEN: &str = "{{";
const CLOSE: &str = "}}";

/// The blanks of an action, and those that `{{-` and `-}}` take away.
pub(crate) fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n')
}

/// The pieces of a text; comments are left out.
pub(crate) fn scan(text: &str) -> Result<Vec<Piece<'_>>, Fault> {
    let mut pieces = Vec::new();
    let mut at = 0;
    while let Some(found) = text[at..].find(OPEN) {
        let open = at + found;
        let mut inside = open + OPEN.len();
        let trims = text[inside..].strip_prefix('-').is_some_and(|rest| rest.starts_with(is_blank));
        let before = &text[at..open];
        let before = if trims { before.trim_end_matches(is_blank) } else { before };
        if !before.is_empty() {
            pieces.push(Piece::Text(before));
        }
        if trims {
            inside += 2;
        }
        let end = match text[inside..].starts_with("/*") {
            true => comment_end(text, open, inside + 2)?,
            false => {
                let end = action_end(text, open, inside)?;
                pieces.push(Piece::Action { at: inside, inner: &text[inside..end.at] });
                end
            }
        };
        at = end.after;
        if end.trims {
            at = text.len() - text[at..].trim_start_matches(is_blank).len();
        }
    }
    if at < text.len() {
        pieces.push(Piece::Text(&text[at..]));
    }
    Ok(pieces)
}

/// Where an action ends.
struct End {
    at: usize,
    /// Where the text goes on.
    after: usize,
    trims: bool,
}

fn close_at(text: &str, at: usize) -> Option<End> {
    let rest = &text[at..];
    if rest.starts_with(CLOSE) {
        return Some(End { at, after: at + CLOSE.len(), trims: false });
    }
    let marked = rest.strip_prefix(is_blank)?.strip_prefix('-')?.starts_with(CLOSE);
    marked.then_some(End { at, after: at + 2 + CLOSE.len(), trims: true })
}

fn comment_end(text: &str, open: usize, from: usize) -> Result<End, Fault> {
    let Some(found) = text[from..].find("*/") else {
        return Err(Fault::new(open, "unterminated comment", "end it with `*/}}`"));
    };
    let at = from + found + 2;
    close_at(text, at).ok_or_else(|| {
        Fault::new(at, "`}}` must directly follow the `*/` of a comment", "write `*/}}` or `*/ -}}`")
    })
}

fn action_end(text: &str, open: usize, from: usize) -> Result<End, Fault> {
    let mut parentheses = Vec::new();
    let mut at = from;
    loop {
        if let Some(end) = close_at(text, at) {
            return match parentheses.pop() {
                None => Ok(end),
                Some(at) => Err(Fault::new(at, "a parenthesis is not closed", "add `)`")),
            };
        }
        let Some(next) = text[at..].chars().next() else {
            return Err(Fault::new(open, "unterminated action", "end it with `}}`"));
        };
        match next {
            '"' | '\'' | '`' => {
                at = quoted_end(text, at, next)?;
                continue;
            }
            '(' => parentheses.push(at),
            ')' if parentheses.pop().is_none() => {
                return Err(Fault::new(at, "unmatched `)`", "remove it"));
            }
            c if c.is_whitespace() && !is_blank(c) => {
                return Err(Fault::new(
                    at,
                    "unsupported whitespace character, such as a non-breaking space",
                    "replace it with a plain space",
                ));
            }
            '0'..='9' => {
                at = number_end(text, at)?;
                continue;
            }
            '.' if text[at + 1..].starts_with(|c: char| c.is_ascii_digit()) => {
                at = number_end(text, at)?;
                continue;
            }
            c if c.is_alphabetic() || matches!(c, '_' | '$' | '.') => {
                at = word_end(text, at + c.len_utf8())?;
                continue;
            }
            _ => {}
        }
        at += next.len_utf8();
    }
}

/// The end of the name of a function, a field or a variable; an error if something follows it without a blank.
fn word_end(text: &str, from: usize) -> Result<usize, Fault> {
    let rest = &text[from..];
    let rest = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    let end = text.len() - rest.len();
    match rest.chars().next() {
        Some(c) if !is_blank(c) && !".,|:()".contains(c) && !rest.starts_with(CLOSE) => {
            Err(Fault::new(end, format!("`{c}` directly follows a name"), "add a space before it"))
        }
        _ => Ok(end),
    }
}

fn number_end(text: &str, from: usize) -> Result<usize, Fault> {
    let rest = &text[from..];
    let is_hex = rest.starts_with("0x") || rest.starts_with("0X");
    let power = if is_hex { ['p', 'P'] } else { ['e', 'E'] };
    let mut before = ' ';
    let is_part = |c: char| {
        let is_sign = matches!(c, '+' | '-') && power.contains(&before);
        before = c;
        is_sign || c.is_alphanumeric() || matches!(c, '_' | '.')
    };
    let number = &rest[..rest.len() - rest.trim_start_matches(is_part).len()];
    let is_hex_fraction = is_hex && number.contains('.') && !number.contains(power);
    let parts_digits = |part: &str| {
        let is_digit = |c: char| c.is_digit(if is_hex { 16 } else { 10 });
        part.is_empty() || !part.starts_with(is_digit) || !part.ends_with(is_digit)
    };
    // `_` stands between two digits, or after `0x`.
    let has_odd_mark = number.contains('_')
        && number[if is_hex { 2 } else { 0 }..].split('_').skip(usize::from(is_hex)).any(parts_digits);
    if has_odd_mark || is_hex_fraction {
        return Err(Fault::new(from, format!("`{number}` is not a valid number"), ""));
    }
    Ok(from + number.len())
}

fn quoted_end(text: &str, open: usize, quote: char) -> Result<usize, Fault> {
    let mut at = open + 1;
    while let Some(c) = text[at..].chars().next() {
        match c {
            c if c == quote => return Ok(at + 1),
            '\n' if quote != '`' => break,
            '\\' if quote != '`' => {
                at += escaped(&text[at + 1..], quote).map_err(|why| Fault { at, ..why })?
            }
            _ => {}
        }
        at += c.len_utf8();
    }
    let remedy = "add the closing quote; only strings in backticks can span several lines";
    Err(Fault::new(open, format!("the string opened with {quote} is not terminated"), remedy))
}

/// How many bytes the `\` before this text takes with it.
fn escaped(text: &str, quote: char) -> Result<usize, Fault> {
    let wrong = |why: &str, remedy: &str| Err(Fault::new(0, why, remedy));
    let (from, length, radix) = match text.chars().next() {
        None => return Ok(0),
        Some('a' | 'b' | 'f' | 'n' | 'r' | 't' | 'v' | '\\') => return Ok(1),
        Some(c) if c == quote => return Ok(1),
        Some('x') => (1, 2, 16),
        Some('u') => (1, 4, 16),
        Some('U') => (1, 8, 16),
        Some('0'..='7') => (0, 3, 8),
        Some(_) => {
            return wrong(
                "unknown escape sequence in a string",
                "write `\\\\` for a backslash, or put the string in backticks",
            );
        }
    };
    let digits = text.get(from..from + length).filter(|digits| digits.chars().all(|c| c.is_digit(radix)));
    match digits.and_then(|digits| u32::from_str_radix(digits, radix).ok()) {
        // Go would write this one byte, which is no character.
        Some(0x80..) if length < 4 => {
            wrong("byte escapes above 127 are not supported", "write the character itself")
        }
        Some(number) if char::from_u32(number).is_some() => Ok(from + length),
        _ => wrong("the escape sequence is not a valid character code", "write the character itself"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let pieces = scan(text).unwrap();
        let each = pieces.iter().map(|piece| match piece {
            Piece::Text(text) => format!("<{text}>"),
            Piece::Action { inner, .. } => format!("({inner})"),
        });
        each.collect()
    }

    #[test]
    fn blanks_go_where_a_mark_says_so_and_a_comment_takes_only_its_own() {
        assert_eq!(shown("a {{- 1 }} b"), "<a>(1 )< b>");
        assert_eq!(shown("a {{ 1 -}} \n b"), "<a >( 1)<b>");
        assert_eq!(shown("a {{- /* c */}} b"), "<a>< b>");
        assert_eq!(shown("a {{/* c */ -}} b"), "<a ><b>");
        assert_eq!(shown("{{-1}}"), "(-1)");
    }

    #[test]
    fn braces_in_quotes_end_nothing() {
        assert_eq!(shown("{{ `}}` }}{{ \"}}\\\"\" }}"), "( `}}` )( \"}}\\\"\" )");
    }

    #[test]
    fn what_does_not_end_is_told_where_it_begins() {
        for (text, at) in [
            ("ab{{ 1", 2),
            ("{{ (1 }}", 3),
            ("{{/* }}", 0),
            ("{{ `a }}", 3),
            ("{{ 1) }}", 4),
            (r#"{{ "a\d" }}"#, 5),
            ("{{/*/}}", 0),
            ("{{$x= 1}}", 4),
        ] {
            assert_eq!(scan(text).unwrap_err().at, at, "{text}");
        }
    }
}
