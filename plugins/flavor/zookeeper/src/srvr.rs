//! What a server says of itself, by the word `srvr`: it needs no session, and every version answers it.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How a server is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// It leads or follows a leader: there is a quorum.
    Serves { leads: bool },
    /// It has the data, and no vote.
    Observes,
    /// It runs, and there is no quorum that it belongs to.
    NoQuorum,
    /// Nobody answers; why.
    Silent(String),
    /// It runs, and does not say how it is; why.
    Unclear(String),
}

/// A server answers in milliseconds, unless it is of no use to clients either.
const PATIENCE: Duration = Duration::from_secs(2);
/// An answer has some 200 bytes.
const LONGEST: usize = 4096;

/// Asks the server at this address.
pub(crate) async fn ask(at: SocketAddr) -> Answer {
    let mut said = Vec::new();
    let heard = timeout(PATIENCE, hear(at, &mut said)).await;
    let text = String::from_utf8_lossy(&said);
    // One that has said it all may keep the connection open.
    match (read(&text), heard) {
        (Some(answer), _) => answer,
        (None, Ok(Err(error))) => Answer::Silent(error.to_string()),
        (None, Err(_)) => Answer::Silent(format!("timed out after {PATIENCE:?}")),
        (None, Ok(Ok(()))) if text.trim().is_empty() => {
            Answer::Silent("the server closed the connection without a response".to_owned())
        }
        (None, Ok(Ok(()))) => Answer::Unclear(text.lines().next().unwrap_or_default().trim().to_owned()),
    }
}

/// Whether the machine's boot script has commands left to run, or has failed in them. `init.sh` shows that in the server's
/// `dataDir`, because a server publishes no other free text about itself.
pub(crate) async fn is_booting(at: SocketAddr) -> std::io::Result<bool> {
    let read = async {
        let (mut stream, mut settings) = (TcpStream::connect(at).await?, Vec::new());
        stream.write_all(b"conf").await?;
        stream.take(LONGEST as u64).read_to_end(&mut settings).await?;
        let settings = String::from_utf8_lossy(&settings);
        // Our script allows the command, so a server that forbids it was set up in another way.
        let is_answer = settings.contains("dataDir=") || settings.contains("whitelist");
        is_answer
            .then(|| settings.contains("/booting/.."))
            .ok_or_else(|| std::io::Error::other("it did not send its settings"))
    };
    timeout(PATIENCE, read).await?
}

async fn hear(at: SocketAddr, said: &mut Vec<u8>) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(at).await?;
    stream.write_all(b"srvr").await?;
    // The answer comes in as many pieces as it likes.
    while said.len() < LONGEST && read(&String::from_utf8_lossy(said)).is_none() {
        if stream.read_buf(said).await? == 0 {
            break;
        }
    }
    Ok(())
}

/// What the text says, once the line is whole that tells.
fn read(text: &str) -> Option<Answer> {
    let whole = &text[..text.rfind('\n')?];
    whole.lines().find_map(|line| match line.trim().strip_prefix("Mode: ") {
        Some(mode @ ("leader" | "follower")) => Some(Answer::Serves { leads: mode == "leader" }),
        Some("observer") => Some(Answer::Observes),
        Some("read-only") => Some(Answer::NoQuorum),
        Some(other) => Some(Answer::Unclear(format!("the server's mode is `{other}`"))),
        None => line.contains("not currently serving requests").then_some(Answer::NoQuorum),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;

    const FOLLOWER: &str =
        "Zookeeper version: 3.8.0\nLatency min/avg/max: 0/0.0/0\nZxid: 0x0\nMode: follower\nNode count: 5\n";

    #[tokio::test]
    async fn a_server_is_as_well_as_it_says_and_no_better() {
        let unclear = |why: &str| Answer::Unclear(why.to_owned());
        for (said, answer) in [
            (FOLLOWER, Answer::Serves { leads: false }),
            ("Mode: leader\n", Answer::Serves { leads: true }),
            ("This ZooKeeper instance is not currently serving requests\n", Answer::NoQuorum),
            ("Mode: read-only\n", Answer::NoQuorum),
            ("Mode: observer\n", Answer::Observes),
            ("Mode: standalone\n", unclear("the server's mode is `standalone`")),
            (
                "srvr is not executed because it is not in the whitelist.\n",
                unclear("srvr is not executed because it is not in the whitelist."),
            ),
            // Half an answer is none.
            ("Zookeeper version: 3.8.0\nMode: foll", unclear("Zookeeper version: 3.8.0")),
            ("HTTP/1.1 400 Bad Request\r\n\r\n", unclear("HTTP/1.1 400 Bad Request")),
        ] {
            let fake = Fake::saying(said).await;
            assert_eq!(ask(fake.at).await, answer, "{said:?}");
        }
        let mute = Fake::saying("").await;
        assert!(matches!(ask(mute.at).await, Answer::Silent(why) if why.contains("without a response")));
        let closed =
            std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a port");
        assert!(matches!(ask(closed).await, Answer::Silent(why) if why.contains("refused")));
    }

    #[tokio::test]
    async fn only_the_servers_settings_prove_that_its_boot_has_finished() {
        for (settings, expected) in [
            ("dataDir=/z/version-2\n", Some(false)),
            ("dataDir=/z/booting/../version-2\n", Some(true)),
            ("", None),
        ] {
            let fake = Fake::saying(settings).await;
            assert_eq!(is_booting(fake.at).await.ok(), expected, "{settings}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_never_answers_is_not_waited_for() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let at = listener.local_addr().expect("an address");
        assert!(matches!(ask(at).await, Answer::Silent(why) if why.contains("timed out after 2s")));
    }
}
