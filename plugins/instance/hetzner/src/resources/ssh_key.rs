//! `hetzner/ssh-key`: a public key for the root account of new servers.

use cloud::refused;
use data_encoding::BASE64;
use model::Opaque;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;
use spi::properties::read_opaque;

use super::definition::Definition;
use crate::project::Collection;

pub(super) const DEFINITION: Definition = Definition {
    generate,
    ..Definition::new::<SshKey>("ssh-key", Collection("/ssh_keys"), request, &["fingerprint", "public_key"])
};

/// What precedes the 32 bytes of a key in SSH's wire format.
const ED25519_HEADER: &[u8] = b"\0\0\0\x0bssh-ed25519\0\0\0\x20";

#[derive(Deserialize, JsonSchema)]
struct SshKey {
    public_key: Option<String>,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let key: Option<SshKey> = read_opaque("hetzner/ssh-key", properties)?;
    let Some(line) = key.and_then(|it| it.public_key) else { return Ok(json!({})) };
    // The comment is dropped, so that changing it needs no second key with the same fingerprint.
    let mut words = line.split_whitespace();
    let (algorithm, encoded) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let decoded = BASE64.decode(encoded.as_bytes()).unwrap_or_default();
    if !decoded.get(4..).is_some_and(|it| it.starts_with(algorithm.as_bytes())) {
        return Err(refused("public_key", "this is not a public key", "use the content of a .pub file"));
    }
    Ok(json!({"public_key": format!("{algorithm} {encoded}")}))
}

/// Hetzner sets and mails a root password for a server without a key. A key whose private half is discarded prevents that.
fn generate(request: &mut Value) -> Result<(), Error> {
    if request["public_key"].is_null() {
        let seed: [u8; 32] = ring::rand::generate(&SystemRandom::new()).map_err(Error::internal)?.expose();
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(Error::internal)?;
        let encoded = BASE64.encode(&[ED25519_HEADER, pair.public_key().as_ref()].concat());
        request["public_key"] = format!("ssh-ed25519 {encoded}").into();
    }
    Ok(())
}
