//! Compiles the public proto without a `protoc` on the machine, and reads out of it whom each call requires.

use std::collections::BTreeSet;
use std::fmt::Write;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor, Value};

/// The files of `infrakit.v1`.
const NOUNS: [&str; 17] = [
    "access",
    "agent",
    "boot",
    "cluster",
    "diagnosis",
    "flavor",
    "group",
    "member",
    "node",
    "object",
    "overview",
    "rollout",
    "secret",
    "session",
    "spec_file",
    "terraform",
    "variable",
];

type Failed = Box<dyn std::error::Error>;

fn main() -> Result<(), Failed> {
    println!("cargo:rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler
        .include_source_info(true)
        .include_imports(true)
        .open_files(NOUNS.map(|noun| format!("infrakit/v1/{noun}.proto")))?
        .open_file("externalgrpc/cloud_provider.proto")?;
    let directory = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    let pool = compiler.descriptor_pool();
    std::fs::write(directory.join("requires.rs"), requires(&pool)?)?;
    std::fs::write(directory.join("anywhere.rs"), anywhere(&pool)?)?;
    std::fs::write(directory.join("descriptors.bin"), pool.encode_to_vec())?;
    let mut in_files = BTreeSet::new();
    for name in IN_PLAN_FILES {
        add_with_parts(&pool.get_message_by_name(name).ok_or(name)?, &mut in_files);
    }
    let mut build = tonic_prost_build::configure();
    for name in &in_files {
        let path = format!(".{name}");
        build = build
            .message_attribute(&path, "#[derive(serde::Serialize, serde::Deserialize)]")
            .message_attribute(&path, "#[serde(rename_all = \"camelCase\", default, deny_unknown_fields)]");
    }
    // The digest of a plan file covers its JSON. Fields added after 0.3.0 are left out when unset, so that older files stay valid.
    for (field, is_unset) in [
        ("Spec.min_size", "Option::is_none"),
        ("Spec.max_size", "Option::is_none"),
        ("Spec.keep_size", "std::ops::Not::not"),
        ("Spec.discard_data", "std::ops::Not::not"),
        ("KeptPlan.volumes", "Vec::is_empty"),
    ] {
        build = build.field_attribute(
            format!(".infrakit.v1.{field}"),
            format!("#[serde(skip_serializing_if = {is_unset:?})]"),
        );
    }
    Ok(build.compile_fds(compiler.file_descriptor_set())?)
}

/// What plan files have.
const IN_PLAN_FILES: [&str; 5] = [
    "infrakit.v1.KeptPlan",
    "infrakit.v1.Takeover",
    "infrakit.v1.ObjectSpec",
    "infrakit.v1.ObjectChange",
    "infrakit.v1.PrunePlan",
];

/// The name of a message, and those of all messages that are in it.
fn add_with_parts(message: &MessageDescriptor, all: &mut BTreeSet<String>) {
    if all.insert(message.full_name().to_owned()) {
        for field in message.fields() {
            if let Kind::Message(part) = field.kind() {
                add_with_parts(&part, all);
            }
        }
    }
}

/// The arms of a `match` over the paths of all calls. A call without the option is an error: there is no default.
fn requires(pool: &DescriptorPool) -> Result<String, Failed> {
    let option =
        pool.get_extension_by_name("infrakit.v1.requires").ok_or("the proto has no option `requires`")?;
    let mut arms = String::from("match path {\n");
    for service in pool.services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let options = method.options();
            if !options.has_extension(&option) {
                return Err(format!(
                    "gRPC method {path} does not declare the role that callers need: add `option \
                     (requires) = ...`"
                )
                .into());
            }
            let required = match options.get_extension(&option).as_ref() {
                Value::EnumNumber(0) => "None",
                Value::EnumNumber(1) => "Some(Role::Viewer)",
                Value::EnumNumber(2) => "Some(Role::Operator)",
                Value::EnumNumber(3) => "Some(Role::Admin)",
                other => {
                    return Err(format!(
                        "gRPC method {path}: `option (requires)` must be PUBLIC, VIEWER, OPERATOR or \
                         ADMIN, but is {other:?}"
                    )
                    .into());
                }
            };
            writeln!(arms, "    {path:?} => {required},")?;
        }
    }
    arms.push_str("    _ => Some(Role::Admin),\n}\n");
    Ok(arms)
}

/// Whether the path is that of a call that any manager answers.
fn anywhere(pool: &DescriptorPool) -> Result<String, Failed> {
    let option =
        pool.get_extension_by_name("infrakit.v1.anywhere").ok_or("the proto has no option `anywhere`")?;
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let paths = methods
        .filter(|method| method.options().get_extension(&option).as_ref() == &Value::Bool(true))
        .map(|method| format!("\"/{}/{}\"", method.parent_service().full_name(), method.name()));
    Ok(format!("matches!(path, {})", paths.collect::<Vec<_>>().join(" | ")))
}
