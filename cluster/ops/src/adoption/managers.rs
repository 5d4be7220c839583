//! Puts InfraKit's programs on the adopted machines, and gives the managers the cluster's keys.

use std::collections::BTreeMap;

use agent::boot::manager::{self as manager_step, SOCKET};
use api::Client;
use blueprint::MANAGER_PORT;
use model::{Description, GroupSpec, Opaque};
use serde_json::{Value, json};
use spi::boot::{BootData, BootService};

use super::facts::{Facts, Node};
use super::scripts;
use crate::access::credentials::store_access_key;
use crate::access::ssh::Remote;
use crate::exit;
use crate::failure::Failure;
use crate::lifecycle::agents;
use crate::lifecycle::handover::upload_other_programs;
use crate::managers::requests::set_secret;
use crate::spec::file::ClusterFile;

const FUNCTIONS: &str = include_str!("adopt.sh");

/// A host or a machine of the file.
pub(super) struct Host {
    pub(super) machine: Description,
    pub(super) pool: String,
    pub(super) remote: Remote,
    pub(super) facts: Facts,
}

/// A host that is a node of the cluster.
pub(super) struct Member<'a> {
    pub(super) host: &'a Host,
    pub(super) node: &'a Node,
}

impl Host {
    async fn call(
        &self,
        file: &ClusterFile,
        variables: &[(&str, &str)],
        function: &str,
    ) -> Result<String, Failure> {
        scripts::run(&self.remote, &file.name, variables, &format!("{FUNCTIONS}\n{function}")).await
    }

    /// Lets the managers' key log in, which the provider `ssh` needs.
    pub(super) async fn authorize(&self, file: &ClusterFile, key: &str) -> Result<(), Failure> {
        self.call(file, &[("key", key)], "authorize").await.map(drop)
    }
}

impl Member<'_> {
    fn manager_address(&self) -> String {
        format!("{}:{MANAGER_PORT}", self.node.address)
    }

    pub(super) async fn prepare(&self, file: &ClusterFile) -> Result<(), Failure> {
        let node = if file.cluster.is_kubernetes() { self.node.name.as_str() } else { "" };
        self.host
            .call(file, &[("instance", self.host.machine.id.as_str()), ("kubernetes_node", node)], "prepare")
            .await?;
        let architecture = agents::upload_program(&self.host.remote).await?;
        if self.node.is_control_plane && !self.host.facts.has("manager-runs") {
            upload_other_programs(&self.host.remote, architecture).await?;
        }
        Ok(())
    }

    /// Runs the boot step of a manager. `first` is the member whose manager founds the managers' cluster.
    pub(super) async fn start_manager(
        &self,
        file: &ClusterFile,
        group: &GroupSpec,
        first: &Member<'_>,
    ) -> Result<(), Failure> {
        if self.host.facts.has("manager-runs") {
            return Ok(());
        }
        let mut setup =
            BootService::of(&group.template.flavor.properties)?.and_then(|it| it.manager).unwrap_or_default();
        let secrets = file.credentials()?.secrets();
        for value in setup.environment.values_mut().chain(setup.files.values_mut()) {
            if let Some(secret) = value.strip_prefix("secret://").and_then(|it| secrets.get(it)) {
                value.clone_from(secret);
            }
        }
        let mut data = BootData::new(&group.template, BootService::default(), String::new())?;
        let is_first = self.node.id == first.node.id;
        data.join_token = match is_first {
            true => "bootstrap".to_owned(),
            false => first
                .host
                .remote
                .run(&format!(
                    "/usr/bin/infrakit -H {SOCKET} token create --role manager --once --expires 15m -o name"
                ))
                .await?,
        };
        // The account may have other clusters, and a released machine still has the tag of its last one.
        let seed = format!(
            "instance: {}\ninstance-plugin: {}{}",
            json!(self.host.machine.id.as_str()),
            json!(file.plugin.types[0]),
            if is_first { "\nadopt: none" } else { "" }
        );
        let variables = [
            ("manager", &*first.manager_address()),
            ("address", &self.node.address),
            ("seed", &seed),
            ("step", &manager_step::step(&data, &setup)),
        ];
        self.host.call(file, &variables, "start_manager").await.map(drop)
    }

    pub(super) async fn check_reaches(
        &self,
        file: &ClusterFile,
        manager: &Member<'_>,
    ) -> Result<(), Failure> {
        let address = manager.manager_address();
        match self.host.call(file, &[("manager", &address)], "reaches_manager || echo closed").await?.as_str()
        {
            "closed" => Err(Failure::new(format!(
                "the node `{}` cannot reach the manager at {address}",
                self.node.name
            ))
            .remedy(format!(
                "in your firewall, let all nodes reach TCP port {MANAGER_PORT} of the control plane"
            ))
            .exit(exit::UNREACHABLE)),
            _ => Ok(()),
        }
    }

    /// The secrets of the Kubernetes flavor, from this control-plane host. `members` are all nodes.
    pub(super) async fn kubernetes_secrets(
        &self,
        group: &GroupSpec,
        members: &[Member<'_>],
    ) -> Result<BTreeMap<String, String>, Failure> {
        let files = Facts::parse(
            &self.host.remote.run(&format!("set -e\n{FUNCTIONS}\nprint_kubernetes_keys")).await?,
        );
        let flavors: Value =
            serde_json::from_str(group.template.flavor.properties.as_json()).unwrap_or_default();
        let own = flavors.as_array().into_iter().flatten().find(|it| it["Plugin"] == "kubernetes/manager");
        let properties = Opaque::from_json(own.map_or(&Value::Null, |it| &it["Properties"]).to_string());
        let voters = members
            .iter()
            .filter(|it| it.node.is_control_plane)
            .filter_map(|it| it.node.address.parse().ok());
        Ok(builtin::adopted_kubernetes_secrets(&properties, voters.collect(), &|name| {
            files.get(name).to_owned()
        })?
        .into_iter()
        .collect())
    }
}

pub(super) async fn store_secrets(
    file: &ClusterFile,
    client: &Client,
    of_flavor: BTreeMap<String, String>,
) -> Result<(), Failure> {
    file.credentials()?.store(client).await?;
    store_access_key(client, file.cluster.backups.as_ref()).await?;
    for (name, value) in of_flavor {
        set_secret(client, name, value.into_bytes()).await?;
    }
    Ok(())
}
