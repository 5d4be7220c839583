//! Lists all instances of a plugin again and again, and makes each listing from the one before.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use serde_json::value::RawValue;
use tokio::time::Instant;
use types::description::{Compressed, Item, Items};
use types::tags::Tags;
use types::{InstanceId, PluginName};

use super::listing;
use super::messages::{Changed, DescribeChanges, DescribeInstances, ReadDescriptions};
use super::splitter::Splitter;
use crate::bounds;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::reply::{self, Fault};
use crate::transport::LARGEST_ANSWER;

/// How many instances one plugin may list: three of the largest groups, and about 400 MiB at the leader.
const MOST_LISTED: usize = 300_000;

/// The latest listing of one instance plugin. A clone is cheap, and goes its own way.
#[derive(Clone, Default)]
pub struct Follower {
    items: Items,
    /// Where the plugin goes on with its changes; empty after a whole listing.
    cursor: String,
    /// The bytes of the items that changes have brought.
    bytes: usize,
    /// What was known before the plugin began again, until it is through: others hold these copies, so they stay.
    earlier: Items,
    /// The items of a whole listing by a hash of their text. Nearly all stay as they are, and are not read again.
    by_text: Arc<HashMap<u64, Arc<Item>>>,
    hasher: RandomState,
}

impl Follower {
    /// Every instance of the plugin at `subtype`, as [`describe`](super::Instances::describe) has them with their properties.
    /// The reply is read while it arrives.
    ///
    /// # Errors
    ///
    /// Those of the call; more than 300,000 instances or 256 MiB.
    pub async fn list(&mut self, client: &Client, subtype: &str) -> Result<Items, Error> {
        Ok(self.list_zones(client, subtype, false).await?.0)
    }

    /// The same for a plugin with `Zones/0.1.0`: the instances of its reachable zones, and the other zones with their errors.
    ///
    /// # Errors
    ///
    /// Those of [`list`](Self::list).
    pub async fn list_reachable(
        &mut self,
        client: &Client,
        subtype: &str,
    ) -> Result<(Items, BTreeMap<PluginName, String>), Error> {
        self.list_zones(client, subtype, true).await
    }

    async fn list_zones(
        &mut self,
        client: &Client,
        subtype: &str,
        partial: bool,
    ) -> Result<(Items, BTreeMap<PluginName, String>), Error> {
        let mut reader = Reader::after(self);
        let (unread, unreachable) = stream(client, subtype, partial, &mut reader).await?;
        if let Some(items) = unread {
            reader = Reader::after(self);
            items.iter().try_for_each(|it| reader.read(it.get().as_bytes())).map_err(Error::unsure)?;
        }
        let Reader { mut items, by_text, without_id, .. } = reader;
        client.warn_without_id(subtype, &without_id);
        for (id, old) in &self.items.clone() {
            match items.remove(id) {
                Some(new) if *old == new => {}
                Some(new) => drop(self.items.insert(id.clone(), new)),
                None => drop(self.items.remove(id)),
            }
        }
        self.items.extend(items);
        (self.by_text, self.cursor) = (Arc::new(by_text), String::new());
        let unreachable =
            unreachable.into_iter().map(|(zone, why)| (PluginName::new(zone), bounds::shorten(why)));
        Ok((self.items.clone(), unreachable.collect()))
    }

