//! Decides whether a new machine initializes the cluster, joins it, or has to wait, and writes its boot script.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use k8s_openapi::jiff::Timestamp;
use spi::boot::DEFER_TAG;
use spi::{Attachment, Error, InstanceSpec};
use types::{Allocation, tags};

use crate::cloud_controller::{CLOUD_TAG, check_successor_helps};
use crate::cluster::{Cluster, not_yet};
use crate::install::Installation;
use crate::keys::KeyKind;
use crate::kubeadm::{DIRECTORY, Registration};
use crate::machine::{
    self, BOOT_LABEL, CREATED_TAG, FOUNDER_TAG, GROUP_LABEL, HARDENED_LABEL, NODE_TAG, PROXY_LABEL,
    SLOT_LABEL, group_label, proxy_hash, short_hash,
};
use crate::membership::Admission;
use crate::properties::Role;
use crate::record::{Record, Turn};
use crate::script::{self, Script, Step};
use crate::{connect, hardened_settings, kubeconfig};

/// How long a machine can use its boot data to join.
const JOIN_LIFETIME: Duration = Duration::from_secs(3600);

fn slot(spec: &InstanceSpec) -> &str {
    spec.tags.get(tags::SLOT).map_or("", String::as_str)
}

fn slot_label(spec: &InstanceSpec) -> String {
    short_hash(slot(spec))
}

/// The label selector for the Nodes of the instance's slot.
fn in_slot(group: &str, spec: &InstanceSpec) -> String {
    format!("{GROUP_LABEL}={},{SLOT_LABEL}={}", group_label(group), slot_label(spec))
}

