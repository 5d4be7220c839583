//! The properties of an instance, and everything that can be found wrong with them offline.

use std::io::Write;
use std::net::Ipv4Addr;

use flate2::Compression;
use flate2::write::GzEncoder;
use kit::boot;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use spi::Error;
use types::tags::Tags;
use types::{Allocation, Opaque, Problem};

use crate::shapes::{self, none_of, problem};
use crate::tags;
use crate::wire::{items, text};

/// The limit of EC2, before base64.
const MAX_USER_DATA: usize = 16 << 10;
/// Each alternative costs a lookup at plan time.
const MAX_ALTERNATIVES: usize = 20;

/// The AWS resource to create for each member. `aws/ec2-instance` and `aws/ec2-spot-instance` take the fields whose description does not begin with "For `aws/TYPE`".
#[derive(Deserialize, JsonSchema, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct InstanceProperties {
    /// The request of the EC2 operation `RunInstances`, such as `ImageId`, `InstanceType` and `LaunchTemplate`. `ImageId` may be
    /// `resolve:ssm:PARAMETER`, which is replaced with the value of that SSM parameter when the spec is applied. `UserData` is plain
    /// text, and is joined with the flavor's boot script.
    run_instances_input: Option<Map<String, Value>>,
    /// An alternative to `RunInstancesInput`, for specs of Docker's InfraKit: the request of the EC2 operation
    /// `RequestSpotInstances`, with `SpotPrice` and `LaunchSpecification`.
    request_spot_instances_input: Option<Map<String, Value>>,
    /// Tags for each created resource, in addition to those of the flavor and InfraKit. At most 38 are allowed.
    tags: Option<Tags>,
    /// IDs of the subnets to spread the members over. A member whose logical ID is an IP address is created in the subnet that
    /// contains the address. Replaces `RunInstancesInput.SubnetId`.
    subnets: Option<Vec<String>>,
    /// EC2 instance types, in order of preference. The next type is used while AWS has no capacity for the previous one. Replaces
    /// `RunInstancesInput.InstanceType`.
    instance_types: Option<Vec<String>>,
    /// Further instance types, which are tried after those. Changing them replaces no instance.
    fallback_types: Vec<String>,
    /// Creates spot instances, which AWS may take away with two minutes of notice. Write `{}` for the defaults.
    spot: Option<Spot>,
    /// Existing EBS volumes to attach to the instance, each as `{VolumeId, Device}`. For groups with several members, use the
    /// flavor's `Attachments` instead.
    attach_volume_inputs: Option<Vec<Map<String, Value>>>,
    /// Compresses the user data with gzip, so that a boot script of more than 16 KiB can fit. The image must use cloud-init.
    /// The scripts of the Kubernetes, Swarm and ZooKeeper flavors are compressed whenever they would not fit otherwise.
    compress_user_data: bool,
}

/// How spot instances are requested.
#[derive(Deserialize, JsonSchema, Default, Clone)]
#[serde(default, rename_all = "PascalCase", expecting = "a map, such as {} or {FallbackToOnDemand: true}")]
pub(super) struct Spot {
    /// The highest price per hour in US dollars, as a string such as "0.05". Defaults to the on-demand price.
    pub(super) max_price: Option<String>,
    /// Creates an on-demand instance when AWS has no spot capacity or quota for any of the instance types.
    pub(super) fallback_to_on_demand: bool,
}

/// Checked properties.
pub(crate) struct Launch {
    /// The request, without what the other fields hold.
    pub(super) input: Value,
    /// The property that the request came from.
    pub(super) path: &'static str,
    pub(super) tags: Tags,
    pub(super) subnets: Vec<String>,
    pub(super) instance_types: Vec<String>,
    pub(super) fallback_types: Vec<String>,
    /// The properties that those two came from.
    pub(super) subnets_path: String,
    pub(super) instance_types_path: String,
    pub(super) spot: Option<Spot>,
    /// The ID and the device of each volume.
    pub(super) volumes: Vec<(String, String)>,
    user_data: String,
    compress: bool,
}

