//! Keeps kubectl and Docker connected while certificates expire and machines are replaced. They run `cluster refresh` for each command.

use std::io::ErrorKind;
use std::time::Duration;

use api::{Client, proto as pb};
use blueprint::{KUBERNETES_PORT, LOAD_BALANCER};
use futures_util::future::join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::home::{self, Record};
use crate::access::kubeconfig::{EXEC_API, Kubeconfigs};
use crate::access::{docker, offline};
use crate::console;
use crate::failure::Failure;
use crate::managers::{contexts, following, members};
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;

const CACHE: &str = "endpoint.json";
/// Of a certificate that cannot be revoked, as before feature level 5. Any other lasts as long as the login.
const LIFETIME_SECONDS: i64 = 24 * 3600;
/// Shorter than the replacement of a control plane.
const RENEWAL_SECONDS: i64 = 120;
/// sshd blocks an address that often connects without logging in.
const PROBE_SECONDS: i64 = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Where kubectl or Docker connects to.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// `HOST:PORT`.
    address: String,
    /// The other addresses, for the time when no manager answers.
    fallbacks: Vec<String>,
    /// In seconds since the Unix epoch.
    renewed_at: i64,
    failed_at: i64,
    expires_at: Option<i64>,
    probed_at: i64,
    /// As the managers have issued it. Null for a Swarm.
    kubeconfig: Value,
}

pub(crate) fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub(crate) async fn is_listening(address: &str) -> bool {
    matches!(tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Whether a firewall is in the way. Returns `None` if the connection is refused while no server listens, because a firewall and
/// the machine itself refuse in the same way.
pub async fn is_blocked(
    address: &str,
    has_server: impl Future<Output = Result<bool, Failure>>,
) -> Result<Option<bool>, Failure> {
    if is_listening(address).await {
        return Ok(Some(false));
    }
    let has_server = has_server.await?;
    // The server may have started since the first attempt, or a packet may have been lost.
    Ok(match tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address)).await {
        Ok(Ok(_)) => Some(false),
        Ok(Err(it)) if it.kind() == ErrorKind::ConnectionRefused && !has_server => None,
        _ => Some(true),
    })
}

/// The address of the APIs' load balancer, if the cluster has one.
pub async fn load_balancer(client: &Client, name: &str) -> Option<String> {
    let items = diagnosis::reads::object(client, &format!("resource/{name}"), false).await.ok()?.items;
    let instance = items.into_iter().find(|it| it.name == LOAD_BALANCER)?.instance;
    blueprint::public_address(spi::descriptions_from_json(&[instance]).ok()?.first()?)
}

/// The addresses that outlive the machines: `ControlPlane.Address`, and the load balancer's.
pub(super) async fn stable_hosts(client: &Client, file: &ClusterFile) -> Vec<String> {
    let balancer =
        if file.cluster.has_load_balancer { load_balancer(client, &file.name).await } else { None };
    file.cluster.address.clone().into_iter().chain(balancer).collect()
}

/// Where a client outside the cluster's network reaches the APIs, the stable addresses first.
pub(super) async fn api_hosts(client: &Client, file: &ClusterFile) -> Result<Vec<String>, Failure> {
    let logins = file.logins_with(Vec::new());
    let machines = members::of_group(client, &file.control_plane()).await?;
    let public = machines.iter().filter_map(|it| logins.login(it, None).ok()).map(|it| it.address);
    Ok(stable_hosts(client, file).await.into_iter().chain(public).collect())
}

/// The hosts for a kubeconfig of `group`, beginning with one that answers. Empty if none does, or if the group is no cluster's pool.
pub async fn kubernetes_hosts(client: &Client, group: &str) -> Result<Vec<String>, Failure> {
    let Some(name) = members::cluster_name(client).await? else { return Ok(Vec::new()) };
    let (file, _) = stored(client, &name).await?;
    if file.cluster.groups.iter().all(|it| it.as_str() != group) {
        return Ok(Vec::new());
    }
    let mut hosts = api_hosts(client, &file).await?;
    let answers =
        join_all(hosts.iter().map(async |it| is_listening(&host_and_port(it, KUBERNETES_PORT)).await)).await;
    let Some(first) = answers.iter().position(|it| *it) else { return Ok(Vec::new()) };
    hosts[..=first].rotate_right(1);
    Ok(hosts)
}

