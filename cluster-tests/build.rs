//! Compiles the etcd client of the benchmark, and lists the definitions of the public API for the compatibility test.

use std::fmt::Write;
use std::path::PathBuf;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind};

type Failed = Box<dyn std::error::Error>;

const API: &str = "../api/proto";

fn main() -> Result<(), Failed> {
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed={API}");
    let files = protox::compile(["proto/etcd.proto"], ["proto"])?;
    tonic_prost_build::configure().build_server(false).compile_fds(files)?;

    let mut text = String::new();
    for (label, directory) in [("legacy", "legacy"), ("v1", "infrakit/v1")] {
        let mut compiler = protox::Compiler::new([API])?;
        for file in std::fs::read_dir(format!("{API}/{directory}"))? {
            compiler.open_file(file?.path())?;
        }
        list_definitions(label, &compiler.descriptor_pool(), &mut text)?;
    }
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("definitions.txt"), text)?)
}

/// Writes one line for each method, message, field and enum value.
fn list_definitions(label: &str, pool: &DescriptorPool, text: &mut String) -> std::fmt::Result {
    let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
    for service in pool.services() {
        for method in service.methods() {
            let request = format!("{}{}", stream(method.is_client_streaming()), method.input().name());
            let reply = format!("{}{}", stream(method.is_server_streaming()), method.output().name());
            writeln!(
                text,
                "{label} rpc /{}/{} ({request}) returns ({reply})",
                service.full_name(),
                method.name()
            )?;
        }
    }
    for message in pool.all_messages() {
        let Some(name) = message.full_name().strip_prefix("infrakit.v1.") else { continue };
        writeln!(text, "{label} message {name}")?;
        for field in message.fields() {
            writeln!(text, "{label} field {name}.{} = {} {}", field.name(), field.number(), type_of(&field))?;
        }
    }
    for enumeration in pool.all_enums() {
        let Some(name) = enumeration.full_name().strip_prefix("infrakit.v1.") else { continue };
        for value in enumeration.values() {
            writeln!(text, "{label} value {name}.{} = {}", value.name(), value.number())?;
        }
    }
    Ok(())
}

fn type_of(field: &FieldDescriptor) -> String {
    let cardinality = match field.cardinality() {
        Cardinality::Repeated => "repeated ",
        _ if field.supports_presence() => "optional ",
        _ => "",
    };
    match field.kind() {
        Kind::Message(it) => format!("{cardinality}{}", it.name()),
        Kind::Enum(it) => format!("{cardinality}{}", it.name()),
        scalar => format!("{cardinality}{scalar:?}"),
    }
}
