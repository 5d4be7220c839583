//! Helps to list the instances of a provider: all pages or none, and the options for the listing's age.

use std::collections::BTreeSet;
use std::time::Duration;

use spi::{Error, KindOption, NotMade, Setup};
use types::{InstanceState, RunStatus};

/// A provider that returns more pages is taken to be in a loop.
const MAX_PAGES: usize = 1000;

/// Fetches all pages. `page` gets the marker of a page, none for the first, and returns its items and the next marker. A page may
/// be empty and still have a successor.
pub async fn all_pages<T, F>(mut page: impl FnMut(Option<String>) -> F) -> Result<Vec<T>, Error>
where
    F: Future<Output = Result<(Vec<T>, Option<String>), Error>>,
{
    let (mut all, mut markers, mut marker) = (Vec::new(), BTreeSet::new(), None);
    loop {
        let (items, next) = page(marker).await?;
        all.extend(items);
        let Some(next) = next.filter(|it| !it.is_empty()) else { return Ok(all) };
        if !markers.insert(next.clone()) || markers.len() >= MAX_PAGES {
            return Err(Error::internal(
                "the provider keeps returning more pages, so the list is incomplete",
            ));
        }
        marker = Some(next);
    }
}

/// How up to date a provider's listings are, and how often it may be listed.
#[derive(Debug, Clone, Copy)]
pub struct Freshness {
    /// How long the provider may take to list a change.
    pub lag: Duration,
    /// The shortest time between two listings.
    pub interval: Duration,
}

impl Freshness {
    /// The option `listing-lag`. Its summary ends with the plugin's default.
    pub const fn lag_option(summary: &'static str) -> KindOption {
        KindOption { key: "listing-lag", summary, variable: None }
    }

    /// The option `listing-interval`.
    pub const INTERVAL_OPTION: KindOption = KindOption {
        key: "listing-interval",
        summary: "shortest time between two requests for the list of instances [default: 1s]",
        variable: None,
    };

    /// Reads the two options.
    pub fn of(setup: &Setup, default_lag: Duration) -> Result<Self, NotMade> {
        let read = |key: &str, default| {
            let never =
                || NotMade::Options(format!("{key}: `never` is not allowed; use a duration such as 30s"));
            setup.period(key, default)?.ok_or_else(never)
        };
        Ok(Self {
            lag: read("listing-lag", default_lag)?,
            interval: read("listing-interval", Duration::from_secs(1))?,
        })
    }
}

/// A state with only a status and a message.
pub fn state(status: RunStatus, message: impl Into<String>) -> InstanceState {
    InstanceState { status, ended: false, exit_code: None, since: None, message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_list_is_complete_or_an_error() {
        let pages = async |last: Result<Option<&str>, Error>| {
            all_pages(|marker| {
                std::future::ready(match marker.as_deref() {
                    None => Ok((vec![1], Some("empty".to_owned()))),
                    Some("empty") => Ok((vec![], Some("last".to_owned()))),
                    Some(_) => last.clone().map(|next| (vec![2], next.map(str::to_owned))),
                })
            })
            .await
        };
        assert_eq!(pages(Ok(None)).await, Ok(vec![1, 2]));
        assert!(pages(Ok(Some("empty"))).await.is_err());
        assert!(pages(Err(Error::internal("down"))).await.is_err());
    }
}
