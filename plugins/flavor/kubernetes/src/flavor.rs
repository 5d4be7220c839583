//! The plugin's methods.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use k8s_openapi::jiff::Timestamp;
use spi::steps::{Component, Step};
use spi::volumes::{VolumeQuery, VolumeReport};
use spi::workloads::Snapshot;
use spi::{
    Class, Context, CredentialsRequest, Error, Flavors, Grants, Index, InstanceSpec, Review, Scope, Verdict,
};
use types::{Allocation, Description, Health, Opaque, Problem};

use crate::api::ADMINS;
use crate::cluster::{Cluster, Shared, not_yet};
use crate::cluster_settings::ClusterSettings;
use crate::declared::Declared;
use crate::drain::Unfinished;
use crate::keys::{DAY, KeyKind, of_generation};
use crate::machine::{Machine, NODE_TAG};
use crate::properties::{self, Properties, Role, problem, refuse};
use crate::volumes::{Storage, node_names};
use crate::{encryption, grants, kubeconfig, recovery, topology, update};

/// The managers wait 15 s for a call. A reply after that would lose its explanation.
const CALL_TIMEOUT: Duration = Duration::from_secs(13);
/// A certificate without a login cannot be revoked, so it must be short-lived.
const ADMIN_LIFETIMES: RangeInclusive<Duration> = Duration::from_mins(1)..=DAY;
const MAX_LOGIN_LIFETIME: Duration = DAY.saturating_mul(90);
/// kubeadm's certificates are valid for a year, and a new cluster's authority must outlast them.
const MIN_AUTHORITY_LIFETIME: Duration = DAY.saturating_mul(365);

pub(crate) struct Flavor {
    pub(crate) role: Role,
    pub(crate) shared: Arc<Shared>,
    pub(crate) context: Option<Arc<Context>>,
}

fn machine(instance: &Description) -> Result<Machine, Error> {
    Machine::of(instance).ok_or_else(|| {
        Error::internal(format!(
            "kubernetes: the instance has no tag {NODE_TAG}, so its Node cannot be identified"
        ))
    })
}

/// Runs a step that is safe to interrupt. [`Class::Conflict`] makes the managers keep the machine for as long as the step fails.
async fn step<E: Into<Unfinished>>(
    what: String,
    work: impl Future<Output = Result<(), E>>,
) -> Result<(), Error> {
    let unfinished: Unfinished = match tokio::time::timeout(CALL_TIMEOUT, work).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.into(),
        Err(_) => "timed out waiting for the API server or etcd".to_owned().into(),
    };
    let class = if unfinished.is_in_grace_period { Class::Unsure } else { Class::Conflict };
    Err(Error::new(class, format!("kubernetes: {what}: {}", unfinished.why)))
}

impl Flavor {
    fn cluster(&self, properties: &Opaque) -> Result<Cluster<'_>, Error> {
        let properties = Properties::read(properties)?;
        let context = self.context.as_deref().ok_or_else(|| {
            not_yet("this call needs the cluster's keys, which only the InfraKit managers have; use `infrakit apply` or `infrakit bootstrap`")
        })?;
        Cluster::new(self.role, properties, context, &self.shared)
    }
}