impl Launch {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        let mut written: InstanceProperties = spi::properties::read_opaque("aws", properties)?;
        let mut problems = Vec::new();
        let (path, mut input) = written.request(&mut problems);
        none_of(std::mem::take(&mut problems))?;

        let mut tags = tags::take_specified(&mut input, "instance");
        tags.extend(written.tags.unwrap_or_default());
        tags::check(&tags, tags::RESERVED, &mut problems);
        let subnet = take(&mut input, "SubnetId")
            .or_else(|| take(input.pointer_mut("/NetworkInterfaces/0")?, "SubnetId"));
        let (subnets, subnets_path) =
            alternatives("Subnets", written.subnets, (path, "SubnetId", subnet), &mut problems);
        let instance_type = (path, "InstanceType", take(&mut input, "InstanceType"));
        let (instance_types, instance_types_path) =
            alternatives("InstanceTypes", written.instance_types, instance_type, &mut problems);
        let fallback_types = written.fallback_types;
        let volume = |(at, it): (usize, Map<String, Value>)| {
            let path = format!("AttachVolumeInputs[{at}]");
            let mut it = shapes::normalize("ec2:AttachVolume", &it.into(), &path, &mut problems);
            it["InstanceId"] = "".into();
            shapes::require("ec2:AttachVolume", &it, &path, &mut problems);
            (text(&it["VolumeId"]).to_owned(), text(&it["Device"]).to_owned())
        };
        let volumes = written.attach_volume_inputs.into_iter().flatten().enumerate().map(volume).collect();
        let user_data = take(&mut input, "UserData").unwrap_or_default();
        let (spot, compress) = (written.spot, written.compress_user_data);
        let launch = Self {
            input,
            path,
            tags,
            subnets,
            instance_types,
            fallback_types,
            subnets_path,
            instance_types_path,
            spot,
            volumes,
            user_data,
            compress,
        };
        launch.check(&mut problems);
        problems.extend(launch.user_data("").err().into_iter().flat_map(|it| it.problems));
        none_of(problems).map(|()| launch)
    }

    fn check(&self, problems: &mut Vec<Problem>) {
        let mut refuse = |holds: bool, field: &str, what: &str, remedy: &str| {
            problems.extend(holds.then(|| problem(&format!("{}.{field}", self.path), what, remedy)));
        };
        let lacks = |field: &str| self.input.get(field).is_none();
        let required = "this field is required without a LaunchTemplate";
        refuse(
            lacks("LaunchTemplate") && lacks("ImageId"),
            "ImageId",
            required,
            "write the ID of an AMI, or resolve:ssm:PARAMETER",
        );
        refuse(
            lacks("LaunchTemplate") && self.instance_types.is_empty(),
            "InstanceType",
            required,
            "write a type such as t3.small",
        );
        refuse(
            !lacks("ClientToken"),
            "ClientToken",
            "InfraKit sets this field for each instance",
            "remove it",
        );
        refuse(
            self.input["DryRun"] == true,
            "DryRun",
            "no instance would be created",
            "remove it, and use `infrakit plan`",
        );
        refuse(
            self.spot.is_some() && !lacks("InstanceMarketOptions"),
            "InstanceMarketOptions",
            "this field and `Spot` are mutually exclusive",
            "remove one",
        );
        let is_persistent = self
            .input
            .pointer("/InstanceMarketOptions/SpotOptions/SpotInstanceType")
            .is_some_and(|it| it == "persistent");
        refuse(is_persistent, "InstanceMarketOptions", PERSISTENT, "set the spot request type to `one-time`");
        let has_zone = self.input.pointer("/Placement/AvailabilityZone").is_some();
        refuse(
            has_zone && self.subnets.len() > 1,
            "Placement.AvailabilityZone",
            "a zone cannot be set when `Subnets` has several entries",
            "remove it",
        );
    }

    /// Refuses what only one machine can have, in a group of several.
    pub(crate) fn check_allocation(&self, allocation: &Allocation) -> Result<(), Error> {
        if allocation.count() > 1 && !self.volumes.is_empty() {
            let what = "a volume can be attached to only one of the group's members";
            return none_of(vec![problem(
                "AttachVolumeInputs",
                what,
                "use the flavor's Attachments, with a volume for each logical ID",
            )]);
        }
        Ok(())
    }

    /// The user data with the flavor's boot script, in base64.
    pub(super) fn user_data(&self, init: &str) -> Result<String, Error> {
        let refuse = |what: String, remedy: &str| {
            Error::in_properties("aws", vec![problem(&format!("{}.UserData", self.path), what, remedy)])
        };
        let joined = boot::join(&[("UserData", &self.user_data), ("the flavor", init)])
            .map_err(|it| refuse(it.to_string(), ""))?;
        let mut data = boot::user_data(&joined).into_bytes();
        // The scripts of the built-in flavors grow between releases, and a spec that fitted must still fit.
        let compress = self.compress || data.len() > MAX_USER_DATA && boot::is_supervised(init);
        if compress && !data.is_empty() {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            data = encoder.write_all(&data).and_then(|()| encoder.finish()).map_err(Error::internal)?;
        }
        let remedy = if compress {
            "shorten the boot script"
        } else {
            "shorten the boot script, or set `CompressUserData: true`"
        };
        boot::base64_within(&data, MAX_USER_DATA).map_err(|it| refuse(it.to_string(), remedy))
    }

    /// Sets a field of the request, or of its first network interface if it declares interfaces.
    pub(super) fn set_on_interface(input: &mut Value, field: &str, value: &str) {
        match input.pointer_mut("/NetworkInterfaces/0") {
            Some(interface) => interface[field] = value.into(),
            None => input[field] = value.into(),
        }
    }
}

