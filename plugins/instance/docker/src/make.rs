//! How a container is made: its image, its networks, itself, its files, its Init. What goes wrong before the
//! end leaves nothing.

use std::net::IpAddr;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use spi::{Class, Error, InstanceSpec};
use tokio::time::Instant;
use types::InstanceId;
use types::tags::{self, Tags};

use crate::boot::{self, Boot};
use crate::engine;
use crate::labels::PLUGIN;
use crate::listing::short;
use crate::making::{ATTEMPT, Attempts};
use crate::network::{self, Networks};
use crate::properties::{Network, Properties, PullPolicy};
use crate::pull::Pulls;
use crate::static_address::StaticAddresses;

/// What the makings of containers share.
#[derive(Default)]
pub(crate) struct Maker {
    pub(crate) attempts: Attempts,
    pub(crate) pulls: Pulls,
    networks: Networks,
    addresses: StaticAddresses,
}

impl Maker {
    pub(crate) fn new(pulls: Pulls) -> Self {
        Self { pulls, ..Self::default() }
    }

    /// Makes a container with these tags. Its Init may still run afterwards.
    pub(crate) async fn make(
        &self,
        docker: &Docker,
        spec: &InstanceSpec,
        properties: Properties,
        mut tags: Tags,
        until: Instant,
    ) -> Result<InstanceId, Error> {
        let attempt = self.attempts.begin();
        tags.insert(PLUGIN.to_owned(), "docker".to_owned());
        tags.insert(ATTEMPT.to_owned(), attempt.name.clone());
        if !spec.init.is_empty() {
            tags.insert(boot::LABEL.to_owned(), "1".to_owned());
        }
        let policy = properties.pull_policy;
        let addresses = properties.static_address.then_some(&self.addresses);
        let (body, networks) = body_of(spec, properties, tags)?;
        let address = address_of(spec);
        self.fetch(docker, body.image.as_deref().unwrap_or_default(), policy, until).await?;
        self.networks.prepare(docker, &networks, address).await?;
        let made = make_in(docker, spec, body, &networks, addresses, until).await;
        self.networks.done(docker, &networks, made.is_ok()).await;
        made
    }

    async fn fetch(
        &self,
        docker: &Docker,
        image: &str,
        policy: PullPolicy,
        until: Instant,
    ) -> Result<(), Error> {
        if policy == PullPolicy::Always {
            return self.pulls.ensure(docker, image, until).await;
        }
        match docker.inspect_image(image, None::<bollard::query_parameters::InspectImageOptions>).await {
            Ok(_) => Ok(()),
            Err(error) if engine::status(&error) == Some(404) && policy == PullPolicy::Never => {
                Err(Error::new(
                    Class::Exhausted,
                    format!(
                        "docker: image `{image}` is not on the host, and PullPolicy is Never; load or build the image"
                    ),
                ))
            }
            Err(error) if engine::status(&error) == Some(404) => {
                self.pulls.ensure(docker, image, until).await
            }
            Err(error) => Err(engine::failed(error)),
        }
    }
}

/// The address that a logical id asks for, if it is one.
fn address_of(spec: &InstanceSpec) -> Option<IpAddr> {
    spec.logical_id.as_ref().and_then(|id| id.as_str().parse().ok())
}

fn body_of(
    spec: &InstanceSpec,
    properties: Properties,
    tags: Tags,
) -> Result<(ContainerCreateBody, Vec<Network>), Error> {
    let Properties { config: mut body, host_config: mut host, networks, .. } = properties;
    kit::boot::require_script(&spec.init).map_err(|why| Error::invalid(format!("docker: {why}")))?;
    if !spec.init.is_empty() && host.readonly_rootfs == Some(true) {
        return Err(Error::invalid(
            "docker: the Init script cannot be copied into a container that has \
             HostConfig.ReadonlyRootfs set; remove Init or ReadonlyRootfs",
        ));
    }
    body.labels.get_or_insert_default().extend(tags);
    for attachment in &spec.attachments {
        host.binds.get_or_insert_default().push(mount_of(&attachment.id, &attachment.kind)?);
    }
    as_command_line(&mut host);
    // The engine silently ignores the binding of a port that is not exposed. `docker run -p` exposes it too.
    for port in host.port_bindings.iter().flat_map(|it| it.keys()) {
        let exposed = body.exposed_ports.get_or_insert_default();
        if !exposed.contains(port) {
            exposed.push(port.clone());
        }
    }
    // A network that it is made in cannot be joined afterwards: the engine would forget the address without a word.
    if let Some(first) = networks.iter().position(|it| host.network_mode.as_ref() == Some(&it.name)) {
        let endpoint = network::endpoint(address_of(spec).filter(|_| first == 0));
        let own = body.networking_config.get_or_insert_default().endpoints_config.get_or_insert_default();
        own.entry(networks[first].name.clone()).or_insert(endpoint);
    }
    body.host_config = Some(host);
    Ok((body, networks))
}

