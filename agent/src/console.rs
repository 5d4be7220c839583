//! Prints to the machine's console or journal.

use std::io::Write;

use kit::escape;

/// Prints a line of progress. The work continues if the output is closed.
pub(crate) fn line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", escape::line(text));
}

#[allow(clippy::print_stderr)]
pub(crate) fn warn(text: &str) {
    eprintln!("warning: {}", escape::line(text));
}
