//! Checks that the files and names in the glossary exist in the code.

use std::fs;
use std::path::Path;

const GLOSSARY: &str = "docs/contributing/glossary.md";

#[test]
fn every_file_and_name_in_the_glossary_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let glossary = fs::read_to_string(root.join(GLOSSARY)).expect("the glossary");
    let mut missing = Vec::new();
    for line in glossary.lines() {
        let columns: Vec<&str> = line.split('|').collect();
        // The last of three columns has paths in backticks, each followed by names from that file.
        let [_, _, _, places, _] = columns[..] else { continue };
        let mut code = String::new();
        for place in places.split('`').skip(1).step_by(2) {
            if place.contains('/') {
                let path = root.join(place);
                code = fs::read_to_string(&path).unwrap_or_default();
                missing.extend((!path.exists()).then_some(place));
            } else {
                let name = place.rsplit("::").next().unwrap_or(place);
                missing.extend((!code.contains(name)).then_some(place));
            }
        }
    }
    assert!(missing.is_empty(), "{GLOSSARY} names files or items that do not exist: {missing:?}");
}
