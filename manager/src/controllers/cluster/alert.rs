//! One occurrence of a problem, as it is stored for one webhook and as that webhook gets it.

use model::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::controllers::status::Problem;

const MAX_MESSAGE_CHARACTERS: usize = 1000;

/// This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Alert {
    id: String,
    message: String,
    next: String,
    began_ms: u64,
    /// The receiver has accepted the notification of its beginning.
    pub(super) is_announced: bool,
    pub(super) ended_ms: Option<u64>,
}

fn rfc3339(ms: u64) -> String {
    jiff::Timestamp::from_second((ms / 1000) as i64).unwrap_or_default().to_string()
}

impl Alert {
    pub(super) fn new(problem: &Problem, began: Timestamp) -> Self {
        Self {
            id: format!("{:x}", raft::unique()),
            message: problem.message.chars().take(MAX_MESSAGE_CHARACTERS).collect(),
            next: problem.next.clone(),
            began_ms: began.0,
            is_announced: false,
            ended_ms: None,
        }
    }

    pub(super) fn has_news(&self) -> bool {
        !self.is_announced || self.ended_ms.is_some()
    }

    /// The next notification. Every repetition has the same content.
    pub(super) fn notification(&self, cluster: &str, subject: &str, is_slack: bool) -> Value {
        let Self { message, next, .. } = self;
        let ended = self.ended_ms.filter(|_| self.is_announced);
        let status = if ended.is_some() { "resolved" } else { "firing" };
        let id = format!("{}-{status}", self.id);
        if !is_slack {
            return json!({
                "id": id, "alert": self.id, "status": status, "cluster": cluster, "subject": subject, "message": message, "next": next,
                "startsAt": rfc3339(self.began_ms), "endsAt": ended.map(rfc3339),
            });
        }
        let text = match ended {
            Some(_) => format!("Resolved in cluster {cluster}: {subject}\nIt was: {message}"),
            None if next.is_empty() => format!("Cluster {cluster} needs action: {subject}\n{message}"),
            None => format!("Cluster {cluster} needs action: {subject}\n{message}\nNext: {next}"),
        };
        // A message can contain a machine's output, which must not mention a channel or disguise a link.
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        json!({"text": format!("{text}\nID: {id}"), "mrkdwn": false})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_stays_text_in_slack() {
        let alert =
            Alert::new(&Problem { message: "<!channel> &".into(), next: String::new() }, Timestamp(0));
        assert!(
            alert.notification("prod", "backup", true)["text"]
                .as_str()
                .unwrap()
                .contains("&lt;!channel&gt; &amp;")
        );
    }
}