const PERSISTENT: &str = "a persistent spot request would recreate the instances that InfraKit destroys";

impl InstanceProperties {
    /// The normalized request of `RunInstances`, and the property that it comes from.
    fn request(&mut self, problems: &mut Vec<Problem>) -> (&'static str, Value) {
        const SPOT: &str = "RequestSpotInstancesInput";
        const SPECIFICATION: &str = "RequestSpotInstancesInput.LaunchSpecification";
        let Some(spot) = self.request_spot_instances_input.take() else {
            let input = self.run_instances_input.take().unwrap_or_default().into();
            return (
                "RunInstancesInput",
                shapes::normalize("ec2:RunInstances", &input, "RunInstancesInput", problems),
            );
        };
        if self.run_instances_input.is_some() {
            problems.push(problem(
                SPOT,
                "this field and `RunInstancesInput` are mutually exclusive",
                "remove one",
            ));
        }
        let mut spot = shapes::normalize("ec2:RequestSpotInstances", &spot.into(), SPOT, problems);
        let max_price = take(&mut spot, "SpotPrice");
        self.spot.get_or_insert_default().max_price.clone_from(&max_price);
        if take(&mut spot, "Type").is_some_and(|it| it == "persistent") {
            problems.push(problem(
                &format!("{SPOT}.Type"),
                PERSISTENT,
                "set the spot request type to `one-time`",
            ));
        }
        for field in spot
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .filter(|it| !["LaunchSpecification", "InstanceCount"].contains(&it.as_str()))
        {
            let what = "this field is not supported, because spot instances are created with RunInstances";
            problems.push(problem(&format!("{SPOT}.{field}"), what, "remove it"));
        }
        let mut specification = spot.get("LaunchSpecification").cloned().unwrap_or(json!({}));
        take(&mut specification, "AddressingType");
        (SPECIFICATION, shapes::normalize("ec2:RunInstances", &specification, SPECIFICATION, problems))
    }
}

/// Removes a string from an object. An empty one counts as absent.
fn take(object: &mut Value, field: &str) -> Option<String> {
    object.as_object_mut()?.remove(field)?.as_str().filter(|it| !it.is_empty()).map(str::to_owned)
}

