//! Creates an instance, and never two for one token.
//!
//! EC2 honours a `ClientToken` only within one zone, and only with one request body. Three rules follow:
//!
//! 1. The subnet depends only on what every attempt of a token shares: the address, the volumes, or the slot and the managers'
//!    placement. It never depends on what this process remembers.
//! 2. A call tries one offering. After a refusal, the managers' next token tries the next one. A second token for a second
//!    offering within one call would be unsafe: a repeat could succeed with the first offering, too.
//! 3. A repeat may have another body, such as a new join token. EC2 then reports a mismatch, and the instance is found by its tag.

use std::net::Ipv4Addr;
use std::time::Duration;

use kit::operations;
use model::InstanceId;
use model::tags::{self as names, Tags};
use serde_json::{Value, json};
use spi::{Call, Class, Error, InstanceSpec, Placement, Shortage};
use tokio::time::Instant;

use super::properties::{Spot, contains};
use super::volumes::{self, Volume};
use super::{Ec2, InstanceType, Launch, TYPE_TAG};
use crate::account::client_token;
use crate::errors::Failure;
use crate::tags;
use crate::wire::{items, text};

/// How long a refused offering is avoided at least.
const AVOIDED_FOR: Duration = Duration::from_secs(180);
/// More than the managers' longest pause between two attempts.
const RETRY_TIME: Duration = Duration::from_secs(40);

/// What AWS may have no capacity for. A launch template may supply the subnet and the instance type.
pub(super) struct Offering<'a> {
    subnet: Option<&'a str>,
    instance_type: Option<&'a str>,
    spot: Option<Spot>,
}

impl<'a> Offering<'a> {
    /// The offerings of one subnet in order of preference; at least one.
    pub(super) fn all(kind: InstanceType, launch: &'a Launch, subnet: Option<&'a str>) -> Vec<Self> {
        let implies_spot = kind == InstanceType::Spot && launch.input.get("InstanceMarketOptions").is_none();
        let spot = launch.spot.clone().or(implies_spot.then(Spot::default));
        let markets = if spot.as_ref().is_some_and(|it| it.fallback_to_on_demand) {
            vec![spot, None]
        } else {
            vec![spot]
        };
        let mut types: Vec<Option<&str>> = launch.instance_types.iter().map(|it| Some(it.as_str())).collect();
        types.resize(types.len().max(1), None);
        markets
            .iter()
            .flat_map(|spot| {
                types.iter().map(move |it| Self { subnet, instance_type: *it, spot: spot.clone() })
            })
            .collect()
    }

    fn name(&self) -> String {
        let market = if self.spot.is_some() { "spot" } else { "on-demand" };
        format!(
            "{market} {} in {}",
            self.instance_type.unwrap_or("instances"),
            self.subnet.unwrap_or("the default subnet")
        )
    }

    /// The request of `RunInstances`, without its token.
    pub(super) fn request(&self, launch: &Launch, spec: &InstanceSpec, tags: &Tags) -> Result<Value, Error> {
        tags::checked(tags)?;
        let mut input = launch.input.clone();
        (input["MinCount"], input["MaxCount"], input["InstanceType"]) =
            (1.into(), 1.into(), self.instance_type.into());
        input["UserData"] = Some(launch.user_data(&spec.init)?).filter(|it| !it.is_empty()).into();
        if input.pointer("/MetadataOptions/HttpTokens").is_none() {
            input["MetadataOptions"]["HttpTokens"] = "required".into();
        }
        if let Some(spot) = &self.spot {
            let options = json!({"MaxPrice": spot.max_price, "SpotInstanceType": "one-time"});
            input["InstanceMarketOptions"] = json!({"MarketType": "spot", "SpotOptions": options});
        }
        self.subnet.into_iter().for_each(|it| Launch::set_on_interface(&mut input, "SubnetId", it));
        address_of(spec)
            .into_iter()
            .for_each(|it| Launch::set_on_interface(&mut input, "PrivateIpAddress", &it.to_string()));
        tags::specify(&mut input, "instance", tags);
        Ok(input)
    }
}

