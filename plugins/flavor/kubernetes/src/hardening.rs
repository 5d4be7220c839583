//! Completes the hardening of a cluster that had other machines before.
//!
//! Two settings would break the old machines during the rollout: an API server without the key cannot read an encrypted Secret, and an
//! old kubelet's certificate cannot be verified. So a new API server starts with these [`Switch`]es off. For each of them:
//!
//! 1. When no old machine is left, the record's [`Hardening`] says so. From then on every new machine is hardened, whatever its template.
//! 2. Once that is stored, the switch is turned on in place, on one API server at a time.
//!
//! When all API servers encrypt, the existing Secrets are rewritten. A new cluster starts with both switches on.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use spi::{Error, Finding};

use crate::api::{ApiServer, SYSTEM, timed};
use crate::cluster::{Cluster, not_yet};
use crate::encryption::{self, Rewrites};
use crate::hardened_settings::{ENCRYPTION, KUBELET_VERIFICATION, Switch};
use crate::host_pod::HostPod;
use crate::keys::of_generation;
use crate::machine::HARDENED_LABEL;
use crate::membership::Membership;
use crate::properties::{Properties, Role};
use crate::record::{Hardening, Record};

const POD: &str = "infrakit-harden";
const SCRIPT: &str = include_str!("hardening.sh");
const REMEDY: &str = "InfraKit completes this within minutes after the last old machine is replaced, unless the control plane is paused. \
    Check `infrakit rollout status`, and delete the Nodes of machines that are gone";

/// The API server of an etcd member, as its kubelet reports it.
struct Server {
    node: String,
    pod: Option<Pod>,
}

impl Server {
    fn has(&self, switch: &Switch, is_on: bool) -> bool {
        let containers = self.pod.iter().flat_map(|it| &it.spec).flat_map(|it| &it.containers);
        let mut flags = containers.flat_map(|it| it.command.iter().chain(&it.args).flatten());
        flags.any(|it| *it == format!("--{}={}", switch.flag, switch.value(is_on)))
    }

    fn is_ready(&self) -> bool {
        let mut conditions =
            self.pod.iter().flat_map(|it| &it.status).flat_map(|it| it.conditions.iter().flatten());
        conditions.any(|it| it.type_ == "Ready" && it.status == "True")
    }

    /// The switches that are off, although the stage has them on.
    fn lagging(&self, stage: Hardening) -> Vec<Switch> {
        let all = [(ENCRYPTION, stage.encrypts_secrets), (KUBELET_VERIFICATION, stage.verifies_kubelets)];
        all.into_iter().filter(|(it, is_on)| *is_on && self.has(it, false)).map(|(it, _)| it).collect()
    }
}

/// One pass over a cluster.
pub(crate) struct Pass<'a> {
    pub(crate) api: &'a ApiServer,
    pub(crate) properties: &'a Properties,
    pub(crate) membership: &'a Membership,
    pub(crate) stored: Hardening,
    /// The control plane has all its machines, and none is being created or replaced.
    pub(crate) is_control_plane_settled: bool,
    /// No group can create a machine that is not hardened.
    pub(crate) are_groups_hardened: bool,
    pub(crate) rewrites: &'a Rewrites,
    pub(crate) cluster_id: &'a str,
    pub(crate) is_read_only: bool,
}

