//! The file of the copy: the user's, with another name, small pools, and nothing that belongs to the original.

use std::path::Path;

use blueprint::{NodePool, Orchestrator};
use model::draft::Yaml;
use serde_json::{Value, json};
use spi::ssh_keys::{PublicKey, is_key_text};

use crate::access::home;
use crate::failure::Failure;
use crate::managers::contexts::write_privately;
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

pub(crate) const FILE: &str = "cluster.yaml";
/// With two, a workload has somewhere to go.
const MAX_POOL_SIZE: u32 = 2;
const MAX_HOSTS_BYTES: usize = 1 << 20;

/// The field at this path, which is added if it is missing. The keys of a cluster match in any case.
fn field<'a>(value: &'a mut Value, path: &[&str]) -> &'a mut Value {
    path.iter().fold(value, |value, name| {
        let written =
            value.as_object().and_then(|map| map.keys().find(|key| key.eq_ignore_ascii_case(name)).cloned());
        &mut value[written.unwrap_or_else(|| (*name).to_owned())]
    })
}

fn remove(value: &mut Value, path: &[&str], names: &[&str]) {
    let Some(map) = value.as_object_mut() else { return };
    match path.split_first() {
        None => map.retain(|key, _| !names.iter().any(|it| it.eq_ignore_ascii_case(key))),
        Some((first, rest)) => {
            map.iter_mut()
                .filter(|it| it.0.eq_ignore_ascii_case(first))
                .for_each(|it| remove(it.1, rest, names));
        }
    }
}

fn pool_in<'a>(properties: &'a mut Value, pool: &NodePool) -> &'a mut Value {
    match pool.is_control_plane() {
        true => field(properties, &["ControlPlane"]),
        false => field(properties, &["Workers", &pool.name]),
    }
}

fn text(name: &str, properties: &Value) -> String {
    api::yaml::write(&json!({"kind": "cluster", "metadata": {"name": name}, "properties": properties}))
}

pub(crate) fn save(file: &ClusterFile, properties: &Value) -> Result<(), Failure> {
    write_privately(Path::new(&file.path), text(&file.name, properties))
}

/// The name of the context with the drill's own login.
pub(crate) fn context(file: &ClusterFile) -> String {
    format!("{}-login", file.name)
}

