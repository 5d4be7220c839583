//! An instance plugin whose machines are web servers on loopback addresses, and whose listings are slow.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use model::tags::Tags;
use model::{Description, InstanceId, Opaque};
use spi::{Call, Class, Error, InstanceSpec, Instances};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep};

const LISTING_TIME: Duration = Duration::from_secs(4);
/// A new machine answers 503 for this long. One of the image `broken` does so for ever.
const WARM_UP: Duration = Duration::from_secs(3);
const REQUEST_TIME: Duration = Duration::from_millis(100);

/// Each with its web server.
type Machines = BTreeMap<InstanceId, (Description, JoinHandle<()>)>;

pub(crate) struct WebProvider {
    port: u16,
    created: AtomicU32,
    /// Its API does not answer. The machines still serve.
    pub(crate) is_down: AtomicBool,
    machines: Mutex<Machines>,
}

/// Answers one request with a status and a body.
pub(crate) async fn answer(stream: TcpStream, status: u32, body: String) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
    sleep(REQUEST_TIME).await;
    let response = format!("HTTP/1.0 {status} X\r\nContent-Length: {}\r\n\r\n{body}\n", body.len() + 1);
    lines.get_mut().write_all(response.as_bytes()).await
}

/// When this task ends, its open requests are cut off.
async fn serve(listener: TcpListener, works: bool) {
    let (warm_at, mut requests) = (Instant::now() + WARM_UP, JoinSet::new());
    while let Ok((stream, _)) = listener.accept().await {
        while requests.try_join_next().is_some() {}
        requests.spawn(answer(
            stream,
            if works && Instant::now() >= warm_at { 200 } else { 503 },
            "page".to_owned(),
        ));
    }
}

impl WebProvider {
    pub(crate) fn on(port: u16) -> Arc<Self> {
        Arc::new(Self {
            port,
            created: AtomicU32::new(0),
            is_down: AtomicBool::new(false),
            machines: Mutex::default(),
        })
    }

    pub(crate) fn created(&self) -> u32 {
        self.created.load(Ordering::Relaxed)
    }

    fn api(&self) -> Result<MutexGuard<'_, Machines>, Error> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(Error::new(Class::Unavailable, "the API is down"));
        }
        Ok(self.machines.lock().expect("the lock is not poisoned"))
    }
}

#[async_trait]
impl Instances for WebProvider {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        Ok(())
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (mut machines, id) =
            (self.api()?, InstanceId::new(spec.token(call).cloned().unwrap_or_default()));
        if !machines.contains_key(&id) {
            let address = Ipv4Addr::from_bits(0x7f01_0001 + self.created.fetch_add(1, Ordering::Relaxed));
            let listener = std::net::TcpListener::bind((address, self.port)).map_err(Error::internal)?;
            listener.set_nonblocking(true).map_err(Error::internal)?;
            let listener = TcpListener::from_std(listener).map_err(Error::internal)?;
            let properties = Some(Opaque::from_json(format!(r#"{{"Addresses":["{address}"]}}"#)));
            let machine = Description {
                id: id.clone(),
                logical_id: None,
                tags: spec.tags.clone(),
                properties,
                state: None,
            };
            let works = !spec.properties.as_json().contains("broken");
            machines.insert(id.clone(), (machine, tokio::spawn(serve(listener, works))));
        }
        Ok(id)
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        self.api()?.entry(instance.clone()).and_modify(|(it, _)| it.tags.extend(labels.clone()));
        Ok(())
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        self.api()?.remove(instance).into_iter().for_each(|(_, server)| server.abort());
        Ok(())
    }

    async fn describe(&self, tags: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let has_tags = |it: &&Description| tags.iter().all(|(key, value)| it.tags.get(key) == Some(value));
        let listed = self.api()?.values().map(|it| &it.0).filter(has_tags).cloned().collect();
        sleep(LISTING_TIME).await;
        Ok(listed)
    }
}
