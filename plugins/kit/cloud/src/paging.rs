//! Reads lists that a provider returns in pages. A list is complete, or it is an error.

use std::collections::BTreeMap;

pub use kit::listing::all_pages as by_marker;
use serde_json::Value;
use spi::Error;

use crate::api::Api;
use crate::json::text;
use crate::request::Request;

/// A provider that reports more pages is taken to be wrong.
const MAX_PAGES: u64 = 1000;

/// The array at a JSON pointer. Its absence is an error, because the managers would take an empty list for the loss of all members.
pub fn array(reply: &Value, pointer: &str) -> Result<Vec<Value>, Error> {
    let missing = || Error::internal(format!("the provider's reply has no list at `{pointer}`"));
    reply.pointer(pointer).and_then(Value::as_array).cloned().ok_or_else(missing)
}

/// Follows the links to next pages. `items` and `next` are JSON pointers.
pub async fn by_link(api: &Api, first: Request, items: &str, next: &str) -> Result<Vec<Value>, Error> {
    by_marker(|link| {
        let mut request = first.clone();
        request.target = link.unwrap_or(request.target);
        async move {
            let page = api.json(request).await?;
            Ok((array(&page, items)?, page.pointer(next).map(text)))
        }
    })
    .await
}

/// The layout of a list whose pages are addressed by their position.
pub struct Numbered {
    /// How many items a page is asked for.
    pub size: u64,
    /// The JSON pointer to the items of a page.
    pub items: &'static str,
    /// The JSON pointer to the number of all items. Without one, the list ends with the first page that is not full.
    pub total: Option<&'static str>,
    /// The field that identifies an item.
    pub id: &'static str,
}

impl Numbered {
    /// Reads all pages. `request` gets the number of a page, from 0. The list must be sorted with new items last.
    ///
    /// When an item is deleted, the items after it move towards the first page, and a reader that goes forwards misses the one that
    /// crosses a page boundary. The pages are therefore read backwards, so that an item can only move to a page that is still to come.
    pub async fn read(&self, api: &Api, request: impl Fn(u64) -> Request) -> Result<Vec<Value>, Error> {
        self.read_with(|number| api.json(request(number))).await
    }

    async fn read_with<F>(&self, fetch: impl Fn(u64) -> F) -> Result<Vec<Value>, Error>
    where
        F: Future<Output = Result<Value, Error>>,
    {
        let endless =
            || Error::internal("the provider keeps returning more pages, so the list is incomplete");
        let first = fetch(0).await?;
        let mut page = array(&first, self.items)?;
        // The pages that still have to be read, from the last to the first.
        let mut remaining = 0;
        if let Some(pointer) = self.total {
            let total = first.pointer(pointer).and_then(Value::as_u64);
            let total = total.ok_or_else(|| {
                Error::internal(format!("the provider's reply has no number at `{pointer}`"))
            })?;
            if total > page.len() as u64 {
                if page.len() as u64 != self.size {
                    return Err(Error::internal("the first page of the provider's list is incomplete"));
                }
                (remaining, page) = (total.div_ceil(self.size), Vec::new());
            }
        } else {
            while page.len() as u64 >= self.size && remaining <= MAX_PAGES {
                remaining += 1;
                page = array(&fetch(remaining).await?, self.items)?;
            }
        }
        if remaining > MAX_PAGES {
            return Err(endless());
        }
        let keyed = |page: Vec<Value>| page.into_iter().map(|it| (text(&it[self.id]), it));
        let mut all: BTreeMap<String, Value> = keyed(page).collect();
        for number in (0..remaining).rev() {
            all.extend(keyed(array(&fetch(number).await?, self.items)?));
        }
        Ok(all.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use rand::{RngExt, SeedableRng};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn no_lasting_item_is_missed_while_others_come_and_go() {
        for seed in 0..300 {
            let list =
                Numbered { size: 3, items: "/items", total: (seed % 2 == 0).then_some("/total"), id: "id" };
            let state = RefCell::new((
                rand::rngs::StdRng::seed_from_u64(seed),
                (0..seed % 20).collect::<Vec<u64>>(),
                100,
            ));
            let fetch = |number: u64| {
                let (random, ids, next) = &mut *state.borrow_mut();
                for _ in 0..random.random_range(0..3).min(ids.len()) {
                    ids.remove(random.random_range(0..ids.len()));
                    *next += 1;
                    ids.push(*next);
                }
                let page: Vec<Value> =
                    ids.iter().skip(number as usize * 3).take(3).map(|id| json!({"id": id})).collect();
                std::future::ready(Ok(json!({"items": page, "total": ids.len()})))
            };
            let found = list.read_with(fetch).await.expect("a list");
            for id in state.borrow().1.iter().filter(|id| **id < 100) {
                assert!(found.contains(&json!({"id": id})), "seed {seed} misses {id}");
            }
        }
    }

    #[tokio::test]
    async fn a_reply_without_the_list_is_not_an_empty_list() {
        let list = Numbered { size: 3, items: "/items", total: Some("/total"), id: "id" };
        for reply in [json!({}), json!({"items": []}), json!({"items": [], "total": 7})] {
            assert!(list.read_with(|_| std::future::ready(Ok(reply.clone()))).await.is_err(), "{reply}");
        }
    }
}
