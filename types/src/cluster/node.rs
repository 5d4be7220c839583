//! `Node`: the settings of the machines, for all pools or for one. The boot service and the flavors check the values.

use serde_json::Value;

use crate::field::Field;

pub(super) fn read(node: Field<'_>, cluster: &Field<'_>) -> Value {
    let node = node.with_only(&["Files", "Sysctls", "Packages", "Docker", "Kubelet", "Registries"]);
    let is_swarm = !cluster.get("Swarm").is_absent();
    node.get("Packages").texts();
    if !node.get("Docker").map().is_null() && !is_swarm {
        node.get("Docker").wrong("Kubernetes nodes run no Docker", "use Node.Kubelet and Node.Registries");
    }
    if !node.get("Kubelet").map().is_null() && is_swarm {
        node.get("Kubelet").wrong("a Swarm has no kubelet", "use Node.Docker");
    }
    for (host, registry) in node.get("Registries").entries() {
        check_registry(host, registry, is_swarm);
    }
    node.map()
}

fn check_registry(host: &str, registry: Field<'_>, is_swarm: bool) {
    let registry = registry.with_only(&["Mirror", "Username", "Password"]);
    let mirror = registry.get("Mirror").text();
    let username = registry.get("Username").text();
    let password = registry.get("Password").text();
    if is_swarm && mirror.is_some() && host != "docker.io" {
        registry
            .get("Mirror")
            .wrong("Docker can mirror only docker.io", "name the mirror in your services' images");
    }
    if is_swarm && (username.is_some() || password.is_some()) {
        registry.wrong(
            "a Swarm keeps a login with each service, not on its nodes",
            "run `docker login`, and deploy with --with-registry-auth",
        );
    } else if username.is_some() != password.is_some() {
        registry.wrong("a login needs both Username and Password", "add the other field");
    } else if password.is_some_and(|it| !it.starts_with("secret://")) {
        registry.get("Password").warn("every viewer can read this password", "write `secret://NAME`");
    }
}
