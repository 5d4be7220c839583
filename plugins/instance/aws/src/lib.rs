//! EC2 instances and other resources of AWS. Each type of the plugin is one kind of resource.

mod account;
mod api;
mod balancers;
mod cluster;
mod errors;
mod images;
mod instances;
mod inventory;
mod preflight;
mod resources;
mod schema;
mod shapes;
mod tags;
mod wire;

use std::sync::Arc;

use kit::listing::Freshness;
use spi::{Events, Kind, KindOption, NotMade, Plugin, Schema, Setup};

use account::Account;
pub use cluster::ClusterBlueprint;
use instances::{Ec2, InstanceType};
use resources::Resources;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "aws",
    summary: "creates EC2 instances and other AWS resources",
    options: &[
        KindOption {
            key: "region",
            summary: "AWS region [default: from AWS_REGION, the profile, or the instance metadata]",
            variable: Some("INFRAKIT_AWS_REGION"),
        },
        KindOption {
            key: "profile",
            summary: "profile in the AWS configuration files [default: from AWS_PROFILE or AWS_DEFAULT_PROFILE]",
            variable: None,
        },
        KindOption {
            key: "namespace",
            summary: "tags, as KEY=VALUE,..., that every new resource gets; resources without them are not listed",
            variable: Some("INFRAKIT_AWS_NAMESPACE_TAGS"),
        },
        KindOption {
            key: "interruption-queue",
            summary: "name or URL of an SQS queue that receives spot interruption warnings from EventBridge",
            variable: None,
        },
        KindOption {
            key: "types",
            summary: "comma-separated resource types to serve, such as ec2-instance [default: all]",
            variable: None,
        },
        KindOption {
            key: "iam-path",
            summary: "IAM path below which roles and instance profiles are created and listed [default: /infrakit/]",
            variable: None,
        },
        KindOption {
            key: "endpoint",
            summary: "URL to use for all AWS services [default: from AWS_ENDPOINT_URL, or the region's endpoints]",
            variable: None,
        },
        KindOption {
            key: "ca-file",
            summary: "PEM file with the certificate authorities to trust [default: the profile's ca_bundle, or those of the system]",
            variable: Some("AWS_CA_BUNDLE"),
        },
        Freshness::lag_option("how long AWS may take to list a new resource [default: 60s]"),
        Freshness::INTERVAL_OPTION,
    ],
    schema: Schema::of::<schema::AnyType>("1.0.0").with_types(schema::types).with_check(schema::check),
    make: |setup| Box::pin(async move { make(&setup) }),
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let account = Arc::new(Account::of(setup)?);
    let types = selected_types(setup)?;
    let events = Events::new(InstanceType::ALL.map(InstanceType::topic));
    let ec2 =
        Arc::new(Ec2::new(account.clone(), events.clone(), setup.options.get("interruption-queue").cloned()));
    tokio::spawn(instances::follow_interruptions(Arc::downgrade(&ec2)));
    let mut plugin = Plugin::default()
        .knowing_tokens()
        .reporting_creations()
        .starting()
        .restarting()
        .stopping()
        .with_logs()
        .with_zones()
        .with_balancers(Arc::new(balancers::LoadBalancers(account.clone())))
        .with_events(events);
    for kind in InstanceType::ALL.into_iter().filter(|it| types.contains(&it.name())) {
        plugin = plugin.with_instances(kind.name(), Arc::new(instances::Typed { ec2: ec2.clone(), kind }));
    }
    let mut inventories = vec![ec2.inventory.clone()];
    let mut changes = resources::Changes::default();
    for definition in resources::all().filter(|it| types.contains(&it.subtype)) {
        let typed = Arc::new(Resources::new(account.clone(), definition));
        inventories.push(typed.inventory());
        changes.0.insert(definition.subtype, typed.clone());
        plugin = plugin.with_instances(definition.subtype, typed);
        if definition.holds_data {
            plugin = plugin.holding_data_in(definition.subtype);
        }
        if !definition.deduplicates() {
            plugin = plugin.without_tokens_for(definition.subtype);
        }
    }
    plugin =
        plugin.with_reconfigure(Arc::new(changes)).promising(Arc::new(inventory::Inventories(inventories)));
    let serves_instances = InstanceType::ALL.iter().any(|it| types.contains(&it.name()));
    let interval = types::Millis(account.freshness.interval.as_millis() as u64);
    Ok(plugin
        .listing_at_most_every(interval)
        .with_preflight(Arc::new(preflight::Checks { ec2, serves_instances })))
}

fn selected_types(setup: &Setup) -> Result<Vec<&'static str>, NotMade> {
    let all: Vec<&str> = InstanceType::ALL
        .map(InstanceType::name)
        .into_iter()
        .chain(resources::all().map(|it| it.subtype))
        .collect();
    let Some(named) = setup.options.get("types") else { return Ok(all) };
    let unknown =
        |name| NotMade::Options(format!("types: unknown type `{name}`; valid types: {}", all.join(", ")));
    named
        .split(',')
        .map(|name| all.iter().copied().find(|it| *it == name).ok_or_else(|| unknown(name)))
        .collect()
}
