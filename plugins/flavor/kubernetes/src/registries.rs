//! The paths and contents of the files for container registries. The boot script and the agent write the same ones.

use serde_json::{Map, json};

use crate::properties::Install;

/// containerd reads these for each pull.
pub(crate) fn mirror_files(install: &Install) -> Vec<(String, String)> {
    let file = |(registry, url): (&String, &String)| {
        // containerd appends /v2 to the path, but a project of Harbor or ECR is below /v2.
        let location = url.split_once("://").map_or("", |(_, rest)| rest);
        let is_complete = location.split_once("/v2/").is_some_and(|(_, project)| !project.is_empty());
        let text = format!(
            "[host.\"{url}\"]\ncapabilities = [\"pull\", \"resolve\"]\noverride_path = {is_complete}\n"
        );
        (format!("/etc/containerd/certs.d/{registry}/hosts.toml"), text)
    };
    install.registry_mirrors.iter().map(file).collect()
}

/// The kubelet reads this again every five minutes.
pub(crate) fn login_file(install: &Install) -> Option<(String, String)> {
    let mut logins = Map::new();
    for (registry, login) in &install.registry_logins {
        logins.insert(registry.clone(), json!({"username": login.username, "password": login.password}));
    }
    (!logins.is_empty())
        .then(|| ("/var/lib/kubelet/config.json".to_owned(), format!("{}\n", json!({"auths": logins}))))
}
