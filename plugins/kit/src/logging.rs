//! Log output in which a value cannot forge a line.

use std::io::{self, Write};

use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::debug_fn;

use crate::escape;

/// Logs to the standard error.
pub fn start() {
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_target(false)
        .fmt_fields(fields())
        .init();
}

/// Formats the fields of a text log, each value escaped.
pub fn fields() -> impl for<'a> FormatFields<'a> + Send + Sync + 'static {
    let field = debug_fn(|writer, field, value| {
        let value = escape::line(&format!("{value:?}"));
        match field.name() {
            "message" => write!(writer, "{value}"),
            name => write!(writer, "{name}={value}"),
        }
    });
    field.delimited(" ")
}

/// The standard error, for a JSON log. JSON escapes line breaks, but not direction marks.
pub struct EscapedStderr;

impl Write for EscapedStderr {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(escape::lines(&String::from_utf8_lossy(record)).as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_value_stays_on_the_line_of_its_record() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let log = tracing_subscriber::fmt().with_writer(file.reopen().expect("a file")).with_ansi(false);
        let text = "a\nERROR forged\u{202e}";
        tracing::subscriber::with_default(log.fmt_fields(super::fields()).finish(), || {
            tracing::warn!(instance = %text, "failed: {text}");
        });
        let logged = std::fs::read_to_string(file.path()).expect("the log");
        assert!(
            logged.ends_with("failed: a\\nERROR forged\\u202e instance=a\\nERROR forged\\u202e\n"),
            "{logged}"
        );
    }
}
