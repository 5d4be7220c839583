//! A client of all managers: it tries the next address if one does not answer.

mod attempts;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::future::join_all;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{Notify, OnceCell};
use tonic::transport::{Channel, Endpoint};

use self::attempts::{Attempts, Manager};
use crate::credentials::{Credentials, Subject};
use crate::error::{Code, Error};
use crate::proto as pb;
use crate::services::Services;
use crate::{local, tls};

/// Addresses of managers: `host:port` or paths of local sockets, one or more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses(Vec<String>);

/// A running manager accepts a connection immediately; the next address is tried after this.
const CONNECT: Duration = Duration::from_secs(1);

/// When the next address is tried beside one that has not said anything.
const SIDE_BY_SIDE: Duration = Duration::from_millis(300);

impl Addresses {
    /// The addresses, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Parses `host:port[,host:port…]`; a part with a `/` is the path of a socket. Such an address may also be written
    /// as a URL: `https://`, `http://` and `tcp://` name the same host and port, `unix://` a path.
    ///
    /// ```
    /// let addresses = api::Addresses::parse("https://one:7701/, two:7701,unix:///run/infrakit.sock").unwrap();
    /// assert_eq!(addresses.to_string(), "one:7701,two:7701,/run/infrakit.sock");
    /// assert!(api::Addresses::parse("https://one:7701/api").is_err());
    /// ```
    pub fn parse(text: &str) -> Result<Self, Error> {
        let parts: Vec<String> =
            text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect();
        if parts.is_empty() {
            return Err(Error::new(Code::Invalid, "no manager address was given"));
        }
        let address = |part: &String| {
            Self::of_part(part).ok_or_else(|| {
                Error::new(Code::Invalid, format!("`{part}` is not a valid manager address"))
                    .remedy("use HOST:PORT[,HOST:PORT...], such as 127.0.0.1:7701")
            })
        };
        parts.iter().map(address).collect::<Result<_, _>>().map(Self)
    }

    fn of_part(part: &str) -> Option<String> {
        let address = match part.split_once("://") {
            Some(("unix", path)) => return path.starts_with('/').then(|| path.to_owned()),
            Some(("http" | "https" | "tcp", rest)) => rest.strip_suffix('/').unwrap_or(rest),
            Some(_) => return None,
            None if part.contains('/') => return Some(part.to_owned()),
            None => part,
        };
        let (host, port) = address.rsplit_once(':')?;
        let fits = !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port > 0);
        fits.then(|| address.to_owned())
    }
}

impl std::fmt::Display for Addresses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.join(","))
    }
}

/// Calls any manager that answers. A call with a request id is idempotent, so it can be retried at the next
/// one.
#[derive(Clone)]
pub struct Client {
    /// Shared by clones. A call keeps the list that it began with.
    managers: Arc<Mutex<Arc<[Manager]>>>,
    deadline: Duration,
    side_by_side: Duration,
    /// Whether all addresses were found to be of one cluster.
    is_one_cluster: Arc<OnceCell<()>>,
    /// Whether anybody has answered a call.
    has_answered: Arc<AtomicBool>,
}

impl Client {
    /// The default deadline of a call, over all managers. It outlasts an election, so that callers need not
    /// retry.
    pub const DEADLINE: Duration = Duration::from_secs(20);

    /// A client that connects on first use. Without credentials it can only reach managers on this machine.
    pub fn new(addresses: &Addresses, credentials: Option<&Credentials>) -> Result<Self, Error> {
        Self::with_tls(addresses, credentials.map(tls_of).transpose()?)
    }

    /// As [`Client::new`], but a manager on this machine gets the credentials too, instead of taking the caller for its admin.
    pub fn as_user(addresses: &Addresses, credentials: &Credentials) -> Result<Self, Error> {
        Self::connecting(addresses, Some(tls_of(credentials)?), false)
    }

