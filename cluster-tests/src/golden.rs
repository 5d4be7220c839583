//! The list of the keys that commands print with `-o json`, in `cluster-tests/golden/json-keys.txt`.
//!
//! Each line is the release that introduced a key, a space, and the key.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

/// With a version in this variable, [`check_json_keys`] appends new keys under that version instead of failing.
const RECORD: &str = "INFRAKIT_TEST_RECORD";

/// Fails unless every listed key is still printed, and every printed key is listed.
#[track_caller]
pub fn check_json_keys(printed: &BTreeSet<String>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/json-keys.txt");
    let golden = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (lost, new) = compare(&golden, printed);
    if let Ok(version) = std::env::var(RECORD) {
        let mut golden = std::fs::File::options().append(true).open(&path).expect("it is writable");
        new.iter().for_each(|key| writeln!(golden, "{version} {key}").expect("it is written"));
    } else {
        let version = env!("CARGO_PKG_VERSION");
        assert!(
            new.is_empty(),
            "golden/json-keys.txt lacks these keys. Run this test with {RECORD}={version} to append them: {new:#?}\n\
             These keys in the file are no longer printed: {lost:#?}"
        );
    }
    assert!(lost.is_empty(), "these keys in golden/json-keys.txt are no longer printed: {lost:#?}");
}

/// The lines whose keys are no longer printed, and the printed keys that have no line.
fn compare<'a>(golden: &'a str, printed: &'a BTreeSet<String>) -> (Vec<&'a str>, Vec<&'a str>) {
    let key = |line: &'a str| line.split_once(' ').expect("a version and a key").1;
    let recorded: BTreeSet<&str> = golden.lines().map(key).collect();
    let lost = golden.lines().filter(|line| !printed.contains(key(line)));
    (lost.collect(), printed.iter().map(String::as_str).filter(|it| !recorded.contains(it)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_is_reported_as_a_lost_key_and_a_new_key() {
        let golden = "0.2.0 status .leader\n0.3.0 status .nodes\n";
        let printed = ["status .leader", "status .managers"].map(String::from).into();
        assert_eq!(compare(golden, &printed), (vec!["0.3.0 status .nodes"], vec!["status .managers"]));
    }
}
