//! Has the linker put the functions that a write passes through next to each other.
//!
//! They are some thousands, each run once, in 60 MB of code: scattered, most of them cost a miss of the processor's cache of page
//! addresses, which is dear in a virtual machine. `deploy/hot-functions` makes the list; one that is out of date costs speed, and
//! nothing else.

use std::env::var;

#[allow(clippy::print_stdout)]
fn main() {
    println!("cargo::rerun-if-changed=hot.ld");
    println!("cargo::rerun-if-env-changed=MOLD_PATH");
    let is = |name: &str, value: &str| var(name).is_ok_and(|it| it == value);
    // Not every linker reads such a script.
    let has_own_linker = ["RUSTC_LINKER", "MOLD_PATH"].iter().any(|it| var(it).is_ok())
        || var("CARGO_ENCODED_RUSTFLAGS").is_ok_and(|it| it.contains("link"));
    if is("PROFILE", "release") && is("TARGET", "x86_64-unknown-linux-gnu") && !has_own_linker {
        let dir = var("CARGO_MANIFEST_DIR").expect("cargo sets it");
        println!("cargo::rustc-link-arg-bins=-T{dir}/hot.ld");
    }
}
