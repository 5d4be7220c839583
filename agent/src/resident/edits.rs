//! Computes the new text of a file that a step shares with other programs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::{Map, Value};
use spi::ssh_keys::{AuthorizedKey, Fingerprint};

/// `authorized_keys` with the `wanted` lines. `owned` has every line that a step has ever had. A key is recognized whatever its options
/// and its comment are. The lines of a cluster's users stay.
pub(super) fn authorized_keys(current: &[u8], owned: &BTreeSet<String>, wanted: &[String]) -> Vec<u8> {
    let key_in = |line: &[u8]| entry_in(line).filter(|it| !it.is_of_user()).map(|it| it.key);
    let owned = Vec::from_iter(owned.iter().filter_map(|line| key_in(line.as_bytes())));
    let mut edited = Vec::from_iter(wanted.iter().flat_map(|line| format!("{line}\n").into_bytes()));
    for line in current.split_inclusive(|byte| *byte == b'\n') {
        if !key_in(line.trim_ascii()).is_some_and(|key| owned.contains(&key)) {
            edited.extend(line);
        }
    }
    edited
}

/// `authorized_keys` with the `wanted` lines as those of the cluster's users. They come last, because the other keys come first.
pub(super) fn user_keys(current: &[u8], wanted: &[String]) -> Vec<u8> {
    let lines = current.split_inclusive(|byte| *byte == b'\n');
    let mut edited =
        Vec::from_iter(lines.filter(|it| !entry_in(it).is_some_and(|it| it.is_of_user()))).concat();
    if !wanted.is_empty() && edited.last().is_some_and(|byte| *byte != b'\n') {
        edited.push(b'\n');
    }
    edited.extend(wanted.iter().flat_map(|line| format!("{line}\n").into_bytes()));
    edited
}

/// The fingerprints of the keys in `authorized_keys`.
pub(super) fn fingerprints(text: &[u8]) -> BTreeSet<String> {
    let entries = text.split(|byte| *byte == b'\n').filter_map(entry_in);
    entries.filter_map(|it| Some(Fingerprint::of(&it.key)?.to_string())).collect()
}

fn entry_in(line: &[u8]) -> Option<AuthorizedKey> {
    AuthorizedKey::parse(&String::from_utf8_lossy(line.trim_ascii())).ok()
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

    #[test]
    fn a_key_that_moves_to_a_user_stays_until_that_user_is_removed() {
        let key = PublicKey::ed25519([7; 32]).to_string();
        let of_user =
            [AuthorizedKey::parse(&key).unwrap().of_user("ann", Some("20270131235959")).to_string()];
        let owned = BTreeSet::from([key.clone()]);
        let both = user_keys(format!("{key}\n# no line end").as_bytes(), &of_user);
        assert_eq!(
            authorized_keys(&both, &owned, std::slice::from_ref(&key)),
            both,
            "neither step undoes the other"
        );
        let moved = authorized_keys(&both, &owned, &[]);
        assert_eq!(moved, format!("# no line end\n{}\n", of_user[0]).into_bytes());
        assert_eq!(user_keys(&moved, &of_user), moved);
        assert_eq!(fingerprints(&moved), fingerprints(&both));
        assert_eq!(user_keys(&moved, &[]), b"# no line end\n");
    }
}