impl Cluster<'_> {
    pub(crate) async fn prepare(
        &self,
        mut spec: InstanceSpec,
        allocation: &Allocation,
        group: &str,
    ) -> Result<InstanceSpec, Error> {
        if let Some(probe) = spec.tags.get_mut(spi::PROBE_TAG) {
            if self.properties.fields.boot_service.is_some() {
                *probe = crate::install::probe(&self.properties);
            }
            return Ok(spec);
        }
        let is_dry_run = spec.tags.contains_key(spi::DRY_RUN_TAG) || self.context.read_only;
        if !self.is_established() && (self.role == Role::ControlPlane || is_dry_run) {
            self.generate_missing_keys()?;
        }
        let address = spec.logical_id.as_ref().and_then(|id| id.as_str().parse::<IpAddr>().ok());
        let salt = self.key(KeyKind::Cluster).map(|it| it.public).unwrap_or_default();
        let node = machine::node_name(group, &spec.tags, &salt);
        if let Some(cloud) = self.properties.fields.cloud_provider {
            spec.tags.insert(CLOUD_TAG.to_owned(), cloud.name().to_owned());
            // The admission below decides what an unreachable cluster means.
            if self.is_established()
                && !is_dry_run
                && let Ok(api) = self.api().await
            {
                let nodes = api.nodes_with(&in_slot(group, &spec)).await.map_err(not_yet)?;
                check_successor_helps(&nodes, &node).map_err(not_yet)?;
            }
        }
        let is_deferred = spec.tags.contains_key(DEFER_TAG) && self.properties.fields.boot_service.is_some();
        // Until the cluster is established, only the listing has the address of its first machine.
        let founder = Vec::from_iter(self.known_addresses().into_iter().take(1));
        let servers = if is_deferred && self.addresses().is_empty() { &founder } else { self.addresses() };
        if is_deferred && servers.is_empty() {
            return Err(not_yet("waiting for the address of the first machine"));
        }
        let step = match (self.role, address) {
            (Role::ControlPlane, _) if is_deferred => Step::JoinControlPlane,
            (Role::Worker, _) if is_dry_run || is_deferred => Step::JoinWorker,
            (Role::Worker, _) => self.admit_worker().await?,
            (Role::ControlPlane, None) if allocation.logical_ids().is_some() => {
                return Err(Error::invalid(
                    "kubernetes: the instance's logical ID is not an IP address; list only IP \
                     addresses in the control plane's Allocation.LogicalIDs",
                ));
            }
            (Role::ControlPlane, _) if is_dry_run => Step::JoinControlPlane,
            (Role::ControlPlane, None) if self.roster().is_none() => {
                return Err(not_yet(
                    "the members of the control plane are unknown, because the InfraKit managers did not report them to the plugin",
                ));
            }
            (Role::ControlPlane, _) => {
                let is_seed = address.is_none() && !spec.tags.contains_key(tags::INTENT);
                let turn = Turn { node: node.clone(), address, is_seed, since: Timestamp::now().as_second() };
                match self.record.as_ref().filter(|it| it.established) {
                    Some(record) => self.admit_control_plane(turn, record, group, &spec).await?,
                    None => self.admit_founder(turn).await?,
                }
            }
        };
        let mut labels = vec![(GROUP_LABEL, group_label(group).to_owned()), (SLOT_LABEL, slot_label(&spec))];
        labels.push((BOOT_LABEL, "running".to_owned()));
        let hash = if self.proxies_follow() { machine::proxy_version } else { proxy_hash };
        labels.extend(self.network().endpoint.is_none().then(|| (PROXY_LABEL, hash(self.addresses()))));
        let assigned = (self.role == Role::ControlPlane).then(|| machine::address_placeholder(&node));
        let address = address.map(|it| it.to_string()).or(assigned);
        let hardened = self.hardening().map(|it| hardened_settings::apply(&self.properties, self.role, it));
        labels.extend(hardened.is_some().then(|| (HARDENED_LABEL, "true".to_owned())));
        let properties = hardened.as_ref().unwrap_or(&self.properties);
        let registration = Registration { role: self.role, properties, node: &node, address, labels };
        let script = (!is_deferred).then(|| self.script(step, &registration)).transpose()?;
        let init = kit::boot::join(&[
            ("the Kubernetes flavor", &kit::boot::supervise(&self.steps(step, &node, servers, script))),
            ("Init", &spec.init),
        ]);
        spec.init = init.map_err(|why| Error::invalid(format!("kubernetes: {why}")))?;
        spec.tags.insert(NODE_TAG.to_owned(), node);
        spec.tags.insert(CREATED_TAG.to_owned(), Timestamp::now().as_second().to_string());
        if self.role == Role::ControlPlane {
            spec.tags.insert(tags::QUORUM.to_owned(), "true".to_owned());
        }
        if step == Step::Init && self.roster().is_some() {
            spec.tags.insert(FOUNDER_TAG.to_owned(), "true".to_owned());
        }
        if self.properties.gpu_count().is_some() {
            spec.tags.entry(tags::SCARCE.to_owned()).or_insert_with(|| "true".to_owned());
        }
        let keys = [Some("*"), spec.logical_id.as_ref().map(|id| id.as_str())];
        for it in keys.into_iter().filter_map(|key| self.properties.fields.attachments.get(key?)).flatten() {
            if spec.attachments.iter().all(|there| there.id != it.id) {
                spec.attachments.push(Attachment { id: it.id.clone(), kind: it.kind.clone() });
            }
        }
        spec.share_attachments(allocation);
        Ok(spec)
    }

    /// Without a script, the last step is deferred.
    fn steps(&self, last: Step, node: &str, servers: &[IpAddr], script: Option<String>) -> Vec<String> {
        let properties = &self.properties;
        if properties.fields.boot_service.is_none() {
            return Vec::from_iter(script);
        }
        let image_repository = match self.role {
            Role::ControlPlane => properties.image_repository(),
            Role::Worker => self.topology.control_plane().and_then(|it| it.image_repository.as_deref()),
        };
        Installation { properties, node, network: self.network(), control_plane: servers, image_repository }
            .steps(last, script.as_deref())
    }

    fn generate_missing_keys(&self) -> Result<(), Error> {
        for kind in KeyKind::ALL {
            let name = self.secret_name(kind.secret());
            if !self.context.secrets.contains_key(&name) {
                self.context.store(name, kind.generate(0).map_err(Error::internal)?);
            }
        }
        Ok(())
    }

    async fn admit_founder(&self, turn: Turn) -> Result<Step, Error> {
        if let Some(roster) = self.roster() {
            roster.check_founding(&turn, self.turn()).map_err(not_yet)?;
        } else if let Some(founder) =
            self.record.as_ref().and_then(|it| it.other_founder(turn.address?, self.addresses()))
        {
            return Err(not_yet(format!("waiting for the machine {founder} to initialize the cluster")));
        }
        // A repeated call may find the machine running already.
        if self.turn().is_some_and(|it| it.node == turn.node) {
            return Ok(Step::Init);
        }
        // The managers' state may have been restored from a backup that is older than the cluster.
        let servers = self.addresses().iter().map(|it| SocketAddr::new(*it, self.properties.network.port));
        let probe = |at| async move { connect::is_listening(at).await.then_some(at) };
        // The first machine of `infrakit bootstrap` exists already, and may be running an earlier, unfinished attempt.
        let others = servers.filter(|it| Some(it.ip()) != turn.address);
        if let Some(server) = join_all(others.map(probe)).await.into_iter().flatten().next() {
            return Err(not_yet(format!(
                "a server that is not part of this cluster listens at {server}; remove that machine, or use other addresses"
            )));
        }
        self.store(&Record {
            network: self.properties.network.clone(),
            established: false,
            turn: Some(turn),
            voters: Vec::new(),
            hardening: self.hardening().unwrap_or_default(),
        });
        Ok(Step::Init)
    }

    async fn admit_control_plane(
        &self,
        new: Turn,
        record: &Record,
        group: &str,
        spec: &InstanceSpec,
    ) -> Result<Step, Error> {
        let problem =
            self.topology.control_plane().and_then(|it| it.upgrade_problem(self.properties.version));
        crate::properties::refuse(problem.into_iter().collect())?;
        let _changing = self.shared.changing.lock().await;
        let mut membership = self.membership().await.map_err(|why| {
            not_yet(format!("cluster `{}` exists, but {why}; run `infrakit doctor`", self.properties.cluster))
        })?;
        let turn = loop {
            let admission = match self.roster() {
                Some(roster) => roster.admit(&membership, slot(spec), new.clone(), record.turn.as_ref()),
                None => membership.admit(new.clone(), record.turn.as_ref(), self.addresses()),
            };
            match admission {
                Admission::Join(turn) => break turn,
                Admission::Wait(why) => return Err(not_yet(why)),
                Admission::Remove(member) => {
                    let (id, etcd) = (member.id, &self.clients().map_err(not_yet)?.etcd);
                    let removed = etcd.remove(member, &membership).await;
                    removed.map_err(|why| {
                        not_yet(format!("cannot remove {member} of an earlier machine: {why}"))
                    })?;
                    membership.0.retain(|it| it.id != id);
                }
            }
        };
        let api = self.api().await.map_err(not_yet)?;
        for before in api
            .nodes_with(&in_slot(group, spec))
            .await
            .map_err(not_yet)?
            .into_iter()
            .filter_map(|it| it.metadata.name)
        {
            // With assigned addresses, the predecessor may still be running.
            if before != new.node && self.roster().is_none() {
                api.delete_node(&before).await.map_err(not_yet)?;
            }
        }
        api.create_role_bindings().await.map_err(not_yet)?;
        api.create_admin_binding().await.map_err(not_yet)?;
        self.store(&Record { turn: Some(turn), ..record.clone() });
        Ok(Step::JoinControlPlane)
    }

    async fn admit_worker(&self) -> Result<Step, Error> {
        let (cluster, version) = (&self.properties.cluster, self.properties.version);
        let control_plane = self.topology.control_plane().filter(|it| !it.destroying).ok_or_else(|| {
            not_yet(format!("no group with the flavor kubernetes/manager has the KubeClusterID `{cluster}`"))
        })?;
        if !self.is_established() {
            return Err(not_yet(format!(
                "waiting for group `{}` to initialize the cluster",
                control_plane.name
            )));
        }
        if version.minor > control_plane.oldest().minor {
            return Err(not_yet(format!(
                "a worker with Kubernetes {version} must wait until the whole control plane has been upgraded"
            )));
        }
        // The controller manager could still sign the kubelet's certificate with the old key.
        if self.properties.key_stage() > control_plane.oldest_key_stage {
            return Err(not_yet("a new worker must wait until the whole control plane has the new keys"));
        }
        if !self.properties.fields.skip_manager_validation {
            self.api().await.map_err(not_yet)?;
        }
        Ok(Step::JoinWorker)
    }

    fn script(&self, step: Step, registration: &Registration<'_>) -> Result<String, Error> {
        let (network, node) = (self.network(), registration.node);
        let configuration = match step {
            Step::Init => registration.init(),
            Step::JoinControlPlane | Step::JoinWorker => registration.join(step == Step::JoinControlPlane),
        };
        let mut files = vec![(format!("{DIRECTORY}/kubeadm.yaml"), configuration)];
        files.extend(
            (step == Step::JoinControlPlane)
                .then(|| (format!("{DIRECTORY}/cluster.yaml"), registration.upload())),
        );
        if step != Step::JoinWorker {
            files.extend(self.key_files()?);
        }
        if step != Step::JoinWorker && registration.properties.fields.hardened {
            files.extend(hardened_settings::api_server_files(registration.properties));
            files.extend(hardened_settings::encryption_files(&self.encryption_keys()?));
        }
        if step != Step::Init {
            // A bootstrap token could register any Node. This certificate can register only its own.
            let authority = self.key(KeyKind::Cluster)?;
            let own = authority
                .issue(&format!("system:node:{node}"), "system:nodes", JOIN_LIFETIME)
                .map_err(Error::internal)?;
            let server = (self.properties.cluster.clone(), network.api_address());
            files.push((
                format!("{DIRECTORY}/discovery.conf"),
                kubeconfig::render(&[server], &authority, &own).to_string(),
            ));
        }
        let (follows, local) = (self.proxies_follow(), [IpAddr::from(Ipv4Addr::LOCALHOST)]);
        let servers = if follows && step == Step::Init { &local[..] } else { self.addresses() };
        let proxy = network.endpoint.is_none().then(|| script::proxy_configuration(servers, network.port));
        Ok(Script { properties: registration.properties, node, step, proxy, follows, files }.render())
    }
}
