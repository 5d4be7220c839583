//! What is served in these tests: a cluster, and instances.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::mux::Mux;
use spi::{Call, Error, Groups, InstanceSpec, Instances, Leadership, Members, Metadata, Updatable};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::task::JoinSet;
use types::tags::Tags;
use types::{Description, GroupId, InstanceId, Opaque};

/// Groups whose members are numbers, and one tree of values.
#[derive(Default)]
pub(crate) struct Lab {
    groups: Mutex<BTreeMap<GroupId, (Opaque, Vec<u32>)>>,
    /// With how often it was changed.
    values: Mutex<(Value, u64)>,
}

impl Lab {
    /// Without groups and values.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { values: Mutex::new((json!({}), 0)), ..Self::default() })
    }

    /// All that a request could have changed.
    pub(crate) fn state(&self) -> String {
        format!("{:?} {:?}", self.groups.lock().expect("a lock"), self.values.lock().expect("a lock"))
    }

    fn with<T>(&self, id: &GroupId, act: impl FnOnce(&mut Vec<u32>) -> T) -> Result<T, Error> {
        let mut groups = self.groups.lock().expect("a lock");
        groups
            .get_mut(id)
            .map(|(_, members)| act(members))
            .ok_or_else(|| Error::not_found(format!("no {id}")))
    }
}

#[async_trait]
impl Groups for Lab {
    fn ids(&self) -> Vec<GroupId> {
        self.groups.lock().expect("a lock").keys().cloned().collect()
    }

    async fn commit(&self, id: &GroupId, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        if !pretend {
            self.groups.lock().expect("a lock").insert(id.clone(), (properties.clone(), vec![0, 1]));
        }
        Ok("Managing 2 instances".to_owned())
    }

    async fn free(&self, id: &GroupId) -> Result<(), Error> {
        self.groups.lock().expect("a lock").remove(id);
        Ok(())
    }

    async fn describe(&self, id: &GroupId) -> Result<Members, Error> {
        let of = |number: &u32| {
            let tags = [("tier".to_owned(), "w".to_owned())].into();
            let (id, logical_id) = (number.to_string().into(), Some("10.0.0.1".into()));
            let properties = Some(Opaque::from_json(r#"{"b":1,"a":1.50}"#));
            Arc::new(Description { id, logical_id, tags, properties, state: None })
        };
        let instances = self.with(id, |members| members.iter().map(of).collect())?;
        Ok(Members { instances, converged: true })
    }

    async fn destroy(&self, id: &GroupId) -> Result<(), Error> {
        self.with(id, Vec::clear)?;
        self.free(id).await
    }

    async fn inspect(&self) -> Result<Vec<(GroupId, Opaque)>, Error> {
        let groups = self.groups.lock().expect("a lock");
        Ok(groups.iter().map(|(id, (properties, _))| (id.clone(), properties.clone())).collect())
    }

    async fn destroy_instances(&self, id: &GroupId, instances: &[InstanceId]) -> Result<(), Error> {
        self.with(id, |members| members.retain(|it| !instances.contains(&it.to_string().into())))
    }

    async fn size(&self, id: &GroupId) -> Result<u32, Error> {
        self.with(id, |members| members.len() as u32)
    }

    async fn set_size(&self, id: &GroupId, size: u32) -> Result<(), Error> {
        self.with(id, |members| *members = (0..size).collect())
    }
}

#[async_trait]
impl Leadership for Lab {
    async fn accepts_changes(&self) -> bool {
        true
    }

    async fn leader(&self) -> Option<String> {
        None
    }
}

#[async_trait]
impl Metadata for Lab {
    fn names(&self) -> Vec<String> {
        vec!["web".to_owned()]
    }

    async fn tree(&self, _: &str) -> Result<Value, Error> {
        Ok(json!({"status": {"ready": 2, "names": ["a", "b"]}}))
    }
}

#[async_trait]
impl Updatable for Lab {
    fn names(&self) -> Vec<String> {
        vec!["vars".to_owned()]
    }

    async fn tree(&self, _: &str) -> Result<(Value, Option<String>), Error> {
        let values = self.values.lock().expect("a lock");
        Ok((values.0.clone(), Some(values.1.to_string())))
    }

    async fn store(&self, _: &str, proposed: &Value, version: &str) -> Result<bool, Error> {
        let mut values = self.values.lock().expect("a lock");
        let is_current = values.1.to_string() == version;
        if is_current {
            *values = (proposed.clone(), values.1 + 1);
        }
        Ok(is_current)
    }
}

/// Instances that are numbers.
#[derive(Default)]
pub(crate) struct Shelf(pub(crate) Mutex<Vec<Tags>>);

#[async_trait]
impl Instances for Shelf {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        Ok(())
    }

    async fn provision(&self, spec: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        let mut shelf = self.0.lock().expect("a lock");
        shelf.push(spec.tags.clone());
        Ok(InstanceId::new(shelf.len().to_string()))
    }

    async fn label(&self, _: &InstanceId, _: &Tags, _: &Call) -> Result<(), Error> {
        Err(Error::not_found("there are no labels here"))
    }

    async fn destroy(&self, _: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        self.0.lock().expect("a lock").clear();
        Ok(())
    }

    async fn describe(&self, _: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        Ok(Vec::new())
    }
}

/// A connection to whoever listens.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Where a plugin is called: at its own socket, or at a mux.
#[derive(Debug, Clone)]
pub(crate) enum Place {
    Socket(PathBuf),
    Port(SocketAddr),
}

impl Place {
    pub(crate) async fn connect(&self) -> Box<dyn Stream> {
        match self {
            Place::Socket(path) => Box::new(UnixStream::connect(path).await.expect("somebody listens")),
            Place::Port(address) => Box::new(TcpStream::connect(address).await.expect("somebody listens")),
        }
    }

    /// Sends a request, as much of it as is taken, and gives back the status and the body of the answer.
    pub(crate) async fn ask(&self, request: &str) -> (u16, String) {
        let mut stream = self.connect().await;
        let _ = stream.write_all(request.as_bytes()).await;
        answer(&mut *stream).await
    }
}

/// What comes until the connection ends: a status and a body.
pub(crate) async fn answer(stream: &mut dyn Stream) -> (u16, String) {
    let mut all = Vec::new();
    while stream.read_buf(&mut all).await.is_ok_and(|read| read > 0) {}
    let all = String::from_utf8(all).expect("a text");
    let (head, body) = all.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {all:?}"));
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (status.unwrap_or_else(|| panic!("no status: {head}")), body.to_owned())
}

/// A request whose connection ends with its answer.
pub(crate) fn request(method: &str, path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
    )
}

/// A mux in front of a directory, at a port of its own.
pub(crate) async fn mux(plugins: &Path) -> (Place, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let place = Place::Port(listener.local_addr().expect("an address"));
    let mut serving = JoinSet::new();
    serving.spawn(Mux::new(spi::Directory::new(plugins)).serve(listener));
    (place, serving)
}
