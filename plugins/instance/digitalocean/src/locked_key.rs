//! The SSH key of Droplets that name none. Without a key, DigitalOcean refuses most images, and mails a root password for the others.

use data_encoding::BASE64;
use ring::digest::{SHA256, digest};

pub(crate) const NAME: &str = "infrakit-no-password";
/// The public key is the SHA-256 of this text, which shows that nobody knows a private key for it. The digest is a point of the curve.
const ORIGIN: &str = "No private key belongs to this key.";
/// What precedes the 32 bytes of a key in SSH's wire format.
const ED25519_HEADER: &[u8] = b"\0\0\0\x0bssh-ed25519\0\0\0\x20";

pub(crate) fn public_key() -> String {
    format!(
        "ssh-ed25519 {}",
        BASE64.encode(&[ED25519_HEADER, digest(&SHA256, ORIGIN.as_bytes()).as_ref()].concat())
    )
}
