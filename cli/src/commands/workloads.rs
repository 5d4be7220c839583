//! `infrakit get nodes` and `infrakit get services`.

use api::{Client, proto as pb};
use serde_json::{Value, json};

use crate::global::Format;
use crate::output;
use crate::report::{self, Failure};

/// The listing that a word of `infrakit get` asks for.
#[derive(Clone, Copy)]
pub(super) enum Listing {
    Nodes,
    Services,
}

impl Listing {
    pub(super) fn named(word: &str) -> Option<Self> {
        match word {
            "nodes" | "node" => Some(Self::Nodes),
            "services" | "service" | "svc" => Some(Self::Services),
            _ => None,
        }
    }

    pub(super) async fn print(self, client: &Client, format: Format) -> Result<(), Failure> {
        let request = pb::WorkloadsRequest::default;
        let (kind, read_at_ms, items, header, rows): (_, _, Value, &[&str], Vec<_>) = match self {
            Self::Nodes => {
                let list = client.call(async |it| it.overviews().list_cluster_nodes(request()).await).await?;
                let header =
                    &["NAME", "ROLE", "STATE", "VERSION", "ADDRESS", "DISK", "MEMBER", "VOLUMES", "LABELS"];
                let rows = list.nodes.iter().map(|it| node_row(it, format == Format::Wide)).collect();
                ("NodeList", list.read_at_ms, list.nodes.iter().map(node_json).collect(), header, rows)
            }
            Self::Services => {
                let list =
                    client.call(async |it| it.overviews().list_cluster_services(request()).await).await?;
                let header = &["NAME", "KIND", "REPLICAS", "IMAGE", "PROBLEM"];
                let rows = list.services.iter().map(service_row).collect();
                (
                    "ServiceList",
                    list.read_at_ms,
                    list.services.iter().map(service_json).collect(),
                    header,
                    rows,
                )
            }
        };
        if output::object(format, kind, json!({"items": items, "readAt": output::rfc3339(read_at_ms)}))? {
            return Ok(());
        }
        if let Some(age) = output::ago_if_longer(read_at_ms, 5) {
            report::note(&format!("the managers read this {age}"));
        }
        output::table(format, header, rows)
    }
}

/// Unless `is_wide`, a long list ends with the number of the remaining entries.
fn list(entries: &[String], is_wide: bool) -> String {
    match entries {
        [first, second, rest @ ..] if !is_wide && rest.len() > 1 => {
            format!("{first},{second},+{}", rest.len())
        }
        all => all.join(","),
    }
}

fn node_row(node: &pb::ClusterNode, is_wide: bool) -> Vec<String> {
    let mut labels = Vec::from_iter(node.labels.iter().map(|(name, value)| format!("{name}={value}")));
    labels.sort();
    vec![
        node.name.clone(),
        if node.leader { format!("{} (leader)", node.role) } else { node.role.clone() },
        if node.availability == "Active" {
            node.state.clone()
        } else {
            format!("{},{}", node.state, node.availability)
        },
        node.version.clone(),
        node.address.clone(),
        node.disk.as_ref().map_or("unknown".to_owned(), |it| format!("{}%", it.used_percent)),
        if node.member.is_empty() { "unmanaged".to_owned() } else { node.member.clone() },
        list(&node.volumes, is_wide),
        list(&labels, is_wide),
    ]
}

fn node_json(node: &pb::ClusterNode) -> Value {
    let pb::ClusterNode {
        name,
        role,
        leader,
        state,
        availability,
        version,
        address,
        member,
        disk,
        labels,
        volumes,
        workloads,
    } = node;
    let disk = disk
        .as_ref()
        .map(|it| json!({"path": it.path, "usedPercent": it.used_percent, "sizeBytes": it.size_bytes}));
    json!({
        "name": name, "role": role, "leader": leader, "state": state, "availability": availability, "version": version,
        "address": address, "member": member, "disk": disk, "labels": labels, "volumes": volumes, "workloads": workloads,
    })
}

fn service_row(service: &pb::ClusterService) -> Vec<String> {
    let pb::ClusterService { name, kind, desired, running, image, problem } = service.clone();
    vec![name, kind, format!("{running}/{desired}"), image, problem]
}

fn service_json(service: &pb::ClusterService) -> Value {
    let pb::ClusterService { name, kind, desired, running, image, problem } = service;
    json!({"name": name, "kind": kind, "desired": desired, "running": running, "image": image, "problem": problem})
}
