//! Where the files of an image come from, and why one cannot be used.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use kit::http::Uri;
use spi::{Class, Error};
use types::Problem;

/// What a file is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Kernel,
    Initrd,
    Cmdline,
    Iso,
    Disk,
}

impl Role {
    /// The name of the file in the store. It is part of the digest, so it must never change.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kernel => "kernel",
            Self::Initrd => "initrd",
            Self::Cmdline => "cmdline",
            Self::Iso => "iso",
            Self::Disk => "disk",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Location {
    Path(PathBuf),
    Url(Uri),
}

impl Location {
    /// The error is the problem and its remedy.
    pub(crate) fn parse(text: &str) -> Result<Self, (String, &'static str)> {
        if text.contains("secret://") {
            let remedy = "write the path or URL itself; it is read before secrets are resolved";
            return Err(("the location of an image cannot contain a secret".to_owned(), remedy));
        }
        if text.starts_with('/') {
            return Ok(Self::Path(text.into()));
        }
        let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
        match text.parse::<Uri>().ok().filter(is_http) {
            Some(url) if url.authority().is_some_and(|it| it.as_str().contains('@')) => Err((
                "a user name or password in the URL is not supported".to_owned(),
                "use a URL that needs no login, such as a pre-signed URL",
            )),
            Some(url) => Ok(Self::Url(url)),
            None => Err((
                format!("`{text}` is neither an absolute path nor a valid URL"),
                "start it with `/`, `http://` or `https://`",
            )),
        }
    }
}

impl fmt::Display for Location {
    /// Leaves out a URL's query, which may contain a signature.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Url(url) => f.write_str(url.to_string().split('?').next().unwrap_or_default()),
        }
    }
}

/// One file of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) role: Role,
    /// The field of `boot` that names the file.
    pub(crate) field: &'static str,
    pub(crate) location: Location,
}

/// What can be learned about a file without reading it.
#[derive(Debug, Clone)]
pub(crate) struct Stamp {
    /// Changes whenever the content does. `None` if a web server offers no such value.
    pub(crate) version: Option<String>,
    /// The time since the last change, or zero if that is unknown.
    pub(crate) age: Duration,
}

/// Why a file cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Defect {
    Missing(String),
    Unreadable(String),
    NotAFile,
    NotAllowed,
    Empty,
    /// With the evidence.
    BeingWritten(String),
    Truncated {
        size: u64,
        expected: u64,
    },
    HasBackingFile,
    NotACommandLine,
    /// A download failed for a reason that may pass.
    Unreachable(String),
    Unversioned,
}

impl Source {
    /// The error that the plugin `plugin` returns for a defect of this file.
    pub(crate) fn refused(&self, plugin: &str, defect: Defect) -> Error {
        const WAIT: &str = "wait until the build or the upload has finished, then try again";
        let class =
            if matches!(defect, Defect::Unreachable(_)) { Class::Internal } else { Class::InvalidSpec };
        let (what, remedy) = match defect {
            Defect::Missing(why) => (
                format!("does not exist{why}"),
                "build the image first, or correct the location; a path is on the host where the plugin runs",
            ),
            Defect::Unreadable(why) => {
                (format!("cannot be read: {why}"), "give the plugin access to the file")
            }
            Defect::NotAllowed => (
                "is not an allowed location, or links or redirects to a location that is not allowed"
                    .to_owned(),
                "add the location to the plugin's option image-sources",
            ),
            Defect::NotAFile => ("is not a regular file".to_owned(), "name the image's file"),
            Defect::Empty => {
                ("is empty".to_owned(), "wait until the build has finished, or build the image again")
            }
            Defect::BeingWritten(why) => (format!("is still being written: {why}"), WAIT),
            Defect::Truncated { size, expected } => {
                (format!("is incomplete: it has {size} bytes, but its header declares {expected}"), WAIT)
            }
            Defect::HasBackingFile => (
                "depends on another file, which the digest would not cover".to_owned(),
                "make a standalone copy with `qemu-img convert -O qcow2`",
            ),
            Defect::NotACommandLine => {
                ("is not a kernel command line".to_owned(), "it must be UTF-8 text of at most 4096 bytes")
            }
            Defect::Unreachable(why) => {
                (format!("cannot be downloaded: {why}"), "check that the plugin's host can reach the server")
            }
            Defect::Unversioned => (
                "cannot be watched, because the server sends neither ETag nor Last-Modified".to_owned(),
                "configure the server to send one of them, or remove `watch`",
            ),
        };
        let problem = problem(self.field, format!("{} {what}", self.location), remedy);
        Error { class, ..Error::in_properties(plugin, vec![problem]) }
    }
}

/// A problem with a field of `boot`, or with `boot` as a whole if `field` is empty.
pub(crate) fn problem(field: &str, what: impl Into<String>, remedy: &str) -> Problem {
    let path = if field.is_empty() { "boot".to_owned() } else { format!("boot.{field}") };
    Problem { place: None, path, what: what.into(), remedy: remedy.to_owned() }
}
