//! A session with a server, for the two things that need one: to read who belongs to the ensemble, and to change it.
//!
//! The protocol is that of every client since ZooKeeper 3.5: each message has its length before it, and numbers are
//! big-endian.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::ensemble::{Ensemble, Server};

/// Why a request did nothing, or may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Those who would remain have no quorum among them, or are not up to date.
    NoQuorumWithout,
    /// Another change is going on.
    Busy,
    /// The password is not that of the superuser.
    NotAllowed,
    /// The leader was started without `reconfigEnabled`.
    Fixed,
    /// Another error, by its number.
    Refused(i32),
    /// No answer, or none that makes sense.
    Lost(String),
}

impl From<std::io::Error> for Trouble {
    fn from(error: std::io::Error) -> Self {
        Trouble::Lost(error.to_string())
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::NoQuorumWithout => {
                f.write_str("the other members would have no quorum without this member")
            }
            Trouble::Busy => f.write_str("another reconfiguration of the ensemble is in progress"),
            Trouble::NotAllowed => f.write_str("Password does not match the ensemble's superuser password"),
            Trouble::Fixed => f.write_str("the ensemble's leader was started without reconfigEnabled"),
            Trouble::Refused(code) => write!(f, "ZooKeeper rejected the request with error code {code}"),
            Trouble::Lost(why) => write!(f, "the session ended: {why}"),
        }
    }
}

/// A change of who belongs to the ensemble.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    Add(Server),
    Remove(u8),
}

const GET_DATA: i32 = 4;
const RECONFIG: i32 = 16;
const AUTH: i32 = 100;
const CLOSE: i32 = -11;
/// The number of the request that proves who calls.
const OF_AUTH: i32 = -4;

/// How long a session outlives its connection, in milliseconds: the least that servers allow by default.
const OUTLIVES: i32 = 4000;
/// More than any configuration has.
const LONGEST: usize = 1 << 20;
/// The length of what every reply begins with: the number of its request, of the last change, and an error.
const HEAD: usize = 16;

/// Callers of a plugin wait for 15 s, in which it asks twice, and others before.
const PATIENCE: Duration = Duration::from_secs(5);

/// Who belongs to the ensemble as far as this server knows, after the change, if there is one. A server answers only when
/// a quorum agrees.
pub(crate) async fn ensemble(at: SocketAddr, change: Option<(&str, Change)>) -> Result<Ensemble, Trouble> {
    let agreed = async {
        let mut session = Session::open(at).await?;
        let ensemble = match change {
            None => session.ensemble().await,
            Some((password, change)) => session.change(password, &change).await,
        };
        // The end of a session is a change, too: when it is confirmed, the new quorum has all that was before it.
        let ended = session.call(CLOSE, &[]).await;
        ensemble.and_then(|ensemble| ended.map(|_| ensemble))
    };
    let late = |_| Err(Trouble::Lost(format!("no response within {PATIENCE:?}")));
    timeout(PATIENCE, agreed).await.unwrap_or_else(late)
}

struct Session {
    stream: TcpStream,
    last: i32,
}

impl Session {
    async fn open(at: SocketAddr) -> Result<Self, Trouble> {
        let mut session = Self { stream: TcpStream::connect(at).await?, last: 0 };
        let mut hello = Vec::new();
        hello.extend(0i32.to_be_bytes()); // the version of the protocol
        hello.extend(0i64.to_be_bytes()); // the last change that this client has seen
        hello.extend(OUTLIVES.to_be_bytes());
        hello.extend(0i64.to_be_bytes()); // no session from before, and its password
        text(&mut hello, Some(&[0; 16]));
        hello.push(0); // a server without a quorum will not do
        session.send(&hello).await?;
        session.receive().await?;
        Ok(session)
    }

    async fn ensemble(&mut self) -> Result<Ensemble, Trouble> {
        let mut body = Vec::new();
        text(&mut body, Some(b"/zookeeper/config"));
        body.push(0); // no watch
        let reply = self.call(GET_DATA, &body).await?;
        configuration(&reply)
    }

    async fn change(&mut self, password: &str, change: &Change) -> Result<Ensemble, Trouble> {
        let mut body = Vec::new();
        body.extend(0i32.to_be_bytes());
        text(&mut body, Some(b"digest"));
        text(&mut body, Some(format!("super:{password}").as_bytes()));
        self.request(OF_AUTH, AUTH, &body).await?;

        let (joining, leaving) = match change {
            Change::Add(server) => (Some(server.to_string()), None),
            Change::Remove(id) => (None, Some(id.to_string())),
        };
        let mut body = Vec::new();
        text(&mut body, joining.as_ref().map(|it| it.as_bytes()));
        text(&mut body, leaving.as_ref().map(|it| it.as_bytes()));
        text(&mut body, None);
        body.extend((-1i64).to_be_bytes()); // whatever the version is
        let reply = self.call(RECONFIG, &body).await?;
        configuration(&reply)
    }

    async fn call(&mut self, kind: i32, body: &[u8]) -> Result<Vec<u8>, Trouble> {
        self.last += 1;
        self.request(self.last, kind, body).await
    }

    /// The reply without its head.
    async fn request(&mut self, number: i32, kind: i32, body: &[u8]) -> Result<Vec<u8>, Trouble> {
        self.send(&[&number.to_be_bytes(), &kind.to_be_bytes(), body].concat()).await?;
        loop {
            let reply = self.receive().await?;
            if int(&reply, 0)? != number {
                continue;
            }
            return match int(&reply, HEAD - 4)? {
                0 => Ok(reply[HEAD..].to_vec()),
                -13 => Err(Trouble::NoQuorumWithout),
                -14 => Err(Trouble::Busy),
                -102 | -115 => Err(Trouble::NotAllowed),
                -123 => Err(Trouble::Fixed),
                code => Err(Trouble::Refused(code)),
            };
        }
    }

    async fn send(&mut self, message: &[u8]) -> Result<(), Trouble> {
        let mut whole = Vec::new();
        text(&mut whole, Some(message));
        Ok(self.stream.write_all(&whole).await?)
    }

    async fn receive(&mut self) -> Result<Vec<u8>, Trouble> {
        let length = self.stream.read_i32().await?;
        let length = usize::try_from(length).ok().filter(|length| *length <= LONGEST);
        let length = length.ok_or_else(|| Trouble::Lost("the server's response is too long".to_owned()))?;
        let mut message = vec![0; length];
        self.stream.read_exact(&mut message).await?;
        Ok(message)
    }
}

/// Adds a text with its length before it; none has the length -1.
fn text(to: &mut Vec<u8>, text: Option<&[u8]>) {
    let length = text.map_or(-1, |text| i32::try_from(text.len()).unwrap_or(i32::MAX));
    to.extend(length.to_be_bytes());
    to.extend(text.unwrap_or_default());
}

fn int(message: &[u8], at: usize) -> Result<i32, Trouble> {
    let bytes = message.get(at..at + 4).and_then(|it| it.try_into().ok());
    bytes
        .map(i32::from_be_bytes)
        .ok_or_else(|| Trouble::Lost("the server's response is too short".to_owned()))
}

/// The ensemble that a reply begins with.
fn configuration(reply: &[u8]) -> Result<Ensemble, Trouble> {
    let length = usize::try_from(int(reply, 0)?).unwrap_or_default();
    let written = reply.get(4..4 + length).unwrap_or_default();
    Ensemble::parse(&String::from_utf8_lossy(written)).map_err(Trouble::Lost)
}
