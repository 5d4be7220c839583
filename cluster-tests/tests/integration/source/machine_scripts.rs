//! Checks the scripts that run on machines for commands that a supported image lacks.

use std::fs;
use std::path::{Path, PathBuf};

fn sources(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("the directory").map(|it| it.expect("an entry").path());
    let files = entries.flat_map(|it| if it.is_dir() { sources(&it) } else { vec![it] });
    files.filter(|it| it.extension().is_some_and(|it| it == "sh" || it == "rs" || it == "yaml")).collect()
}

/// The `install` of Ubuntu's Rust coreutils fails if the input is a pipe and the file exists.
#[test]
fn no_script_installs_a_file_from_its_standard_input() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut found = Vec::from_iter(
        ["agent", "cli/src", "cluster", "manager/src", "plugins"]
            .iter()
            .flat_map(|it| sources(&root.join(it))),
    );
    found.retain(|path| {
        fs::read_to_string(path)
            .expect("text")
            .lines()
            .any(|it| it.contains("install ") && it.contains("/dev/stdin"))
    });
    assert!(found.is_empty(), "use `write_file` of kit::boot in {found:?}");
}
