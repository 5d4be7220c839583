//! Append-only lists of the names that programs rely on, in `cluster-tests/golden`.
//!
//! Each line is the release that introduced a name, a space, and the name.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

/// With a version in this variable, [`check_golden`] appends new names under that version instead of failing.
const RECORD: &str = "INFRAKIT_TEST_RECORD";

/// Fails unless every name in `golden/<file>` still works, and every current name is in that file.
///
/// `aliases` are further names that work, and need no line of their own.
#[track_caller]
pub fn check_golden(file: &str, current: &BTreeSet<String>, aliases: &BTreeSet<String>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(file);
    let golden = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (lost, new) = compare(&golden, current, aliases);
    if let Ok(version) = std::env::var(RECORD) {
        let mut golden = std::fs::File::options().append(true).open(&path).expect("it is writable");
        new.iter().for_each(|name| writeln!(golden, "{version} {name}").expect("it is written"));
    } else {
        let version = env!("CARGO_PKG_VERSION");
        assert!(
            new.is_empty(),
            "golden/{file} lacks these names. Run this test with {RECORD}={version} to append them: {new:#?}\n\
             These names in the file no longer work: {lost:#?}"
        );
    }
    assert!(lost.is_empty(), "these names in golden/{file} no longer work; keep them as aliases: {lost:#?}");
}

/// The lines whose names no longer work, and the current names that have no line.
fn compare<'a>(
    golden: &'a str,
    current: &'a BTreeSet<String>,
    aliases: &BTreeSet<String>,
) -> (Vec<&'a str>, Vec<&'a str>) {
    let name = |line: &'a str| line.split_once(' ').expect("a version and a name").1;
    let recorded: BTreeSet<&str> = golden.lines().map(name).collect();
    let lost = golden.lines().filter(|line| !current.contains(name(line)) && !aliases.contains(name(line)));
    (lost.collect(), current.iter().map(String::as_str).filter(|it| !recorded.contains(it)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_is_reported_unless_the_old_name_is_an_alias() {
        let golden = "0.2.0 group ls\n0.3.0 group settle\n";
        let current = ["group ls", "group resolve"].map(String::from).into();
        let (lost, new) = compare(golden, &current, &BTreeSet::new());
        assert_eq!((lost, new), (vec!["0.3.0 group settle"], vec!["group resolve"]));
        let (lost, new) = compare(golden, &current, &["group settle".to_owned()].into());
        assert_eq!((lost, new), (vec![], vec!["group resolve"]));
    }
}
