//! `file://` URLs in the place of paths.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::report::Failure;

/// The path that a `file://` URL names. Anything else is a path already. Like Docker's InfraKit, this accepts `file://./relative`.
pub(crate) fn to_path(given: &Path) -> Result<PathBuf, Failure> {
    let Some(rest) = given.to_str().and_then(|it| it.strip_prefix("file://")) else {
        return Ok(given.to_owned());
    };
    let rest = rest.strip_prefix("localhost").filter(|it| it.starts_with('/')).unwrap_or(rest);
    let decoded = PathBuf::from(OsString::from_vec(percent_encoding::percent_decode_str(rest).collect()));
    // Shell scripts write file://$PWD/x without encoding it.
    let path = if decoded.exists() || !Path::new(rest).exists() { decoded } else { rest.into() };
    if path.is_relative() && !rest.starts_with('.') && !path.exists() {
        return Err(Failure::usage(format!("{} does not name a local file", given.display()))
            .remedy("write file:///ABSOLUTE/PATH, with three slashes, or a plain path"));
    }
    Ok(path)
}

/// Makes every argument of a command that takes a path take a `file://` URL too.
pub(crate) fn accept(command: clap::Command) -> clap::Command {
    use clap::builder::{PathBufValueParser, TypedValueParser};
    let path_type = clap::value_parser!(PathBuf).type_id();
    let parser = PathBufValueParser::new()
        .try_map(|it| to_path(&it).map_err(|why| format!("{}; {}", why.what, why.remedy)));
    command.mut_subcommands(accept).mut_args(|arg| match arg.get_value_parser().type_id() == path_type {
        // The hint, by which shells complete paths, would otherwise go with the default parser.
        true => arg.value_parser(parser.clone()).value_hint(clap::ValueHint::AnyPath),
        false => arg,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_url_is_its_path() {
        for (given, path) in [
            ("file:///a/b%20c.yaml", "/a/b c.yaml"),
            ("file://localhost/a", "/a"),
            ("file://./a", "./a"),
            ("a%20b", "a%20b"),
        ] {
            assert_eq!(to_path(Path::new(given)), Ok(path.into()));
        }
        assert!(to_path(Path::new("file://server/share/a")).is_err());
    }
}
