//! Copies of a cluster's objects, which `kube`'s watchers and reflectors keep current.
//!
//! A watcher retries forever, while its store keeps the old objects. Decisions must not rest on those, so a [`Mirror`] ends at its
//! first error, and the next one may use another API server.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, select_all};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use kube::client::Body;
use kube::runtime::reflector::{self, Lookup, Store};
use kube::runtime::watcher::{self, Config, Event};
use kube::{Api, Client, Resource};
use parking_lot::{Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::api::{ApiServer, ApiServers, SYSTEM, within};
use crate::connect::{CLIENT_LIFETIME, TIMEOUT, root_cause};

const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The server ends each watch after this long. A connection that has silently stalled is noticed because its watch does not end.
const WATCH_SECONDS: u32 = 10;
/// A watch that ends sooner was cut off, and repeating it would be a busy loop.
const MIN_WATCH_DURATION: Duration = Duration::from_secs(1);
/// The watches end when no call has read the mirror for this long, as on a manager that no longer leads.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The objects are listed again before the client certificate expires.
const MAX_AGE: Duration = Duration::from_secs(CLIENT_LIFETIME.as_secs() / 2);
/// Limits the load on a server whose watches keep failing.
const MIN_LIST_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// What a store retains of an object. Whole pods would take many times the memory.
#[derive(Clone)]
struct Entry<S> {
    /// `NAME` or `NAMESPACE/NAME`.
    key: String,
    summary: Result<S, String>,
}

impl<S> Lookup for Entry<S> {
    type DynamicType = ();

    fn kind((): &()) -> Cow<'_, str> {
        Cow::default()
    }

    fn group((): &()) -> Cow<'_, str> {
        Cow::default()
    }

    fn version((): &()) -> Cow<'_, str> {
        Cow::default()
    }

    fn plural((): &()) -> Cow<'_, str> {
        Cow::default()
    }

    fn name(&self) -> Option<Cow<'_, str>> {
        Some(Cow::from(&self.key))
    }

    fn namespace(&self) -> Option<Cow<'_, str>> {
        None
    }

    fn resource_version(&self) -> Option<Cow<'_, str>> {
        None
    }

    fn uid(&self) -> Option<Cow<'_, str>> {
        None
    }
}

/// The summaries of the objects of one kind.
pub(crate) struct Table<S: 'static>(Store<Entry<Arc<S>>>);

impl<S> Table<S> {
    /// By `NAME` or `NAMESPACE/NAME`. Waits for the first complete listing.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, Arc<S>>, String> {
        self.0.wait_until_ready().await.map_err(|it| it.to_string())?;
        self.0.state().iter().map(|it| Ok((it.key.clone(), it.summary.clone()?))).collect()
    }
}

/// The tables of a [`Mirror`].
pub(crate) trait Tables: Send + Sync + 'static {
    type Content;

    fn new(watches: &mut Watches) -> Self;
    fn content(&self) -> impl Future<Output = Result<Self::Content, String>> + Send;
}

pub(crate) struct Watches {
    client: Client,
    /// Each returns why it has ended.
    running: Vec<BoxFuture<'static, String>>,
}

/// A client for one watcher, which by itself would wait forever for a response, and reconnect without a pause.
fn guarded(client: Client) -> Client {
    let mut last_watch = None::<Instant>;
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let is_watch = request.uri().query().is_some_and(|it| it.contains("watch=true"));
        let lasted = is_watch.then(|| last_watch.replace(Instant::now())).flatten().map(|it| it.elapsed());
        let client = client.clone();
        async move {
            match lasted {
                Some(it) if it < MIN_WATCH_DURATION => Err("the server closed the connection".to_owned()),
                Some(it) if it > Duration::from_secs(WATCH_SECONDS.into()) + TIMEOUT => {
                    Err("the connection has stalled".to_owned())
                }
                _ => within(if is_watch { TIMEOUT } else { PAGE_TIMEOUT }, client.send(request)).await,
            }
        }
    });
    Client::new(service, SYSTEM)
}

