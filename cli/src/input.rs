//! Reads a file or the standard input, up to a limit.

use std::io::Read;
use std::path::Path;

use crate::report::{self, Failure};

/// The name and content of a file, or of the standard input for `-`.
pub(crate) fn read_file(path: &Path) -> Result<(String, Vec<u8>), Failure> {
    read_file_within(path, model::draft::LARGEST_FILE)
}

/// The text of a file, or of the standard input for `-`.
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let (name, bytes) = read_file(path)?;
    decode(name, &bytes)
}

pub(crate) fn decode(file: String, bytes: &[u8]) -> Result<String, Failure> {
    let text = model::draft::decode_text(bytes).map_err(|it| model::Problems { file, list: vec![it] })?;
    Ok(text.into_owned())
}

/// Stops reading at `limit`, and refuses a larger file. A template that was cut off could still render.
pub(crate) fn read_file_within(path: &Path, limit: usize) -> Result<(String, Vec<u8>), Failure> {
    let path = &*crate::file_url::to_path(path)?;
    let (name, bytes) = if path.as_os_str() == "-" {
        let mut bytes = Vec::new();
        let read = std::io::stdin().lock().take(limit as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| Failure::new("cannot read standard input").cause(error.to_string()))?;
        ("<stdin>".to_owned(), bytes)
    } else {
        let name = path.display().to_string();
        let bytes = spi::read_limited(path, limit).map_err(|error| {
            Failure::new(format!("cannot read {name}")).cause(error.to_string()).exit(report::INVALID_FILE)
        })?;
        (name, bytes)
    };
    if bytes.len() > limit {
        let what = format!("the file is larger than the limit of {limit} bytes");
        let problem = model::Problem {
            place: None,
            path: String::new(),
            what,
            remedy: "split it into several files".into(),
        };
        return Err(model::Problems { file: name, list: vec![problem] }.into());
    }
    Ok((name, bytes))
}