    /// As [`Client::as_user`], for network addresses that may be outdated or on another network. Put the likeliest address first.
    ///
    /// A later address that does not connect is treated like a closed port, so it does not prolong a failing call. A manager of another
    /// cluster fails the TLS handshake and is skipped.
    pub fn with_fallbacks(addresses: &Addresses, credentials: &Credentials) -> Result<Self, Error> {
        let mut managers = Self::as_user(addresses, credentials)?.managers().to_vec();
        managers.iter_mut().skip(1).for_each(|it| it.is_fallback = true);
        Ok(Self { is_one_cluster: Arc::new(OnceCell::new_with(Some(()))), ..Self::of(managers) })
    }

    /// Sends later calls of this client and its clones to the addresses of `other`, which must have the same credentials. Connections
    /// to the addresses that remain are reused.
    pub fn switch_to(&self, other: &Client) {
        let (old, new) = (self.managers(), other.managers());
        let merged = new.iter().map(|new| {
            let kept = old.iter().find(|it| it.address == new.address).unwrap_or(new);
            Manager { is_fallback: new.is_fallback, ..kept.clone() }
        });
        *self.managers.lock().expect("the lock is not poisoned") = merged.collect();
    }

    /// The first address whose latest connection attempt has succeeded.
    pub fn connected_address(&self) -> Option<String> {
        self.managers().iter().find(|it| it.is_connected.load(Ordering::Relaxed)).map(|it| it.address.clone())
    }

    fn managers(&self) -> Arc<[Manager]> {
        self.managers.lock().expect("the lock is not poisoned").clone()
    }

    /// As [`Client::new`], with this TLS configuration.
    pub fn with_tls(addresses: &Addresses, tls: Option<Arc<ClientConfig>>) -> Result<Self, Error> {
        Self::connecting(addresses, tls, true)
    }

    fn connecting(
        addresses: &Addresses,
        tls: Option<Arc<ClientConfig>>,
        prefers_socket: bool,
    ) -> Result<Self, Error> {
        let managers = addresses
            .0
            .iter()
            .map(|address| {
                let is_connected = Arc::new(AtomicBool::new(false));
                let services =
                    Services::over(channel(address, tls.clone(), prefers_socket, is_connected.clone())?);
                Ok(Manager { address: address.clone(), services, is_connected, is_fallback: false })
            })
            .collect::<Result<_, Error>>()?;
        Ok(Self::of(managers))
    }

    /// A client of the one manager behind this channel. `name` stands for its address in errors.
    pub fn over(name: &str, channel: Channel) -> Self {
        let (address, services) = (name.to_owned(), Services::over(channel));
        Self::of(vec![Manager { address, services, is_connected: Arc::default(), is_fallback: false }])
    }

    fn of(managers: Vec<Manager>) -> Self {
        Self {
            managers: Arc::new(Mutex::new(managers.into())),
            deadline: Self::DEADLINE,
            side_by_side: SIDE_BY_SIDE,
            is_one_cluster: Arc::default(),
            has_answered: Arc::default(),
        }
    }

    /// With another deadline for each call.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Never asks two managers at a time: for calls without a request id.
    #[must_use]
    pub fn one_at_a_time(self) -> Self {
        Self { side_by_side: Duration::MAX, ..self }
    }

    /// Makes a call at one manager after another until one answers it, or the deadline passes.
    ///
    /// `call` may run several times, so it must be a read, or a write with a request id.
    pub async fn call<T>(
        &self,
        call: impl AsyncFn(Services) -> Result<tonic::Response<T>, tonic::Status>,
    ) -> Result<T, Error> {
        self.check_clusters_once().await?;
        let managers = self.managers();
        let managers = &managers[..];
        let mut attempts = Attempts::new(managers, self.deadline, self.side_by_side, &self.has_answered);
        let call = &call;
        let ask = move |at: usize| async move { call(managers[at].services.clone()).await };
        let mut open = Vec::new();
        poll_fn(|context| {
            let mut index = 0;
            loop {
                if index == open.len() {
                    let at = ready!(attempts.poll_next(context))?;
                    open.push((at, Box::pin(ask(at))));
                }
                match open[index].1.as_mut().poll(context) {
                    Poll::Ready(Ok(response)) => {
                        self.has_answered.store(true, Ordering::Relaxed);
                        return Poll::Ready(Ok(response.into_inner()));
                    }
                    Poll::Ready(Err(status)) => attempts.record_failure(open.remove(index).0, status)?,
                    Poll::Pending => index += 1,
                }
            }
        })
        .await
    }

