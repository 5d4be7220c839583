//! Computes the new text of a file that a step shares with other programs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::{Map, Value};
use spi::ssh_keys::AuthorizedKey;

/// `authorized_keys` with the `wanted` lines. `owned` has every line that a step has ever had. A key is recognized whatever its options
/// and its comment are.
pub(super) fn authorized_keys(current: &[u8], owned: &BTreeSet<String>, wanted: &[String]) -> Vec<u8> {
    let key_in = |line: &[u8]| AuthorizedKey::parse(&String::from_utf8_lossy(line)).ok().map(|it| it.key);
    let owned = Vec::from_iter(owned.iter().filter_map(|line| key_in(line.as_bytes())));
    let mut edited = Vec::from_iter(wanted.iter().flat_map(|line| format!("{line}\n").into_bytes()));
    for line in current.split_inclusive(|byte| *byte == b'\n') {
        if !key_in(line.trim_ascii()).is_some_and(|key| owned.contains(&key)) {
            edited.extend(line);
        }
    }
    edited
}

pub(super) fn entry_name(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(name, _)| name)
}

/// The JSON object with the `wanted` entries in its lists, unchanged if it has them. `owned` has the names of the entries that are
/// wanted, or were wanted before.
pub(super) fn json_lists(
    current: &[u8],
    owned: &BTreeMap<String, BTreeSet<String>>,
    wanted: &BTreeMap<String, Vec<String>>,
) -> io::Result<Vec<u8>> {
    let mut object: Map<String, Value> =
        if current.trim_ascii().is_empty() { Map::new() } else { serde_json::from_slice(current)? };
    let mut has_changed = false;
    for (key, names) in owned {
        let list: Option<Vec<String>> = serde_json::from_value(object.get(key).cloned().unwrap_or_default())?;
        let (own, mut others): (Vec<_>, Vec<_>) =
            list.into_iter().flatten().partition(|entry| names.contains(entry_name(entry)));
        let wanted = wanted.get(key).cloned().unwrap_or_default();
        if own != wanted {
            others.extend(wanted);
            // An empty list stays, because Docker does not reload a key that is missing.
            object.insert(key.clone(), others.into());
            has_changed = true;
        }
    }
    Ok(if has_changed { format!("{:#}\n", Value::Object(object)).into_bytes() } else { current.to_vec() })
}

#[cfg(test)]
mod tests {
    use spi::ssh_keys::PublicKey;

    use super::*;

    #[test]
    fn a_removed_key_goes_in_any_spelling_and_an_undeclared_key_stays() {
        let [old, new, other] = [1, 2, 3].map(|byte| PublicKey::ed25519([byte; 32]).to_string());
        let kept = [format!("# by hand\n{other} J").as_bytes(), b"\xfcrgen\n"].concat();
        let current = [&kept, format!("no-pty {old} laptop\r\n{old} ").as_bytes(), b"\xfc"].concat();
        let owned = BTreeSet::from([old, new.clone()]);
        let wanted = [new];
        let edited = authorized_keys(&current, &owned, &wanted);
        assert_eq!(edited, [wanted[0].as_bytes(), b"\n", &kept].concat());
        assert_eq!(authorized_keys(&edited, &owned, &wanted), edited);
    }
}
