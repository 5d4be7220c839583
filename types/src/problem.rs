//! The problems of an input, reported together: place, problem and remedy.

use std::fmt;

/// How many problems of one input are reported.
pub const MAX_PROBLEMS: usize = 100;

/// The beginning of a text that may quote input of any length.
pub fn excerpt(text: &str) -> String {
    const MAX_BYTES: usize = 500;
    match (0..=MAX_BYTES).rev().find(|at| text.is_char_boundary(*at)).filter(|_| text.len() > MAX_BYTES) {
        Some(end) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A count with its noun, such as "1 instance" or "2 instances".
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The known name that a mistyped word is nearest to; none when no name is like it.
pub fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let word = word.to_ascii_lowercase();
    known
        .iter()
        // The comparison takes the product of both lengths.
        .filter(|name| name.len().abs_diff(word.len()) <= 1 + name.len() / 4)
        .map(|name| (strsim::damerau_levenshtein(&word, &name.to_ascii_lowercase()), *name))
        .filter(|(distance, name)| *distance <= 1 + name.len() / 4)
        .min()
        .map(|(_, name)| name)
}

/// Cuts a list to [`MAX_PROBLEMS`], with a last entry that says so.
pub fn bounded(mut problems: Vec<Problem>) -> Vec<Problem> {
    if problems.len() > MAX_PROBLEMS {
        problems.truncate(MAX_PROBLEMS);
        let (what, remedy) = (format!("only the first {MAX_PROBLEMS} problems are shown"), String::new());
        problems.push(Problem { place: None, path: String::new(), what, remedy });
    }
    problems
}

/// A problem of an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Line and column, if known, both from 1.
    pub place: Option<Place>,
    /// The path of the value, such as `properties.Allocation.Size`; empty for the document itself.
    pub path: String,
    /// The problem.
    pub what: String,
    /// The remedy; may be empty.
    pub remedy: String,
}

/// A place in a text: line and column, both from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Place {
    pub line: usize,
    pub column: usize,
}

/// All problems of an input; never empty when returned as an error.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Problems {
    /// The name of the file, or `<stdin>`; empty when there is none.
    pub file: String,
    pub list: Vec<Problem>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.what)?;
        if !self.remedy.is_empty() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

impl fmt::Display for Problems {
    /// One line for each problem, in the format that editors understand: `file:line:column: path: what;
    /// remedy`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, problem) in self.list.iter().enumerate() {
            if i > 0 {
                writeln!(f)?;
            }
            if !self.file.is_empty() {
                write!(f, "{}:", self.file)?;
            }
            if let Some(place) = problem.place {
                write!(f, "{place}:")?;
            }
            if !self.file.is_empty() || problem.place.is_some() {
                write!(f, " ")?;
            }
            write!(f, "{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}
