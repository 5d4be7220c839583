//! Runs the `infrakit` program. Because this file exists, `cargo test` builds that program, which the cluster tests need.

use std::process::Command;

#[test]
fn the_program_prints_the_version_of_its_crate() {
    let output = Command::new(env!("CARGO_BIN_EXE_infrakit")).arg("--version").output().expect("it runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains(env!("CARGO_PKG_VERSION")), "{output:?}");
}
