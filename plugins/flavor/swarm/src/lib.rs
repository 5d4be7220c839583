//! The flavor of Docker Swarm: its instances are the managers and the workers of one Swarm.
//!
//! There are two types, `swarm/manager` and `swarm/worker`, with the properties that Docker's InfraKit gave them:
//!
//! | property | meaning |
//! |---|---|
//! | `SwarmJoinIP` | the address of the manager that makes the Swarm; the others join it. Required without `BootService` |
//! | `Docker` | `Host` and `TLS` of the engine to ask, which has to be a manager, or the one that becomes the first |
//! | `EngineLabels` | labels of the engines, beside those that are there |
//! | `Attachments` | what instances get attached, by logical id, or `*` for all |
//! | `InitScriptTemplateURL` | a script in place of the built-in one, from a template |
//!
//! `Capacity` and `GPUs` are additions: see `hardware.rs`.
//!
//! The managers are a group with `LogicalIDs`, which are their addresses, or with a `Size` and `BootService`.
//! An instance is matched to its node by a *link*: a value that is both a tag of the instance and a label of its engine.
//! Host names need not be unique, so they are not used.
//!
//! Join tokens are fetched when an instance is prepared, and are in its script alone.

mod address;
mod address_pool;
mod config;
mod convert;
mod daemon_config;
mod docker;
mod drain;
mod engine;
mod engines;
#[cfg(test)]
mod fake;
mod flavor;
mod hardware;
mod inheritance;
mod install;
mod link;
mod maintenance;
mod node_labels;
mod node_list;
mod nodes;
mod overlays;
mod pinning;
mod properties;
mod prune;
mod quorum;
mod reconnect;
mod rotation;
mod routes;
mod script;
mod scripts;
mod services;
mod storage;
mod tls;
mod token;
mod verdict;
mod volumes;
mod workloads;

use std::sync::Arc;

use spi::{Kind, KindOption, NotMade, Plugin, Schema, Setup};

pub use config::{Config, configure};
use engine::Role;
use engines::Engines;
use flavor::Nodes;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "swarm",
    summary: "joins instances to a Docker Swarm as managers or workers, checks their health and drains \
              them",
    options: &[
        KindOption {
            key: "host",
            summary: "Docker Engine for groups that do not set Docker.Host: unix://PATH or \
                      tcp://HOST:PORT [default: unix:///var/run/docker.sock]",
            variable: Some("DOCKER_HOST"),
        },
        KindOption {
            key: "certificates",
            summary: "directory with ca.pem, cert.pem and key.pem, for a TLS connection to `host`",
            variable: Some("DOCKER_CERT_PATH"),
        },
        KindOption {
            key: "scripts",
            summary: "directories and URL prefixes, separated by commas, that InitScriptTemplateURL may \
                      refer to [default: none]",
            variable: None,
        },
        KindOption {
            key: "drain",
            summary: "how long to wait for a node's tasks to move to other nodes before the node is \
                      removed; a longer stop grace period of a task extends it [default: 45s]",
            variable: None,
        },
        KindOption {
            key: "rotate",
            summary: "set to true to rotate a join token once all machines that received it have joined \
                      [default: false]",
            variable: None,
        },
        KindOption {
            key: "initialize",
            summary: "set to true to create a new Swarm for groups without SwarmJoinIP; only `infrakit bootstrap` \
                      should set it [default: false]",
            variable: None,
        },
        KindOption {
            key: "nodes",
            summary: "set to true to serve the nodes of the Swarm at `host` as the instance type `node`, \
                      for gc objects [default: false]",
            variable: None,
        },
    ],
    schema: Schema::of::<properties::Written>("1.0.0")
        .with_check(|it, _| properties::Properties::read(it).map(|_| Vec::new())),
    make: |setup| Box::pin(async move { make(&setup).map_err(NotMade::Options) }),
};

fn make(setup: &Setup) -> Result<Plugin, String> {
    let config = configure(&setup.options)?;
    if !kit::switch("nodes", setup.options.get("nodes").map(String::as_str))? {
        return Ok(plugin(config));
    }
    let nodes = Arc::new(node_list::NodeList(docker::Remote::at(&config.engine)?));
    Ok(plugin(config).with_instances("node", nodes))
}

/// The plugin. The engine need not be there yet.
pub fn plugin(config: Config) -> Plugin {
    let engines = Arc::new(Engines::new(config));
    let of = |role| Arc::new(Nodes { role, engines: Arc::clone(&engines) });
    Plugin::default()
        .with_flavor(Role::Manager.as_str(), of(Role::Manager))
        .with_flavor(Role::Worker.as_str(), of(Role::Worker))
        .with_route_source(Arc::new(routes::Services(engines.config.engine.clone())))
        .updating()
        .maintaining()
        .with_workloads()
        .with_volumes()
        .with_steps()
        .with_scopes()
        .handling_lost_instances()
        .telling_sources()
        .with_dry_runs()
        .taking_encoded_secrets()
}
