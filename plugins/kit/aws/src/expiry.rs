//! When credentials expire.

use std::time::Duration;

/// Credentials are renewed this long before they expire.
pub(crate) const RENEWAL_MARGIN: Duration = Duration::from_secs(300);

/// A time in a response of AWS, in seconds since 1970.
pub fn epoch_seconds(text: &str) -> Option<i64> {
    use aws_smithy_types::date_time::{DateTime, Format};
    DateTime::from_str(text, Format::DateTime).ok().map(|it| it.secs())
}
