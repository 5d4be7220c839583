//! AWS's part of the kind `cluster`.

mod add_ons;
mod existing;
mod layout;
mod lookups;
mod pins;
mod roles;
mod service_resources;

use blueprint::cloud_controller::{self, ServiceResources};
use blueprint::{Blueprint, Cluster, ExistingMachine, Features, Layout, PluginSettings, async_trait, wrong};
use spi::{Error, Setup};

use crate::account::Account;
use crate::wire::text;

/// In the order of deletion. The role is last, because a policy that someone attached to it blocks its deletion.
const TYPES: [&str; 10] = [
    "ec2-instance",
    "elbv2-loadbalancer",
    "ec2-volume",
    "ec2-securitygroup",
    "ec2-routetable",
    "ec2-subnet",
    "ec2-internetgateway",
    "ec2-vpc",
    "iam-instanceprofile",
    "iam-role",
];

/// A cluster in a VPC of its own.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features {
            location: Some("eu-west-1"),
            // The Free plan allows only the second.
            machine_types: &["t3.medium", "c7i-flex.large"],
            image: Some(pins::DEFAULT_IMAGE),
            network: true,
            firewall: true,
            load_balancer: true,
            spot: true,
            cloud_controller: true,
            hosts: false,
        }
    }

    fn plugin(&self, name: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        let region = region(cluster)?;
        // The managers of an adopted cluster have no resources, and so need no permissions for any.
        let types = if cluster.adopted.is_some() { &TYPES[..1] } else { &TYPES };
        let options = [
            ("region", region.to_owned()),
            ("types", types.join(",")),
            ("iam-path", roles::path(name, region)),
        ];
        if let Some((key, _)) = options.iter().find(|it| cluster.provider.options.contains_key(it.0)) {
            return Err(wrong(
                &format!("Provider.Options.{key}"),
                "InfraKit sets this option for each cluster",
                "remove it",
            ));
        }
        // The managers sign in with the role of their machines, and are not behind the operator's firewall.
        let provider = &cluster.provider;
        let has_authority =
            provider.files.contains_key("ca-file") || provider.options.contains_key("ca-file");
        let local_options = std::iter::once("profile").chain((!has_authority).then_some("ca-file"));
        Ok(PluginSettings {
            types: types.iter().map(|it| format!("aws/{it}")).collect(),
            options: options.map(|(key, value)| (key.to_owned(), value)).into(),
            manager_options: local_options.map(|it| (it.to_owned(), String::new())).collect(),
            ..PluginSettings::default()
        })
    }

    async fn sign_in(&self, setup: &Setup) -> Result<(), Error> {
        connect(setup)?.api.sessions.sign_in().await
    }

    async fn account(&self, setup: &Setup) -> Result<Option<String>, Error> {
        let api = connect(setup)?.api;
        let identity = api.call("sts:GetCallerIdentity", serde_json::json!({})).await?;
        let source = api.sessions.current().await?.source;
        Ok(Some(format!(
            "{} ({}), credentials from {source}",
            text(&identity["Account"]),
            text(&identity["Arn"])
        )))
    }

    async fn resolve(&self, _: &str, cluster: &mut Cluster, setup: &Setup) -> Result<(), Error> {
        let is_new = !cluster.resolved.contains_key(pins::ZONES);
        if is_new {
            cloud_controller::record_at_creation(cluster);
        }
        if is_new && cluster.is_hardened() {
            cluster.resolved.insert(pins::READS_OFFERINGS.to_owned(), true.to_string());
        }
        cluster.resolved = lookups::resolve(&connect(setup)?.api, region(cluster)?, cluster).await?;
        Ok(())
    }

    async fn existing_machines(&self, _: &str, setup: &Setup) -> Result<Option<Vec<ExistingMachine>>, Error> {
        existing::machines(&connect(setup)?.api).await.map(Some)
    }

    async fn prepare(&self, _: &str, cluster: &Cluster, setup: &Setup) -> Result<(), Error> {
        roles::create_service_roles(&connect(setup)?.api, cluster).await
    }

    fn layout(&self, name: &str, cluster: &Cluster) -> Result<Layout, Error> {
        layout::of(name, region(cluster)?, cluster)
    }

    fn service_resources(
        &self,
        name: &str,
        setup: &Setup,
    ) -> Result<Option<Box<dyn ServiceResources>>, Error> {
        Ok(Some(Box::new(service_resources::LoadBalancers {
            api: connect(setup)?.api,
            tag: add_ons::cluster_tag(name),
        })))
    }

    fn firewalls(
        &self,
        name: &str,
        cluster: &Cluster,
    ) -> Result<serde_json::Map<String, serde_json::Value>, Error> {
        layout::firewalls(name, cluster)
    }
}

/// The credentials are searched only at the first call.
fn connect(setup: &Setup) -> Result<Account, Error> {
    Account::of(setup).map_err(|it| Error::invalid(format!("Provider.Options: {it}")))
}

fn region(cluster: &Cluster) -> Result<&str, Error> {
    let region = cluster.provider.location.as_deref().unwrap_or_default();
    let is_valid = region.rsplit_once('-').is_some_and(|(area, number)| {
        area.contains('-')
            && area.chars().all(|it| it.is_ascii_lowercase() || it == '-')
            && !number.is_empty()
            && number.chars().all(|it| it.is_ascii_digit())
    });
    is_valid.then_some(region).ok_or_else(|| {
        let remedy = "write a name such as eu-west-1, without the letter of a zone";
        wrong("Provider.Location", format!("`{region}` is not an AWS region"), remedy)
    })
}