fn address_of(spec: &InstanceSpec) -> Option<Ipv4Addr> {
    spec.logical_id.as_ref()?.as_str().parse().ok()
}

impl Ec2 {
    pub(super) fn instance_tags(
        &self,
        kind: InstanceType,
        launch: &Launch,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Tags {
        let mut tags = self.account.tags_for(&launch.tags, spec, call);
        tags.remove(TYPE_TAG);
        tags.extend((kind == InstanceType::Spot).then(|| (TYPE_TAG.to_owned(), kind.name().to_owned())));
        if let (Some(group), Some(slot)) = (spec.tags.get(names::GROUP), spec.tags.get(names::SLOT)) {
            tags.entry("Name".to_owned()).or_insert_with(|| format!("{group}-{slot}"));
        }
        tags
    }

    /// Checks a prepared spec against the limits of EC2, without calling it.
    pub(crate) fn check_prepared(&self, kind: InstanceType, spec: &InstanceSpec) -> Result<(), Error> {
        let launch = Launch::read(&spec.properties)?;
        volumes::check(spec)?;
        launch.user_data(&spec.init)?;
        tags::checked(&self.instance_tags(kind, &launch, spec, &Call::default()))
    }

    pub(super) async fn provision(
        &self,
        kind: InstanceType,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Result<InstanceId, Error> {
        let (until, mut spec) = (operations::deadline(call), spec.clone());
        let placement = Placement::take_from(&mut spec.tags);
        let launch = Launch::read(&spec.properties)?;
        let mut tags = self.instance_tags(kind, &launch, &spec, call);
        let token = tags[names::INTENT].clone();
        let volumes = self.volumes_for(&launch, &spec).await?;
        if let Some(volume) = volumes.iter().find(|it| it.user.is_some()) {
            let busy = || Error::internal(volume.busy());
            return self.find_by_token(&token).await?.ok_or_else(busy);
        }
        tags.extend(volumes::tag(&volumes));

        let subnet = self.subnet_for(&launch, &spec, &volumes, placement.as_ref(), call).await?;
        let offerings = Offering::all(kind, &launch, subnet);
        // The first that is not known to be unavailable, or else the one whose refusal is oldest.
        let offering = offerings
            .iter()
            .min_by_key(|it| self.recent_refusal(&it.name(), offerings.len()))
            .expect("there is at least one");
        let mut input = offering.request(&launch, &spec, &tags)?;
        if let Some(volume) = volumes.first().filter(|_| subnet.is_none()) {
            input["Placement"]["AvailabilityZone"] = volume.zone.clone().into();
        }
        input["ClientToken"] = client_token(&spec, call).into();
        let result = self.account.api.call_until("ec2:RunInstances", &input, until).await;
        self.listing.invalidate();
        match result {
            Ok(response) => created(items(&response["InstancesSet"]).first().unwrap_or(&Value::Null)),
            Err(it) if it.code == "IdempotentParameterMismatch" => self.after_mismatch(&token).await,
            Err(it) if matches!(it.error.shortage(), Some(Shortage::Capacity | Shortage::Quota)) => {
                Err(self.after_shortage(it, offering, &offerings))
            }
            Err(it) if it.code == "InvalidIPAddress.InUse" => {
                let waiting = || {
                    Error::internal(format!(
                        "{}; if its previous instance is shutting down, the address will be free soon",
                        it.error
                    ))
                };
                self.find_by_token(&token).await?.ok_or_else(waiting)
            }
            Err(it) => Err(it.error),
        }
    }

    async fn subnet_for<'a>(
        &self,
        launch: &'a Launch,
        spec: &InstanceSpec,
        volumes: &[Volume],
        placement: Option<&Placement>,
        call: &Call,
    ) -> Result<Option<&'a str>, Error> {
        let (address, zone) = (address_of(spec), volumes.first().map(|it| it.zone.as_str()));
        let mut fitting = Vec::new();
        for id in &launch.subnets {
            if address.is_some() || zone.is_some() {
                let subnet = self.subnet(id).await?;
                let has_address = address.is_none_or(|it| contains(text(&subnet["CidrBlock"]), it));
                if !has_address || zone.is_some_and(|it| subnet["AvailabilityZone"] != it) {
                    continue;
                }
            }
            fitting.push(id.as_str());
        }
        if fitting.is_empty() && !launch.subnets.is_empty() {
            let needs = [
                address.map(|it| format!("contains the address {it}")),
                zone.map(|it| format!("is in {it}, the zone of its volumes")),
            ];
            let needs: Vec<String> = needs.into_iter().flatten().collect();
            return Err(Error::invalid(format!(
                "the member needs a subnet that {}; add such a subnet to Subnets",
                needs.join(" and ")
            )));
        }
        let slot = spec.tags.get(names::SLOT).and_then(|it| it.parse().ok());
        let by_token = || spec.name(call).as_str().bytes().map(u32::from).sum();
        let position = placement.and_then(|it| it.position).or(slot).unwrap_or_else(by_token);
        let index = position as usize + placement.map_or(0, |it| it.detour as usize);
        Ok(fitting.get(index % fitting.len().max(1)).copied())
    }