impl Pass<'_> {
    /// Returns the stage to store, and what is still missing.
    pub(crate) async fn run(&self) -> Result<(Hardening, Vec<String>), String> {
        let servers = self.servers().await?;
        let mut stage = self.stored;
        let attempt = self.switch_one(&servers).await;
        let mut missing = Vec::from_iter(attempt.clone().err());
        if !stage.has_rewritten_secrets
            && !ENCRYPTION.is_set_by_user(self.properties)
            && let Err(why) = self.encrypt(&servers, &mut stage)
        {
            missing.push(format!("not all Secrets are encrypted yet: {why}"));
        }
        if !KUBELET_VERIFICATION.is_set_by_user(self.properties)
            && let Err(why) = self.verify_kubelets(&servers, &mut stage).await
        {
            missing.push(format!("the API servers do not verify the kubelets yet: {why}"));
        }
        // An attempt ends when its server matches the stored stage, so that stage waits for the attempt.
        Ok((if attempt == Ok(false) { stage } else { self.stored }, missing))
    }

    async fn servers(&self) -> Result<Vec<Server>, String> {
        let pods = Api::<Pod>::namespaced(self.api.client.clone(), SYSTEM);
        let pods = timed(pods.list(&ListParams::default().labels("component=kube-apiserver"))).await?.items;
        let server = |node: &String| Server {
            pod: pods.iter().find(|it| it.name_any() == format!("kube-apiserver-{node}")).cloned(),
            node: node.clone(),
        };
        Ok(self.membership.0.iter().map(|it| server(&it.name)).collect())
    }

    fn encrypt(&self, servers: &[Server], stage: &mut Hardening) -> Result<(), String> {
        if let Some(old) = servers.iter().find(|it| !it.has(&ENCRYPTION, false) && !it.has(&ENCRYPTION, true))
        {
            return Err(format!("the API server on `{}` is not known to have the key", old.node));
        }
        if !self.stored.encrypts_secrets {
            stage.encrypts_secrets = self.is_control_plane_settled;
            return Err("waiting for the control plane's rollout".to_owned());
        }
        if let Some(plain) = servers.iter().find(|it| !it.has(&ENCRYPTION, true) || !it.is_ready()) {
            return Err(format!("waiting for the API server on `{}` to restart", plain.node));
        }
        self.rewrites.follow(self.cluster_id, self.api, self.is_read_only)?;
        stage.has_rewritten_secrets = true;
        Ok(())
    }

    async fn verify_kubelets(&self, servers: &[Server], stage: &mut Hardening) -> Result<(), String> {
        if !self.stored.verifies_kubelets {
            if !self.are_groups_hardened {
                return Err(
                    "waiting until every group has completed a rollout with `Hardened: true`".to_owned()
                );
            }
            if let Some(old) = self.api.nodes_with(&format!("!{HARDENED_LABEL}")).await?.first() {
                return Err(format!("the Node {} is not hardened", old.name_any()));
            }
            stage.verifies_kubelets = true;
        }
        let lagging = servers.iter().find(|it| it.has(&KUBELET_VERIFICATION, false));
        lagging.map_or(Ok(()), |it| Err(format!("waiting for the API server on `{}` to restart", it.node)))
    }

    /// Restarts an API server only while all of them work. Returns whether an attempt is under way.
    async fn switch_one(&self, servers: &[Server]) -> Result<bool, String> {
        let attempt = HostPod { api: self.api, name: POD, is_read_only: self.is_read_only };
        let has_switched = |node: &str| {
            servers.iter().any(|it| it.node == node && it.is_ready() && it.lagging(self.stored).is_empty())
        };
        if attempt.follow(Timestamp::now(), has_switched).await? {
            return Ok(true);
        }
        let can_restart = self.is_control_plane_settled && servers.iter().all(Server::is_ready);
        let lagging = servers.iter().find(|it| can_restart && !it.lagging(self.stored).is_empty());
        let Some(server @ Server { node: name, pod: Some(pod) }) = lagging else { return Ok(false) };
        let node = self.api.node(name).await?.ok_or_else(|| format!("the Node {name} does not exist"))?;
        let edit = |Switch { flag, off, on }: Switch| format!("s|--{flag}={off}$|--{flag}={on}|\n");
        let program = server.lagging(self.stored).into_iter().map(edit).collect();
        attempt.start(&node, pod, SCRIPT, &[program]).await.map(|()| true)
    }
}

