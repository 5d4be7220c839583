//! Looks at a whole group: when its rollout must wait, what `infrakit doctor` reports, and the housekeeping of the cluster.

use std::collections::BTreeMap;
use std::time::Instant;

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use spi::{Finding, Review};

use crate::api::ApiServer;
use crate::cluster::Cluster;
use crate::cordon::{DRAINING, undo_drain};
use crate::machine::{
    CONTROL_PLANE_LABEL, GROUP_LABEL, PROXY_LABEL, SLOT_LABEL, group_label, proxy_knows, readiness,
};
use crate::membership::{JOIN_TIMEOUT, Member, Membership};
use crate::node_labels::restore_role;
use crate::properties::{Role, problem};
use crate::record::Record;
use crate::script::ESTABLISHED_MARKER;
use crate::stale_nodes::{delete_unless_kept, stale_nodes};

/// The managers repeat a drain at least every 30 s. After this long without one, the rollout was paused or aborted.
const DRAIN_ABANDONED_AFTER: SignedDuration = SignedDuration::from_mins(3);
const RECOVERY_STEPS: &str = "no machine is replaced until etcd has a quorum. \
    1. Start the stopped control-plane machines, and check that the managers can reach port 2379 on them. \
    2. If most are lost for good, pause the group, copy /var/lib/etcd on a surviving machine, add --force-new-cluster to the command in its \
    /etc/kubernetes/manifests/etcd.yaml, wait for the API to answer, remove the flag, and resume the group. \
    3. If no machine survives, create a new cluster; see \"Recover from a lost quorum\" in docs/kubernetes.md";

pub(crate) fn etcd_findings(membership: &Membership) -> Vec<Finding> {
    let troubled = || membership.0.iter().filter_map(|it| Some((it, it.trouble.as_ref()?)));
    if troubled().any(|(_, trouble)| trouble.contains("NOSPACE")) {
        let remedy = "replacing machines does not help. Run `etcdctl compact`, then `etcdctl defrag` on each member in turn, \
            and `etcdctl alarm disarm`";
        return vec![Finding::bad(
            "etcd's database is full (alarm NOSPACE), so the cluster accepts no writes",
            remedy,
        )];
    }
    let healthy = membership.healthy().count();
    let quorum = (healthy > membership.voters().count() / 2)
        .then(|| Finding::good(format!("etcd has a quorum, with {healthy} healthy members")));
    let remedy = "unless the machine is being replaced, check its etcd, or run `infrakit instance replace`";
    quorum
        .into_iter()
        .chain(
            troubled()
                .map(|(member, trouble)| Finding::bad(format!("{member} is unhealthy: {trouble}"), remedy)),
        )
        .collect()
}