/// Chooses an endpoint that answers, and gets a new certificate.
pub async fn renew(client: &Client, name: &str, record: &Record) -> Result<Endpoint, Failure> {
    let (file, _) = stored(client, name).await?;
    let logins = file.logins_with(record.identities.clone());
    let is_kubernetes = file.cluster.is_kubernetes();
    let slots = members::by_slot(client, &file.control_plane()).await?;
    if !record.identities.is_empty() {
        offline::save(&logins, &slots)?;
    }
    let mut machines = Vec::from_iter(slots.into_iter().map(|(_, machine)| machine));
    // Docker connects by SSH.
    machines.sort_by_cached_key(|it| !is_kubernetes && !logins.knows_host_key(it));
    let mut candidates = Vec::new();
    if is_kubernetes {
        let stable = stable_hosts(client, &file).await;
        candidates.extend(stable.iter().map(|it| (host_and_port(it, KUBERNETES_PORT), None)));
    }
    for (machine, login) in machines.iter().filter_map(|it| Some((it, logins.login(it, None).ok()?))) {
        let first = login.jump.as_deref().unwrap_or(&login);
        let port = if is_kubernetes { KUBERNETES_PORT } else { first.port };
        candidates.push((host_and_port(&first.address, port), Some(machine)));
    }
    if let Some([_, port]) = record.tunnel.filter(|_| is_kubernetes) {
        candidates = vec![(format!("127.0.0.1:{port}"), None)];
    }
    let mut chosen = candidates
        .first()
        .ok_or_else(|| Failure::new("the managers do not know the control plane's address yet"))?;
    for candidate in &candidates {
        if is_listening(&candidate.0).await {
            chosen = candidate;
            break;
        }
    }
    let mut endpoint = Endpoint {
        address: chosen.0.clone(),
        renewed_at: Timestamp::now().as_second(),
        ..Endpoint::default()
    };
    if is_kubernetes {
        let request = pb::CredentialsRequest {
            group: file.control_plane(),
            format: "kubeconfig".into(),
            lifetime_seconds: LIFETIME_SECONDS as u64,
            lasts_as_login: true,
            hosts: Vec::new(),
        };
        let reply = client.call(async |it| it.flavors().credentials(request.clone()).await).await?;
        endpoint.fallbacks = candidates.iter().map(|it| it.0.clone()).collect();
        endpoint.expires_at = reply.expires_ms.map(|it| (it / 1000).cast_signed());
        endpoint.kubeconfig = serde_json::from_str(&reply.text)
            .map_err(|it| Failure::new("the issued kubeconfig is not valid").cause(it.to_string()))?;
    } else if let Some(machine) = chosen.1 {
        docker::select(&logins, machine).await?;
    }
    endpoint.save(name).map(|()| endpoint)
}

async fn renew_with_saved_login(name: &str) -> Result<Endpoint, Failure> {
    let record = Record::load(name)?;
    let saved = record.context.as_deref().unwrap_or_default();
    let context = contexts::load(saved)?
        .ok_or_else(|| Failure::new(format!("there is no context for cluster `{name}`")))?;
    renew(&following::client(saved, context)?.with_deadline(CALL_TIMEOUT), name, &record).await
}

/// kubectl reads its server's address before it runs `cluster refresh`, so its first call after a rollout would go to a destroyed
/// machine. A failure here is left for that `cluster refresh` to report.
pub async fn renew_after_rollout(name: &str) {
    if Endpoint::load(name).is_ok_and(|it| !it.kubeconfig.is_null())
        && let Ok(new) = Box::pin(renew_with_saved_login(name)).await
    {
        let _ = new.update_kubeconfigs(name);
    }
}

/// The Docker context has a copy of its machine's accepted host keys.
pub(crate) fn renew_at_next_use(name: &str) -> Result<(), Failure> {
    let mut endpoint = Endpoint::load(name)?;
    if endpoint.renewed_at == 0 {
        return Ok(());
    }
    endpoint.failed_at = 0;
    endpoint.renewed_at = endpoint.renewed_at.min(Timestamp::now().as_second() - RENEWAL_SECONDS);
    endpoint.save(name)
}

impl Endpoint {
    fn load(name: &str) -> Result<Self, Failure> {
        Ok(serde_json::from_str(&home::read(&home::directory(name)?.join(CACHE))?).unwrap_or_default())
    }

    fn save(&self, name: &str) -> Result<(), Failure> {
        contexts::write_privately(&home::directory(name)?.join(CACHE), json!(self).to_string())
    }

    async fn still_listens(&mut self, name: &str) -> bool {
        let now = Timestamp::now().as_second();
        if (0..PROBE_SECONDS).contains(&(now - self.probed_at)) {
            return true;
        }
        self.probed_at = now;
        is_listening(&self.address).await && self.save(name).is_ok()
    }

    /// When kubectl should stop using the certificate.
    fn usable_until(&self) -> i64 {
        self.expires_at.unwrap_or(self.renewed_at + LIFETIME_SECONDS - RENEWAL_SECONDS)
    }

