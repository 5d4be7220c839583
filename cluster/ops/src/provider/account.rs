//! What a cluster has at its provider. This needs no manager, so it also works for a dead cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use blueprint::cloud_controller::{self, CREATED_FOR_TAG, ServiceResource, ServiceResources};
use blueprint::{CLUSTER_TAG, Features};
use futures_util::future::try_join_all;
use kit::memo::Memo;
use model::objects::owned::{COLLECTION_TAG, ENTRY_TAG};
use model::objects::resource::is_data_type;
use model::tags::{self, Tags};
use model::{Description, InstanceId, PluginName};
use spi::{Call, Class, Directory, Finding, Instances, Preflight, interface};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::access::home;
use crate::failure::Failure;
use crate::plugins::served::Served;
use crate::spec::file::ClusterFile;
use crate::spec::resolve::temporary_directory;

/// Plugins answer from their latest listing, so this costs no requests.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first listing of a large account takes several calls.
const LISTING_TIMEOUT: Duration = Duration::from_secs(120);
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// For a plugin that declares none, as the managers assume.
const DEFAULT_LAG: Duration = Duration::from_secs(30);
const MACHINES_PER_PAGE: u32 = 50;
/// Unlike the plugin's listings, each listing of the Services' load balancers counts against the provider's rate limit.
const SERVICE_LISTING_INTERVAL: Duration = Duration::from_secs(3);
/// The tags in which the CSI drivers store the name of a volume's claim.
const CLAIM_TAGS: [&str; 2] = ["pvc-name", "kubernetes.io/created-for/pvc/name"];

/// A machine or another resource of the cluster.
#[derive(Clone)]
pub(crate) struct Asset {
    pub(crate) plugin: PluginName,
    pub(crate) instance: Description,
    pub(crate) holds_data: bool,
}

impl Asset {
    pub(crate) fn tag(&self, key: &str) -> &str {
        self.instance.tags.get(key).map_or("", String::as_str)
    }

    fn first_tag(&self, keys: impl IntoIterator<Item = &'static str>) -> &str {
        keys.into_iter().map(|it| self.tag(it)).find(|it| !it.is_empty()).unwrap_or_default()
    }

    pub(crate) fn owner(&self) -> &str {
        self.first_tag([tags::OWNER, CREATED_FOR_TAG])
    }

    /// The name of its resource, its group or its claim.
    pub(crate) fn name(&self) -> &str {
        self.first_tag([ENTRY_TAG, tags::GROUP].into_iter().chain(CLAIM_TAGS))
    }

    /// The location, or a zone in it. Empty if the provider reports none.
    pub(crate) fn zone(&self) -> String {
        spi::Location::of(&self.instance).zone
    }

    /// When a flavor prepared the machine, in milliseconds since the Unix epoch.
    pub(crate) fn created_ms(&self) -> Option<u64> {
        let of_swarm = self.tag("infrakit_link_created").parse::<jiff::Timestamp>().ok();
        let seconds = of_swarm.map(jiff::Timestamp::as_second);
        let seconds = seconds.or_else(|| self.tag("infrakit.kubernetes.created").parse().ok())?;
        u64::try_from(seconds).ok()?.checked_mul(1000)
    }

    /// The lineage of the managers that have created it.
    pub(crate) fn lineage(&self) -> Option<u32> {
        tags::lineage_of(self.tag(tags::INTENT))
    }

    #[cfg(test)]
    pub(crate) fn example(id: &str, tags: &[(&str, &str)]) -> Self {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let instance = Description { id: id.into(), logical_id: None, tags, properties: None, state: None };
        Self { plugin: PluginName::new("cloud"), instance, holds_data: false }
    }

    /// A Service's load balancer has the owner of its network.
    fn of_service(resource: ServiceResource, network: &Self) -> Self {
        let tags = Tags::from([
            (tags::OWNER.to_owned(), network.owner().to_owned()),
            (ENTRY_TAG.to_owned(), resource.name),
        ]);
        let instance = Description { id: resource.id, logical_id: None, tags, properties: None, state: None };
        Self { plugin: PluginName::new(resource.kind), instance, holds_data: false }
    }
}