impl Cluster<'_> {
    /// The stage of a new machine, or `None` if the machine is not hardened.
    pub(crate) fn hardening(&self) -> Option<Hardening> {
        if let Some(record) = self.record.as_ref().filter(|it| it.established) {
            let is_needed = match self.role {
                Role::ControlPlane => !record.hardening.has_not_begun(),
                Role::Worker => record.hardening.verifies_kubelets,
            };
            return (self.properties.fields.hardened || is_needed).then_some(record.hardening);
        }
        // The first machine is the only API server. In a restore, its data may be encrypted, and old workers may have survived.
        let has_key = self.context.secrets.contains_key(&self.secret_name(encryption::SECRET));
        (self.properties.fields.hardened || has_key).then(|| Hardening {
            encrypts_secrets: !ENCRYPTION.is_set_by_user(&self.properties),
            has_rewritten_secrets: false,
            verifies_kubelets: self.topology.is_hardened() && !self.context.incomplete,
        })
    }

    fn encryption_secret(&self, generation: u32) -> String {
        self.secret_name(&of_generation(encryption::SECRET, generation))
    }

    /// The keys by generation, beginning with the one that encrypts. Retired keys still decrypt, so no Secret becomes unreadable.
    pub(crate) fn stored_encryption_keys(&self) -> Result<Vec<(u32, String)>, Error> {
        let stage = self.properties.key_stage();
        let mut keys = Vec::new();
        for generation in 0..=stage.newest() {
            let name = self.encryption_secret(generation);
            let Some(secret) = self.context.secrets.get(&name) else { continue };
            let key = encryption::parse_key(secret).map_err(|why| {
                Error::invalid(format!("kubernetes: the secret `{name}` is unusable: {why}"))
            })?;
            keys.push((generation, key.to_owned()));
        }
        keys.sort_by_key(|(generation, _)| *generation != stage.signer());
        Ok(keys)
    }

    /// The stored keys. If none of them encrypts, the managers store a new one before they create the machine.
    pub(crate) fn encryption_keys(&self) -> Result<Vec<(u32, String)>, Error> {
        let signer = self.properties.key_stage().signer();
        let name = self.encryption_secret(signer);
        let mut keys = self.stored_encryption_keys()?;
        if self.context.secrets.contains_key(&name) {
            return Ok(keys);
        }
        if self.record.as_ref().is_some_and(|it| it.established && it.hardening.encrypts_secrets) {
            return Err(not_yet(format!(
                "the secret `{name}` does not exist, but Secrets are encrypted with it"
            )));
        }
        let key = encryption::generate_key();
        self.context.store(name, &key);
        keys.insert(0, (signer, key));
        Ok(keys)
    }

    /// Returns the stage to store.
    pub(crate) async fn review_hardening(
        &self,
        record: &Record,
        membership: &Membership,
    ) -> (Hardening, Vec<Finding>) {
        if self.hardening().is_none() {
            return (record.hardening, Vec::new());
        }
        let is_whole = |size| membership.0.len() == size && membership.healthy().count() == size;
        let control_plane = self.topology.control_plane();
        let pass = async {
            let pass = Pass {
                api: &self.api().await?,
                properties: &self.properties,
                membership,
                stored: record.hardening,
                is_control_plane_settled: record.turn.is_none()
                    && control_plane.is_some_and(|it| !it.rolling && is_whole(it.size)),
                are_groups_hardened: self.topology.is_hardened()
                    && !self.topology.is_rolling()
                    && !self.context.incomplete,
                rewrites: &self.shared.rewrites,
                cluster_id: &self.clients()?.id,
                is_read_only: self.context.read_only,
            };
            pass.run().await
        };
        // The other checks of the review report an API that does not answer.
        let (stage, missing) = pass.await.unwrap_or((record.hardening, Vec::new()));
        (stage, missing.into_iter().map(|it| Finding::bad(it, REMEDY)).collect())
    }
}
