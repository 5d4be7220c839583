//! QEMU's monitor: one JSON object in a line, both ways ("QEMU Machine Protocol Specification").

use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

/// It talks to one client at a time, and that may be an operator.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// What the machine in this directory answers to a command without arguments; none if it does not, or refuses.
pub(crate) async fn execute(dir: &Path, command: &str) -> Option<Value> {
    tokio::time::timeout(ANSWERS_WITHIN, talk(dir, command)).await.ok()?
}

async fn talk(dir: &Path, command: &str) -> Option<Value> {
    // The path of a socket has at most 107 bytes.
    let dir = std::fs::File::open(dir).ok()?;
    let mut stream = UnixStream::connect(format!("/proc/self/fd/{}/qmp", dir.as_raw_fd())).await.ok()?;
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader).lines();
    // Nothing is sent before its greeting: it would be done whenever this connection gets its turn.
    lines.next_line().await.ok()??;
    let mut returned = Value::Null;
    for command in ["qmp_capabilities", command] {
        writer.write_all(format!("{}\n", json!({"execute": command})).as_bytes()).await.ok()?;
        returned = loop {
            let mut said: Value = serde_json::from_str(&lines.next_line().await.ok()??).ok()?;
            if said.get("event").is_none() {
                break said.get_mut("return")?.take();
            }
        };
    }
    Some(returned)
}
