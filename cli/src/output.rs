//! Data to the standard output: tables for people, versioned JSON and YAML for programs.

use cluster_ops::wording::seconds_since;
use std::io::{IsTerminal, Write};

use comfy_table::{ContentArrangement, Table, presets};
use kit::escape;
use serde_json::{Value, json};

use crate::global::{API_VERSION, Format};
use crate::report::Failure;

pub(crate) use cluster_ops::wording::{ago, counted, span};

/// Writes one line, with everything escaped that would make it another one or control the terminal: ids and
/// messages come from plugins.
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    block(&escape::line(text))
}

/// Writes lines; within them, what controls the terminal is escaped. If the reader has closed the pipe, the
/// program exits quietly.
pub(crate) fn block(text: &str) -> Result<(), Failure> {
    raw(format!("{}\n", escape::lines(text)).as_bytes())
}

/// Writes a line of work that has to go on, whether or not anybody still reads.
#[allow(clippy::disallowed_methods)]
pub(crate) fn line_of_work(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", escape::line(text));
}

/// Writes text of this program, as it is.
#[allow(clippy::disallowed_methods)]
pub(crate) fn raw(text: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        result => {
            result.map_err(|error| Failure::new("cannot write to standard output").cause(error.to_string()))
        }
    }
}

/// Prints one object as JSON or YAML, with its version and kind; false if the format is a table.
pub(crate) fn object(format: Format, kind: &str, mut value: Value) -> Result<bool, Failure> {
    if let Value::Object(map) = &mut value {
        map.insert("apiVersion".into(), json!(API_VERSION));
        map.insert("kind".into(), json!(kind));
    }
    match format {
        Format::Table | Format::Wide | Format::Name => return Ok(false),
        Format::Json if std::io::stdout().is_terminal() => block(&format!("{value:#}"))?,
        Format::Json => block(&value.to_string())?,
        Format::Yaml => {
            block(&format!("---\n{}", api::yaml::write(&value).trim_end()))?;
        }
    }
    Ok(true)
}

