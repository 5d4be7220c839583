//! SHA-256 digests.

use std::fmt;

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

const PREFIX: &str = "sha256:";

/// The identity of an image's content: the SHA-256 of what `sha256sum` prints for the image's files in the store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest(String);

impl Digest {
    /// Reads `sha256:` and 64 lower-case hexadecimal digits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::from_hex(text.strip_prefix(PREFIX)?)
    }

    pub(crate) fn from_hex(hex: &str) -> Option<Self> {
        (hex.len() == 64 && HEXLOWER.decode(hex.as_bytes()).is_ok()).then(|| Self(hex.to_owned()))
    }

    /// The digest of an image, from the name and the hash of each file.
    pub(crate) fn of_files(mut files: Vec<(&str, String)>) -> Self {
        files.sort();
        Self(sha256(&files.iter().map(|(name, hash)| format!("{hash}  {name}\n")).collect::<String>()))
    }

    pub(crate) fn hex(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.0)
    }
}

/// The SHA-256 of a text, in hexadecimal.
pub(crate) fn sha256(text: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}
