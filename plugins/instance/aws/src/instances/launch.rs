//! Creates an instance, and never two for one token.
//!
//! EC2 honours a `ClientToken` only within one zone, and only with one request body. A call therefore has one of two modes. The mode
//! depends only on what every attempt of a token shares.
//!
//! * **One offering.** The subnet follows from the address, the volumes, or the slot and the managers' placement, and never from
//!   what this process remembers. A repeat can then send its request again. If the repeat has another body, such as a new join
//!   token, EC2 reports a mismatch, and the instance is found by its tag.
//! * **Search.** The first attempt tries one offering after another, each with its own `ClientToken`, until one is not refused. A
//!   repeat cannot know which offering that was, so it only looks for the tag and never launches. If it finds nothing, the managers
//!   wait for the listing lag before they use a new token. Because of that wait, only members that are likely to need it search.

use std::net::Ipv4Addr;

use kit::operations;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use spi::{Call, Class, Error, InstanceSpec, Placement, Shortage};
use types::tags::{self as names, Tags};

use super::listing::has_ended;
use super::properties::{Spot, contains};
use super::volumes::{self, Volume};
use super::{Ec2, InstanceType, Launch, TYPE_TAG};
use crate::account::client_token;
use crate::errors::Failure;
use crate::tags;
use crate::wire::text;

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
        types.extend(launch.fallback_types.iter().map(|it| Some(it.as_str())));
        markets
            .iter()
            .flat_map(|spot| {
                types.iter().map(move |it| Self { subnet, instance_type: *it, spot: spot.clone() })
            })
            .collect()
    }

    /// The name of an instance's offering, and the names of all offerings in its subnet. A terminated instance has no subnet.
    pub(super) fn names_for(
        kind: InstanceType,
        launch: &'a Launch,
        instance: &Value,
    ) -> Option<(String, Vec<String>)> {
        let subnet = match &launch.subnets[..] {
            [] => None,
            [only] => Some(only),
            several => Some(several.iter().find(|it| instance["SubnetId"] == it.as_str())?),
        };
        let all = Self::all(kind, launch, subnet.map(String::as_str));
        let of_type =
            all.iter().filter(|it| it.instance_type.is_none_or(|it| instance["InstanceType"] == it));
        let own = of_type.max_by_key(|it| it.spot.is_some() == (instance["InstanceLifecycle"] == "spot"))?;
        Some((own.name(), all.iter().map(Self::name).collect()))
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

fn has_type(instance: &Value, kind: InstanceType) -> bool {
    tags::read(&instance["TagSet"]).contains_key(TYPE_TAG) == (kind == InstanceType::Spot)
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

    /// Launches the instance, or finds that of an earlier call, which may be terminated by now.
    pub(super) async fn launch(
        &self,
        kind: InstanceType,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Result<Value, Error> {
        let instance = self.launch_with(kind, spec, call, &client_token(spec, call)).await?;
        if has_type(&instance, kind) || !has_ended(&instance) {
            return Ok(instance);
        }
        // A selector has tried the other type first, whose failed instance has used up the `ClientToken`.
        let second_token = kind.key(spec.name(call).as_str());
        let has_had_time = self.account.has_had_time_for(&second_token);
        let instance = self.launch_with(kind, spec, call, &second_token).await?;
        if has_type(&instance, kind) || has_had_time {
            return Ok(instance);
        }
        Err(Error::unsure(
            "the outcome of the launch is unknown: EC2 lists no instance of this type for \
             the idempotency token yet",
        ))
    }

    async fn launch_with(
        &self,
        kind: InstanceType,
        spec: &InstanceSpec,
        call: &Call,
        client_token: &str,
    ) -> Result<Value, Error> {
        let (until, mut spec) = (operations::deadline(call), spec.clone());
        let placement = Placement::take_from(&mut spec.tags);
        let launch = Launch::read(&spec.properties)?;
        let mut tags = self.instance_tags(kind, &launch, &spec, call);
        let token = tags[names::INTENT].clone();
        // Resuming a creation must not depend on the quota or the rate limit of launches.
        let is_repeat = placement.as_ref().is_some_and(|it| it.repeat);
        let earlier = if is_repeat { Some(self.find_by_token(kind, &token).await) } else { None };
        if let Some(Ok(Some(instance))) = earlier {
            return Ok(instance);
        }
        let volumes = self.volumes_for(&launch, &spec).await?;
        if let Some(volume) = volumes.iter().find(|it| it.user.is_some()) {
            let busy = || Error::internal(volume.busy());
            return self.find_by_token(kind, &token).await?.ok_or_else(busy);
        }
        tags.extend(volumes::tag(&volumes));

        let subnets = self.subnets_for(&launch, &spec, &volumes, placement.as_ref(), call).await?;
        let mut offerings = Offering::all(kind, &launch, subnets.first().copied());
        let searches = placement.as_ref().is_some_and(|placement| {
            let has_tag = |name: &str| tags.get(name).is_some_and(|it| it == "true");
            let is_bound =
                spec.logical_id.is_some() || placement.previous.is_some() || has_tag(names::EXCLUSIVE);
            let expects_shortage = offerings.len() > 1 || placement.detour > 0 || has_tag(names::SCARCE);
            if expects_shortage && !is_bound {
                offerings
                    .extend(subnets.iter().skip(1).flat_map(|it| Offering::all(kind, &launch, Some(*it))));
            }
            offerings.len() > 1
        });
        if searches && let Some(found) = earlier {
            return found.map_err(Error::unsure)?.ok_or_else(|| {
                Error::internal(
                    "an earlier launch request was interrupted, and EC2 lists no instance that it created",
                )
            });
        }

        let offering_names: Vec<String> = offerings.iter().map(Offering::name).collect();
        let mut shortage: Option<Error> = None;
        for index in self.refusals.candidates(&offering_names, !searches) {
            let (offering, name) = (&offerings[index], &offering_names[index]);
            let mut input = offering.request(&launch, &spec, &tags)?;
            if let Some(volume) = volumes.first().filter(|_| offering.subnet.is_none()) {
                input["Placement"]["AvailabilityZone"] = volume.zone.clone().into();
            }
            let of_offering = match searches && index > 0 {
                true => format!("{}-{index}", spec.name(call)),
                false => client_token.to_owned(),
            };
            input["ClientToken"] = self.in_namespace(of_offering).into();
            let result = self.account.api.call_until("ec2:RunInstances", &input, until).await;
            let failure = match result {
                Err(it) if matches!(it.error.shortage(), Some(Shortage::Capacity | Shortage::Quota)) => it,
                result => return self.after_request(kind, result, &tags).await,
            };
            self.refusals.record(name);
            if !searches {
                return Err(self.after_shortage(failure, name, &offering_names));
            }
            tracing::info!(offering = %name, code = %failure.code, "AWS cannot launch this instance type in this subnet; avoiding the combination for a few minutes");
            // A quota error makes the managers wait longer, which is wrong if another offering only lacks capacity.
            shortage =
                shortage.filter(|it| it.shortage() == Some(Shortage::Capacity)).or(Some(failure.error));
        }
        Err(shortage.expect("there is at least one candidate"))
    }

    /// A selector gives all its choices the same token. With one `ClientToken` for all, EC2 would repeat the first choice's failure.
    /// If a release before 0.5.0 began the creation, a repeat finds the instance by its tag.
    fn in_namespace(&self, client_token: String) -> String {
        if self.account.namespace.is_empty() {
            return client_token;
        }
        let scoped = json!([client_token, self.account.namespace]).to_string();
        data_encoding::HEXLOWER.encode(&Sha256::digest(scoped)[..16])
    }

    /// The outcome of a `RunInstances` request that was not refused for a shortage.
    async fn after_request(
        &self,
        kind: InstanceType,
        result: Result<Value, Failure>,
        sent: &Tags,
    ) -> Result<Value, Error> {
        let token = &sent[names::INTENT];
        match result {
            Ok(response) => {
                let mut instance = response["InstancesSet"][0].clone();
                if text(&instance["InstanceId"]).is_empty() {
                    return Err(Error::unsure("the response of ec2:RunInstances names no instance"));
                }
                // The response need not have the tags.
                let all: Tags = sent.clone().into_iter().chain(tags::read(&instance["TagSet"])).collect();
                instance["TagSet"] = tags::list(&all);
                Ok(instance)
            }
            Err(it) if it.code == "IdempotentInstanceTerminated" => {
                self.find_by_token(kind, token).await?.ok_or(it.error)
            }
            Err(it) if it.code == "IdempotentParameterMismatch" => self.after_mismatch(kind, token).await,
            Err(it) if it.code == "InvalidIPAddress.InUse" => {
                let waiting = || {
                    Error::internal(format!(
                        "{}; if the member's previous instance is still shutting down, the address will be free soon",
                        it.error
                    ))
                };
                self.find_by_token(kind, token).await?.ok_or_else(waiting)
            }
            Err(it) => Err(it.error),
        }
    }

    /// The subnets that fit the member, beginning with its own.
    async fn subnets_for<'a>(
        &self,
        launch: &'a Launch,
        spec: &InstanceSpec,
        volumes: &[Volume],
        placement: Option<&Placement>,
        call: &Call,
    ) -> Result<Vec<&'a str>, Error> {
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
        let first = index % fitting.len().max(1);
        fitting.rotate_left(first);
        Ok(fitting)
    }

    /// An earlier request with this token either created an instance, which may not be listed yet, or was refused.
    async fn after_mismatch(&self, kind: InstanceType, token: &str) -> Result<Value, Error> {
        let has_had_time = self.account.has_had_time_for(token);
        match self.find_by_token(kind, token).await {
            Ok(Some(instance)) => Ok(instance),
            Ok(None) if has_had_time => Err(Error::internal(
                "an earlier launch request with this idempotency token left no instance; the managers will send a new request",
            )),
            Ok(None) => Err(Error::unsure(
                "EC2 knows an earlier request with this idempotency token, but lists no instance for it yet",
            )),
            Err(error) => Err(Error::unsure(error)),
        }
    }

    /// The shortage counts against the zone only when no other offering is left to try there.
    pub(super) fn after_shortage(&self, failure: Failure, tried: &str, all: &[String]) -> Error {
        match self.refusals.next_open(all) {
            Some(next) => Error::new(
                Class::Unavailable,
                format!("AWS refuses {tried} ({}); trying {next} next", failure.code),
            ),
            None => failure.error,
        }
    }

    /// The instance that was created with a token, even if it is terminated. An instance of this type is preferred.
    async fn find_by_token(&self, kind: InstanceType, token: &str) -> Result<Option<Value>, Error> {
        let mut wanted = self.account.namespace.clone();
        wanted.insert(names::INTENT.to_owned(), token.to_owned());
        let found = self.instances(json!({"Filters": tags::filters(&wanted)})).await?;
        let own = found.into_iter().filter(|it| kit::tags::has_all(&tags::read(&it["TagSet"]), &wanted));
        Ok(own.min_by_key(|it| (!has_type(it, kind), has_ended(it))))
    }
}
