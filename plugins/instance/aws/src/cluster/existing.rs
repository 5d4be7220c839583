//! The instances of a region, for the file of an adopted cluster.

use blueprint::ExistingMachine;
use cloud::json::compact;
use serde_json::{Value, json};
use spi::Error;

use crate::api::Api;
use crate::tags;
use crate::wire::{items, text};

pub(super) async fn machines(api: &Api) -> Result<Vec<ExistingMachine>, Error> {
    let input =
        json!({"Filters": [{"Name": "instance-state-name", "Values": ["running"]}], "MaxResults": 1000});
    let reservations =
        api.pages("ec2:DescribeInstances", input, "ReservationSet", ("NextToken", "NextToken")).await?;
    Ok(reservations.iter().flat_map(|it| items(&it["InstancesSet"])).map(machine).collect())
}

fn machine(instance: &Value) -> ExistingMachine {
    let addresses = ["PrivateIpAddress", "IpAddress"].map(|it| text(&instance[it]).to_owned());
    let interfaces = items(&instance["NetworkInterfaceSet"]);
    let primary = interfaces.iter().filter(|it| text(&it["Attachment"]["DeviceIndex"]) == "0");
    let groups = Vec::from_iter(primary.flat_map(|it| items(&it["GroupSet"])).map(|it| &it["GroupId"]));
    let interface =
        json!({"DeviceIndex": 0, "AssociatePublicIpAddress": !addresses[1].is_empty(), "Groups": groups});
    let profile = instance["IamInstanceProfile"]["Arn"].as_str().and_then(|it| it.rsplit('/').next());
    // The user's cloud controller finds its instances by these.
    let mut cluster_tags = tags::read(&instance["TagSet"]);
    cluster_tags.retain(|key, _| key.starts_with("kubernetes.io/cluster/"));
    let launch = json!({"NetworkInterfaces": [interface], "IamInstanceProfile": profile.map(|it| json!({"Name": it}))});
    let zone = text(&instance["Placement"]["AvailabilityZone"]);
    ExistingMachine {
        id: text(&instance["InstanceId"]).to_owned(),
        addresses: addresses.into_iter().filter(|it| !it.is_empty()).collect(),
        network: text(&instance["VpcId"]).to_owned(),
        location: zone.trim_end_matches(|it: char| it.is_ascii_lowercase()).to_owned(),
        machine_type: text(&instance["InstanceType"]).to_owned(),
        image: instance["ImageId"].as_str().map(str::to_owned),
        properties: compact(
            json!({"RunInstancesInput": compact(launch), "Tags": (!cluster_tags.is_empty()).then_some(cluster_tags)}),
        ),
        subnet: instance["SubnetId"].as_str().map(str::to_owned),
        variables: if profile.is_some() { &[] } else { &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] },
    }
}
