//! Computes the new text of a file that a step shares with other programs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::{Map, Value};
use spi::ssh_keys::AuthorizedKey;

/// `authorized_keys` with the `wanted` lines. `owned` has every line that a step has ever had. A key is recognized whatever its options
/// and its comment are.
pub(super) fn authorized_keys(current: &str, owned: &BTreeSet<String>, wanted: &[String]) -> String {
    let owned = Vec::from_iter(owned.iter().filter_map(|line| AuthorizedKey::parse(line).ok()));
    let is_owned =
        |line: &str| AuthorizedKey::parse(line).is_ok_and(|found| owned.iter().any(|it| it.key == found.key));
    let others = current.lines().filter(|line| !is_owned(line));
    wanted.iter().map(String::as_str).chain(others).flat_map(|line| [line, "\n"]).collect()
}

pub(super) fn entry_name(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(name, _)| name)
}

/// The JSON object with the `wanted` entries in its lists, or `None` if it has them. `owned` has the names of the entries that are
/// wanted, or were wanted before.
pub(super) fn json_lists(
    current: &str,
    owned: &BTreeMap<String, BTreeSet<String>>,
    wanted: &BTreeMap<String, Vec<String>>,
) -> io::Result<Option<String>> {
    let mut object: Map<String, Value> =
        if current.trim().is_empty() { Map::new() } else { serde_json::from_str(current)? };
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
    Ok(has_changed.then(|| format!("{:#}\n", Value::Object(object))))
}

#[cfg(test)]
mod tests {
    use spi::ssh_keys::PublicKey;

    use super::*;

    #[test]
    fn a_removed_key_goes_in_any_spelling_and_an_undeclared_key_stays() {
        let [old, new, other] = [1, 2, 3].map(|byte| PublicKey::ed25519([byte; 32]).to_string());
        let current = format!("# by hand\n{other} ada\nno-pty {old} laptop\r\n{old}");
        let owned = BTreeSet::from([old, new.clone()]);
        let wanted = [new];
        let edited = authorized_keys(&current, &owned, &wanted);
        assert_eq!(edited, format!("{}\n# by hand\n{other} ada\n", wanted[0]));
        assert_eq!(authorized_keys(&edited, &owned, &wanted), edited);
    }
}
