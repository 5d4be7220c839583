//! Writes kubeconfig files.

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::keys::Credential;

/// A kubeconfig with one context for each server, which is a pair of a name and `HOST:PORT`. The first context is the current one.
pub(crate) fn render(servers: &[(String, String)], authority: &Credential, user: &Credential) -> Value {
    let encoded = |pem: &str| BASE64.encode(pem.as_bytes());
    let current = servers.first().map_or("", |(name, _)| name);
    let login = format!("infrakit@{current}");
    let cluster = |(name, address): &(String, String)| json!({"name": name, "cluster": {"server": format!("https://{address}"), "certificate-authority-data": encoded(&authority.public)}});
    let context =
        |(name, _): &(String, String)| json!({"name": name, "context": {"cluster": name, "user": login}});
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": current,
        "clusters": servers.iter().map(cluster).collect::<Vec<_>>(),
        "contexts": servers.iter().map(context).collect::<Vec<_>>(),
        "users": [{"name": login, "user": {"client-certificate-data": encoded(&user.public), "client-key-data": encoded(&user.key)}}],
    })
}