impl Cluster<'_> {
    pub(crate) async fn review(&self) -> Review {
        let (mut review, programs, images, kubelets) = tokio::join!(
            self.review_group(),
            self.check_downloads(),
            self.check_images(),
            self.review_serving_certificates()
        );
        review.findings.extend(programs.into_iter().chain(images).chain(kubelets));
        review
    }

    async fn review_group(&self) -> Review {
        let mut review = Review::default();
        match (self.role, &self.record) {
            (Role::Worker, _) => self.review_workers(&mut review).await,
            (Role::ControlPlane, Some(record)) if record.established => {
                let ((), add_ons) =
                    tokio::join!(self.review_control_plane(record, &mut review), self.sync_add_ons());
                review.add_ons = add_ons;
            }
            (Role::ControlPlane, Some(record)) => {
                if let Ok(api) = self.api().await
                    && api.has_config_map(ESTABLISHED_MARKER).await == Ok(true)
                {
                    self.store(&Record {
                        established: true,
                        turn: None,
                        voters: record.turn.iter().map(|it| it.address.unwrap_or(api.address)).collect(),
                        ..record.clone()
                    });
                }
            }
            (Role::ControlPlane, None) => {}
        }
        if !self.context.read_only
            && let Err(why) = self.add_missing_labels().await
        {
            tracing::debug!(why, "cannot label Nodes with their zones and slots; will retry");
        }
        if !self.context.read_only
            && let Err(why) = self.record_declared().await
        {
            tracing::debug!(why, "cannot record the declared labels and taints of Nodes; will retry");
        }
        if !self.context.read_only
            && self.is_established()
            && let Err(why) = self.inherit_labels().await
        {
            tracing::debug!(why, "cannot give new Nodes the labels of their predecessors; will retry");
        }
        review
    }

    async fn review_workers(&self, review: &mut Review) {
        let Some(control_plane) = self.topology.control_plane() else {
            let what = format!("Kubernetes cluster `{}` has no control plane", self.properties.cluster);
            review.hold.clone_from(&what);
            return review
                .findings
                .push(Finding::bad(what, "declare a kubernetes/manager group with this KubeClusterID"));
        };
        if self.is_established() {
            let trouble = self.api().await.err();
            review.stage = format!("{} {}", control_plane.oldest(), trouble.is_some());
            review.hold = self.topology.upgrade_hold(&self.context.group).or(trouble).unwrap_or_default();
        }
    }

    async fn review_control_plane(&self, record: &Record, review: &mut Review) {
        let membership = match self.membership().await {
            Ok(membership) => membership,
            Err(why) => {
                review.findings.push(Finding::bad(&why, RECOVERY_STEPS));
                review.hold = why;
                return;
            }
        };
        let members: Vec<_> = membership.0.iter().map(|it| (it.id, it.trouble.is_none())).collect();
        review.stage = format!("{members:?}");
        if let [only] = &membership.0[..]
            && self.roster().is_none()
        {
            review.hold = membership
                .check_removal(only, 1)
                .err()
                .map(|why| format!("the machine cannot be replaced: {why}"))
                .unwrap_or_default();
        }
        review.findings.extend(etcd_findings(&membership));
        if let Some(problem) = self.topology.control_plane().and_then(|it| it.upgrade_problem(it.target)) {
            review.hold = problem.to_string();
        }
        let turn = record.turn.clone().filter(|it| !membership.has_joined(it));
        let voters = membership.voter_addresses();
        // A plan can check this only for fixed addresses.
        for conflict in record.network.conflicts_with(&voters) {
            review.findings.push(Finding::bad(
                conflict.what,
                "create a new cluster with a range outside the machines' network",
            ));
        }
        let ((hardening, unfinished), certificates) =
            tokio::join!(self.review_hardening(record, &membership), self.review_certificates(&membership));
        self.store(&Record { turn, voters, hardening, ..record.clone() });
        review.findings.extend(certificates.into_iter().chain(unfinished));
        self.check_can_replace(review).await;
        let followed =
            if self.proxies_follow() { self.review_proxies(&membership, review).await } else { Ok(()) };
        let result = match self.context.read_only {
            true if self.proxies_follow() => Ok(()),
            true => self.check_proxies(review).await,
            false => self.tidy(&membership).await,
        };
        if let Err(why) = followed.and(result) {
            review
                .findings
                .push(Finding::bad(why, "check the API servers with `infrakit why` and the machines' logs"));
        }
    }

    /// No healthy machine is given up while its replacement could not become ready.
    async fn check_can_replace(&self, review: &mut Review) {
        let is_rolling = self.topology.control_plane().is_some_and(|it| it.rolling);
        if !is_rolling && !self.context.read_only {
            return;
        }
        let webhook = async { self.api().await.ok()?.failing_webhook().await };
        let (add_ons, webhook) = tokio::join!(self.missing_add_ons(), webhook);
        let webhook = webhook.map(|why| {
            let remedy = "repair the webhook, or exclude the namespace kube-system from it";
            problem("", format!("a new machine cannot start its system pods: {why}"), remedy)
        });
        for problem in add_ons.into_iter().chain(webhook) {
            review.hold = problem.to_string();
            review.findings.push(Finding::bad(problem.what, problem.remedy));
        }
    }

    /// With logical IDs, a local proxy knows only the addresses that the control plane had when its machine was created.
    async fn check_proxies(&self, review: &mut Review) -> Result<(), String> {
        // A single control-plane machine cannot be replaced, and its proxy knows the machine's own address.
        let is_alone =
            |node: &Node| self.addresses().len() == 1 && node.labels().contains_key(CONTROL_PLANE_LABEL);
        let is_outdated = |node: &&Node| {
            !is_alone(node)
                && node.labels().get(PROXY_LABEL).is_some_and(|it| !proxy_knows(it, self.addresses()))
        };
        let mut by_group: BTreeMap<String, usize> = BTreeMap::new();
        for node in self.api().await?.nodes_with(PROXY_LABEL).await?.iter().filter(is_outdated) {
            *by_group.entry(node.labels().get(GROUP_LABEL).cloned().unwrap_or_default()).or_default() += 1;
        }
        review.findings.extend(by_group.into_iter().map(|(group, count)| {
            let what = format!("the local API server proxies of {count} machines of group `{group}` have outdated control-plane addresses");
            Finding::bad(what, format!("run `infrakit rollout restart {group}`"))
        }));
        Ok(())
    }

    async fn tidy(&self, membership: &Membership) -> Result<(), String> {
        let cluster = &self.properties.cluster;
        if self.shared.tidied.get(cluster).is_some() {
            return Ok(());
        }
        self.shared.tidied.insert(cluster, ());
        self.remove_abandoned_member(membership).await?;
        let api = self.api().await?;
        let nodes = api.nodes_with(SLOT_LABEL).await?;
        for node in nodes.iter().filter(|it| membership.of(&it.name_any(), None).is_some()) {
            if let Some(patch) = restore_role(node, &self.properties) {
                api.patch_node(&node.name_any(), patch).await?;
            }
        }
        let mut former = stale_nodes(&nodes, membership, &self.shared.recent_members);
        // `Lost` is missed when the leader's own machine is lost, and the first machine's Node has no slot by which to find a successor.
        former.extend(nodes.iter().filter(|node| {
            has_left_etcd(node, membership)
                && node.labels().get(GROUP_LABEL).is_some_and(|it| it == group_label(&self.context.group))
                && self.roster().is_some_and(|it| !it.may_have(&node.name_any()))
        }));
        delete_unless_kept(&api, &former).await?;
        let nodes = Vec::from_iter(nodes.into_iter().filter(|node| !has_left_etcd(node, membership)));
        undo_abandoned_drains(&api, &nodes).await?;
        api.create_role_bindings().await?;
        // kube-proxy must not be newer than any API server.
        match self.topology.control_plane().filter(|it| !it.rolling && !it.is_upgrading()) {
            Some(control_plane) => {
                api.upgrade_kube_proxy(control_plane.target).await?;
                api.upgrade_core_dns(&nodes).await
            }
            None => Ok(()),
        }
    }

    /// A failed join leaves a learner behind, and a lost machine whose address left the group leaves a voter. Both block all joins.
    async fn remove_abandoned_member(&self, membership: &Membership) -> Result<(), String> {
        let is_wanted = |it: &Member| match self.roster() {
            Some(roster) => roster.may_own(it),
            None => it.address.is_some_and(|address| self.addresses().contains(&address)),
        };
        let suspects =
            membership.0.iter().filter(|it| it.is_learner || it.trouble.is_some() && !is_wanted(it));
        let abandoned = {
            let mut all = self.shared.suspects.lock();
            let since = all.entry(self.properties.cluster.clone()).or_default();
            *since =
                suspects.map(|it| (it.id, since.get(&it.id).copied().unwrap_or_else(Instant::now))).collect();
            since
                .iter()
                .find(|(_, at)| at.elapsed().as_secs() > JOIN_TIMEOUT.unsigned_abs())
                .map(|(id, _)| *id)
        };
        let Some(member) = membership.0.iter().find(|it| Some(it.id) == abandoned) else { return Ok(()) };
        let _changing = self.shared.changing.lock().await;
        membership.check_removal(member, self.members_needed(&member.name)?)?;
        self.clients()?.etcd.remove(member, membership).await
    }
}

/// Such a machine is gone, or is kept only for its data. It must get no pods, and must not hold up an upgrade.
fn has_left_etcd(node: &Node, membership: &Membership) -> bool {
    node.labels().contains_key(CONTROL_PLANE_LABEL) && membership.of(&node.name_any(), None).is_none()
}

async fn undo_abandoned_drains(api: &ApiServer, nodes: &[Node]) -> Result<(), String> {
    for node in nodes.iter().filter(|it| readiness(it).0 == "True") {
        let drained = node.annotations().get(DRAINING).and_then(|it| it.parse::<Timestamp>().ok());
        if drained.is_some_and(|at| Timestamp::now().duration_since(at) > DRAIN_ABANDONED_AFTER) {
            api.patch_node(&node.name_any(), undo_drain(node)).await?;
            tracing::info!(node = node.name_any(), "reverted an abandoned drain of the Node");
        }
    }
    Ok(())
}