impl Cluster<'_> {
    /// What is wrong with the group, given the other groups and the secrets.
    async fn problems(&self, allocation: &Allocation) -> Vec<Problem> {
        let own = self.context.peers.iter().find(|it| it.group == self.context.group);
        // A stored spec can come to break these rules, as when the control plane rolls back. Its group must keep healing.
        if own.is_some_and(|it| !it.submitted) {
            return Vec::new();
        }
        let mut problems = self.topology.problems(&self.context.group);
        problems.extend(self.properties.fields.kubeadm.findings().errors);
        problems
            .extend(own.and_then(|it| topology::identity_problem(it, self.role, &self.properties.cluster)));
        let fixed = self.record.as_ref().filter(|it| it.established).map(|it| &it.network);
        if self.role == Role::Worker {
            let conflicts =
                fixed.map(|it| it.conflicts_with(&properties::addresses(allocation))).unwrap_or_default();
            problems.extend(
                conflicts.into_iter().map(|it| problem("", it.what, "give the workers other addresses")),
            );
            return problems;
        }
        problems.extend(self.properties.network.oversized_service_range().filter(|_| fixed.is_none()));
        let unchanged = own.map(topology::unchanged_add_ons).unwrap_or_default();
        let (missing, invalid) = tokio::join!(self.missing_add_ons(), self.invalid_add_ons(&unchanged));
        problems.extend(missing.into_iter().chain(invalid));
        let voters = self.last_voters();
        if allocation.logical_ids().is_some()
            && !voters.is_empty()
            && !properties::addresses(allocation).iter().any(|it| voters.contains(it))
        {
            let remedy = format!(
                "keep one of the addresses {voters:?} in Allocation.LogicalIDs, and change the others first"
            );
            problems.push(problem("", "the control plane cannot change all its addresses at once", remedy));
        }
        if let Some(fixed) = fixed {
            let (new, running) = (
                ClusterSettings::of(&self.properties),
                own.map(topology::running_settings).unwrap_or_default(),
            );
            problems.extend(new.issuer_problem(&running));
            problems.extend(new.kube_proxy_problem(&running));
            if new.lowers_quota(&running)
                && let Ok(clients) = self.clients()
            {
                problems.extend(new.quota_problem(clients.etcd.database_size(voters).await));
            }
            let values = |it: &properties::Network| {
                [
                    it.endpoint.clone().unwrap_or("unset".into()),
                    it.port.to_string(),
                    it.pod_subnet.clone(),
                    it.service_subnet.clone(),
                ]
            };
            let pairs = values(fixed).into_iter().zip(values(&self.properties.network));
            for (path, (old, new)) in
                ["Endpoint", "KubeBindPort", "PodSubnet", "ServiceSubnet"].into_iter().zip(pairs)
            {
                if old != new {
                    problems.push(problem(
                        path,
                        "this cannot be changed once the cluster exists",
                        format!("keep it as it was: {old}"),
                    ));
                }
            }
        }
        // An authority that nears its end must not block changes to a running cluster.
        let needed_until =
            Timestamp::now() + if self.record.is_some() { Duration::ZERO } else { MIN_AUTHORITY_LIFETIME };
        for kind in KeyKind::ALL {
            let name = self.secret_name(&of_generation(kind.secret(), self.properties.key_stage().newest()));
            let Some(secret) = self.context.secrets.get(&name) else { continue };
            let checked = kind.parse(secret).and_then(|key| {
                if kind == KeyKind::ServiceAccount { Ok(()) } else { key.check_authority(needed_until) }
            });
            if let Err(why) = checked {
                let remedy = "set the secret to a valid PEM file, or remove the secret to have one generated";
                problems.push(problem(
                    "KubeClusterID",
                    format!("the secret `{name}` is unusable: {why}"),
                    remedy,
                ));
            }
        }
        let name = self.secret_name(encryption::SECRET);
        if let Some(why) = self.context.secrets.get(&name).and_then(|it| encryption::parse_key(it).err()) {
            let remedy = "set the secret to the output of `openssl rand -base64 32`, or remove the secret to have one generated";
            problems.push(problem(
                "KubeClusterID",
                format!("the secret `{name}` is unusable: {why}"),
                remedy,
            ));
        }
        problems
    }

    async fn kubeconfig(&self, request: &CredentialsRequest) -> Result<String, Error> {
        let lifetime = Duration::from_secs(request.lifetime_seconds);
        let (user, group) = match request.login.as_str() {
            "" if !ADMIN_LIFETIMES.contains(&lifetime) => {
                return Err(Error::invalid("a kubeconfig must be valid for 1m to 24h; change --expires"));
            }
            "" => (format!("infrakit:{}", request.user), ADMINS.to_owned()),
            _ if lifetime > MAX_LOGIN_LIFETIME => {
                return Err(Error::invalid(
                    "a kubeconfig can be valid for at most 90 days; change --expires",
                ));
            }
            // With the login in the name, a binding that someone has made for the person cannot outlive the login.
            login => (format!("infrakit:{}:{login}", request.user), grants::group_of(login)),
        };
        let servers = self.servers_for(&request.hosts).await?;
        let authority = self.key(KeyKind::Cluster)?;
        let credential = authority.issue(&user, &group, lifetime).map_err(Error::internal)?;
        let mut config = kubeconfig::render(&servers, &authority, &credential);
        if !request.hosts.is_empty() {
            // Every API server's certificate has this name, but not its public address.
            for entry in config["clusters"].as_array_mut().into_iter().flatten() {
                entry["cluster"]["tls-server-name"] = "kubernetes".into();
            }
        }
        Ok(format!("{config:#}\n"))
    }

    /// The names and addresses for a kubeconfig, the current one first.
    async fn servers_for(&self, hosts: &[String]) -> Result<Vec<(String, String)>, Error> {
        let network = &self.record.as_ref().ok_or_else(|| not_yet("the cluster has no machine yet"))?.network;
        let name = &self.properties.cluster;
        let with_port = |host: &str| match host.parse() {
            Ok(address) => SocketAddr::new(address, network.port).to_string(),
            Err(_) => format!("{host}:{}", network.port),
        };
        let own = Vec::from_iter(self.addresses().iter().map(ToString::to_string));
        let current = match hosts.first() {
            Some(host) => Some(with_port(host)),
            None => {
                let ready = self.api().await.ok().map(|it| it.address.to_string()).or(own.first().cloned());
                network.endpoint.clone().or(ready.as_deref().map(with_port))
            }
        };
        let current = current.ok_or_else(|| {
            not_yet("the cluster has no control plane address for the kubeconfig; check its kubernetes/manager group")
        })?;
        let all = if hosts.is_empty() { &own[..] } else { hosts };
        let each = all.iter().map(|it| (format!("{name}@{it}"), with_port(it)));
        Ok(std::iter::once((name.clone(), current)).chain(each).collect())
    }
}