pub(crate) fn of(
    original: &ClusterFile,
    spare_hosts: Option<&Path>,
    with_add_ons: bool,
) -> Result<ClusterFile, Failure> {
    let cluster = &original.cluster;
    let mut properties = original.properties.clone();
    if !with_add_ons && matches!(cluster.orchestrator, Orchestrator::Kubernetes { has_cni: false, .. }) {
        return Err(Failure::usage(
            "with `CNI: none`, the drill's cluster needs your add-ons for its pod network",
        )
        .remedy("copy the file, remove the add-ons that act outside the cluster, and pass --with-add-ons"));
    }
    // The copy must not page anyone, attach the original's volumes, or join through its address.
    let mut foreign = vec!["Attachments", "Docker", "Endpoint", "SwarmJoinIP"];
    foreign.extend(["AddOns", "KubeAddOns"].into_iter().filter(|_| !with_add_ons));
    remove(&mut properties, &[], &["Notifications", "Maintenance"]);
    for path in [&["Kubernetes"][..], &["Kubernetes", "Properties"], &["Swarm", "Properties"]] {
        remove(&mut properties, path, &foreign);
    }
    let mut needs_worker = cluster.workers.iter().all(|it| it.size.min() == 0);
    for pool in cluster.pools() {
        let own = pool_in(&mut properties, pool);
        remove(own, &["Flavor"], &foreign);
        remove(own, &["Updating"], &["Windows", "Canary"]);
        // The copy gets the same images and patches, but no renewal disturbs the steps.
        if pool.max_age.is_some() {
            *field(own, &["MaxAge"]) = json!("30d");
        }
        if !pool.is_control_plane() {
            remove(own, &[], &["Min", "Max"]);
            let least = u32::from(std::mem::take(&mut needs_worker));
            *field(own, &["Size"]) = json!(pool.size.min().clamp(least, MAX_POOL_SIZE));
        }
    }
    if let Some(pool) =
        cluster.pools().find(|it| !it.properties.is_null() || !cluster.provider.properties.is_null())
    {
        console::warn(&format!(
            "the drill's copy of the cluster also uses {}; check that those properties do not put its machines behind your load balancers, or onto your volumes",
            original.input().overrides_of(pool)
        ));
    }
    // The copy is new, so it is hardened, and Hetzner cannot filter a load balancer.
    let is_public = cluster.access.from.iter().any(|it| it.prefix_len() == 0 && it.addr().is_ipv4());
    if original.kind() == "hetzner" && cluster.has_load_balancer && !is_public {
        console::warn(
            "the drill's copy has no load balancer, because that would admit more than Access.From",
        );
        remove(&mut properties, &["ControlPlane"], &["LoadBalancer"]);
    }
    remove(&mut properties, &["ControlPlane"], &["Address"]);
    // The networks of one Docker engine cannot overlap.
    if original.kind() == "docker" {
        remove(&mut properties, &["Provider"], &["Network"]);
    }
    let absolute = |path: &str| json!(original.local_path(path).display().to_string());
    original.authorized_keys()?;
    let keys =
        cluster.access.ssh_keys.iter().map(|it| if is_key_text(it) { json!(it) } else { absolute(it) });
    *field(&mut properties, &["Access", "SSHKey"]) = match Vec::from_iter(keys).as_slice() {
        [only] => only.clone(),
        several => json!(several),
    };
    for (key, path) in &cluster.provider.files {
        *field(&mut properties, &["Provider", "Files", key]) = absolute(path);
    }
    for (name, written) in original.local_add_ons().iter().filter(|_| with_add_ons) {
        let path = original.manifest_path(name, written)?;
        *field(&mut properties, &["Kubernetes", "AddOns", name, "Manifest"]) =
            json!(path.display().to_string());
    }
    if original.blueprint.features().hosts || spare_hosts.is_some() {
        *field(&mut properties, &["Provider", "Hosts"]) = read_hosts(original, spare_hosts)?;
    }
    let name = format!("drill-{:08x}", rand::random::<u32>());
    let text = (format!("the copy of {}", original.path), text(&name, &properties).into_bytes());
    Ok(Declared::in_texts(&[text], Yaml::Unsaid)?.cluster()?.expect("the text is a cluster"))
}

/// The original's free hosts are its only way to heal, so the copy gets none of them.
fn read_hosts(original: &ClusterFile, path: Option<&Path>) -> Result<Value, Failure> {
    const REMEDY: &str = "pass --spare-hosts with a list of other hosts: one for each machine, and one more";
    let path = path.ok_or_else(|| {
        Failure::usage("the drill's copy of the cluster needs hosts of its own").remedy(REMEDY)
    })?;
    let invalid = |why: String| {
        Failure::new(format!("{}: {why}", path.display())).remedy(REMEDY).exit(exit::INVALID_FILE)
    };
    let bytes = spi::read_limited(path, MAX_HOSTS_BYTES).map_err(home::cannot_use(path))?;
    if bytes.len() > MAX_HOSTS_BYTES {
        return Err(invalid("the file is larger than 1 MiB".to_owned()));
    }
    let parsed =
        model::draft::to_document(&path.display().to_string(), &bytes, model::draft::hosts_schema())?;
    let hosts: Vec<Value> = serde_json::from_str(&parsed.json)
        .map_err(|_| invalid("the file is not a list of hosts".to_owned()))?;
    let key = |host: &Value| host["host_key"].as_str().and_then(|text| PublicKey::of_host(text).ok());
    let endpoint = |it: &Value| (it["address"].clone(), it["port"].as_u64().unwrap_or(22));
    let is_taken = |it: &&Value| {
        original.cluster.provider.hosts.iter().any(|own| key(own) == key(it) || endpoint(own) == endpoint(it))
    };
    match hosts.iter().find(is_taken) {
        Some(host) => Err(invalid(format!(
            "{} has the address or the key of a host of cluster `{}`",
            host["name"], original.name
        ))),
        None => Ok(hosts.into()),
    }
}