/// Such as `3 × hetzner, 1 × hetzner/network`.
pub(crate) fn summary<'a>(assets: impl IntoIterator<Item = &'a Asset>) -> String {
    let mut counts = BTreeMap::<&PluginName, usize>::new();
    assets.into_iter().for_each(|it| *counts.entry(&it.plugin).or_default() += 1);
    let parts = Vec::from_iter(counts.iter().map(|(plugin, count)| format!("{count} × {plugin}")));
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

/// These commands start the plugin themselves, and have no `--set`.
fn without_flag_advice(message: &str) -> String {
    match message.split_once("start the plugin with --set ") {
        Some((what, advice)) => match advice.split_once(" or the variable ") {
            Some((_, variable)) => format!("{what}export {variable}"),
            None => format!("{what}add it to Provider.Options"),
        },
        None => message.to_owned(),
    }
}

/// Repeats a listing that is slow or has failed, unless the provider has refused it for good. Wrong credentials have to fail quickly, but
/// after the provider `has_answered` once, a failure is probably a short outage.
async fn listing<T, F>(
    what: &str,
    has_answered: bool,
    remedy: &str,
    list: impl Fn() -> F,
) -> Result<T, Failure>
where
    F: Future<Output = Result<T, spi::Error>>,
{
    let began = Instant::now();
    let mut failures = 0;
    loop {
        let error = match list().await {
            Ok(all) => return Ok(all),
            Err(error) => error,
        };
        let is_slow = matches!(error.class, Class::Exhausted | Class::Unsure) || error.is_still_running();
        failures += u32::from(!is_slow && !has_answered);
        let is_final = error.class == Class::InvalidSpec || error.message.contains(spi::credential::REFUSED);
        if is_final || failures == 3 || began.elapsed() > LISTING_TIMEOUT {
            let failure = Failure::new(format!("cannot list {what}"));
            return Err(failure.cause(without_flag_advice(&error.message)).remedy(remedy));
        }
        sleep(POLL_INTERVAL * 2).await;
    }
}

/// The remedy for a failed listing, which names only fields that the provider has.
fn listing_remedy(features: &Features) -> &'static str {
    match (features.hosts, features.location) {
        (true, _) => {
            "correct the hosts, Provider.Hosts or Provider.Files.key-file, and run the command again"
        }
        (_, Some(_)) => {
            "check your access to the provider, its credentials and Provider.Location, and run the command again"
        }
        (_, None) => "check your access to the provider and its credentials, and run the command again",
    }
}

/// The provider's plugin, which runs until this is dropped.
pub(crate) struct Account {
    pub(crate) plugin: spi::Client,
    pub(crate) plugins_dir: PathBuf,
    name: String,
    pub(crate) control_plane: String,
    /// The namespace, if the plugin has one. Only a query for it lists the half-created resources of `aws`.
    query: Tags,
    /// In the order of deletion, each with whether it holds data.
    types: Vec<(PluginName, bool)>,
    /// Without a namespace, the instances of the user's own groups have only their owner's tag.
    pub(crate) owners: BTreeSet<String>,
    services: Option<Box<dyn ServiceResources>>,
    /// By the ID of their network.
    service_listings: Memo<Vec<ServiceResource>>,
    has_answered: AtomicBool,
    listing_remedy: &'static str,
    _served: Served,
    _directory: TempDir,
}

impl Account {
    pub(crate) async fn open(file: &ClusterFile) -> Result<Self, Failure> {
        Self::start(file, true).await
    }

    /// The plugin also sees the machines that have none of the cluster's tags yet.
    pub(crate) async fn open_whole(file: &ClusterFile) -> Result<Self, Failure> {
        Self::start(file, false).await
    }

