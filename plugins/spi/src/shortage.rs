//! Why a provider refuses a call for now, and when to try again.
//!
//! The fields of [`Error`] and the variants of [`Class`] are a released interface and cannot grow. An error therefore carries
//! its shortage at the end of its message, as in `… (throttled; retry after 2s)`. Users read it there, and it survives plugins
//! that wrap the message.

use std::time::Duration;

use types::Millis;

use crate::bounds;
use crate::error::{Class, Error};

/// A longer delay is cut, so that one wrong reply cannot stop a group for hours.
const MAX_DELAY: Duration = Duration::from_secs(600);
const DELAY: &str = "; retry after ";

/// The cause of a [`Class::Exhausted`] error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortage {
    /// The provider limits the rate of calls. The same call will succeed later.
    Throttled,
    /// The account has reached one of its limits.
    Quota,
    /// The provider has no such machine free.
    Capacity,
}

impl Shortage {
    /// Each with its name on the wire, and its words in a message.
    const ALL: [(Self, &'static str, &'static str); 3] = [
        (Self::Throttled, "Throttled", "throttled"),
        (Self::Quota, "Quota", "out of quota"),
        (Self::Capacity, "Capacity", "out of capacity"),
    ];

    fn names(self) -> (&'static str, &'static str) {
        Self::ALL.iter().find(|it| it.0 == self).map(|it| (it.1, it.2)).expect("every variant is listed")
    }

    pub(crate) fn as_str(self) -> &'static str {
        self.names().0
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|it| it.1 == name).map(|it| it.0)
    }
}

impl Error {
    /// [`Class::Exhausted`] with its cause, and the delay that the provider asks for.
    ///
    /// ```
    /// use std::time::Duration;
    /// let error = spi::Error::exhausted(spi::Shortage::Throttled, Some(Duration::from_secs(2)), "too many calls");
    /// assert_eq!(error.message, "too many calls (throttled; retry after 2s)");
    /// assert_eq!(error.shortage(), Some(spi::Shortage::Throttled));
    /// assert_eq!(error.retry_after(), Some(Duration::from_secs(2)));
    /// ```
    pub fn exhausted(shortage: Shortage, retry_after: Option<Duration>, message: impl Into<String>) -> Self {
        let delay = retry_after.map(|it| format!("{DELAY}{}", Millis(it.min(MAX_DELAY).as_millis() as u64)));
        let suffix = format!(" ({}{})", shortage.names().1, delay.unwrap_or_default());
        // Half of the limit is left for the plugins that wrap the message.
        Self::new(Class::Exhausted, bounds::shorten_to(message.into(), bounds::LONGEST_TEXT / 2) + &suffix)
    }

    /// The cause of a [`Class::Exhausted`] error, if the plugin names one.
    pub fn shortage(&self) -> Option<Shortage> {
        self.parse_shortage().map(|(shortage, _)| shortage)
    }

    /// How long the provider asks callers to wait.
    pub fn retry_after(&self) -> Option<Duration> {
        self.parse_shortage()?.1
    }

    fn parse_shortage(&self) -> Option<(Shortage, Option<Duration>)> {
        let (_, suffix) =
            self.message.strip_suffix(')').filter(|_| self.class == Class::Exhausted)?.rsplit_once(" (")?;
        let (words, delay) = suffix.split_once(DELAY).unwrap_or((suffix, ""));
        let delay = Millis::parse_go(delay)
            .ok()
            .filter(|it| it.0 > 0)
            .map(|it| Duration::from_millis(it.0).min(MAX_DELAY));
        Shortage::ALL.iter().find(|it| it.2 == words).map(|it| (it.0, delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{reply, rpc};

    fn received(fault: &str) -> Error {
        let reply = reply::read::<()>(&format!(r#"{{"error": {fault}}}"#).into());
        reply.map_err(|it| it.into_error(Class::Unsure)).expect_err("an error")
    }

    #[test]
    fn a_shortage_survives_a_long_message_wrapping_and_the_wire() {
        for (shortage, ..) in Shortage::ALL {
            for delay in [None, Some(Duration::from_millis(1500)), Some(Duration::MAX)] {
                let error = Error::exhausted(shortage, delay, "ü (x)".repeat(999)).of("selector", "");
                let error = received(&serde_json::to_string(&rpc::Fault::from(error)).expect("JSON"));
                assert_eq!(
                    (error.shortage(), error.retry_after()),
                    (Some(shortage), delay.map(|it| it.min(MAX_DELAY)))
                );
            }
        }
    }

    #[test]
    fn a_plugin_in_another_language_reports_a_shortage_as_data() {
        let fault = r#"{"message": "slow down", "data": {"class": "Exhausted", "shortage": "Throttled", "retryAfterMs": 3000}}"#;
        assert_eq!(received(fault).message, "slow down (throttled; retry after 3s)");
        // An unknown outcome must never become a refusal.
        assert_eq!(received(&fault.replace("Exhausted", "Unsure")).class, Class::Unsure);
        assert_eq!(Error::unsure("lost (throttled)").shortage(), None);
    }
}
