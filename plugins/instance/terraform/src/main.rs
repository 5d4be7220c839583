//! The plugin as a small program of its own, which builds without RocksDB.

use std::process::ExitCode;

fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).with_target(false).init();
    spi::run(&terraform::KIND)
}
