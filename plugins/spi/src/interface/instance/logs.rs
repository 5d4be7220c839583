//! The extension `Logs/0.1.0`: the output of a container, or the console of a machine.

use serde::{Deserialize, Serialize};

/// A part of an instance's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct LogChunk {
    /// Whole lines, at most [`MAX_BYTES`](Self::MAX_BYTES). A line is cut only if it is too long or stays unfinished, because a
    /// secret that is split between two chunks could not be redacted.
    pub text: String,
    /// Where the next call continues. Only the plugin interprets it.
    pub cursor: String,
    /// Whether the log has more than this chunk, so that the caller should call again without waiting.
    pub more: bool,
}

impl LogChunk {
    /// The size limit of a chunk. The first chunk of a log is its end, up to this size.
    pub const MAX_BYTES: usize = 256 << 10;

    /// The words with which a boot script announces its failure in the log. The managers look for the cause in the lines before them.
    pub const BOOT_FAILED: &str = "infrakit: the boot script failed";

    /// A chunk with these fields.
    pub fn new(text: String, cursor: String, more: bool) -> Self {
        Self { text, cursor, more }
    }
}

/// Parameters of `Instance.Logs`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct LogsRequest {
    pub(super) r#type: String,
    pub(super) instance: String,
    pub(super) cursor: String,
}