    async fn start(file: &ClusterFile, has_namespace: bool) -> Result<Self, Failure> {
        let directory = temporary_directory()?;
        let mut setup = file.local_setup(directory.path())?;
        if !has_namespace {
            setup.options.remove("namespace");
        }
        file.blueprint.sign_in(&setup).await.map_err(|it| file.refused(it))?;
        // By default, a plugin declares the listing lag of 500 machines, and both creation and deletion wait for the lag.
        let is_small = file.cluster.pools().map(|it| it.size.max()).sum::<u32>() <= MACHINES_PER_PAGE;
        if is_small && builtin::kind(file.kind()).is_some_and(|it| it.takes("rate-limit")) {
            setup.options.entry("listing-interval".to_owned()).or_insert_with(|| "6s".to_owned());
        }
        let services = match cloud_controller::may_be_enabled(&file.cluster) {
            true => file.blueprint.service_resources(&file.name, &setup).map_err(|it| file.refused(it))?,
            false => None,
        };
        home::create_directory(&setup.directory)?;
        let options = Vec::from_iter(setup.options.iter().map(|(key, value)| format!("{key}={value}")));
        let served = Served::start(&[setup.name], &options, &setup.directory).await;
        let served = served.map_err(|it| file.invalid(format!("Provider: {}", it.what)).cause(it.cause))?;
        let began = Instant::now();
        let plugin = loop {
            match Directory::new(&setup.directory).find(&file.cluster.provider.plugin) {
                Err(_) if began.elapsed() < START_TIMEOUT => sleep(POLL_INTERVAL).await,
                found => break found?.client(),
            }
        };
        let hello = plugin.hello().await?;
        let types = file.plugin.types.iter().map(PluginName::new).enumerate().map(|(at, it)| {
            let holds_data = at > 0 && (hello.serves(interface::DATA, it.subtype()) || is_data_type(&it));
            (it, holds_data)
        });
        Ok(Self {
            plugin,
            plugins_dir: setup.directory,
            name: file.name.clone(),
            control_plane: file.control_plane(),
            query: Tags::from_iter(
                setup.options.contains_key("namespace").then(|| (CLUSTER_TAG.to_owned(), file.name.clone())),
            ),
            types: types.collect(),
            owners: BTreeSet::new(),
            services,
            service_listings: Memo::new(SERVICE_LISTING_INTERVAL),
            has_answered: AtomicBool::new(false),
            listing_remedy: listing_remedy(&file.blueprint.features()),
            _served: served,
            _directory: directory,
        })
    }

    /// How long a new instance may be missing from a listing.
    pub(crate) async fn lag(&self) -> Result<Duration, Failure> {
        Ok(self.plugin.hello().await?.lists_within().map_or(DEFAULT_LAG, |it| Duration::from_millis(it.0)))
    }

    /// In the order of deletion.
    pub(crate) async fn list(&self) -> Result<Vec<Asset>, Failure> {
        let mut by_type = try_join_all(self.types.iter().map(|it| self.list_type(it))).await?;
        for (position, asset) in self.list_services(&by_type).await?.into_iter().rev() {
            by_type[position].insert(0, asset);
        }
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(by_type.into_iter().flatten().collect())
    }

    fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    fn position(&self, plugin: &str) -> Option<usize> {
        self.types.iter().position(|it| it.0.as_str() == plugin)
    }

    /// What the cloud controller has created, each with the position of the type before which it is deleted.
    async fn list_services(&self, by_type: &[Vec<Asset>]) -> Result<Vec<(usize, Asset)>, Failure> {
        let Some(services) = &self.services else { return Ok(Vec::new()) };
        let machines = Vec::from_iter(by_type[0].iter().map(|it| &it.instance));
        let mut found = Vec::new();
        let is_network =
            |it: &&Asset| it.tag(COLLECTION_TAG) == self.name && it.name() == cloud_controller::NETWORK;
        for network in Vec::from_iter(by_type.iter().flatten().filter(is_network)) {
            let id = &network.instance.id;
            let fetch =
                listing("the load balancers of Services", self.has_answered(), self.listing_remedy, || {
                    services.list(id, &machines)
                });
            for it in self.service_listings.get_or_fetch(id.as_str(), fetch).await? {
                found.push((
                    self.position(it.deleted_before).unwrap_or_default(),
                    Asset::of_service(it, network),
                ));
            }
        }
        Ok(found)
    }