/// A change that passes every check on a cloud, and with which the pool's new machines fail late in their boot.
pub(crate) fn with_bad_change(file: &ClusterFile, pool: &NodePool) -> Value {
    let mut properties = file.properties.clone();
    let flavor = field(pool_in(&mut properties, pool), &["Flavor"]);
    // A version alone may change in place, but the boot's environment needs new machines.
    *field(flavor, &["BootService", "Environment", "INFRAKIT_DRILL"]) = json!("bad-change");
    if file.cluster.is_kubernetes() {
        *field(flavor, &["Install", "ContainerdVersion"]) = json!("99.0");
        // The flavor refuses both fields together. Null also removes a runtime that the file sets for the whole cluster.
        *field(flavor, &["Install", "Runtime"]) = Value::Null;
    } else {
        *field(flavor, &["Engine", "Version"]) = json!("99.0");
    }
    properties
}

/// The same change, in which the failed machine has missed its deadline. The default would add 15 idle minutes to the drill.
pub(crate) fn with_short_deadline(file: &ClusterFile, pool: &NodePool) -> Value {
    let mut properties = with_bad_change(file, pool);
    let own = pool_in(&mut properties, pool);
    remove(own, &["Updating"], &["Count", "Duration", "HealthyDeadline"]);
    *field(own, &["Updating", "HealthyDeadline"]) = json!("20s");
    properties
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: &Value) -> ClusterFile {
        let texts = [("f".to_owned(), text("original", properties).into())];
        Declared::in_texts(&texts, Yaml::Unsaid).unwrap().cluster().unwrap().unwrap()
    }

    #[test]
    fn the_bad_change_removes_a_runtime_that_would_get_it_refused() {
        let install = json!({"install": {"runtime": {"Containerd": "2.1.9", "Runc": "1.3.0"}}});
        for (of_cluster, of_pool) in [(&install, &json!({})), (&json!({}), &install)] {
            let file = read(&json!({
                "Kubernetes": {"Version": "1.34.3", "Properties": of_cluster},
                "Provider": {"Plugin": "digitalocean"},
                "Workers": {"a": {"Size": 1, "Flavor": of_pool}},
                "Access": {"SSHKey": "key.pub"},
            }));
            let changed = read(&with_bad_change(&file, &file.cluster.workers[0])).cluster;
            let written =
                |name| cluster_expand::release::written_install(&changed, &changed.workers[0], name);
            assert_eq!(written("ContainerdVersion"), Some(&json!("99.0")));
            assert_eq!(written("Runtime"), Some(&Value::Null));
            assert!(
                changed.workers[0].flavor["BootService"]["Environment"].is_object(),
                "it would change in place"
            );
        }
    }

    #[test]
    fn the_copy_has_nothing_of_the_original_in_any_spelling() {
        let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        let properties = json!({
            "kubernetes": {"Version": "1.34.3", "addons": {"original": {}}, "Properties": {"Endpoint": "original:1"}},
            "Provider": {"Plugin": "digitalocean"},
            "workers": {
                "a": {"min": 50, "max": 90, "flavor": {"Attachments": {"*": [{"ID": "original"}]}}},
                "b": {"Max": 9, "Updating": {"Windows": ["original"]}, "Healing": {"Replace": false}},
            },
            "NOTIFICATIONS": {"original": {"URL": "https://example.com"}},
            "Access": {"SSHKey": key},
        });
        let copy = of(&read(&properties), None, false).unwrap();
        assert!(!text(&copy.name, &copy.properties).contains("original"), "{}", copy.properties);
        assert_eq!(Vec::from_iter(copy.cluster.pools().map(|it| it.size.max())), [3, 2, 0]);
        assert_eq!(copy.cluster.workers[1].healing["Replace"], false);
    }
}