    /// Without the managers, moves on to an API server that answers, and postpones the next renewal.
    async fn continue_offline(&mut self, name: &str) -> Result<(), Failure> {
        self.failed_at = Timestamp::now().as_second();
        if !is_listening(&self.address).await {
            let answers = join_all(self.fallbacks.iter().map(|it| is_listening(it))).await;
            if let Some(at) = answers.iter().position(|it| *it) {
                self.address.clone_from(&self.fallbacks[at]);
                self.update_kubeconfigs(name)?;
                note_new_address(&self.address);
            }
        }
        self.save(name)
    }

    fn authority(&self) -> &Value {
        &self.kubeconfig["clusters"][0]["cluster"]["certificate-authority-data"]
    }

    /// Returns a command that uses the entry.
    pub(crate) fn save_kubeconfig(&self, name: &str, configs: Kubeconfigs) -> Result<String, Failure> {
        let context = configs.save(name, &self.address, self.authority())?;
        Ok(format!("kubectl{} get nodes", context.map(|it| format!(" --context {it}")).unwrap_or_default()))
    }

    /// kubectl does not say which file it has read, so this also updates the one that the login wrote.
    fn update_kubeconfigs(&self, name: &str) -> Result<(), Failure> {
        let Some(written) = Record::load(name)?.kubeconfig else { return Ok(()) };
        let update =
            |it: Kubeconfigs| if it.has_entry() { self.save_kubeconfig(name, it).map(drop) } else { Ok(()) };
        update(Kubeconfigs::of(vec![written], name)?)?;
        update(Kubeconfigs::open(name)?)
    }

    fn exec_credential(&self) -> Value {
        let pem = |key: &str| {
            let encoded = self.kubeconfig["users"][0]["user"][key].as_str()?;
            String::from_utf8(data_encoding::BASE64.decode(encoded.as_bytes()).ok()?).ok()
        };
        let status = json!({
            "clientCertificateData": pem("client-certificate-data"),
            "clientKeyData": pem("client-key-data"),
            "expirationTimestamp": Timestamp::from_second(self.usable_until()).ok().map(|it| it.to_string()),
        });
        json!({"apiVersion": EXEC_API, "kind": "ExecCredential", "status": status})
    }
}

fn note_new_address(address: &str) {
    console::note(&format!(
        "infrakit: the kubeconfig now points to {address}; if this command fails, repeat it"
    ));
}

/// Returns the credential that kubectl expects. Docker needs none.
pub async fn refresh(name: &str) -> Result<Option<Value>, Failure> {
    const REMEDY: &str = "log in again with `infrakit cluster join` or `infrakit cluster login FILE`";
    model::objects::cluster::check_name(name).map_err(Failure::usage)?;
    let mut endpoint = Endpoint::load(name)?;
    let now = Timestamp::now().as_second();
    let is_usable = now < endpoint.usable_until();
    let age = now - endpoint.renewed_at.max(endpoint.failed_at);
    if !is_usable || !(0..RENEWAL_SECONDS).contains(&age) || !endpoint.still_listens(name).await {
        match renew_with_saved_login(name).await {
            Ok(new) => {
                if let Err(failure) = new.update_kubeconfigs(name) {
                    console::warn(&format!("infrakit: cannot update the kubeconfig: {}", failure.what));
                } else if new.address != endpoint.address && !new.kubeconfig.is_null() {
                    note_new_address(&new.address);
                } else if new.authority() != endpoint.authority() {
                    console::note(
                        "infrakit: the kubeconfig now has the cluster's new CA; if this command fails, repeat it",
                    );
                }
                endpoint = new;
            }
            // SSH needs no certificate.
            Err(failure) if is_usable || endpoint.kubeconfig.is_null() && endpoint.renewed_at != 0 => {
                console::warn(&format!("infrakit: {}; if this error persists, {REMEDY}", failure.what));
                // The certificate works even if this cannot be saved.
                let _ = endpoint.continue_offline(name).await;
            }
            Err(failure) => return Err(failure.remedy(REMEDY)),
        }
    }
    Ok((!endpoint.kubeconfig.is_null()).then(|| endpoint.exec_credential()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_whose_server_restarts_is_not_taken_for_a_blocked_one() {
        // Until it listens, it refuses connections.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        assert_eq!(is_blocked(&address, async { Ok(false) }).await.unwrap(), None);
        assert_eq!(
            is_blocked(&address, async { Ok(true) }).await.unwrap(),
            Some(true),
            "a firewall may refuse connections too"
        );
        let mut server = None;
        let starts_meanwhile = async {
            server = Some(socket.listen(1).unwrap());
            Ok(true)
        };
        assert_eq!(is_blocked(&address, starts_meanwhile).await.unwrap(), Some(false));
        assert!(server.is_some());
    }
}
