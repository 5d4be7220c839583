//! The SSH key of Droplets that name none. Without a key, DigitalOcean refuses most images, and mails a root password for the others.

use ring::digest::{SHA256, digest};
use spi::ssh_keys::PublicKey;

pub(crate) const NAME: &str = "infrakit-no-password";
/// The public key is the SHA-256 of this text, which shows that nobody knows a private key for it. The digest is a point of the curve.
const ORIGIN: &str = "No private key belongs to this key.";

pub(crate) fn public_key() -> String {
    let bytes = digest(&SHA256, ORIGIN.as_bytes()).as_ref().try_into().expect("a SHA-256 has 32 bytes");
    PublicKey::ed25519(bytes).to_string()
}
