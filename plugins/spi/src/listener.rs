//! A TCP listener whose clients can neither use up the process's files nor lock each other out.
//!
//! Anonymous connections and those of users have separate limits. At a limit, the connection that has been idle longest makes room,
//! so a new client can always try to authenticate.

mod table;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout_at};

pub use table::{Busy, Handle, Standing};
use table::{Full, Table};

/// How often idle connections are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The pause while there is no room for another connection.
const BACKOFF: Duration = Duration::from_millis(20);

/// Accepts connections. Idle ones are closed only while [`Listener::accept`] is being called.
pub struct Listener {
    socket: TcpListener,
    table: Arc<Table>,
    next_sweep: Instant,
}

impl Listener {
    /// For a server whose clients do not authenticate. A connection is idle while nothing is written to it.
    pub fn public(socket: TcpListener, max: usize) -> Self {
        Self { socket, table: Table::new(max, true), next_sweep: Instant::now() }
    }

    /// For a server that reports identities and requests through [`Handle`]. `max` applies to each [`Standing`].
    pub fn authenticating(socket: TcpListener, max: usize) -> Self {
        Self { socket, table: Table::new(max, false), next_sweep: Instant::now() }
    }

    /// The next connection for which there is room.
    pub async fn accept(&mut self) -> (Stream, SocketAddr) {
        loop {
            // Closed connections release their files when their tasks run.
            tokio::task::yield_now().await;
            if self.next_sweep <= Instant::now() {
                self.table.close_idle();
                self.next_sweep = Instant::now() + SWEEP_INTERVAL;
            }
            match timeout_at(self.next_sweep, self.socket.accept()).await {
                Ok(Ok((tcp, from))) => loop {
                    match self.table.add(from.ip().to_canonical()) {
                        Ok(handle) => return (Stream { tcp, handle }, from),
                        Err(Full::Address) => break,
                        Err(Full::Listener) => sleep(BACKOFF).await,
                    }
                },
                Ok(Err(_)) => sleep(BACKOFF).await,
                Err(_) => {}
            }
        }
    }
}

/// A connection, which fails when its listener closes it.
pub struct Stream {
    tcp: TcpStream,
    handle: Handle,
}

impl Stream {
    /// Its place in the listener's limits.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Waits for the client's first byte, or for the end of the connection.
    pub async fn readable(&self) -> io::Result<()> {
        std::future::poll_fn(|cx| {
            self.handle.check_open(cx)?;
            self.tcp.poll_peek(cx, &mut ReadBuf::new(&mut [0])).map_ok(drop)
        })
        .await
    }

    /// The socket, for its options.
    pub fn tcp(&mut self) -> &mut TcpStream {
        &mut self.tcp
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.handle.release();
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.handle.check_open(cx)?;
        Pin::new(&mut self.tcp).poll_read(cx, into)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(from)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.handle.check_open(cx)?;
        Pin::new(&mut self.tcp)
            .poll_write_vectored(cx, from)
            .map(|it| it.inspect(|_| self.handle.note_write()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}
