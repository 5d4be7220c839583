//! Keeps a saved context, and the command that uses it, connected while the managers are replaced.
//!
//! The managers' addresses are requested concurrently with the command and over its connection. That connection always uses TLS with the
//! context's CA, so only the context's own cluster can supply addresses. A local socket would prove nothing about the cluster.

use std::sync::OnceLock;
use std::time::Duration;

use api::{Addresses, Client, proto as pb};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::contexts::{self, Context, Discovered};
use super::members;
use crate::exit;
use crate::failure::Failure;

/// Much shorter than the replacement of a machine.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a finished command waits for the addresses. They normally arrive together with the command's first reply.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);
/// A login succeeds even if the addresses do not arrive.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The name for a login that lasts only for this process. No saved context can have it.
pub(super) const UNSAVED: &str = "";

/// The context that this process uses, from its first use on.
static IN_USE: OnceLock<Session> = OnceLock::new();
static FIRST_USE: Notify = Notify::const_new();

struct Session {
    name: String,
    context: Context,
    client: Client,
}

impl Session {
    /// Managers advertise only their first address, which is the private one. `None` until the leader has listed the machines.
    async fn public_addresses(&self) -> Option<Vec<String>> {
        let control_plane = match &self.context.cluster {
            Some(cluster) => cluster.control_plane.clone(),
            None => match members::cluster_name(&self.client).await {
                Ok(Some(name)) => blueprint::group_name(&name, blueprint::CONTROL_PLANE),
                Err(error) if error.code == api::Code::Unavailable => return None,
                _ => return Some(Vec::new()),
            },
        };
        let slots = diagnosis::reads::group(&self.client, &control_plane).await.ok()?.slots;
        let others = slots.iter().flat_map(|it| it.addresses.iter().skip(1)).filter(|it| !it.contains(':'));
        let is_listed = slots.iter().any(|it| !it.addresses.is_empty());
        is_listed.then(|| others.map(|it| format!("{it}:{}", blueprint::MANAGER_PORT)).collect())
    }

    /// Failures are ignored: the command reports its own, and a context may be read-only.
    async fn refresh(&self) -> Option<()> {
        let status = self.client.call(async |it| it.cluster().status(api::managers_request()).await);
        let (status, public) = tokio::join!(status, self.public_addresses());
        let mut discovered = discovered(&self.client, &status.ok()?);
        discovered.managers.splice(0..0, public?);
        contexts::save_discovered(&self.name, &self.context, &discovered);
        self.client.switch_to(&Context { discovered, ..self.context.clone() }.client().ok()?);
        Some(())
    }
}

/// Names the repair if no manager of the context in use was reached.
pub fn explain(failure: Failure) -> Failure {
    let Some(Session { name, client, context }) = IN_USE.get().filter(|it| it.name != UNSAVED) else {
        return failure;
    };
    let repair = match context.cluster {
        Some(_) if context.managers.starts_with("127.0.0.1:") => {
            "this context connects through an SSH tunnel, so keep `infrakit cluster tunnel FILE` running"
                .to_owned()
        }
        Some(_) => {
            "run `infrakit cluster join` with a new invitation, or `infrakit cluster login FILE`, with --update-firewall if your address has changed, or \
             `infrakit cluster restore FILE` if the control plane is lost"
                .to_owned()
        }
        None => format!(
            "if the managers' addresses have changed, run `infrakit context update {name} HOST:PORT` with a current one"
        ),
    };
    match failure.exit {
        _ if client.connected_address().is_some() => failure,
        exit::UNREACHABLE => Failure {
            what: format!("cannot reach any manager of context `{name}`"),
            remedy: format!("check the network and that the managers are running; {repair}"),
            ..failure
        },
        // The provider may have given an old address to another cluster.
        exit::FORBIDDEN => Failure { remedy: format!("{repair}; otherwise, {}", failure.remedy), ..failure },
        _ => failure,
    }
}

/// What a client has found out by getting this status.
pub fn discovered(client: &Client, status: &pb::ClusterStatus) -> Discovered {
    let is_usable = |it: &String| {
        api::tls::host_of(it).is_some() && !it.contains(['/', ',']) && Addresses::parse(it).is_ok()
    };
    Discovered {
        managers: status.nodes.iter().map(|it| it.address.clone()).filter(is_usable).collect(),
        last_used: client.connected_address(),
    }
}

/// A client that follows the managers while [`during`] runs.
pub fn client(name: &str, context: Context) -> Result<Client, Failure> {
    let client = context.client()?;
    let credentials = context.credentials.clone();
    let session = IN_USE.get_or_init(|| Session { name: name.to_owned(), context, client: client.clone() });
    FIRST_USE.notify_one();
    // A command may have logged in again.
    let is_same = session.name == name && (name == UNSAVED || session.context.credentials == credentials);
    Ok(if is_same { session.client.clone() } else { client })
}

/// Saves the managers' addresses in a new context.
pub async fn discover(name: &str) {
    if let Ok(Some(context)) = contexts::load(name)
        && !context.has_socket()
        && let Ok(client) = context.client()
    {
        let _ = timeout(LOGIN_TIMEOUT, Session { name: name.to_owned(), context, client }.refresh()).await;
    }
}

/// Runs a command, and follows the managers if the command uses a context.
pub async fn during(command: impl Future<Output = Result<u8, Failure>>) -> Result<u8, Failure> {
    let refreshed = Notify::new();
    let follow = async {
        FIRST_USE.notified().await;
        while let Some(session) = IN_USE.get() {
            session.refresh().await;
            refreshed.notify_one();
            sleep(REFRESH_INTERVAL).await;
        }
        std::future::pending().await
    };
    let command = async {
        let result = command.await;
        let Some(session) = IN_USE.get() else { return result };
        if session.client.connected_address().is_some() {
            let _ = timeout(EXIT_TIMEOUT, refreshed.notified()).await;
        }
        result.map_err(explain)
    };
    tokio::select! {
        biased;
        result = command => result,
        never = follow => never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cluster_cannot_direct_commands_to_a_local_socket() {
        let client = Client::new(&Addresses::parse("/none").unwrap(), None).unwrap();
        let nodes = ["a:1", "/none", "unix:///none", "b:1,c:1", ""]
            .map(|it| pb::Node { address: it.into(), ..Default::default() });
        let status = pb::ClusterStatus { nodes: nodes.into(), ..Default::default() };
        assert_eq!(discovered(&client, &status).managers, ["a:1"]);
    }
}
