//! The steps of recently used templates, so that all agents of a group share one call of the flavor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::access::TokenId;
use model::{Opaque, Part, PluginName};
use parking_lot::Mutex;
use spi::steps::{Step, components_digest, digest};
use tokio::sync::OnceCell;

/// An upgraded flavor may have other steps for the same properties.
const LIFETIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Steps {
    pub(crate) list: Vec<Step>,
    pub(crate) digest: String,
    /// The digest of the components among them.
    pub(crate) components: String,
    /// `BootService.Environment`.
    pub(crate) environment: BTreeMap<String, String>,
    /// The flavor's scripts for regular upkeep, once an agent has needed them.
    pub(crate) upkeep: OnceCell<Vec<String>>,
}

impl Steps {
    pub(crate) fn new(list: Vec<Step>, environment: BTreeMap<String, String>) -> Self {
        Self {
            digest: digest(&list),
            components: components_digest(&list),
            list,
            environment,
            upkeep: OnceCell::new(),
        }
    }

    pub(crate) fn component_names(&self) -> BTreeSet<&str> {
        self.list.iter().filter(|it| it.component_state().is_some()).map(|it| it.name.as_str()).collect()
    }
}

type Cell = Arc<OnceCell<Arc<Steps>>>;

/// By the flavor, and a digest of its properties with and without their secrets.
#[derive(Default)]
pub(crate) struct StepCache(Mutex<BTreeMap<(PluginName, TokenId), (Instant, Cell)>>);

impl StepCache {
    /// `resolved` are the flavor's properties with the values of their secrets.
    pub(crate) fn entry(&self, flavor: &Part, resolved: &Opaque) -> Cell {
        let digest = api::token_id([flavor.properties.as_json(), resolved.as_json()].concat().as_bytes());
        let mut cache = self.0.lock();
        cache.retain(|_, (at, _)| at.elapsed() < LIFETIME);
        cache
            .entry((flavor.plugin.clone(), digest))
            .or_insert_with(|| (Instant::now(), Cell::default()))
            .1
            .clone()
    }
}