#[async_trait]
impl Flavors for Flavor {
    async fn scopes(&self, properties: &Opaque) -> Result<Vec<Scope>, Error> {
        Ok(vec![topology::scope(self.role, &Properties::read(properties)?)])
    }

    fn with_context(&self, context: &Arc<Context>) -> Option<Arc<dyn Flavors>> {
        Some(Arc::new(Self { role: self.role, shared: self.shared.clone(), context: Some(context.clone()) }))
    }

    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        Properties::read(properties)?.check(self.role, allocation)?;
        if self.context.is_none() {
            return Ok(());
        }
        refuse(self.cluster(properties)?.problems(allocation).await)
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let cluster = self.cluster(properties)?;
        let prepared =
            tokio::time::timeout(CALL_TIMEOUT, cluster.prepare(spec, allocation, index.group.as_str())).await;
        prepared.unwrap_or_else(|_| Err(not_yet("timed out waiting for the API server or etcd")))
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        Ok(match machine(instance) {
            Ok(machine) => {
                self.shared.recent_members.note(&[&machine.node]);
                self.cluster(properties)?.health(&machine).await
            }
            Err(error) => Verdict::new(Health::Unknown, error.message),
        })
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let cluster = self.cluster(properties).map_err(|error| Error::new(Class::Conflict, error.message))?;
        let machine = machine(instance)?;
        let drain = async {
            cluster.leave_labels(instance).await;
            cluster.drain(&machine).await
        };
        step(format!("the Node {} cannot be removed yet", machine.node), drain).await
    }

    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let Some(machine) = Machine::of(instance) else { return Ok(()) };
        let cluster = self.cluster(properties)?;
        let clean_up = async {
            cluster.leave_labels(instance).await;
            cluster.clean_up(&machine).await
        };
        step(format!("cannot clean up the Node {}", machine.node), clean_up).await
    }

    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let (cluster, machine) = (self.cluster(properties)?, machine(instance)?);
        step(format!("the Node {} is not drained yet", machine.node), cluster.enter_maintenance(&machine))
            .await
    }

    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let (cluster, machine) = (self.cluster(properties)?, machine(instance)?);
        step(format!("cannot uncordon the Node {}", machine.node), cluster.leave_maintenance(&machine)).await
    }

    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let cluster = self.cluster(properties)?;
        if !cluster.is_established() {
            return Err(not_yet("waiting for `kubeadm init` to complete"));
        }
        let (group, properties) = (&cluster.context.group, &cluster.properties);
        let read = async {
            let (objects, expiring) =
                tokio::join!(cluster.watched(&self.shared.inventories), cluster.overdue_certificates());
            objects.map(|it| Snapshot { expiring, ..it.snapshot(self.role, group, properties, members) })
        };
        let snapshot = tokio::time::timeout(CALL_TIMEOUT, read).await;
        snapshot.unwrap_or_else(|_| Err("still listing the Nodes and pods".into())).map_err(not_yet)
    }

    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        let nodes = node_names(members);
        self.shared.recent_members.note(&nodes);
        if nodes.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let cluster = self.cluster(properties)?;
        if !cluster.is_established() {
            return Err(not_yet("waiting for `kubeadm init` to complete"));
        }
        let read =
            async { Storage::read(&cluster.api().await?, &nodes, cluster.watched(&self.shared.pods)).await };
        let storage = tokio::time::timeout(CALL_TIMEOUT, read).await;
        let storage = storage.unwrap_or_else(|_| Err("still listing the volumes and pods".into()));
        Ok(Some(storage.map_err(not_yet)?.reports(members)))
    }

    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        let (mut from, to) = (Properties::read(from)?, Properties::read(to)?);
        // A new machine would do nothing about an entry that was removed, or moved to `AddOns`.
        from.fields.kube_add_ons.retain(|it| to.fields.kube_add_ons.contains(it));
        let evicts = Declared::by(&to, self.role).evicts_pods_of(&Declared::by(&from, self.role));
        update::apply_in_place(&mut from, &to);
        Ok(!evicts && from.for_machines() == to.for_machines())
    }

    async fn steps(&self, properties: &Opaque) -> Result<Vec<Step>, Error> {
        let read = Properties::read(properties)?;
        let keys = match self.cluster(properties).and_then(|it| it.keys_component()) {
            // The first keys may not exist yet, and only a rollback installs them.
            Err(_) if read.fields.key_stage == 0 => Component::default(),
            keys => keys?,
        };
        Ok(update::steps(self.role, &read, keys))
    }

    async fn warnings(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        Ok(self.cluster(properties)?.removed_api_warnings().await)
    }

    async fn check_workloads(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let cluster = self.cluster(properties)?;
        let machine = machine(instance)?;
        let check = async { recovery::check(&cluster.api().await?, &machine.node).await };
        step(format!("the workloads of the Node {} have not recovered", machine.node), check).await
    }

    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let cluster = self.cluster(properties)?;
        let machine = machine(instance)?;
        step(format!("cannot update the Node {}", machine.node), cluster.update_declared(&machine)).await
    }

    async fn review(&self, properties: &Opaque, _: &Allocation) -> Result<Review, Error> {
        let cluster = self.cluster(properties)?;
        tokio::time::timeout(CALL_TIMEOUT, cluster.review())
            .await
            .map_err(|_| not_yet("timed out waiting for the API server or etcd"))
    }

    async fn credentials(
        &self,
        properties: &Opaque,
        request: &CredentialsRequest,
    ) -> Result<Option<String>, Error> {
        if request.format != "kubeconfig" {
            return Ok(None);
        }
        self.cluster(properties)?.kubeconfig(request).await.map(Some)
    }

    async fn authorize(&self, properties: &Opaque, grants: &Grants) -> Result<(), Error> {
        let cluster = self.cluster(properties)?;
        if !cluster.is_established() {
            return Err(not_yet("waiting for `kubeadm init` to complete"));
        }
        let write = async { grants::authorize(&cluster.api().await?, grants).await };
        step("cannot update the users' access".to_owned(), write).await
    }
}
