//! Servers that answer as unkindly as real ones: in pieces, with events between the replies, or not at all.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::ensemble::Server;

/// A server that says the same to everybody.
pub(crate) struct Fake {
    pub(crate) at: SocketAddr,
    _task: JoinSet<()>,
}

impl Fake {
    pub(crate) async fn saying(text: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let at = listener.local_addr().expect("an address");
        let text = text.to_owned();
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read_exact(&mut [0; 4]).await;
                in_pieces(&mut stream, text.as_bytes()).await;
            }
        });
        Self { at, _task: task }
    }
}

async fn in_pieces(stream: &mut TcpStream, text: &[u8]) {
    let _ = stream.set_nodelay(true);
    for piece in text.chunks(7) {
        let _ = stream.write_all(piece).await;
        tokio::task::yield_now().await;
    }
}

/// How a member of a [`Lab`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum How {
    Serves,
    NoQuorum,
    /// It takes connections, and says nothing.
    Hangs,
}

/// What the members have agreed on.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) servers: Vec<Server>,
    /// 0 as long as the files of the members say who belongs.
    pub(crate) version: u64,
    pub(crate) members: BTreeMap<IpAddr, How>,
    /// The error with which the next changes are refused.
    pub(crate) refuses: Vec<i32>,
    /// A change ends the session before its reply, as that of a leader does that leaves.
    pub(crate) ends_sessions: bool,
    /// How many sessions were opened.
    pub(crate) sessions: usize,
}

/// An ensemble at `127.0.0.N`, all at one port.
pub(crate) struct Lab {
    pub(crate) port: u16,
    pub(crate) state: Arc<Mutex<State>>,
    tasks: BTreeMap<IpAddr, JoinSet<()>>,
}

pub(crate) fn ip(last: u8) -> IpAddr {
    IpAddr::from([127, 0, 0, last])
}

pub(crate) const PASSWORD: &str = "secret";

impl Lab {
    /// An ensemble of these members, which serve.
    pub(crate) async fn of(members: &[u8]) -> Self {
        let first = TcpListener::bind((ip(200), 0)).await.expect("a port");
        let port = first.local_addr().expect("an address").port();
        let mut lab = Self { port, state: Arc::default(), tasks: BTreeMap::new() };
        for last in members {
            lab.state().servers.push(Server { id: *last, address: ip(*last), votes: true });
            lab.start(*last, How::Serves).await;
        }
        lab.state().version = 0x1_0000_0000;
        lab
    }

    pub(crate) fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics while holding this")
    }

    /// The numbers of those that belong to it.
    pub(crate) fn ids(&self) -> Vec<u8> {
        self.state().servers.iter().map(|it| it.id).collect()
    }

    pub(crate) async fn start(&mut self, last: u8, how: How) {
        let listener = TcpListener::bind((ip(last), self.port)).await.expect("nobody else has the port");
        self.state().members.insert(ip(last), how);
        let state = Arc::clone(&self.state);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut open = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                open.spawn(serve(stream, ip(last), Arc::clone(&state)));
            }
        });
        self.tasks.insert(ip(last), task);
    }

    pub(crate) async fn kill(&mut self, last: u8) {
        self.state().members.remove(&ip(last));
        if let Some(mut task) = self.tasks.remove(&ip(last)) {
            task.shutdown().await;
        }
    }
}

