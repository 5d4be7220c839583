//! Approves the kubelets' requests for serving certificates.
//!
//! Kubernetes approves none by itself, because it cannot tell whether a Node owns the names that it asks for. A kubelet can write any
//! address into its Node, so only the names that the instance plugin reports count.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kit::memo::Memo;
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;
use spi::Finding;
use types::problem::excerpt;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest};

use crate::api::{ApiServer, list, timed};
use crate::cluster::Cluster;
use crate::connect::TIMEOUT;
use crate::machine::Machine;
use crate::properties::Role;

const SIGNER: &str = "kubernetes.io/kubelet-serving";
const USER_PREFIX: &str = "system:node:";
const MAX_APPROVED_PER_REVIEW: usize = 50;
/// Several reviews of an idle group.
const APPROVAL_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const REMEDY: &str = "`kubectl logs` and metrics-server cannot use that Node. Make the instance plugin report the Node's address, as with \
    `private_address` on `ssh`; if the machine should not have that name, replace the machine";

/// The DNS names and IP addresses that a request asks for. An error says what else is wrong with the request.
fn requested_names(pem: &[u8], user: &str) -> Result<BTreeSet<String>, &'static str> {
    const DAMAGED: &str = "it is not a valid request";
    let pem = pem::parse(pem).map_err(|_| DAMAGED)?;
    let (_, request) = X509CertificationRequest::from_der(pem.contents()).map_err(|_| DAMAGED)?;
    // Kubernetes' signer checks the organization and the key usages, but not who has asked.
    let subject = &request.certification_request_info.subject;
    if !subject.iter_common_name().map(|it| it.as_str().ok()).eq([Some(user)]) {
        return Err("its subject is not that Node");
    }
    let mut names = BTreeSet::new();
    for extension in request.requested_extensions().into_iter().flatten() {
        let ParsedExtension::SubjectAlternativeName(alternatives) = extension else { continue };
        for name in &alternatives.general_names {
            let name = match *name {
                GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
                GeneralName::IPAddress(bytes) => ip_address(bytes).map(|it| it.to_string()),
                _ => None,
            };
            names.insert(name.ok_or("it has a name that is neither a DNS name nor an IP address")?);
        }
    }
    if names.is_empty() { Err("it names no address") } else { Ok(names) }
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Checks that the request has only the machine's own names. An existing host may be declared by a DNS name instead of its address.
async fn check(request: &CertificateSigningRequest, machine: &Machine, services: &str) -> Result<(), String> {
    let mut foreign = requested_names(&request.spec.request.0, &format!("{USER_PREFIX}{}", machine.node))?;
    // Some providers report whatever addresses the guest has given itself, and pods would take this one for the API server.
    let is_service = |name: &&String| {
        let mut ranges = services.split(',').filter_map(|it| it.trim().parse::<ipnet::IpNet>().ok());
        name.parse::<IpAddr>().is_ok_and(|address| ranges.any(|it| it.contains(&address)))
    };
    if let Some(address) = foreign.iter().find(is_service) {
        return Err(format!("`{address}` is in ServiceSubnet"));
    }
    for name in machine.addresses.iter().chain(&machine.dns_names).chain([&machine.node]) {
        foreign.remove(&name.to_ascii_lowercase());
    }
    for name in &machine.addresses {
        if !foreign.is_empty()
            && let Ok(Ok(resolved)) =
                tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((name.as_str(), 0))).await
        {
            for address in resolved {
                foreign.remove(&address.ip().to_string());
            }
        }
    }
    foreign.first().map_or(Ok(()), |it| Err(format!("`{}` does not belong to its machine", excerpt(it))))
}

/// Returns why each Node's latest request was not approved. The request of a Node that is no known member is left alone.
pub(crate) async fn approve(
    api: &ApiServer,
    members: &Memo<Machine>,
    cluster: &str,
    services: &str,
    is_read_only: bool,
) -> Result<Vec<String>, String> {
    let of_kubelets = ListParams::default().fields(&format!("spec.signerName={SIGNER}"));
    let mut requests = list(api.all::<CertificateSigningRequest>(), of_kubelets).await?;
    requests.sort_by_key(|it| it.creation_timestamp().map(|at| at.0));
    let mut refusals = BTreeMap::new();
    let mut approved = 0;
    for request in &requests {
        // The API server sets this field to the authenticated user.
        let node = request.spec.username.as_deref().and_then(|it| it.strip_prefix(USER_PREFIX));
        let Some(machine) = node.and_then(|it| members.get(&member_key(cluster, it))) else { continue };
        refusals.remove(&machine.node);
        if request.status.as_ref().is_some_and(|it| it.conditions.iter().flatten().next().is_some()) {
            continue;
        }
        if let Err(why) = check(request, &machine, services).await {
            let refusal = format!("the Node {} gets no serving certificate, because {why}", machine.node);
            refusals.insert(machine.node, refusal);
        } else if !is_read_only && approved < MAX_APPROVED_PER_REVIEW {
            approved += 1;
            // With the version, the patch fails if another request has taken this name.
            let patch = Patch::Merge(json!({
                "metadata": {"resourceVersion": request.resource_version()},
                "status": {"conditions": [{"type": "Approved", "status": "True", "reason": "InfraKitMember"}]},
            }));
            let requests = api.all::<CertificateSigningRequest>();
            if let Err(why) =
                timed(requests.patch_approval(&request.name_any(), &PatchParams::default(), &patch)).await
            {
                tracing::warn!(
                    node = machine.node,
                    why,
                    "cannot approve a kubelet's serving certificate; will retry"
                );
            }
        } else if request
            .creation_timestamp()
            .is_some_and(|at| Timestamp::now().duration_since(at.0) > APPROVAL_TIMEOUT)
        {
            let refusal = format!(
                "the Node {} gets no serving certificate, because its approval keeps failing; see the plugin's log",
                machine.node
            );
            refusals.insert(machine.node, refusal);
        }
    }
    Ok(refusals.into_values().collect())
}

pub(crate) fn member_key(cluster: &str, node: &str) -> String {
    format!("{cluster}/{node}")
}

impl Cluster<'_> {
    /// A health check knows the machine's addresses, but may change nothing.
    pub(crate) fn note_member(&self, machine: &Machine) {
        self.shared.members.insert(&member_key(&self.properties.cluster, &machine.node), machine.clone());
    }

    /// Every group's review does this, because a group with new members is reviewed more often than an idle control plane.
    pub(crate) async fn review_serving_certificates(&self) -> Vec<Finding> {
        let cluster = &self.properties.cluster;
        let is_read_only = self.context.read_only;
        let is_due = match is_read_only {
            true => self.role == Role::ControlPlane,
            false => self.shared.approved.get(cluster).is_none(),
        };
        if !is_due || !self.is_established() {
            return Vec::new();
        }
        if !is_read_only {
            self.shared.approved.insert(cluster, ());
        }
        let services = &self.properties.network.service_subnet;
        let work = async {
            approve(&self.api().await?, &self.shared.members, cluster, services, is_read_only).await
        };
        match tokio::time::timeout(2 * TIMEOUT, work).await.unwrap_or_else(|it| Err(it.to_string())) {
            Ok(refusals) => refusals.into_iter().map(|it| Finding::bad(it, REMEDY)).collect(),
            Err(why) => {
                tracing::debug!(why, "cannot approve the kubelets' serving certificates; will retry");
                Vec::new()
            }
        }
    }
}