    async fn check_clusters_once(&self) -> Result<&(), Error> {
        self.is_one_cluster.get_or_try_init(|| self.check_clusters()).await
    }

    /// Fails if managers at these addresses say that they are of different clusters: a change could go to the wrong one.
    /// Whoever says nothing within [`SIDE_BY_SIDE`] is passed over.
    async fn check_clusters(&self) -> Result<(), Error> {
        let managers = self.managers();
        let remote = managers.iter().filter(|it| !it.address.contains('/'));
        if remote.clone().count() < 2 {
            return Ok(());
        }
        let asked = remote.map(async |it| {
            let who = tokio::time::timeout(SIDE_BY_SIDE, tls::who_is(&it.address)).await;
            match who {
                Ok(Ok(Subject::Manager { cluster, .. })) => Some((&it.address, cluster)),
                _ => None,
            }
        });
        let told: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        if told.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            return Ok(());
        }
        let each =
            told.iter().map(|(address, cluster)| format!("{address} belongs to cluster {}", cluster.short()));
        Err(Error::new(Code::Conflict, "the manager addresses belong to different clusters")
            .cause(each.collect::<Vec<_>>().join(", "))
            .remedy("pass only the managers of one cluster to --host; nothing was changed"))
    }

    /// The status of the cluster: from its leader; or, if there has been none for longer than an election takes, the
    /// newest that a manager knows, which then says so in `outage`.
    pub async fn status(&self) -> Result<pb::ClusterStatus, Error> {
        let (known, is_out) = (Mutex::new(BTreeMap::new()), Notify::new());
        let from_leader = self.call(async |client| {
            let reply = client.cluster().status(pb::StatusRequest { or_stale: true }).await?;
            if reply.get_ref().outage.is_none() {
                return Ok(reply);
            }
            let status = reply.into_inner();
            let mut known = known.lock().expect("nobody panics while holding it");
            // Whoever says so twice has been asked in two rounds: meanwhile all others have been asked too.
            if known.insert(status.answered_by, status).is_some() {
                is_out.notify_one();
            }
            Err(tonic::Status::unavailable("there is no leader at the moment"))
        });
        let failed = tokio::select! {
            biased;
            status = from_leader => match status {
                Ok(status) => return Ok(status),
                Err(error) => error,
            },
            () = is_out.notified() => Error::new(Code::Unavailable, "there is no leader"),
        };
        let known = std::mem::take(&mut *known.lock().expect("nobody panics while holding it"));
        let newest = known.into_values().max_by_key(|status| status.applied_index);
        newest.filter(|_| failed.code == Code::Unavailable).ok_or(failed)
    }
}

/// A byte stream to a manager.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens a stream to the manager at `address`: through its local socket if it runs on this machine as the
/// same user, which authenticates the caller; otherwise with TLS.
pub async fn reach(address: &str, tls: Option<Arc<ClientConfig>>) -> io::Result<Box<dyn Stream>> {
    if address.contains('/') {
        return Ok(Box::new(tls::has_spoken(UnixStream::connect(address).await?).await?));
    }
    let mut absent = None;
    // Credentials identify the cluster, and an address in another namespace does not.
    let elsewhere = || local::socket_in_other_namespace(address).filter(|_| tls.is_none());
    let published = || local::socket_of(address).or_else(elsewhere);
    if let Some(socket) = published() {
        match UnixStream::connect(socket).await {
            Ok(stream) => return Ok(Box::new(tls::has_spoken(stream).await?)),
            Err(error) => absent = Some(error),
        }
    }
    if let Some(tls) = tls {
        return Ok(Box::new(tls::connect(address, tls).await?));
    }
    match absent {
        Some(error) => Err(error),
        None => {
            // If nothing listens there, that error is the better one.
            drop(TcpStream::connect(address).await?);
            // The manager may have started since the first lookup. It publishes its socket before it listens.
            if let Some(socket) = published() {
                return Ok(Box::new(tls::has_spoken(UnixStream::connect(socket).await?).await?));
            }
            Err(io::Error::new(ErrorKind::PermissionDenied, format!("no credentials for {address}")))
        }
    }
}

