//! Whoever runs a script, as the script sees them.

use template::Value;

use crate::kind::Kind;

/// Whoever runs a script. All errors are sentences that the script's own error repeats.
pub trait Caller: Send + Sync {
    /// Answers a question.
    fn ask(&self, question: &Question) -> Result<Value, String>;

    /// Whether the text is only to be shown. Then a script gets stars for each password: what it makes of one would show it.
    fn only_looks(&self) -> bool {
        false
    }

    /// Fails, with the reason, if the script may not change metadata.
    fn check_metadata_write(&self) -> Result<(), String> {
        Ok(())
    }

    /// A variable of the environment, empty if it is not set; an error if the script may not see it.
    fn env(&self, name: &str) -> Result<String, String>;
}

/// What a script asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    pub text: String,
    pub kind: Kind,
    /// What an empty answer means.
    pub default: Option<String>,
    /// The option that answers it on the command line.
    pub flag: Option<String>,
}

impl Question {
    /// The value of an answer.
    pub fn read(&self, answer: &str) -> Result<Value, String> {
        match &self.default {
            Some(default) if answer.trim().is_empty() => self.kind.read(default),
            _ => self.kind.read(answer),
        }
    }
}