    /// An earlier request with this token either created an instance, which may not be listed yet, or was refused.
    async fn after_mismatch(&self, token: &str) -> Result<InstanceId, Error> {
        let has_had_time = self.account.has_had_time_for(token);
        match self.find_by_token(token).await {
            Ok(Some(id)) => Ok(id),
            Ok(None) if has_had_time => Err(Error::internal(
                "an earlier request with this idempotency token left no instance, so the managers will send a new one",
            )),
            Ok(None) => Err(Error::unsure(
                "EC2 knows an earlier request with this idempotency token, but lists no instance for it yet",
            )),
            Err(error) => Err(Error::unsure(error)),
        }
    }

    /// When an offering was refused, if it is still to be avoided. That lasts long enough to try all its alternatives.
    fn recent_refusal(&self, offering: &str, alternatives: usize) -> Option<Instant> {
        self.refused_at
            .get(offering)
            .filter(|at| at.elapsed() < AVOIDED_FOR.max(RETRY_TIME * alternatives as u32))
    }

    /// The shortage counts against the zone only when no other offering is left to try there.
    fn after_shortage(&self, failure: Failure, tried: &Offering<'_>, all: &[Offering<'_>]) -> Error {
        self.refused_at.insert(&tried.name(), Instant::now());
        match all.iter().map(Offering::name).find(|it| self.recent_refusal(it, all.len()).is_none()) {
            Some(next) => Error::new(
                Class::Unavailable,
                format!("AWS refuses {} ({}); trying {next} next", tried.name(), failure.code),
            ),
            None => failure.error,
        }
    }

    /// The living instance that was created with a token.
    async fn find_by_token(&self, token: &str) -> Result<Option<InstanceId>, Error> {
        let wanted = Tags::from([(names::INTENT.to_owned(), token.to_owned())]);
        let found = self.instances(json!({"Filters": tags::filters(&wanted)})).await?;
        let mut own = found.iter().filter(|it| kit::tags::has_all(&tags::read(&it["TagSet"]), &wanted));
        Ok(own.find_map(|it| created(it).ok()))
    }
}

fn created(instance: &Value) -> Result<InstanceId, Error> {
    let id = instance["InstanceId"]
        .as_str()
        .ok_or_else(|| Error::unsure("the response of ec2:RunInstances names no instance"))?;
    match text(&instance["InstanceState"]["Name"]) {
        "shutting-down" | "terminated" => Err(Error::internal(format!(
            "{id} was terminated right after its launch: {}",
            text(&instance["StateReason"]["Message"])
        ))),
        _ => Ok(id.into()),
    }
}
