//! The standard output and standard error of a container.

use std::collections::VecDeque;

use bollard::Docker;
use bollard::query_parameters::LogsOptions;
use futures_util::StreamExt;
use jiff::Timestamp;
use spi::{Error, LogChunk};

use crate::engine;

/// How many messages are requested for the end of a log.
const TAIL: usize = 5000;

/// A place in a log. Timestamps are not unique, and those of the two streams can be slightly out of order, so a place is the latest
/// timestamp and the number of messages from the first one that has it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Position {
    latest: Timestamp,
    messages: usize,
}

impl Position {
    fn parse(cursor: &str) -> Option<Self> {
        let (latest, messages) = cursor.split_once('/')?;
        Some(Self { latest: latest.parse().ok()?, messages: messages.parse().ok()? })
    }

    fn after(self, at: Timestamp) -> Self {
        if at > self.latest {
            Self { latest: at, messages: 1 }
        } else {
            Self { messages: self.messages + 1, ..self }
        }
    }
}

/// Collects the messages that follow a position, or the last ones if there is none.
#[derive(Default)]
struct Collector {
    from: Option<Position>,
    /// After the last message that was skipped or taken.
    position: Position,
    skipped: usize,
    lines: VecDeque<String>,
    bytes: usize,
    is_full: bool,
}

impl Collector {
    fn add(&mut self, message: &str) {
        let stamped = message.split_once(' ').and_then(|(at, line)| Some((at.parse().ok()?, line)));
        // With a terminal, a message can be the continuation of a line, which has no timestamp.
        let (at, line) = stamped.unwrap_or((self.position.latest, message));
        let next = self.position.after(at);
        if self.from.is_some_and(|from| (next.latest, next.messages) <= (from.latest, from.messages)) {
            (self.position, self.skipped) = (next, self.skipped + 1);
            return;
        }
        self.is_full =
            self.from.is_some() && self.bytes + line.len() > LogChunk::MAX_BYTES && !self.lines.is_empty();
        if self.is_full {
            return;
        }
        (self.position, self.bytes) = (next, self.bytes + line.len());
        self.lines.push_back(line.to_owned());
        while self.bytes > LogChunk::MAX_BYTES {
            self.bytes -= self.lines.pop_front().map_or(0, |it| it.len());
        }
    }

    fn chunk(self) -> LogChunk {
        let end = self.from.filter(|_| self.lines.is_empty()).unwrap_or(self.position);
        LogChunk::new(
            self.lines.into_iter().collect(),
            format!("{}/{}", end.latest, end.messages),
            self.is_full,
        )
    }
}

/// The next chunk of a container's log.
pub(crate) async fn next_chunk(docker: &Docker, id: &str, cursor: &str) -> Result<LogChunk, Error> {
    let from = Position::parse(cursor);
    // Without a tail the engine scans the whole log, so that is done only if the tail does not reach back to the position.
    let recent = collect(docker, id, from, TAIL.to_string()).await?;
    let has_gap = from.is_some() && recent.skipped == 0 && !recent.lines.is_empty();
    Ok(if has_gap { collect(docker, id, from, "all".to_owned()).await? } else { recent }.chunk())
}

async fn collect(
    docker: &Docker,
    id: &str,
    from: Option<Position>,
    tail: String,
) -> Result<Collector, Error> {
    let since = from.and_then(|it| (it.latest.as_second() - 1).max(0).try_into().ok()).unwrap_or(0);
    let options =
        LogsOptions { stdout: true, stderr: true, timestamps: true, since, tail, ..LogsOptions::default() };
    let mut messages = std::pin::pin!(docker.logs(id, Some(options)));
    let mut collector = Collector { from, ..Collector::default() };
    while !collector.is_full
        && let Some(message) = messages.next().await
    {
        collector.add(&message.map_err(engine::failed)?.to_string());
    }
    Ok(collector)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_is_returned_once_although_timestamps_repeat_and_go_back() {
        let messages: Vec<String> = [1, 1, 5, 3, 5, 4, 6]
            .iter()
            .enumerate()
            .map(|(n, second)| format!("2030-01-01T00:00:0{second}Z {n}\n"))
            .collect();
        let (mut cursor, mut text) = (String::new(), String::new());
        for written in [0, 1, 2, 2, 3, 4, 4, 5, 6, 7, 7] {
            let mut collector = Collector { from: Position::parse(&cursor), ..Collector::default() };
            messages[..written].iter().for_each(|it| collector.add(it));
            let chunk = collector.chunk();
            text += &chunk.text;
            cursor = chunk.cursor;
        }
        assert_eq!(text, "0\n1\n2\n3\n4\n5\n6\n");
    }
}
