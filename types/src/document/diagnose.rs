//! Names the cause of a refusal that a parser would only report by its symptoms, and warns about look-alike characters in
//! files that are accepted.
//!
//! A look-alike character is often harmless: a dash in a boot script has nothing to do with a misspelled field. So a character
//! is only blamed if the reported problem disappears from a copy of the text in which that character is replaced. The copy is
//! never used as a result.

use std::collections::BTreeSet;

use super::json;
use super::suspect::{self, Kind, Suspect};
use crate::problem::{MAX_PROBLEMS, Place, Problem, excerpt};

/// Larger files keep the parser's own messages, because a diagnosis parses the text several times.
const MAX_DIAGNOSED_BYTES: usize = 512 * 1024;

/// The kinds that a replacement can fix.
const CHARACTERS: [Kind; 7] =
    [Kind::CurlyQuote, Kind::Space, Kind::Invisible, Kind::Dash, Kind::FullWidth, Kind::Tab, Kind::Comment];

/// Why a text was refused.
pub(super) enum Refusal {
    /// It could not be parsed.
    Syntax(Problem),
    /// It was parsed, and its fields have these problems.
    Content(Vec<Problem>),
}

/// The single problem that explains `refusal`, if there is one. `retry` reads another text in the same way as `text`.
pub(super) fn cause(
    text: &str,
    refusal: &Refusal,
    template_remedy: &str,
    retry: impl Fn(&str) -> Option<Refusal>,
) -> Option<Problem> {
    if text.len() > MAX_DIAGNOSED_BYTES {
        return None;
    }
    let suspects = suspect::scan(text);
    let first = |kind| suspects.iter().find(|it| it.kind == kind);
    let template =
        |place| problem(place, "the file is a template (`{{ … }}`) that was not rendered", template_remedy);
    if let Some(fence) = first(Kind::Fence) {
        let what = format!("the file contains a Markdown code fence ({})", fence.found.to_string().repeat(3));
        return Some(problem(fence.place, what, "remove the fence lines and any text outside them"));
    }
    match refusal {
        Refusal::Syntax(error) => {
            if let Some(action) = first(Kind::Template) {
                return Some(template(action.place));
            }
            if let Some(suspect) = at_syntax_error(&suspects, error) {
                return Some(blame(suspect, &suspects));
            }
        }
        Refusal::Content(problems) => {
            if let Some((place, _)) = refused_value_with(text, problems, "{{") {
                return Some(template(place));
            }
            if let Some((place, value)) = refused_value_with(text, problems, "${") {
                let what =
                    format!("`{}` contains a shell variable, and variables are not expanded", excerpt(value));
                return Some(problem(
                    place,
                    what,
                    "write the value, or expand the file first with `envsubst`",
                ));
            }
        }
    }
    by_replacement(text, refusal, &suspects, retry).map(|suspect| blame(suspect, &suspects))
}

/// The suspect that a syntax error points at.
fn at_syntax_error<'a>(suspects: &'a [Suspect], error: &Problem) -> Option<&'a Suspect> {
    let place = error.place?;
    // The YAML parser may report a tab at the start of the value before it. No replacement can guess the width of a tab.
    let mentions_tab = error.what.contains(" tab");
    suspects.iter().find(|it| match it.kind {
        Kind::Tab => mentions_tab && it.place.line >= place.line,
        Kind::Comment => it.place == place || it.place.column == 1 && it.place < place,
        _ => it.place == place,
    })
}

/// The first refused value that contains `marker`, with its place.
fn refused_value_with<'a>(text: &'a str, problems: &[Problem], marker: &str) -> Option<(Place, &'a str)> {
    if !text.contains(marker) {
        return None;
    }
    let lines: Vec<&str> = suspect::lines(text).collect();
    // Plugins render templates in their properties, so a problem there has another cause.
    let is_for_plugin =
        |path: &str| ["Instance.Properties", "Flavor.Properties"].iter().any(|it| path.contains(it));
    problems.iter().filter(|it| !is_for_plugin(&it.path)).find_map(|problem| {
        let place = problem.place?;
        let line = lines.get(place.line.checked_sub(1)?)?;
        let rest = &line[line.char_indices().nth(place.column.checked_sub(1)?)?.0..];
        let value = match rest.chars().next()? {
            '{' | '[' | '-' => return None,
            quote @ ('"' | '\'') => rest[1..].split(quote).next()?,
            _ => rest.split([',', '#']).next()?.split(": ").next()?,
        };
        value.contains(marker).then_some((place, value.trim_end()))
    })
}

/// A suspect whose replacement resolves a reported problem.
fn by_replacement<'a>(
    text: &str,
    refusal: &Refusal,
    suspects: &'a [Suspect],
    retry: impl Fn(&str) -> Option<Refusal>,
) -> Option<&'a Suspect> {
    let attempt = |kinds: &[Kind]| {
        let chosen: Vec<&Suspect> = suspects.iter().filter(|it| kinds.contains(&it.kind)).collect();
        let first = chosen.iter().find(|it| it.is_likely_mistake).or(chosen.first())?;
        let line = resolved_line(refusal, retry(&replaced(text, &chosen)).as_ref())?;
        Some(*chosen.iter().find(|it| it.place.line == line).unwrap_or(first))
    };
    // Replacing everything comes first, so that a file with an unrelated problem is parsed only once more.
    let any = attempt(&CHARACTERS)?;
    if suspects.iter().all(|it| it.kind == any.kind) {
        return Some(any);
    }
    CHARACTERS.iter().find_map(|kind| attempt(&[*kind])).or(Some(any))
}

