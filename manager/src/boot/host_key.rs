//! Gives each new machine of a `cluster` its SSH host key. The private key is part of the boot data, so it is in no user data. The
//! fingerprint is a tag from the machine's creation on, so a client can verify the machine even if no manager answers.

use model::access::Seat;
use model::boot::Boots;
use model::{State, tags};
use spi::boot::BootData;
use spi::ssh_keys::{Fingerprint, generate_host_key};
use spi::{Error, InstanceSpec};

/// Does nothing for a machine that `infrakit ssh` cannot log in to, such as a host of `ssh`, whose key its owner has declared.
pub(crate) fn assign(
    state: &State,
    seat: &Seat,
    spec: &mut InstanceSpec,
    data: &mut BootData,
) -> Result<(), Error> {
    // Below level 5, the machine may download a program that does not install the key.
    if state.level < 5 || state.cluster_key().is_none() || data.settings.authorized_keys.is_empty() {
        return Ok(());
    }
    data.host_key = key_for(&state.boots, seat);
    let fingerprint = Fingerprint::of_private_key(&data.host_key)
        .ok_or_else(|| Error::internal("a stored SSH host key is damaged"))?;
    spec.tags.insert(tags::HOST_KEY.to_owned(), fingerprint.to_tag());
    Ok(())
}

/// A creation that is repeated keeps its key, because the machine may get its tags from one attempt and its user data from another.
fn key_for(boots: &Boots, seat: &Seat) -> String {
    let attempts = boots.iter().filter(|(_, it)| it.seat == *seat).filter_map(|(_, it)| it.data.as_ref());
    attempts
        .filter_map(|it| serde_json::from_slice::<BootData>(it.expose()).ok())
        .map(|it| it.host_key)
        .find(|it| !it.is_empty())
        .unwrap_or_else(generate_host_key)
}

#[cfg(test)]
mod tests {
    use model::access::{Secret, TokenId};
    use model::boot::Boot;
    use model::{Generation, Slot, Timestamp};

    use super::*;

    #[test]
    fn only_a_repeated_creation_gets_the_same_key() {
        let seat = Seat { group: "web".into(), slot: Slot::Ordinal(0), generation: Generation(1) };
        let mut boots = Boots::default();
        let first = key_for(&boots, &seat);
        let boot = Boot {
            seat: seat.clone(),
            expires: Timestamp(0),
            data: Some(Secret::new(serde_json::json!({"HostKey": first}).to_string().into_bytes())),
            caller: None,
            end: None,
            instance: None,
            left_at: None,
        };
        boots.insert(TokenId::new("a"), boot);
        assert_eq!(key_for(&boots, &seat), first);
        assert_ne!(key_for(&boots, &Seat { generation: Generation(2), ..seat.clone() }), first);
        assert_ne!(key_for(&boots, &Seat { slot: Slot::Ordinal(1), ..seat }), first);
    }
}
