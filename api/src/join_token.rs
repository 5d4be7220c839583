//! The text of a token: `IKTKN-1-<digest of the authority>-<secret>`, both in base 32. The digest
//! authenticates the cluster before the secret is sent to it, as in SwarmKit.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::str::FromStr;

use data_encoding::BASE32_NOPAD;
use model::access::{Secret, TokenId};
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};

const PREFIX: &str = "IKTKN-1-";

/// The SHA-256 of a certificate authority's certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint([u8; 32]);

/// A join or login token: the fingerprint of the authority, and a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The authority that whoever uses the token will trust.
    pub authority: Fingerprint,
    /// What the managers compare.
    pub secret: Secret,
}

impl Fingerprint {
    /// The fingerprint of this certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Self {
        Self(Sha256::digest(certificate).into())
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE32_NOPAD.encode(&self.0).to_lowercase())
    }
}

impl FromStr for Fingerprint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bytes =
            BASE32_NOPAD.decode(text.to_uppercase().as_bytes()).ok().and_then(|it| it.try_into().ok());
        bytes.map(Self).ok_or_else(|| "not the fingerprint of a certificate authority".to_owned())
    }
}

/// Where a token is read from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenFrom {
    /// The token itself.
    Text(Secret),
    /// `-` is the standard input.
    File(PathBuf),
}

/// What the first manager of a cluster finds where others find their token: there is nobody yet whom it could join.
pub const FIRST: &str = "bootstrap";

impl TokenFrom {
    /// Whether there is [`FIRST`] in place of a token. The standard input is left for [`read`](Self::read).
    pub fn is_for_the_first(&self) -> bool {
        match self {
            TokenFrom::Text(text) => text.expose().trim_ascii() == FIRST.as_bytes(),
            TokenFrom::File(path) if path.as_os_str() == "-" => false,
            TokenFrom::File(path) => {
                File::open(path).and_then(read_text).is_ok_and(|text| text.trim() == FIRST)
            }
        }
    }

    /// The token; none if the text is empty. The error does not contain the text.
    pub fn read(&self) -> Result<Option<JoinToken>, String> {
        let text = match self {
            TokenFrom::Text(text) => String::from_utf8_lossy(text.expose()).into_owned(),
            TokenFrom::File(path) => {
                let read = match path.to_str() {
                    Some("-") => read_text(std::io::stdin()),
                    _ => File::open(path).and_then(read_text),
                };
                read.map_err(|error| format!("cannot read {}: {error}", path.display()))?
            }
        };
        if text.trim().is_empty() { Ok(None) } else { text.parse().map(Some) }
    }
}

/// Reads the beginning of a file. A token has about 100 bytes, so what is cut is refused as invalid.
fn read_text(file: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    file.take(64 << 10).read_to_end(&mut bytes)?;
    model::draft::decode_text(&bytes).map(Into::into).map_err(|it| std::io::Error::other(it.to_string()))
}

/// The id of the token with this secret: its SHA-256.
pub fn token_id(secret: &[u8]) -> TokenId {
    TokenId::new(data_encoding::HEXLOWER.encode(&Sha256::digest(secret)))
}

impl JoinToken {
    /// A token with a new random secret of 128 bits.
    pub fn draw(authority: Fingerprint) -> Self {
        Self { authority, secret: Secret::new(rand::random::<[u8; 16]>().as_slice()) }
    }

    /// The token for one purpose, which is the same again for whoever has the key of the authority, and cannot be found by
    /// anybody else.
    pub fn derive(authority: Fingerprint, key: &Secret, purpose: &str) -> Self {
        let mut digest = Sha256::new_with_prefix("infrakit join token\0");
        digest.update(Sha256::digest(key.expose()));
        digest.update(purpose);
        Self { authority, secret: Secret::new(&digest.finalize()[..16]) }
    }

    /// The id of this token.
    pub fn id(&self) -> TokenId {
        token_id(self.secret.expose())
    }

    /// The text of the token, secret included.
    pub fn expose(&self) -> String {
        let secret = BASE32_NOPAD.encode(self.secret.expose()).to_lowercase();
        format!("{PREFIX}{}-{secret}", self.authority)
    }
}

impl FromStr for JoinToken {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bad = || format!("not a valid token: it must have the form {PREFIX}DIGEST-SECRET");
        let (authority, secret) =
            text.trim().strip_prefix(PREFIX).and_then(|rest| rest.split_once('-')).ok_or_else(bad)?;
        let decode = |part: &str| BASE32_NOPAD.decode(part.to_uppercase().as_bytes()).map_err(|_| bad());
        let authority = authority.parse().map_err(|_| bad())?;
        let secret = decode(secret)?;
        if secret.len() != 16 {
            return Err(bad());
        }
        Ok(Self { authority, secret: Secret::new(secret) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_file_may_come_from_windows() {
        let token = JoinToken::draw(Fingerprint([7; 32]));
        let text = format!("\u{feff}{}\r\n", token.expose());
        let file = tempfile::NamedTempFile::new().expect("a file");
        for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
            std::fs::write(&file, bytes).expect("it is written");
            assert_eq!(TokenFrom::File(file.path().into()).read(), Ok(Some(token.clone())));
        }
    }

    #[test]
    fn a_token_comes_back_as_it_was_shown_and_shows_itself_nowhere_else() {
        let key = Secret::new(&b"key"[..]);
        let derive = |purpose| JoinToken::derive(Fingerprint([7; 32]), &key, purpose);
        assert_eq!(derive("a"), derive("a"));
        assert_ne!(derive("a").id(), derive("b").id());
        let token = JoinToken::draw(Fingerprint::of(&CertificateDer::from(vec![1, 2, 3])));
        let text = token.expose();
        assert_eq!(text.parse(), Ok(token.clone()));
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        let secret = text.rsplit('-').next().expect("a part").to_owned();
        assert!(!format!("{token:?}").contains(&secret));
        assert_eq!(token.id(), token_id(token.secret.expose()));
        for bad in ["", "IKTKN-1-", "IKTKN-1-a-b", &text[1..], &text[..text.len() - 1], &format!("{text}a")] {
            assert!(bad.parse::<JoinToken>().is_err(), "{bad}");
        }
    }
}