/// Prints aligned columns under a header, or the names alone: the column `NAME`, else the first.
pub(crate) fn table(
    format: Format,
    header: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> Result<(), Failure> {
    let text = rows_of(format, header, rows);
    if text.is_empty() { Ok(()) } else { block(&text) }
}

/// Such a table, printed in parts. Its columns never get narrower.
pub(crate) struct Growing {
    format: Format,
    /// The header at first, and then the widest cell of each column.
    widest: Vec<String>,
    has_begun: bool,
}

impl Growing {
    pub(crate) fn new(format: Format, header: &[&str]) -> Self {
        Self { format, widest: header.iter().map(|it| (*it).to_owned()).collect(), has_begun: false }
    }

    pub(crate) fn print(&mut self, rows: Vec<Vec<String>>) -> Result<(), Failure> {
        let header: Vec<&str> = self.widest.iter().map(String::as_str).collect();
        if self.format == Format::Name {
            return table(self.format, &header, rows);
        }
        let text = aligned(&header, rows.clone());
        for row in rows {
            for (widest, cell) in self.widest.iter_mut().zip(row.iter().map(|it| escape::line(it))) {
                if cell.chars().count() > widest.chars().count() {
                    *widest = cell;
                }
            }
        }
        match std::mem::replace(&mut self.has_begun, true) {
            false => block(&text),
            true => text.split_once('\n').map_or(Ok(()), |(_, rows)| block(rows)),
        }
    }
}

/// The lines of such a table.
pub(crate) fn rows_of(
    format: Format,
    header: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    if format != Format::Name {
        return aligned(header, rows);
    }
    let at = header.iter().position(|it| *it == "NAME").unwrap_or_default();
    let name = |row: Vec<String>| escape::line(row.get(at).map_or("", String::as_str));
    let mut names: Vec<String> = rows.into_iter().map(name).collect();
    names.dedup();
    names.join("\n")
}

/// Shows lines that replace those of before: on a terminal in their place, as much as fits; otherwise one block
/// after the other.
pub(crate) fn redraw(text: &str) -> Result<(), Failure> {
    if !std::io::stdout().is_terminal() {
        return block(&format!("{text}\n"));
    }
    let (rows, columns) = size();
    let screen = escape::lines(text);
    raw(format!("\x1b[H\x1b[2J{}", fitted(&screen, rows, columns)).as_bytes())
}

/// The rows and columns of the terminal.
fn size() -> (usize, usize) {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
    // A terminal without a size says 0.
    let or = |said: Option<u16>, usual| said.filter(|it| *it > 0).map_or(usual, usize::from);
    (or(size.map(|it| it.ws_row), 24), or(size.map(|it| it.ws_col), 80))
}

/// The columns of the terminal; none when the output goes elsewhere.
pub(crate) fn width() -> Option<u16> {
    std::io::stdout().is_terminal().then(|| size().1 as u16)
}

/// The lines that fit, each cut to the width, and how many more there are.
fn fitted(text: &str, rows: usize, columns: usize) -> String {
    let cut = |line: &str| line.chars().take(columns.max(1)).collect::<String>();
    let all: Vec<String> = text.lines().map(cut).collect();
    // The cursor stands in the line below.
    let space = rows.saturating_sub(1).max(2);
    if all.len() <= space {
        return all.join("\n") + "\n";
    }
    let more = all.len() - (space - 1);
    format!("{}\n{}\n", all[..space - 1].join("\n"), cut(&format!("and {more} more lines")))
}

/// Says what was done: a sentence or a few for people, one object for programs.
pub(crate) fn done(format: Format, text: &str) -> Result<(), Failure> {
    if object(format, "Done", json!({ "message": text }))? { Ok(()) } else { block(text) }
}

pub(crate) fn aligned(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header.to_vec());
    for row in rows {
        table.add_row(row.iter().map(|cell| escape::line(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let text = table.to_string();
    text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// The same, when it was longer ago than so many seconds.
pub(crate) fn ago_if_longer(at_ms: u64, seconds: i64) -> Option<String> {
    (seconds_since(at_ms) > seconds).then(|| ago(at_ms))
}

/// How long it is until then; nothing when it has passed.
pub(crate) fn from_now(at_ms: u64) -> Option<String> {
    let left = at_ms as i64 - jiff::Timestamp::now().as_millisecond();
    (left > 0).then(|| span((left + 999) / 1000))
}

pub(crate) fn volume_json(it: &api::proto::Volume) -> Value {
    json!({"instance": it.instance, "slot": Some(&it.slot).filter(|it| !it.is_empty()), "name": it.name, "users": it.users})
}

/// A volume with its users and its member.
pub(crate) fn volume_text(group: &str, it: &api::proto::Volume) -> String {
    let place = if it.slot.is_empty() { it.instance.clone() } else { format!("{group}/{}", it.slot) };
    format!("{} on {place}", model::volumes::describe(&it.name, &it.users))
}

/// A condition of a group or a manager.
pub(crate) fn condition_json(it: &api::proto::Condition) -> Value {
    json!({
        "type": it.r#type,
        "status": it.status,
        "reason": it.reason,
        "message": it.message,
        "since": it.since_ms.map(rfc3339),
        "next": if it.next.is_empty() { Value::Null } else { json!(it.next) },
    })
}

/// A time for programs: RFC 3339 in UTC.
pub(crate) fn rfc3339(at_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(at_ms as i64)
        .map(|at| at.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_stays_in_its_row() {
        let table = aligned(&["ID", "WHY"], [vec!["a\nb".into(), "\u{1b}[31mred".into()]]);
        assert_eq!(table, "ID    WHY\na\\nb  \\u001b[31mred");
    }

    #[test]
    fn a_screen_has_what_fits_and_says_what_does_not() {
        assert_eq!(fitted("one\ntwo\nthree", 4, 80), "one\ntwo\nthree\n");
        assert_eq!(fitted("one\ntwo\nthree", 3, 12), "one\nand 2 more l\n");
        assert_eq!(fitted("long line\nb", 24, 4), "long\nb\n");
    }
}
