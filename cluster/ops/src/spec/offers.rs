//! What the provider sells: the prices in a plan, and the types that a starter or an error names.

use std::time::Duration;

use blueprint::{Blueprint, NodePool, Offer, Price};
use model::objects::cluster::PoolSize;
use spi::Setup;

use super::file::ClusterFile;
use super::resolve::temporary_directory;
use crate::console;

/// Nothing depends on the offers, so a slow provider is not waited for.
const TIMEOUT: Duration = Duration::from_secs(5);
/// What a node of either orchestrator should have.
const MIN_CORES: u64 = 2;
const MIN_MEMORY: f64 = 4.0;
const MAX_SUGGESTIONS: usize = 6;

pub struct Offers(pub Vec<Offer>);

impl Offers {
    pub async fn fetch(blueprint: &dyn Blueprint, location: &str, setup: &Setup) -> Result<Self, String> {
        let offers = tokio::time::timeout(TIMEOUT, blueprint.offers(location, setup)).await;
        offers.map_err(|_| "it did not answer".to_owned())?.map(Self).map_err(|it| it.message)
    }

    fn find(&self, name: &str) -> Option<&Offer> {
        self.0.iter().find(|it| it.name == name)
    }

    /// The types in stock that are large enough for a node, the cheapest first.
    pub fn suitable(&self, architecture: &str) -> Vec<&Offer> {
        let fits =
            |it: &&Offer| it.architecture == architecture && it.cores >= MIN_CORES && it.memory >= MIN_MEMORY;
        let mut all = Vec::from_iter(self.0.iter().filter(|it| it.is_in_stock).filter(fits));
        let price = |offer: &Offer| offer.monthly.as_ref().map_or(f64::INFINITY, |price| price.amount);
        all.sort_by(|a, b| price(a).total_cmp(&price(b)).then(a.memory.total_cmp(&b.memory)));
        all
    }

    /// The type that a new machine probably gets.
    fn expected<'a>(&'a self, types: &[String]) -> Option<&'a Offer> {
        let listed = || types.iter().filter_map(|it| self.find(it));
        listed().find(|it| it.is_in_stock).or_else(|| listed().next())
    }

    /// Other types than these, for a message.
    fn alternatives(&self, types: &[String]) -> Option<String> {
        let others = self.suitable(self.expected(types).map_or("amd64", |it| it.architecture));
        let describe = |it: &&Offer| format!("{} ({} cores, {} GB)", it.name, it.cores, it.memory);
        let named = Vec::from_iter(
            others.iter().filter(|it| !types.contains(&it.name)).take(MAX_SUGGESTIONS).map(describe),
        );
        (!named.is_empty()).then(|| format!("the provider lists these as in stock: {}", named.join(", ")))
    }
}

impl ClusterFile {
    /// Empty if the provider cannot be asked, as without credentials.
    pub async fn offers(&self) -> Offers {
        let fetch = async {
            let location = self.blueprint.choice(&self.cluster, &self.cluster.control_plane)?.location;
            let directory = temporary_directory().ok()?;
            Offers::fetch(self.blueprint, &location, &self.local_setup(directory.path()).ok()?).await.ok()
        };
        fetch.await.unwrap_or(Offers(Vec::new()))
    }

    /// What to do about a pool whose machines the provider refuses.
    pub(crate) fn remedy_for_shortage(&self, pool: &NodePool, offers: &Offers) -> String {
        if self.blueprint.features().hosts {
            return "make a host reachable and free, or add one to Provider.Hosts".to_owned();
        }
        let Some(choice) = self.blueprint.choice(&self.cluster, pool) else {
            return format!(
                "choose another machine type in {}, or raise the account's limit",
                self.input().overrides_of(pool)
            );
        };
        let stock = offers.alternatives(&choice.types).map(|it| format!("; {it}")).unwrap_or_default();
        let verb = if pool.machine_type.is_some() { "add another type to" } else { "change" };
        format!(
            "if the account has reached a limit, have it raised; otherwise {verb} {}, or create the cluster in another location than {}{stock}",
            choice.field, choice.location
        )
    }

    /// Returns a sentence with the price, and warns of types that are sold out or retired.
    pub async fn quote(&self) -> Option<String> {
        let offers = self.offers().await;
        self.stock_warnings(&offers).iter().for_each(|it| console::warn(it));
        self.monthly_price(&offers)
    }

    /// For each pool of which no type can be ordered.
    fn stock_warnings(&self, offers: &Offers) -> Vec<String> {
        let warning = |pool: &NodePool| {
            let choice = self.blueprint.choice(&self.cluster, pool)?;
            let state = match offers.expected(&choice.types) {
                Some(offer) if offer.is_in_stock => return None,
                Some(_) => "is listed as sold out",
                // The provider has no list, or could not be asked.
                None if offers.0.is_empty() => return None,
                // A type is checked only when the cluster first uses it.
                None => "is no longer offered",
            };
            let stock = offers.alternatives(&choice.types).map(|it| format!("; {it}")).unwrap_or_default();
            Some(format!(
                "{}: {} {state} in {}{stock}",
                choice.field,
                choice.types.join(", "),
                choice.location
            ))
        };
        self.cluster.pools().filter_map(warning).collect()
    }

    /// A sentence, if every pool's price is known.
    fn monthly_price(&self, offers: &Offers) -> Option<String> {
        let mut totals = [0.0; 2];
        let mut currency = String::new();
        for pool in self.cluster.pools() {
            let price =
                offers.expected(&self.blueprint.choice(&self.cluster, pool)?.types)?.monthly.as_ref()?;
            for (total, size) in totals.iter_mut().zip([PoolSize::min, PoolSize::max]) {
                *total += price.amount * f64::from(size(pool.size));
            }
            currency.clone_from(&price.currency);
        }
        let [least, most] = totals.map(|amount| Price { amount, currency: currency.clone() });
        let range = if least == most { least.to_string() } else { format!("{least} to {most}") };
        Some(format!(
            "The machines cost {range} a month, without taxes, addresses, load balancers and traffic."
        ))
    }
}