/// What the engine does not know, and its command line turns into something else.
fn as_command_line(host: &mut HostConfig) {
    const UNCONFINED: &str = "systempaths=unconfined";
    let options = host.security_opt.get_or_insert_default();
    if options.iter().any(|it| it == UNCONFINED) {
        options.retain(|it| it != UNCONFINED);
        host.masked_paths = Some(Vec::new());
        host.readonly_paths = Some(Vec::new());
    }
}

async fn make_in(
    docker: &Docker,
    spec: &InstanceSpec,
    mut body: ContainerCreateBody,
    networks: &[Network],
    addresses: Option<&StaticAddresses>,
    until: Instant,
) -> Result<InstanceId, Error> {
    let mut options = CreateContainerOptionsBuilder::default();
    if let Some(name) = name_of(spec) {
        options = options.name(&name);
    }
    let made_in = body.host_config.as_ref().and_then(|host| host.network_mode.clone());
    let reservation = match addresses {
        Some(addresses) => Some(addresses.assign(docker, &mut body).await?),
        None => None,
    };
    let created = docker.create_container(Some(options.build()), body).await;
    drop(reservation);
    let id = created.map_err(|error| match engine::status(&error) {
        // It was there a moment ago.
        Some(404) => Error::new(Class::Exhausted, format!("docker: {}", engine::message(&error))),
        Some(_) | None => engine::unsure(error),
    })?;
    let id = id.id;
    match finish(docker, &id, spec, networks, made_in.as_deref(), until).await {
        Ok(()) => Ok(short(&id)),
        // Its id was never returned, so it is not missed.
        Err(error) => match engine::remove(docker, &id).await {
            Ok(()) => Err(error),
            Err(left) => Err(Error::unsure(format!(
                "{error}; the partially created container `{}` could not be removed: {left}",
                short(&id)
            ))),
        },
    }
}

async fn finish(
    docker: &Docker,
    id: &str,
    spec: &InstanceSpec,
    networks: &[Network],
    made_in: Option<&str>,
    until: Instant,
) -> Result<(), Error> {
    let address = address_of(spec);
    // Skip the network that the container was created in. Before the first start, Docker Engine 20.10 accepts a second
    // connect to that network without an error and drops the fixed address, so the container starts with a dynamic one.
    let others = networks.iter().enumerate().filter(|(_, network)| made_in != Some(network.name.as_str()));
    for (n, network) in others {
        network::connect(docker, id, &network.name, address.filter(|_| n == 0)).await?;
    }
    if spec.init.is_empty() {
        return network::start(docker, id).await;
    }
    boot::put(docker, id, &spec.init).await?;
    network::start(docker, id).await?;
    let outcome = match boot::begin(docker, id).await {
        Ok(()) => boot::wait(docker, id, until).await?,
        Err(_) if boot::has_stopped(docker, id).await.unwrap_or(false) => Boot::CutOff,
        Err(error) => return Err(error),
    };
    match outcome {
        // Listings report the result of a script that is still running.
        Boot::Runs { .. } | Boot::Ended { code: 0, .. } => Ok(()),
        Boot::Ended { code, said } => Err(Error::internal(format!("docker: {}", boot::told(code, &said)))),
        Boot::Never | Boot::CutOff => {
            Err(Error::internal("docker: the container stopped before its Init script finished"))
        }
    }
}

/// `<cluster>-<group>-<slot>-<generation>` if the tags have them, else the logical id.
fn name_of(spec: &InstanceSpec) -> Option<String> {
    let tag = |name: &str| spec.tags.get(name).map(String::as_str);
    let parts = (tag(tags::OWNER), tag(tags::GROUP), tag(tags::SLOT), tag(tags::GENERATION));
    let name = match parts {
        (Some(owner), Some(group), Some(slot), Some(generation)) => {
            format!("{}-{group}-{slot}-{generation}", owner.get(..8).unwrap_or(owner))
        }
        _ => spec.logical_id.as_ref()?.to_string(),
    };
    // The engine takes letters, digits, `_`, `.` and `-`, and one of the first two at the beginning.
    let fits = |c: char| if c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-') { c } else { '-' };
    let name: String = name.chars().map(fits).collect();
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    Some(if begins_well { name } else { format!("i{name}") })
}

/// A volume by its name: type `volume` mounts it at `/mnt/<id>`, a path at that path.
fn mount_of(id: &str, kind: &str) -> Result<String, Error> {
    let target = match kind {
        "volume" => format!("/mnt/{id}"),
        path if path.starts_with('/') => path.to_owned(),
        other => {
            return Err(Error::invalid(format!(
                "docker: the attachment `{id}` has type `{other}`; it must be `volume` or an absolute path"
            )));
        }
    };
    Ok(format!("{id}:{target}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attachment_is_a_volume_or_a_path() {
        assert_eq!(mount_of("v", "volume").expect("a mount"), "v:/mnt/v");
        assert_eq!(mount_of("v", "/data").expect("a mount"), "v:/data");
        assert!(mount_of("v", "ebs").is_err());
    }
}
