//! The addresses at which a manager is reached: bound first, published when it is about to accept calls, and
//! withdrawn at its end.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::pki_types::ServerName;
use tokio::net::{TcpListener, UnixListener};

use crate::auth::authenticate::{self, Bound};
use crate::error::Error;
use crate::managers::config::Config;

/// What is bound before anything is changed on the disk.
pub(super) struct Listeners {
    pub(super) network: NetworkSocket,
    /// For metrics and health.
    pub(super) monitor: Option<TcpListener>,
    /// For the mux.
    pub(super) mux: Option<TcpListener>,
}

/// The address for peers and clients: bound, and not listening yet.
pub(super) struct NetworkSocket {
    pub(super) socket: Bound,
    /// As it is configured.
    pub(super) listen: String,
    /// As it is bound.
    pub(super) bound: SocketAddr,
    /// At which others reach it.
    pub(super) address: String,
}

impl NetworkSocket {
    /// Lets whoever calls wait from now on. Gives the listener.
    pub(super) fn hold(self) -> Result<Self, Error> {
        let listener = self.socket.hold().map_err(cannot_listen(&self.listen, "--listen"))?;
        Ok(Self { socket: Bound::Listening(listener), ..self })
    }

    /// The names of this machine for itself, if the socket is reachable by them.
    pub(super) fn loopback_names(&self) -> impl Iterator<Item = ServerName<'static>> + use<> {
        let is_reachable = self.bound.ip().is_unspecified() || self.bound.ip().is_loopback();
        let names = ["localhost", "127.0.0.1", "::1"].into_iter().filter(move |_| is_reachable);
        names.filter_map(|it| ServerName::try_from(it).ok())
    }

    pub(super) fn listener(&self) -> Option<&TcpListener> {
        match &self.socket {
            Bound::Reserved(_) => None,
            Bound::Listening(listener) => Some(listener),
        }
    }
}

impl Listeners {
    pub(super) async fn bind(config: &Config) -> Result<Self, Error> {
        raise_file_limit();
        let listen = config.listen.clone();
        let socket = authenticate::reserve(&listen).await.map_err(cannot_listen(&listen, "--listen"))?;
        let bound = socket
            .local_addr()
            .map_err(|error| Error::new("cannot get the address of the --listen socket", error, ""))?;
        let address = config.advertise.clone().unwrap_or_else(|| bound.to_string());
        Ok(Self {
            network: NetworkSocket { socket: Bound::Reserved(socket), listen, bound, address },
            monitor: bind(config.monitor.as_ref(), "--monitor").await?,
            mux: bind(config.mux.as_ref(), "--mux").await?,
        })
    }
}

/// The usual soft limit of 1,024 open files would leave clients 256 connections.
fn raise_file_limit() {
    const WANTED_FILES: u64 = 65_536;
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.map(|it| it.max(limit.maximum.unwrap_or(u64::MAX).min(WANTED_FILES)));
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current, ..limit }) {
        tracing::debug!(%error, "cannot raise the limit on open files");
    }
}

async fn bind(address: Option<&String>, option: &str) -> Result<Option<TcpListener>, Error> {
    let Some(address) = address else { return Ok(None) };
    TcpListener::bind(address).await.map(Some).map_err(cannot_listen(address, option))
}

/// The error for an address, and the option that names it.
pub(super) fn cannot_listen(address: &str, option: &str) -> impl Fn(io::Error) -> Error {
    move |error| {
        Error::new(
            format!("cannot listen on {address}"),
            error,
            format!("stop the process that listens there, or choose another {option}"),
        )
    }
}

/// The socket for clients on this machine until it is dropped, published under every address by which they may know this manager.
pub(super) struct LocalSocket {
    path: PathBuf,
    addresses: Vec<String>,
}

impl LocalSocket {
    pub(super) fn publish(config: &Config, network: &NetworkSocket) -> Result<(Self, UnixListener), Error> {
        let path = config.local_socket();
        // The database is locked, so the process that left the socket is gone.
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path).map_err(|error| {
            // A path that is too long for a socket is invalid input.
            let remedy = match error.kind() {
                std::io::ErrorKind::InvalidInput => "choose a shorter --data-dir",
                _ => "check that --data-dir is writable, has free space, and is on a file system that supports sockets",
            };
            Error::new(format!("cannot listen on {}", path.display()), error, remedy)
        })?;
        let addresses = here(network);
        for address in &addresses {
            if let Err(error) = api::local::publish(address, &path) {
                tracing::warn!(
                    %error, address,
                    "cannot register the local socket for this address; connect using the socket's path \
                     instead"
                );
            }
        }
        Ok((Self { path, addresses }, listener))
    }

    fn withdraw(&self) {
        self.addresses.iter().for_each(|address| api::local::withdraw(address, &self.path));
        // What cannot be removed now is replaced at the next start.
        let _ = std::fs::remove_file(&self.path);
    }
}

impl Drop for LocalSocket {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// The addresses by which processes on this machine may reach this manager.
fn here(network: &NetworkSocket) -> Vec<String> {
    let bound = network.bound;
    let mut all = vec![network.address.clone(), bound.to_string(), network.listen.clone()];
    if bound.ip().is_unspecified() || bound.ip().is_loopback() {
        all.extend(["127.0.0.1", "[::1]", "localhost"].map(|host| format!("{host}:{}", bound.port())));
    }
    all
}