    /// The same of a plugin with `Changes/0.1.0`, which sends only what has changed.
    ///
    /// # Errors
    ///
    /// As above, and changes that do not end within the deadline of a call, after which the next call goes on. Replies
    /// that cannot be used are a [`Class::Conflict`]: the next call begins again, and a whole listing may do meanwhile.
    pub async fn catch_up(&mut self, client: &Client, subtype: &str) -> Result<Items, Error> {
        let until = Instant::now() + client.deadline;
        while Instant::now() < until {
            let asked = DescribeChanges { r#type: subtype.to_owned(), since: self.cursor.clone() };
            let reply = client.call("Instance.DescribeChanges", &asked, &Call::default()).await;
            let reply: Changed<Box<RawValue>> = reply.map_err(|fault| fault.into_error(Class::Internal))?;
            let more = reply.more;
            if let Err(why) = self.apply(reply) {
                self.cursor.clear();
                return Err(Error::new(Class::Conflict, why));
            }
            if !more {
                self.earlier.clear();
                return Ok(self.items.clone());
            }
        }
        Err(Error::unsure(format!(
            "fetching the plugin's instance changes timed out after {:?}",
            client.deadline
        )))
    }

    fn apply(&mut self, reply: Changed<Box<RawValue>>) -> Result<(), String> {
        let total = reply.total.ok_or("invalid DescribeChanges reply: the Total field is missing")?;
        if total.max(reply.descriptions.len()) > MOST_LISTED {
            return Err(too_many());
        }
        if reply.reset || self.cursor.is_empty() {
            *self = Self { earlier: self.items.clone(), ..Self::default() };
        }
        for id in reply.gone {
            self.bytes -= self.items.remove(&InstanceId::from(id)).map_or(0, bytes_of);
        }
        for item in &reply.descriptions {
            let item = listing::instance(item)
                .map_err(|why| format!("invalid instance in the DescribeChanges reply: {why}"))?;
            let neighbour = self.items.get_prev(&item.id).or_else(|| self.items.get_next(&item.id));
            let item = shared(item.pack_like(neighbour.map(|(_, it)| &**it)), &self.earlier);
            self.bytes += bytes_of(item.clone());
            self.bytes -= self.items.insert(item.id.clone(), item).map_or(0, bytes_of);
        }
        self.cursor = reply.cursor;
        match self.items.len() {
            known if known > MOST_LISTED || self.bytes > LARGEST_ANSWER => {
                *self = Self::default();
                Err(too_many())
            }
            known if known != total && !reply.more => Err(format!(
                "the plugin's DescribeChanges replies add up to {known} instances, but the plugin reports \
                 a total of {total}"
            )),
            _ => Ok(()),
        }
    }
}

/// The copy of an item that is known already, if it is the same.
fn shared(item: Arc<Item>, known: &Items) -> Arc<Item> {
    known.get(&item.id).filter(|it| **it == item).cloned().unwrap_or(item)
}

fn bytes_of(item: Arc<Item>) -> usize {
    item.id.as_str().len() + item.tags.len() + item.properties.as_ref().map_or(0, Compressed::bytes)
}

fn too_many() -> String {
    format!(
        "the plugin lists more than {MOST_LISTED} instances or {} MiB; run a separate plugin for each \
         project or region",
        LARGEST_ANSWER >> 20
    )
}

/// Gives the items of a listing to the reader as they arrive. Of a reply in an unusual form they are returned instead.
/// Also returns the unreachable zones.
async fn stream(
    client: &Client,
    subtype: &str,
    partial: bool,
    reader: &mut Reader<'_>,
) -> Result<(Option<Vec<Box<RawValue>>>, BTreeMap<String, String>), Error> {
    let asked =
        DescribeInstances { r#type: subtype.to_owned(), tags: Some(Tags::new()), properties: true, partial };
    let mark = rand::random::<u64>().to_string();
    let mut splitter = Splitter::new(&mark);
    let each = |piece: &[u8]| splitter.push(piece, |item| reader.read(item));
    let into_error = |fault: Fault| fault.into_error(Class::Internal);
    let request = client.request("Instance.DescribeInstances", &asked, &Call::default());
    let request = request.map_err(Fault::from).map_err(into_error)?;
    client.transport.stream(request, client.deadline, each).await.map_err(Fault::from).map_err(into_error)?;
    let mut rest: ReadDescriptions = reply::read(&splitter.rest().into()).map_err(into_error)?;
    let unreachable = std::mem::take(&mut rest.unreachable);
    let items = rest.items()?;
    Ok((items.first().is_none_or(|it| it.get() != mark).then_some(items), unreachable))
}

/// A whole listing while it is read.
struct Reader<'a> {
    before: &'a Follower,
    items: HashMap<InstanceId, Arc<Item>>,
    by_text: HashMap<u64, Arc<Item>>,
    without_id: Vec<String>,
    last: Option<Arc<Item>>,
}

impl<'a> Reader<'a> {
    fn after(before: &'a Follower) -> Self {
        let many = before.items.len();
        Self {
            before,
            items: HashMap::with_capacity(many),
            by_text: HashMap::with_capacity(many),
            without_id: Vec::new(),
            last: None,
        }
    }

    fn read(&mut self, text: &[u8]) -> Result<(), String> {
        if self.by_text.len() + self.without_id.len() >= MOST_LISTED {
            return Err(too_many());
        }
        let hash = self.before.hasher.hash_one(text);
        let read = match self.before.by_text.get(&hash) {
            Some(known) => Ok(known.clone()),
            None => {
                let text = String::from_utf8_lossy(text);
                let raw = serde_json::from_str(&text)
                    .map_err(|error| format!("the reply is not valid JSON-RPC: {error}"))?;
                listing::instance(raw)
                    .map(|it| shared(it.pack_like(self.last.as_deref()), &self.before.items))
            }
        };
        match read {
            Ok(item) => {
                self.items.insert(item.id.clone(), item.clone());
                self.by_text.insert(hash, item.clone());
                self.last = Some(item);
            }
            Err(why) => self.without_id.push(why),
        }
        Ok(())
    }
}
