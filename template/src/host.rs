//! What templates get from outside.

use std::time::Duration;

use crate::time::Zone;
use crate::value::Value;

/// All that a template can learn from outside, given by the one who renders it. The crate itself opens no file,
/// no connection, reads no clock and no environment.
///
/// What a host refuses, no template can get: it decides which files and addresses may be read.
pub trait Host {
    /// The text at a URL, which is complete (`file://`, `http://`, ..). The headers are for HTTP.
    fn fetch(&self, url: &str, headers: &[(String, String)]) -> Result<String, String>;

    /// The time since the beginning of 1970, UTC.
    fn now(&self) -> Duration;

    /// The time zone of this name as it is at a moment, in seconds since the beginning of 1970; `Local` is that
    /// of the machine. `None` if there is no such zone.
    fn zone(&self, name: &str, at: i64) -> Option<Zone>;

    /// A variable of the environment.
    fn env(&self, name: &str) -> Option<String>;

    /// Fills the buffer with bytes that nobody can guess.
    fn random(&self, buffer: &mut [u8]);

    /// Metadata at `plugin/path`: `None` if there is no such plugin, or no such value.
    fn metadata(&self, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String>;

    /// A variable that neither the template nor its scope has set.
    fn variable(&self, name: &str) -> Option<Value>;
}

/// What is to be done with metadata.
#[derive(Debug, Clone, PartialEq)]
pub enum Wish<'a> {
    /// Read what is there now.
    Read,
    /// Change it.
    Write(&'a Value),
    /// Look again and again until there is a value, or the time is over.
    Await { every: Duration, timeout: Duration },
}

/// A host that has nothing: it is 1970, the environment is empty, and nothing can be fetched. Its random bytes are
/// all 0, so that every rendering is the same: never make a secret with it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Nowhere;

impl Host for Nowhere {
    fn fetch(&self, _: &str, _: &[(String, String)]) -> Result<String, String> {
        Err("this template is rendered without access to files and URLs".to_owned())
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn zone(&self, name: &str, _: i64) -> Option<Zone> {
        matches!(name, "" | "UTC" | "Local").then(Zone::utc)
    }

    fn env(&self, _: &str) -> Option<String> {
        None
    }

    fn random(&self, buffer: &mut [u8]) {
        buffer.fill(0);
    }

    fn metadata(&self, _: &str, _: Wish<'_>) -> Result<Option<Value>, String> {
        Ok(None)
    }

    fn variable(&self, _: &str) -> Option<Value> {
        None
    }
}
