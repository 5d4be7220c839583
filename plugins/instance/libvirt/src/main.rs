//! The plugin as a program, which `infrakit plugin start libvirt` starts.

use std::process::ExitCode;

fn main() -> ExitCode {
    kit::main(&libvirt::KIND)
}