/// A list of alternatives, or the single value of the request, and the path of that property.
fn alternatives(
    name: &str,
    list: Option<Vec<String>>,
    (request, field, one): (&str, &str, Option<String>),
    problems: &mut Vec<Problem>,
) -> (Vec<String>, String) {
    let list = list.unwrap_or_default();
    if one.is_some() && !list.is_empty() {
        problems.push(problem(
            name,
            format!("this field and `{field}` are mutually exclusive"),
            "remove one",
        ));
    } else if list.len() > MAX_ALTERNATIVES {
        problems.push(problem(
            name,
            format!("the list has {} entries, and the limit is {MAX_ALTERNATIVES}", list.len()),
            "shorten it",
        ));
    }
    one.map_or((list, name.to_owned()), |it| (vec![it], format!("{request}.{field}")))
}

/// Whether an IPv4 range in CIDR notation contains an address.
pub(super) fn contains(range: &str, address: Ipv4Addr) -> bool {
    let parsed = range
        .split_once('/')
        .and_then(|(base, bits)| Some((base.parse::<Ipv4Addr>().ok()?, bits.parse::<u32>().ok()?)));
    parsed.is_some_and(|(base, bits)| (base.to_bits() ^ address.to_bits()).leading_zeros() >= bits)
}

/// The devices that the request itself uses.
pub(super) fn devices(input: &Value) -> impl Iterator<Item = &str> {
    items(&input["BlockDeviceMappings"]).iter().map(|it| text(&it["DeviceName"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: Value) -> Result<Launch, Error> {
        Launch::read(&Opaque::from_json(properties.to_string()))
    }

    #[test]
    fn the_properties_of_dockers_infrakit_are_accepted() {
        let request = json!({"ImageId": "ami-1", "InstanceType": "t2.micro", "KeyName": null, "UserData": "echo a",
            "NetworkInterfaces": [{"DeviceIndex": 0, "SubnetId": "subnet-1", "Groups": ["sg-1"]}]});
        let plain = json!({"Tags": {"a": "b"}, "RunInstancesInput": request, "AttachVolumeInputs": null});
        let spot = json!({"RequestSpotInstancesInput": {"SpotPrice": "0.1", "Type": "one-time", "LaunchSpecification": request}});
        for (properties, price) in [(plain, None), (spot, Some("0.1".to_owned()))] {
            let launch = read(properties).expect("it is valid");
            assert_eq!((&launch.subnets[0][..], &launch.instance_types[0][..]), ("subnet-1", "t2.micro"));
            assert_eq!(
                launch.user_data("echo b"),
                Ok(data_encoding::BASE64.encode(b"#!/bin/sh\necho a\necho b"))
            );
            assert_eq!(launch.spot.and_then(|it| it.max_price), price);
        }
    }

    #[test]
    fn bad_input_is_refused_with_its_path_and_a_remedy() {
        let many: Tags = (0..39).map(|n| (n.to_string(), String::new())).collect();
        for (pointer, value, expected) in [
            ("/Tags", json!(many), "Tags: there are 39 tags, and AWS allows 50"),
            ("/Tags", json!({"aws:x": ""}), "Tags.aws:x: AWS does not accept this key"),
            ("/Tags", json!({"a": "\u{1}"}), "control character"),
            ("/InstanceTypes", json!(["t3.large"]), "`InstanceType` are mutually exclusive"),
            ("/RunInstancesInput/ImageId", json!(null), "RunInstancesInput.ImageId: this field is required"),
            ("/RunInstancesInput/UserData", json!("x".repeat(20_000)), "the user data has 20010 bytes"),
            (
                "/RunInstancesInput",
                json!({"NetworkInterfaces": [3]}),
                "NetworkInterfaces[0]: the value has the wrong type",
            ),
            (
                "/AttachVolumeInputs",
                json!([{"VolumeId": "vol-1"}]),
                "AttachVolumeInputs[0].Device: this field is required",
            ),
        ] {
            let mut properties = json!({"RunInstancesInput": {"ImageId": "a", "InstanceType": "b", "UserData": ""},
                "Tags": null, "InstanceTypes": null, "AttachVolumeInputs": null});
            *properties.pointer_mut(pointer).expect("the field") = value;
            let error = read(properties).err().expect(expected);
            assert!(
                error.message.contains(expected) && error.problems.iter().all(|it| !it.remedy.is_empty()),
                "{error}"
            );
        }
    }
}
