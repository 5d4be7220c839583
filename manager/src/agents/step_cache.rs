//! The steps of recently used templates, so that all agents of a group share one call of the flavor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::access::TokenId;
use model::{Opaque, Part, PluginName};
use parking_lot::Mutex;
use spi::steps::Step;
use tokio::sync::OnceCell;

/// An upgraded flavor may have other steps for the same properties.
const LIFETIME: Duration = Duration::from_secs(60);

pub(crate) struct Steps {
    pub(crate) list: Vec<Step>,
    pub(crate) digest: String,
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
