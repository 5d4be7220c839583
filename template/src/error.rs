//! What is said when a template cannot be read or rendered.

use std::fmt;

/// Why a template cannot be read or rendered, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The template, as it was named to [`crate::Template::parse`], or the one that was included.
    pub url: String,
    /// The line, from 1.
    pub line: Option<usize>,
    /// The character in the line, from 1.
    pub column: Option<usize>,
    /// What happened.
    pub why: String,
    /// What to do; empty if `why` says it all.
    pub remedy: String,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)?;
        for place in [self.line, self.column].into_iter().flatten() {
            write!(f, ":{place}")?;
        }
        write!(f, ": {}", self.why)?;
        if !self.remedy.is_empty() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

/// The line, and the character in it, of a byte in a text, both from 1.
pub(crate) fn place(text: &str, at: usize) -> (usize, usize) {
    let before = text.get(..at).unwrap_or(text);
    let last = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, last.chars().count() + 1)
}

/// An error may quote a value of any size.
fn shortened(why: String) -> String {
    const MAX_CHARACTERS: usize = 1000;
    match why.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{}…", &why[..end]),
        None => why,
    }
}

/// An error whose place is the offset of a byte in the text.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) at: usize,
    pub(crate) why: String,
    pub(crate) remedy: String,
}

impl Fault {
    pub(crate) fn new(at: usize, why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Fault { at, why: why.into(), remedy: remedy.into() }
    }

    pub(crate) fn within(self, url: &str, text: &str) -> Error {
        let (line, column) = place(text, self.at);
        Error {
            url: url.to_owned(),
            line: Some(line),
            column: Some(column),
            why: shortened(self.why),
            remedy: self.remedy,
        }
    }
}

/// Why a function gave no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The function was called wrongly, or could not do it.
    Why { why: String, remedy: String },
    /// Another template, that the function rendered, has an error of its own.
    Inner(Error),
}

impl Failure {
    pub(crate) fn new(why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Failure::Why { why: why.into(), remedy: remedy.into() }
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Why { why, remedy } if remedy.is_empty() => why,
            Failure::Why { why, remedy } => format!("{why}; {remedy}"),
            Failure::Inner(error) => error.to_string(),
        }
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Failure::new(why, "")
    }
}

impl From<&str> for Failure {
    fn from(why: &str) -> Self {
        Failure::new(why, "")
    }
}