    pub(crate) async fn machines(&self) -> Result<Vec<Asset>, Failure> {
        let machines = self.list_type(&self.types[0]).await?;
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(machines)
    }

    pub(crate) fn control_plane_in(&self, assets: &[Asset]) -> Vec<Description> {
        assets
            .iter()
            .filter(|it| it.tag(tags::GROUP) == self.control_plane)
            .map(|it| it.instance.clone())
            .collect()
    }

    /// What the plugin finds wrong with its access to the provider.
    pub(crate) async fn problems(&self) -> Result<Vec<Finding>, spi::Error> {
        if !self.plugin.hello().await?.serves(interface::PREFLIGHT, "") {
            return Ok(Vec::new());
        }
        let began = Instant::now();
        let mut attempts = 0;
        loop {
            let found = self
                .plugin
                .diagnose()
                .await
                .map(|all| Vec::from_iter(all.into_iter().filter(|it| !it.remedy.is_empty())));
            attempts += 1;
            match found {
                Err(error) if error.class == Class::Unsure && began.elapsed() < LISTING_TIMEOUT => {}
                // A diagnosis has only a few seconds, so a slow first connection can fail it.
                Ok(problems)
                    if attempts < 3
                        && problems.iter().any(|it| !it.what.contains(spi::credential::REFUSED)) => {}
                other => return other,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn describe(&self, plugin: &PluginName) -> Result<Vec<Description>, Failure> {
        let instances = self.plugin.instances(plugin.subtype());
        listing(&format!("`{plugin}`"), self.has_answered(), self.listing_remedy, || {
            instances.describe(&self.query, true)
        })
        .await
    }

    /// Whichever cluster they belong to. See [`Self::open_whole`].
    pub(crate) async fn all_machines(&self) -> Result<Vec<Description>, Failure> {
        self.describe(&self.types[0].0).await
    }

    /// Adds tags to a machine. The call is repeated while its outcome is unknown.
    pub(crate) async fn label(&self, machine: &InstanceId, tags: &Tags) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            match self
                .plugin
                .instances(self.types[0].0.subtype())
                .label(machine, tags, &Call::default())
                .await
            {
                Err(error)
                    if matches!(error.class, Class::Unsure | Class::Exhausted)
                        && began.elapsed() < START_TIMEOUT =>
                {
                    sleep(POLL_INTERVAL).await
                }
                result => {
                    return result.map_err(|it| {
                        Failure::new(format!("cannot tag the machine `{machine}`")).cause(it.message)
                    });
                }
            }
        }
    }

    async fn list_type(&self, (plugin, holds_data): &(PluginName, bool)) -> Result<Vec<Asset>, Failure> {
        let all = self.describe(plugin).await?;
        let assets = all.into_iter().map(|instance| Asset {
            plugin: plugin.clone(),
            instance,
            holds_data: *holds_data,
        });
        let belongs = |it: &Asset| match it.tag(CLUSTER_TAG) {
            "" => !it.owner().is_empty() && self.owners.contains(it.owner()),
            name => name == self.name,
        };
        Ok(assets.filter(belongs).collect())
    }

    pub(crate) async fn destroy_one(&self, Asset { plugin, instance, .. }: &Asset) -> Result<(), spi::Error> {
        match self.services.as_ref().filter(|_| self.position(plugin.as_str()).is_none()) {
            Some(services) => services.delete(plugin.as_str(), &instance.id).await,
            None => {
                self.plugin
                    .instances(plugin.subtype())
                    .destroy(&instance.id, "terminate", &Call::default())
                    .await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_listing_that_is_refused_for_good_is_not_repeated() {
        for has_answered in [false, true] {
            let calls = Cell::new(0);
            let list = || {
                calls.set(calls.get() + 1);
                std::future::ready(if calls.get() == 1 {
                    Err(spi::Error::invalid("refused"))
                } else {
                    Ok(())
                })
            };
            assert_eq!(listing("hosts", has_answered, "", list).await.unwrap_err().cause, "refused");
        }
    }
}
