//! Prints failures, warnings and notes to the standard error.

use std::process::ExitCode;

use kit::escape;

use crate::global::{API_VERSION, Format};

pub(crate) use cluster_ops::exit::*;
pub(crate) use cluster_ops::failure::Failure;
pub(crate) use cluster_ops::wording::argument;

/// Prints a failure to the standard error and gives its exit code.
#[allow(clippy::print_stderr)]
pub(crate) fn print(failure: &Failure, format: Format) -> ExitCode {
    if format == Format::Json {
        eprintln!("{}", as_json(failure));
        return ExitCode::from(failure.exit);
    }
    let what = escape::lines(&failure.what);
    match failure.number {
        Some(number) => eprintln!("error[E{number}]: {what}"),
        None => eprintln!("error: {what}"),
    }
    if !failure.cause.is_empty() {
        eprintln!("  cause: {}", escape::lines(&failure.cause));
    }
    if !failure.remedy.is_empty() {
        eprintln!(" remedy: {}", escape::lines(&failure.remedy));
    }
    ExitCode::from(failure.exit)
}

fn as_json(failure: &Failure) -> serde_json::Value {
    serde_json::json!({
        "apiVersion": API_VERSION,
        "kind": "Error",
        "code": failure.number.map(|number| format!("E{number}")),
        "exitCode": failure.exit,
        "message": failure.what,
        "cause": failure.cause,
        "remedy": failure.remedy,
    })
}

/// Prints a warning to the standard error.
#[allow(clippy::print_stderr)]
pub(crate) fn warn(text: &str) {
    eprintln!("warning: {}", escape::line(text));
}

/// Prints what is good to know to the standard error.
#[allow(clippy::print_stderr)]
pub(crate) fn note(text: &str) {
    eprintln!("{}", escape::line(text));
}
