//! The host keys that the managers give to new machines, and the fingerprints by which clients recognize host keys.

use std::fmt;

use data_encoding::{BASE32_NOPAD, BASE64_NOPAD};
use ring::signature::{Ed25519KeyPair, KeyPair};
use sha2::{Digest, Sha256};
use ssh_key::private::Ed25519Keypair;
use ssh_key::{LineEnding, PrivateKey};

/// A new Ed25519 private key, as the text of sshd's key file.
pub fn generate_host_key() -> String {
    let seed: [u8; 32] = rand::random();
    let pair = Ed25519KeyPair::from_seed_unchecked(&seed).expect("any 32 bytes are a seed");
    let pair = Ed25519Keypair::try_from(&[&seed[..], pair.public_key().as_ref()].concat()[..]);
    let key = PrivateKey::from(pair.expect("both halves have 32 bytes"));
    key.to_openssh(LineEnding::LF).expect("an Ed25519 key has a fixed length").to_string()
}

/// The SHA-256 digest of a public key. It is displayed as OpenSSH prints it, and is then safe in a shell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// Reads `SHA256:…`.
    pub fn parse(text: &str) -> Option<Self> {
        BASE64_NOPAD.decode(text.strip_prefix("SHA256:")?.as_bytes()).ok()?.try_into().ok().map(Self)
    }

    /// That of a public key.
    pub fn of(key: &impl fmt::Display) -> Option<Self> {
        let public = ssh_key::PublicKey::from_openssh(&key.to_string()).ok()?.to_bytes().ok()?;
        Some(Self(Sha256::digest(public).into()))
    }

    /// That of a private key in OpenSSH's format.
    pub fn of_private_key(text: &str) -> Option<Self> {
        let public = PrivateKey::from_openssh(text).ok()?.public_key().to_bytes().ok()?;
        Some(Self(Sha256::digest(public).into()))
    }

    /// The value for [`types::tags::HOST_KEY`]. Its 52 lower-case letters and digits need no escaping at any provider.
    pub fn to_tag(self) -> String {
        BASE32_NOPAD.encode(&self.0).to_ascii_lowercase()
    }

    /// Reads the result of [`Fingerprint::to_tag`].
    pub fn from_tag(value: &str) -> Option<Self> {
        BASE32_NOPAD.decode(value.to_ascii_uppercase().as_bytes()).ok()?.try_into().ok().map(Self)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SHA256:{}", BASE64_NOPAD.encode(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn openssh_reads_a_generated_key_and_computes_the_same_fingerprint() {
        let key = generate_host_key();
        assert_ne!(key, generate_host_key());
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(key.as_bytes()).unwrap();
        let script = r#"ssh-keygen -yf "$0" | ssh-keygen -lf - | cut -d ' ' -f 2"#;
        let output = std::process::Command::new("sh").args(["-c", script]).arg(file.path()).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let fingerprint = Fingerprint::of_private_key(&key).unwrap();
        assert_eq!(fingerprint.to_string(), printed.trim());
        assert_eq!(Fingerprint::parse(printed.trim()), Some(fingerprint));
        assert_eq!(Fingerprint::from_tag(&fingerprint.to_tag()), Some(fingerprint));
    }

    #[test]
    fn a_part_of_a_fingerprint_is_no_fingerprint() {
        let whole = Fingerprint([0; 32]).to_string();
        for text in ["", "SHA256:", &whole[..47], &whole[7..], &format!("{whole}'")] {
            assert_eq!(Fingerprint::parse(text), None, "{text}");
        }
        assert_eq!(Fingerprint::from_tag(""), None);
    }
}