fn tls_of(credentials: &Credentials) -> Result<Arc<ClientConfig>, Error> {
    tls::client(credentials).map_err(|error| {
        Error::new(Code::Forbidden, "the saved credentials are invalid").cause(error.to_string())
    })
}

fn channel(
    address: &str,
    tls: Option<Arc<ClientConfig>>,
    prefers_socket: bool,
    is_connected: Arc<AtomicBool>,
) -> Result<Channel, Error> {
    let wrong = |error: tonic::transport::Error| {
        Error::new(Code::Invalid, format!("`{address}` is not a valid address")).cause(error.to_string())
    };
    let endpoint = if address.contains('/') {
        Endpoint::from_static("http://local")
    } else {
        Endpoint::from_shared(format!("http://{address}")).map_err(wrong)?
    };
    let endpoint = endpoint
        .connect_timeout(CONNECT)
        // A manager that is frozen during a call must not block its callers forever.
        .http2_keep_alive_interval(Duration::from_secs(2))
        .keep_alive_timeout(Duration::from_secs(3));
    let address = address.to_owned();
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let (address, tls, is_connected) = (address.clone(), tls.clone(), is_connected.clone());
        async move {
            is_connected.store(false, Ordering::Relaxed);
            let stream: Box<dyn Stream> = match tls {
                Some(tls) if !prefers_socket && !address.contains('/') => {
                    Box::new(tls::connect(&address, tls).await?)
                }
                tls => reach(&address, tls).await?,
            };
            is_connected.store(true, Ordering::Relaxed);
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_hosts_with_ports_or_sockets() {
        let parse = |text: &str| Addresses::parse(text).map(|it| it.0);
        assert_eq!(parse("m1/manager.sock").expect("a path"), ["m1/manager.sock"], "also a relative one");
        assert_eq!(parse("a:1, b:2"), Ok(vec!["a:1".into(), "b:2".into()]));
        assert_eq!(parse("/run/x.sock"), Ok(vec!["/run/x.sock".into()]));
        for bad in ["", " , ", "host", "host:port", "a:1,b"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn a_local_manager_that_starts_during_the_connection_needs_no_credentials() {
        use futures_util::FutureExt;
        use tokio::io::AsyncWriteExt;

        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, dir) = (tcp.local_addr().unwrap().to_string(), tempfile::tempdir().unwrap());
        let mut reaching = Box::pin(reach(&address, None));
        assert!(reaching.as_mut().now_or_never().is_none());
        let socket = dir.path().join("manager.sock");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        local::publish(&address, &socket).unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_all(b"hello").await;
            }
        });
        let reached = reaching.await;
        local::withdraw(&address, &socket);
        reached.unwrap();
    }

    #[tokio::test]
    async fn when_nobody_answers_the_error_says_what_was_tried() {
        let client = Client::new(&Addresses::parse("127.0.0.1:1,/no/such.sock").expect("addresses"), None)
            .expect("a client");
        let client = client.with_deadline(Duration::from_millis(300));
        let request = pb::StatusRequest::default();
        let error =
            client.call(async |c| c.cluster().status(request).await).await.expect_err("nobody is there");
        assert_eq!(error.code, Code::Unavailable);
        assert!(error.cause.contains("127.0.0.1:1, /no/such.sock"), "{error:?}");
    }
}
