//! Checks the imports of the crates against a copy of the dependency table in ARCHITECTURE.md.

use std::collections::BTreeSet;

use cargo_metadata::{DependencyKind, MetadataCommand};

/// Who may import whom. A plugin sees nothing of the managers.
const ARROWS: &[(&str, &[&str])] = &[
    ("infrakit-types", &[]),
    ("infrakit-model", &["infrakit-types"]),
    ("infrakit-template", &[]),
    ("infrakit-playbook", &["infrakit-template"]),
    ("infrakit-raft", &["infrakit-model"]),
    ("infrakit-http", &[]),
    ("infrakit-spi", &["infrakit-types", "infrakit-template", "infrakit-http"]),
    ("infrakit-kit", &["infrakit-types", "infrakit-http", "infrakit-spi"]),
    ("infrakit-images", &["infrakit-types", "infrakit-spi", "infrakit-kit"]),
    ("infrakit-aws-session", &["infrakit-types", "infrakit-spi", "infrakit-kit"]),
    ("infrakit-blueprint", &["infrakit-types", "infrakit-spi"]),
    ("infrakit-cloud", &["infrakit-types", "infrakit-spi", "infrakit-kit"]),
    ("infrakit-bucket", &["infrakit-spi", "infrakit-kit", "infrakit-aws-session", "infrakit-cloud"]),
    (
        PLUGIN,
        &[
            "infrakit-types",
            "infrakit-template",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-aws-session",
            "infrakit-bucket",
            "infrakit-cloud",
            "infrakit-images",
            "infrakit-blueprint",
        ],
    ),
    ("infrakit-builtin", &["infrakit-types", "infrakit-spi", "infrakit-blueprint", PLUGIN]),
    ("infrakit-api", &["infrakit-model"]),
    ("infrakit-cluster-expand", &["infrakit-model", "infrakit-spi"]),
    (
        "infrakit-manager",
        &[
            "infrakit-model",
            "infrakit-template",
            "infrakit-raft",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-api",
            "infrakit-http",
            "infrakit-cluster-expand",
            "infrakit-autoscale",
            "infrakit-diagnosis",
            "infrakit-web",
        ],
    ),
    ("infrakit-diagnosis", &["infrakit-model", "infrakit-api"]),
    ("infrakit-web", &["infrakit-model", "infrakit-api"]),
    ("infrakit-autoscale", &["infrakit-model", "infrakit-spi"]),
    (
        "infrakit-cluster-backup",
        &[
            "infrakit-model",
            "infrakit-template",
            "infrakit-raft",
            "infrakit-api",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-bucket",
        ],
    ),
    (
        "infrakit-agent",
        &[
            "infrakit-model",
            "infrakit-template",
            "infrakit-raft",
            "infrakit-api",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-cluster-backup",
        ],
    ),
    (
        "infrakit-cluster-ops",
        &[
            "infrakit-model",
            "infrakit-template",
            "infrakit-raft",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-blueprint",
            "infrakit-api",
            "infrakit-cluster-expand",
            "infrakit-cluster-backup",
            "infrakit-agent",
            "infrakit-diagnosis",
            "infrakit-manager",
            "infrakit-builtin",
        ],
    ),
    (
        "infrakit-cli",
        &[
            "infrakit-model",
            "infrakit-template",
            "infrakit-playbook",
            "infrakit-raft",
            "infrakit-spi",
            "infrakit-kit",
            "infrakit-images",
            "infrakit-blueprint",
            "infrakit-api",
            "infrakit-cluster-ops",
            "infrakit-cluster-backup",
            "infrakit-agent",
            "infrakit-diagnosis",
            "infrakit-manager",
            "infrakit-builtin",
        ],
    ),
    ("infrakit-cluster-tests", &["infrakit-model", "infrakit-api", "infrakit-spi", "infrakit-autoscale"]),
    (
        "infrakit-sim",
        &["infrakit-model", "infrakit-raft", "infrakit-spi", "infrakit-cluster-expand", "infrakit-manager"],
    ),
];

/// Every plugin.
const PLUGIN: &str = "infrakit-{instance,flavor,data,balancer}-*";

/// The row of a crate.
fn row(name: &str) -> &str {
    let plugins = ["infrakit-instance-", "infrakit-flavor-", "infrakit-data-", "infrakit-balancer-"];
    if plugins.iter().any(|it| name.starts_with(it)) { PLUGIN } else { name }
}

/// What `types` and `model` must never import: they have no I/O, no clock, no randomness and no tasks.
const NOT_IN_THE_MODEL: &[&str] =
    &["tokio", "tonic", "openraft", "rocksdb", "tracing", "rand", "futures-util"];

