//! Classifies a provider's errors: by the provider's own code first, and by the HTTP status second.

use std::time::Duration;

use kit::http;
use spi::{Class, Error, Shortage};

use crate::request::{Reply, Request};

/// An account's limits rarely change within seconds.
const QUOTA_DELAY: Duration = Duration::from_secs(15);
/// Enough for any explanation, and too little for an HTML page.
const MAX_MESSAGE: usize = 600;

/// How an API reports errors. An entry of a list is an error code or, if it contains a space, a part of a message in lower case.
pub struct Dialect {
    /// The code and message of a failed request. None if the reply is not in the API's format, as when a gateway has sent it.
    pub explain: fn(&Reply) -> Option<(String, String)>,
    /// The rate limit was exceeded. The status 429 always means this.
    pub throttled: &'static [&'static str],
    /// The account has reached a limit.
    pub quota: &'static [&'static str],
    /// The provider has no such machine free.
    pub capacity: &'static [&'static str],
    /// The name is taken, or the machine is busy. The statuses 409, 412 and 423 also mean this.
    pub conflict: &'static [&'static str],
    /// The machine does not exist. The status 404 also means this.
    pub missing: &'static [&'static str],
    /// The session has ended. The status 401 always means this.
    pub signed_out: &'static [&'static str],
    /// Whether the API sends its refusals with the status 500, as SOAP does. Otherwise that status leaves the outcome unknown.
    pub refuses_with_500: bool,
}

fn is_among(entries: &[&str], code: &str, message: &str) -> bool {
    let message = message.to_lowercase();
    entries.iter().any(|it| if it.contains(' ') { message.contains(it) } else { *it == code })
}

fn combined(what: &str, code: &str, message: &str) -> String {
    let message: String = message.trim().chars().take(MAX_MESSAGE).collect();
    let code = if code.is_empty() { String::new() } else { format!(" [{code}]") };
    format!("{what} failed: {}{code}", kit::escape::line(&message))
}

impl Dialect {
    /// A dialect with no codes of its own.
    pub const fn new(explain: fn(&Reply) -> Option<(String, String)>) -> Self {
        Self {
            explain,
            throttled: &[],
            quota: &[],
            capacity: &[],
            conflict: &[],
            missing: &[],
            signed_out: &[],
            refuses_with_500: false,
        }
    }

    /// The error for an operation that the provider accepted and that failed later.
    pub fn failure(&self, what: &str, code: &str, message: &str) -> Error {
        self.by_code(what, code, message, None)
            .unwrap_or_else(|| Error::internal(combined(what, code, message)))
    }

    fn by_code(&self, what: &str, code: &str, message: &str, delay: Option<Duration>) -> Option<Error> {
        let (text, is) = (combined(what, code, message), |entries| is_among(entries, code, message));
        Some(match () {
            () if is(self.throttled) => Error::exhausted(Shortage::Throttled, delay, text),
            () if is(self.quota) => Error::exhausted(Shortage::Quota, delay.or(Some(QUOTA_DELAY)), text),
            () if is(self.capacity) => Error::exhausted(Shortage::Capacity, delay, text),
            () if is(self.conflict) => Error::new(Class::Conflict, text),
            () if is(self.missing) => Error::not_found(text),
            () => return None,
        })
    }

    pub(crate) fn is_signed_out(&self, reply: &Reply) -> bool {
        let has_code = |(code, message): (String, String)| is_among(self.signed_out, &code, &message);
        reply.status == 401 || !reply.status.is_success() && (self.explain)(reply).is_some_and(has_code)
    }

    /// The error for a reply that is not a success.
    pub(crate) fn error(&self, request: &Request, reply: &Reply) -> Error {
        let (what, delay) = (request.what(), http::retry_after(&reply.headers));
        let explained = (self.explain)(reply);
        let is_own = explained.is_some();
        let (code, message) =
            explained.unwrap_or_else(|| (String::new(), format!("HTTP status {}", reply.status)));
        let text = combined(&what, &code, &message);
        if self.is_signed_out(reply) {
            return Error::new(
                Class::Unavailable,
                format!("{}; check the plugin's credentials", with_refusal(&text)),
            );
        }
        self.by_code(&what, &code, &message, delay).unwrap_or_else(|| match reply.status.as_u16() {
            429 => Error::exhausted(Shortage::Throttled, delay, text),
            // A gateway's 404 does not prove that a machine is gone.
            404 if is_own => Error::not_found(text),
            409 | 412 | 423 => Error::new(Class::Conflict, text),
            ..500 => Error::internal(text),
            500 if is_own && self.refuses_with_500 => Error::internal(text),
            _ => Error::new(if request.changes { Class::Unsure } else { Class::Unavailable }, text),
        })
    }
}

/// Turns the error for something that does not exist into `None`.
pub fn unless_missing<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.class == Class::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Marks a message as a definite refusal of the credentials.
pub(crate) fn with_refusal(message: &str) -> String {
    format!("{message} (the provider {})", spi::credential::REFUSED)
}

/// The error for missing or unusable credentials.
pub fn unavailable(message: impl Into<String>) -> Error {
    Error::new(Class::Unavailable, message)
}

/// To the managers, `Conflict` means a newer leader and `NotFound` a missing instance. Here both are about something else.
pub fn retryable(error: Error) -> Error {
    if matches!(error.class, Class::Conflict | Class::NotFound) { Error::internal(error) } else { error }
}