async fn serve(mut stream: TcpStream, own: IpAddr, state: Arc<Mutex<State>>) {
    let how = state.lock().expect("nobody panics while holding this").members.get(&own).copied();
    let mut first = [0; 4];
    if stream.read_exact(&mut first).await.is_err() {
        return;
    }
    if &first == b"srvr" && how != Some(How::Hangs) {
        let said = match how {
            Some(How::Serves) => "Zookeeper version: 3.8.0\nMode: follower\nNode count: 5\n",
            _ => "This ZooKeeper instance is not currently serving requests\n",
        };
        in_pieces(&mut stream, said.as_bytes()).await;
        return;
    }
    if &first == b"conf" && how == Some(How::Serves) {
        return in_pieces(&mut stream, b"clientPort=2181\ndataDir=/var/lib/zookeeper/version-2\n").await;
    }
    if how != Some(How::Serves) {
        // As real ones do, as long as they have no quorum.
        return std::future::pending().await;
    }
    state.lock().expect("nobody panics while holding this").sessions += 1;
    // The first message opens the session, and its answer has no head.
    if read(&mut stream, first).await.is_none() {
        return;
    }
    answer(&mut stream, &[0; 37]).await;
    let mut is_super = false;
    while stream.read_exact(&mut first).await.is_ok() {
        let Some(message) = read(&mut stream, first).await else { return };
        let number = i32::from_be_bytes(message[..4].try_into().expect("four bytes"));
        let reply = match i32::from_be_bytes(message[4..8].try_into().expect("four bytes")) {
            100 => {
                is_super = message.ends_with(format!("super:{PASSWORD}").as_bytes());
                reply(number, 0, "")
            }
            4 => reply(number, 0, &written(&state.lock().expect("nobody panics while holding this"))),
            16 => changed(&mut state.lock().expect("nobody panics while holding this"), &message, is_super),
            _ => reply(number, 0, ""),
        };
        if number > 0 && message[4..8] == 16i32.to_be_bytes() && is_over(&state) {
            return;
        }
        // An event comes first.
        answer(&mut stream, &self::reply(-1, 0, "")).await;
        answer(&mut stream, &reply).await;
    }
}

fn is_over(state: &Mutex<State>) -> bool {
    state.lock().expect("nobody panics while holding this").ends_sessions
}

async fn read(stream: &mut TcpStream, length: [u8; 4]) -> Option<Vec<u8>> {
    let mut message = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut message).await.ok().map(|_| message)
}

async fn answer(stream: &mut TcpStream, message: &[u8]) {
    in_pieces(stream, &[&(message.len() as u32).to_be_bytes()[..], message].concat()).await;
}

fn reply(number: i32, error: i32, text: &str) -> Vec<u8> {
    let mut reply = number.to_be_bytes().to_vec();
    reply.extend([0; 8]);
    reply.extend(error.to_be_bytes());
    reply.extend((text.len() as u32).to_be_bytes());
    reply.extend(text.as_bytes());
    reply
}

fn written(state: &State) -> String {
    let lines: Vec<String> = state.servers.iter().map(|it| format!("{it}\n")).collect();
    format!("{}version={:x}", lines.concat(), state.version)
}

/// A change, by the rules of ZooKeeper: the new quorum has to be there.
fn changed(state: &mut State, message: &[u8], is_super: bool) -> Vec<u8> {
    let number = i32::from_be_bytes(message[..4].try_into().expect("four bytes"));
    let mut rest = &message[8..];
    let mut next = || {
        let (length, after) = rest.split_at(4);
        let length = i32::from_be_bytes(length.try_into().expect("four bytes")).max(0) as usize;
        let (text, after) = after.split_at(length);
        rest = after;
        String::from_utf8(text.to_vec()).expect("it is text")
    };
    let (joining, leaving) = (next(), next());
    if let Some(error) = state.refuses.pop() {
        return reply(number, error, "");
    }
    let mut servers = state.servers.clone();
    servers.retain(|it| it.id.to_string() != leaving);
    if !joining.is_empty() {
        let joining = crate::ensemble::Ensemble::parse(&joining).expect("it is a server").servers.remove(0);
        servers.retain(|it| it.id != joining.id);
        servers.push(joining);
    }
    let serve = servers.iter().filter(|it| state.members.get(&it.address) == Some(&How::Serves)).count();
    if servers.is_empty() {
        return reply(number, -8, "");
    }
    if serve <= servers.len() / 2 {
        return reply(number, -13, "");
    }
    if !is_super {
        return reply(number, -102, "");
    }
    state.servers = servers;
    state.version += 1;
    reply(number, 0, &written(state))
}
