//! Reads and replaces files.

use std::fs::File;
use std::io::{Read, Result, Write};
use std::path::Path;

/// Replaces a file by one with this text, or not at all. Once it returns, the text is on the disk. Until then it is in a file
/// beside it, whose name has `.part` at its end.
pub fn replace_file(path: &Path, text: &str) -> Result<()> {
    let mut part = path.as_os_str().to_owned();
    part.push(".part");
    let mut file = File::create(&part)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(&part, path)?;
    let dir = path.parent().filter(|it| !it.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

/// Reads a file, but at most one byte more than `limit`, by which the caller sees that the file is too large. A device such as
/// `/dev/zero` has no end.
pub fn read_limited(path: &Path, limit: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