#[test]
fn every_crate_imports_only_what_its_room_may() {
    let metadata = MetadataCommand::new()
        .manifest_path(concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml"))
        .exec()
        .expect("cargo metadata");
    let ours: BTreeSet<String> = metadata.workspace_packages().iter().map(|it| it.name.to_string()).collect();
    let rows: BTreeSet<String> = ours.iter().map(|it| row(it).to_owned()).collect();
    let known: BTreeSet<String> = ARROWS.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(rows, known, "a new room needs its line here and in ARCHITECTURE.md");
    for package in metadata.workspace_packages() {
        let (_, allowed) =
            ARROWS.iter().find(|(name, _)| *name == row(&package.name)).expect("checked above");
        // Even a dev-dependency would recompile a plugin's tests after every edit of the planner.
        let plugins = metadata.workspace_root.join("plugins");
        if package.manifest_path.starts_with(&plugins) {
            for dependency in &package.dependencies {
                let is_outside = dependency.path.as_ref().is_some_and(|path| !path.starts_with(&plugins));
                let name = dependency.name.as_str();
                assert!(
                    !is_outside || matches!(name, "infrakit-types" | "infrakit-template"),
                    "{} may not import {name}, not even in its tests",
                    package.name
                );
            }
        }
        for dependency in package.dependencies.iter().filter(|it| it.kind == DependencyKind::Normal) {
            let name = dependency.name.as_str();
            if ours.contains(name) {
                assert!(allowed.contains(&row(name)), "{} may not import {name}", package.name);
            }
            if matches!(package.name.as_str(), "infrakit-types" | "infrakit-model") {
                assert!(!NOT_IN_THE_MODEL.contains(&name), "{} may not import {name}", package.name);
            }
            let store = matches!(name, "openraft" | "rocksdb");
            assert!(!store || package.name.as_str() == "infrakit-raft", "{name} belongs to raft alone");
        }
    }
}

#[test]
fn plain_cargo_test_covers_every_crate_that_needs_no_system_library() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let metadata = MetadataCommand::new().current_dir(root).no_deps().exec().expect("cargo metadata");
    let omitted = metadata.packages.iter().filter(|it| !metadata.workspace_default_members.contains(&it.id));
    assert_eq!(Vec::from_iter(omitted.map(|it| it.name.as_str())), ["infrakit-instance-libvirt"]);

    let tree = ["tree", "--locked", "--prefix", "none"];
    let tree =
        std::process::Command::new(env!("CARGO")).args(tree).current_dir(root).output().expect("cargo tree");
    let tree = String::from_utf8_lossy(&tree.stdout);
    assert!(tree.contains("infrakit-cli") && !tree.contains("virt-sys"), "{tree}");
}

/// Named by no source of ours: by code that is generated, or by the list of kinds.
const NAMED_ELSEWHERE: [&str; 1] = ["tonic-prost"];

#[test]
fn every_dependency_is_named_by_a_source() {
    let metadata = MetadataCommand::new()
        .manifest_path(concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml"))
        .exec()
        .expect("cargo metadata");
    let lib_of = |name: &str| {
        let package = metadata.packages.iter().find(|it| it.name.as_str() == name);
        let lib =
            package.and_then(|it| it.targets.iter().find(|target| target.is_lib() || target.is_proc_macro()));
        lib.map_or_else(|| name.replace('-', "_"), |lib| lib.name.replace('-', "_"))
    };
    let mut idle = Vec::new();
    for package in metadata.workspace_packages() {
        let mut sources = String::new();
        let dir = package.manifest_path.parent().expect("a directory").as_std_path();
        read(dir, &mut sources);
        let words: BTreeSet<&str> = sources.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        for dependency in &package.dependencies {
            let name =
                dependency.rename.clone().unwrap_or_else(|| lib_of(&dependency.name)).replace('-', "_");
            let is_kind = package.name.as_str() == "infrakit-builtin" && row(&dependency.name) == PLUGIN;
            let is_named = words.contains(name.as_str());
            if !is_named && !is_kind && !NAMED_ELSEWHERE.contains(&dependency.name.as_str()) {
                idle.push(format!("{}: {}", package.name, dependency.name));
            }
        }
    }
    assert!(idle.is_empty(), "remove these from the manifests: {idle:#?}");
}

/// Appends every Rust source below a directory.
fn read(dir: &std::path::Path, sources: &mut String) {
    for entry in std::fs::read_dir(dir).expect("a directory of ours").flatten() {
        let path = entry.path();
        if path.is_dir() {
            read(&path, sources);
        } else if path.extension().is_some_and(|it| it == "rs") {
            sources.push_str(&std::fs::read_to_string(&path).expect("a source"));
        }
    }
}
