//! The form in which a spec carries the objects of an add-on's local files: a `data:` URL with a JSON list, compressed with gzip.
//! This is a stored format.

use std::io::Read;

use data_encoding::BASE64;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use serde_json::Value;
use types::document::manifest::MAX_BYTES;
use types::text::{Piece, Text};

/// The start of every packed manifest.
pub const PREFIX: &str = "data:application/gzip;base64,";

/// Why a manifest cannot be packed or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// YAML aliases can make the objects larger than their files.
    #[error("the objects are larger than the limit of {} MiB", MAX_BYTES >> 20)]
    TooLarge,
    /// The text is not the result of [`pack`].
    #[error("the compressed manifest is damaged")]
    Damaged(#[source] std::io::Error),
}

/// Whether the text of a `Manifest` names a file or a folder. An object in YAML or JSON has a line break or a brace.
pub fn is_path(text: &str) -> bool {
    let is_yaml = text.contains(['\n', '{']) || text.contains(": ") || text.starts_with('#');
    !is_yaml && !text.starts_with(PREFIX) && matches!(Text::parse(text).0[..], [Piece::Literal(_)])
}

/// The same objects give the same text, which contains no placeholder.
pub fn pack(objects: Vec<Value>) -> Result<String, PackError> {
    let json = Value::from(objects).to_string();
    if json.len() > MAX_BYTES {
        return Err(PackError::TooLarge);
    }
    let mut packed = Vec::new();
    GzEncoder::new(json.as_bytes(), Compression::default())
        .read_to_end(&mut packed)
        .map_err(PackError::Damaged)?;
    Ok(format!("{PREFIX}{}", BASE64.encode(&packed)))
}

/// The objects, or `None` if the text is no packed manifest.
pub fn unpack(text: &str) -> Option<Result<Vec<Value>, PackError>> {
    let damaged = |error: std::io::Error| PackError::Damaged(error);
    text.strip_prefix(PREFIX).map(|encoded| {
        let packed = BASE64.decode(encoded.as_bytes()).map_err(std::io::Error::other).map_err(damaged)?;
        let mut json = Vec::new();
        GzDecoder::new(&packed[..]).take(MAX_BYTES as u64 + 1).read_to_end(&mut json).map_err(damaged)?;
        if json.len() > MAX_BYTES {
            return Err(PackError::TooLarge);
        }
        serde_json::from_slice(&json).map_err(|it| damaged(it.into()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_0_6_0_has_stored_still_opens() {
        let stored = "data:application/gzip;base64,H4sIAAAAAAACA4uuVsrOzEtRslLyS8xNLS5ITE5Vqo0FABCaKHcWAAAA";
        assert_eq!(unpack(stored).unwrap().unwrap(), [json!({"kind": "Namespace"})]);
        assert!(matches!(unpack(&stored[..stored.len() - 8]), Some(Err(PackError::Damaged(_)))));
    }

    #[test]
    fn unpacking_stops_at_the_limit() {
        let mut packed = Vec::new();
        let spaces = std::io::repeat(b' ').take(MAX_BYTES as u64 + 1);
        GzEncoder::new(spaces, Compression::fast()).read_to_end(&mut packed).unwrap();
        assert!(matches!(
            unpack(&format!("{PREFIX}{}", BASE64.encode(&packed))),
            Some(Err(PackError::TooLarge))
        ));
    }

    #[test]
    fn no_inline_manifest_is_taken_for_a_path() {
        assert!(["./a.yaml", "add-ons", "~/my files/a.json", "/a"].into_iter().all(is_path));
        let packed = pack(Vec::new()).unwrap();
        assert!(
            !["", "{kind: Pod}", "kind: Pod", "a\nb", "secret://manifest", &packed].into_iter().any(is_path)
        );
    }
}
