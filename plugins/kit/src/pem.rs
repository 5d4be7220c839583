//! Certificates and keys that a user supplies for an HTTP client.

use std::path::PathBuf;

use http_client::PemFile;

/// The file may have a byte-order mark, and its comments may be in any encoding.
pub fn file(path: impl Into<PathBuf>) -> PemFile {
    PemFile { path: path.into(), decode: types::document::decode_text_lossy }
}

#[cfg(test)]
mod tests {
    use http_client::{Client, Config, Tls};

    #[tokio::test]
    async fn certificates_and_keys_may_come_from_windows() {
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let key = own.signing_key.serialize_pem();
        let text = format!("\u{feff}{}{key}", own.cert.pem()).replace('\n', "\r\n");
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
            std::fs::write(&file, bytes).unwrap();
            let pem = super::file(file.path());
            let tls = Tls { ca_file: Some(pem.clone()), insecure: false, identity: Some((pem.clone(), pem)) };
            assert_eq!(Client::new(&Config { tls, ..Config::default() }).err(), None);
        }
    }
}