fn replaced(text: &str, suspects: &[&Suspect]) -> String {
    let (mut out, mut copied) = (String::with_capacity(text.len()), 0);
    for suspect in suspects {
        out.push_str(&text[copied..suspect.range.start]);
        out.push_str(suspect.replacement);
        copied = suspect.range.end;
    }
    out + &text[copied..]
}

/// The line of a problem of `before` that `after` no longer has.
fn resolved_line(before: &Refusal, after: Option<&Refusal>) -> Option<usize> {
    let line = |problem: &Problem| problem.place.map_or(0, |place| place.line);
    match (before, after) {
        (Refusal::Syntax(old), Some(Refusal::Syntax(new))) => (line(new) > line(old)).then(|| line(old)),
        (Refusal::Syntax(old), _) => Some(line(old)),
        (Refusal::Content(_), Some(Refusal::Syntax(_))) => None,
        (Refusal::Content(old), Some(Refusal::Content(new))) => old
            .iter()
            .find(|old| !new.iter().any(|new| line(new) == line(old) && new.path == old.path))
            .map(line),
        (Refusal::Content(old), None) => old.first().map(line),
    }
}

fn blame(suspect: &Suspect, all: &[Suspect]) -> Problem {
    let is_alike =
        |it: &&Suspect| it.kind == suspect.kind && it.is_likely_mistake == suspect.is_likely_mistake;
    let lines: BTreeSet<usize> = all.iter().filter(is_alike).map(|it| it.place.line).collect();
    let elsewhere = match lines.len() {
        0 | 1 => String::new(),
        2 => ", here and on 1 other line".to_owned(),
        count => format!(", here and on {} other lines", count - 1),
    };
    problem(suspect.place, format!("the file contains {}{elsewhere}", name(suspect)), &remedy(suspect))
}

/// Warnings about characters of an accepted file that became data, although they were probably meant as syntax.
pub(super) fn warnings(text: &str) -> Vec<Problem> {
    let mut suspects = suspect::scan(text);
    suspects.retain(|it| it.is_likely_mistake);
    // The JSON parser skips every kind of space between values.
    let is_between_values = |it: &Suspect| it.kind == Kind::Space && !it.is_quoted;
    if suspects.iter().any(is_between_values) && json::looks_like_json(text) && json::parse(text).is_ok() {
        suspects.retain(|it| !is_between_values(it));
    }
    let mut reported = BTreeSet::new();
    let once_per_line = suspects.iter().filter(|it| reported.insert((it.place.line, it.kind)));
    once_per_line.take(MAX_PROBLEMS + 1).map(warning).collect()
}

fn warning(suspect: &Suspect) -> Problem {
    let what = format!("{} is read as part of the key or value", name(suspect));
    let remedy = match suspect.kind {
        Kind::CurlyQuote => {
            format!("{}, or put straight quotes around the value to keep it", remedy(suspect))
        }
        _ => remedy(suspect),
    };
    problem(suspect.place, what, &remedy)
}

fn name(suspect: &Suspect) -> String {
    let (found, code) = (suspect.found, format!("U+{:04X}", u32::from(suspect.found)));
    match (suspect.kind, found) {
        (Kind::CurlyQuote, _) => format!("a curly quote ({found})"),
        (Kind::Space, '\u{a0}' | '\u{2007}' | '\u{202f}') => format!("a non-breaking space ({code})"),
        (Kind::Space, _) => format!("a typographic space ({code})"),
        (Kind::Invisible, '\u{200b}'..='\u{200d}' | '\u{2060}') => format!("a zero-width character ({code})"),
        (Kind::Invisible, '\u{feff}') => format!("a stray byte-order mark ({code})"),
        (Kind::Invisible, _) => format!("an invisible character ({code})"),
        (Kind::Dash, '•' | '◦') => format!("a bullet ({found})"),
        (Kind::Dash, _) => format!("a typographic dash ({found}, {code})"),
        (Kind::FullWidth, _) => format!("a full-width character ({found}, {code})"),
        (Kind::Tab, _) => "a tab where YAML requires spaces".to_owned(),
        (Kind::Comment, _) => "a comment in `//` or `/* */` style".to_owned(),
        (Kind::Fence | Kind::Template, _) => format!("`{found}`"),
    }
}

fn remedy(suspect: &Suspect) -> String {
    match (suspect.kind, suspect.replacement) {
        (Kind::CurlyQuote, straight) => format!("replace curly quotes with straight quotes ({straight})"),
        (Kind::Space, _) => "replace it with an ordinary space".to_owned(),
        (Kind::Tab, _) => "replace the tabs with spaces".to_owned(),
        (Kind::Comment, _) => "remove it, or start the comment with `#`".to_owned(),
        (Kind::Dash, _) => "replace it with a hyphen (`-`), or with `--` before a long flag".to_owned(),
        (_, "") => "delete it".to_owned(),
        (_, "\n") => "replace it with an ordinary line break".to_owned(),
        (_, ascii) => format!("replace it with `{ascii}`"),
    }
}

fn problem(place: Place, what: impl Into<String>, remedy: &str) -> Problem {
    Problem { place: Some(place), path: String::new(), what: what.into(), remedy: remedy.to_owned() }
}
