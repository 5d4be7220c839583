//! Servers, networks, load balancers and other resources of Hetzner Cloud.
//!
//! A name is unique in a project, and follows from the token, so the plugin has class B.

mod balancers;
mod cluster;
mod errors;
mod labels;
mod options;
mod pace;
mod project;
mod properties;
mod ranges;
mod resources;
mod servers;
mod services;
mod verification;

use std::sync::Arc;

use cloud::Settings;
use spi::{Kind, NotMade, Plugin, Setup};

pub use cluster::ClusterBlueprint;
use options::OPTIONS;
use project::{PROFILE, Project};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "hetzner",
    summary: "creates servers in Hetzner Cloud",
    options: OPTIONS,
    schema: cloud::schema::<properties::ServerProperties>("1.0.0").with_types(resources::schemas),
    make: |setup| Box::pin(async move { make(&setup) }),
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let project = Arc::new(Project::new(&Settings::new(setup, OPTIONS))?);
    let (plugin, checks) =
        cloud::plugin_and_preflight(setup, &PROFILE, servers::Servers::new(project.clone()))?;
    let plugin = resources::add_to(plugin, checks, &project, setup)?;
    Ok(plugin.with_balancers(Arc::new(balancers::LoadBalancers::new(project, setup)?)))
}
