//! `hetzner/ssh-key`: a public key for the root account of new servers.

use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;
use spi::properties::read_opaque;
use spi::ssh_keys::PublicKey;
use types::Opaque;

use super::definition::Definition;
use crate::project::Collection;

pub(super) const DEFINITION: Definition = Definition {
    generate,
    ..Definition::new::<SshKey>("ssh-key", Collection("/ssh_keys"), request, &["fingerprint", "public_key"])
};

#[derive(Deserialize, JsonSchema)]
struct SshKey {
    public_key: Option<String>,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let key: Option<SshKey> = read_opaque("hetzner/ssh-key", properties)?;
    let Some(line) = key.and_then(|it| it.public_key) else { return Ok(json!({})) };
    // The comment is dropped, so that changing it needs no second key with the same fingerprint.
    let key =
        PublicKey::parse(&line).map_err(|it| Error::invalid(format!("hetzner/ssh-key: public_key {it}")))?;
    Ok(json!({"public_key": key.to_string()}))
}

/// Hetzner sets and mails a root password for a server without a key. A key whose private half is discarded prevents that.
fn generate(request: &mut Value) -> Result<(), Error> {
    if request["public_key"].is_null() {
        let seed: [u8; 32] = ring::rand::generate(&SystemRandom::new()).map_err(Error::internal)?.expose();
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(Error::internal)?;
        let bytes = pair.public_key().as_ref().try_into().map_err(Error::internal)?;
        request["public_key"] = PublicKey::ed25519(bytes).to_string().into();
    }
    Ok(())
}