impl Watches {
    pub(crate) fn add<K, S>(&mut self, config: Config, summarize: fn(&K) -> Result<S, String>) -> Table<S>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
        S: Send + Sync,
    {
        let entry = move |object: K| {
            let parts = [&object.meta().namespace, &object.meta().name];
            let key = Vec::from_iter(parts.into_iter().flatten().map(String::as_str)).join("/");
            let summary = summarize(&object).map(Arc::new);
            Entry { summary: summary.map_err(|why| format!("{} {key}: {why}", K::kind(&()))), key }
        };
        let api = Api::<K>::all(guarded(self.client.clone()));
        let events = watcher::watcher(api, config.timeout(WATCH_SECONDS)).map_ok(move |event| match event {
            Event::Apply(it) => Event::Apply(entry(it)),
            Event::Delete(it) => Event::Delete(entry(it)),
            Event::Init => Event::Init,
            Event::InitApply(it) => Event::InitApply(entry(it)),
            Event::InitDone => Event::InitDone,
        });
        let (store, writer) = reflector::store();
        let run = async move {
            let mut events = pin!(reflector::reflector(writer, events));
            let (mut verb, mut limit) = ("list", PAGE_TIMEOUT);
            let why = loop {
                match timeout(limit, events.next()).await {
                    Ok(Some(Ok(Event::InitDone))) => (verb, limit) = ("watch", MAX_AGE),
                    Ok(Some(Ok(_))) => {}
                    Ok(Some(Err(error))) => break root_cause(&error),
                    Ok(None) | Err(_) => break "the connection has stalled".to_owned(),
                }
            };
            format!("cannot {verb} {}: {why}", K::plural(&()))
        };
        self.running.push(run.boxed());
        Table(store)
    }
}

pub(crate) struct Mirror<T> {
    server: IpAddr,
    created: Instant,
    last_read: Mutex<Instant>,
    /// An error says why the mirror has ended.
    tables: watch::Sender<Result<Arc<T>, String>>,
}

impl<T: Tables> Mirror<T> {
    pub(crate) fn start(api: ApiServer) -> Arc<Self> {
        let (now, mut watches) = (Instant::now(), Watches { client: api.client, running: Vec::new() });
        let tables = watch::Sender::new(Ok(Arc::new(T::new(&mut watches))));
        let mirror = Arc::new(Self { server: api.address, created: now, last_read: Mutex::new(now), tables });
        let own = mirror.clone();
        tokio::spawn(async move {
            let why = tokio::select! {
                (why, ..) = select_all(watches.running) => why,
                why = own.until_unneeded() => why,
            };
            tracing::debug!(server = %own.server, why, "stopped watching");
            own.end(why);
        });
        mirror
    }

    /// The objects are never shown while they are incomplete or no longer watched.
    pub(crate) async fn read(&self) -> Result<T::Content, String> {
        *lock(&self.last_read) = Instant::now();
        let tables = self.tables.borrow().clone()?;
        let content = tables.content().await;
        self.end_reason().map_or(content, Err)
    }

    fn end_reason(&self) -> Option<String> {
        self.tables.borrow().as_ref().err().cloned()
    }

    fn end(&self, why: String) {
        self.tables.send_modify(|it| *it = Err(why));
    }

    async fn until_unneeded(&self) -> String {
        let idle = async {
            while lock(&self.last_read).elapsed() < IDLE_TIMEOUT {
                sleep(IDLE_TIMEOUT / 4).await;
            }
        };
        let mut tables = self.tables.subscribe();
        tokio::select! {
            () = idle => {}
            () = sleep_until(self.created + MAX_AGE) => {}
            _ = tables.wait_for(Result::is_err) => {}
        }
        self.end_reason()
            .unwrap_or_else(|| "the plugin is reloading its cache of the cluster's objects".into())
    }
}

/// The mirrors in use, by cluster.
pub(crate) struct Mirrors<T>(Mutex<BTreeMap<String, Arc<Mirror<T>>>>);

impl<T> Default for Mirrors<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Tables> Mirrors<T> {
    /// A cluster's mirror, from an API server that is ready now. `ready` finds a server if a new mirror is needed.
    pub(crate) async fn of(
        &self,
        cluster: &str,
        servers: &ApiServers,
        ready: impl Future<Output = Result<ApiServer, String>>,
    ) -> Result<Arc<Mirror<T>>, String> {
        let known = lock(&self.0).get(cluster).cloned();
        if let Some(known) = known.filter(|it| it.end_reason().is_none()) {
            // A server that has lost etcd or the network can keep its watches open, and send no events.
            match servers.at(known.server).await {
                Ok(_) => return Ok(known),
                Err(why) => known.end(format!("the API server {} is not ready: {why}", known.server)),
            }
        }
        let api = ready.await?;
        let mut all = lock(&self.0);
        all.retain(|_, it| it.end_reason().is_none() || it.created.elapsed() < MIN_LIST_INTERVAL);
        Ok(all.entry(cluster.to_owned()).or_insert_with(|| Mirror::start(api)).clone())
    }
}
