//! A way to a port that takes time, for kernels without `netem`.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Passes connections on, until it is dropped.
pub(crate) struct Relay {
    pub(crate) address: String,
    task: JoinHandle<()>,
}

impl Relay {
    /// What is sent either way takes between nothing and twice `delay`, and keeps its order.
    pub(crate) async fn to(target: String, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let task = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(&target).await else { continue };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let (near, far) = (near.into_split(), far.into_split());
                tokio::spawn(pass(near.0, far.1, delay));
                tokio::spawn(pass(far.0, near.1, delay));
            }
        });
        Self { address, task }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sent, mut under_way) = tokio::sync::mpsc::channel(1024);
    tokio::spawn(async move {
        let mut piece = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from.read(&mut piece).await {
            let arrives = Instant::now() + delay.mul_f64(rand::random_range(0.0..2.0));
            if sent.send((arrives, piece[..read].to_vec())).await.is_err() {
                return;
            }
        }
    });
    while let Some((arrives, piece)) = under_way.recv().await {
        tokio::time::sleep_until(arrives).await;
        if to.write_all(&piece).await.is_err() {
            return;
        }
    }
}
