//! The plugin as a small program of its own, which builds without RocksDB.

use std::process::ExitCode;

fn main() -> ExitCode {
    kit::main(&terraform::KIND)
}
