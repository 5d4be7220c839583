//! `Updatable/0.1.1`: trees of values that can be changed, by compare-and-set. The contract, its
//! messages, and both ends of the wire.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::metadata::{self, At, Values};
use crate::arrival;
use crate::call::Call;
use crate::error::Error;
use crate::json::Any;
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Fault, Request};

/// Its name and version.
pub const ID: &str = "Updatable/0.1.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    methods: &[
        Method::plain("Keys"),
        Method::plain("Get"),
        Method::plain("Changes"),
        Method::plain("Commit"),
    ],
    older: &[],
};

/// Trees of values, some of which can be changed.
#[async_trait]
pub trait Updatable: Send + Sync + 'static {
    /// The names of the trees, where `.` is that of the plugin itself: this must not wait for anybody.
    fn names(&self) -> Vec<String>;

    /// All values of a tree, and its version, which every change changes. One without a version is read-only.
    async fn tree(&self, name: &str) -> Result<(Value, Option<String>), Error>;

    /// Makes a tree be `proposed`, if its version is still this one. False when it is not: nothing is changed then.
    async fn store(&self, name: &str, proposed: &Value, version: &str) -> Result<bool, Error>;
}

/// Trees, as they are served. The second field has read-only trees that the handshake lists under `Metadata` only: Docker's
/// InfraKit reads every tree of a plugin through `Updatable` if the plugin has that interface.
pub(crate) struct Served(pub(crate) Arc<dyn Updatable>, pub(crate) Option<metadata::Served>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        self.0.names()
    }

    async fn answer(&self, method: &'static str, request: &Request, call: &Call) -> rpc::Result {
        let at: At = request.params()?;
        let names = self.0.names();
        let is_own = metadata::meant(&names, &at.name).is_ok();
        if !is_own && let Some(read_only) = &self.1 {
            if matches!(method, "Keys" | "Get") {
                return read_only.answer(method, request, call).await;
            }
            metadata::meant(&read_only.names(), &at.name)?;
            return Err(Fault::new("readonly"));
        }
        let tree = metadata::meant(&names, &at.name)?;
        let (original, version) = self.0.tree(tree).await?;
        if matches!(method, "Keys" | "Get") {
            return metadata::read(method, &original, at);
        }
        let version = version.ok_or_else(|| Fault::new("readonly"))?;
        match method {
            "Changes" => {
                let asked: Changes = request.params()?;
                let mut proposed = original.clone();
                for change in asked.changes.into_iter().flatten() {
                    put(&mut proposed, &change.path, change.value)?;
                }
                fits(&proposed)?;
                rpc::done(&Changed { name: at.name, original, proposed, cas: version })
            }
            "Commit" => {
                let asked: Commit<Value> = request.params()?;
                if !asked.proposed.is_object() {
                    return Err(Fault::new(
                        "`Proposed` must be the whole metadata tree, as returned by `Changes`",
                    ));
                }
                if asked.cas != version || !self.0.store(tree, &asked.proposed, &version).await? {
                    return Err(Fault::new("cas mismatch"));
                }
                rpc::done(&Committed { name: at.name })
            }
            _ => Err(request.no_method()),
        }
    }
}

/// What is proposed is sent back as a whole, and with little else: better than a refusal then is one now.
fn fits(proposed: &Value) -> Result<(), Fault> {
    let size = proposed.to_string().len();
    if size + BESIDE <= arrival::LARGEST {
        return Ok(());
    }
    let (whole, most) = (size.div_ceil(1 << 20), arrival::LARGEST >> 20);
    Err(Fault::new(format!(
        "the plugin's metadata would total {whole} MiB, but the Updatable interface sends all of it with \
         every change and allows at most {most} MiB; nothing was changed"
    )))
}

/// The rest of a request to commit a tree.
const BESIDE: usize = 4 << 10;

/// Puts a value at a path of a tree: what is not there yet is made, and a map is merged into the one that is there.
pub fn put(tree: &mut Value, path: &str, value: Value) -> Result<(), Error> {
    let mut here = tree;
    let mut is_root = true;
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        is_root = false;
        if part.ends_with(']') {
            return Err(Error::invalid(format!(
                "`{path}`: a single list item cannot be changed; set the whole list"
            )));
        }
        if !here.is_object() {
            *here = Value::Object(Default::default());
        }
        here = &mut here[part];
    }
    if is_root && !value.is_object() {
        return Err(Error::invalid(
            "the value at the path `.` must be an object, because `.` is the root of the metadata",
        ));
    }
    merge(here, value);
    Ok(())
}

fn merge(here: &mut Value, value: Value) {
    match (here, value) {
        (Value::Object(all), Value::Object(changes)) => {
            for (key, value) in changes {
                merge(all.entry(key).or_insert(Value::Null), value);
            }
        }
        (here, value) => *here = value,
    }
}

/// A tree as it is, and as it would be.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// All values as they are.
    pub original: Value,
    /// All values with the changes.
    pub proposed: Value,
    /// The same byte for byte: Docker's InfraKit compares the text.
    sent: Any,
    cas: String,
}

impl Values {
    /// What the tree would be with these values at their paths. Nothing is changed. Only under `Updatable/0.1.1`.
    pub async fn propose(&self, changes: Vec<(String, Value)>) -> Result<Proposal, Error> {
        let changes = changes.into_iter().map(|(path, value)| Change { path, value }).collect();
        let params = Changes { name: self.remote.reference(), changes: Some(changes) };
        let reply: Changed<Any> = self.remote.ask("Updatable.Changes", &params).await?;
        let value = |any: &Any| any.as_ref().map_or(Ok(Value::Null), |it| serde_json::from_str(it.get()));
        let (original, proposed) = (value(&reply.original), value(&reply.proposed));
        let (original, proposed) = (original.map_err(Error::unsure)?, proposed.map_err(Error::unsure)?);
        Ok(Proposal { original, proposed, sent: reply.proposed, cas: reply.cas })
    }

    /// Makes the tree be what was proposed; fails if anything was changed meanwhile.
    pub async fn commit(&self, proposal: Proposal) -> Result<(), Error> {
        let Proposal { sent: proposed, cas, .. } = proposal;
        let params = Commit { name: self.remote.reference(), proposed, cas };
        self.remote.ask("Updatable.Commit", &params).await.map(|_: Committed| ())
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Changes {
    name: String,
    changes: Option<Vec<Change>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Change {
    path: String,
    value: Value,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Changed<V> {
    name: String,
    original: V,
    proposed: V,
    cas: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Commit<V> {
    name: String,
    proposed: V,
    cas: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Committed {
    name: String,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// As Docker's InfraKit was recorded to answer.
    #[test]
    fn changes_are_merged_into_the_tree() {
        let before = json!({"a": {"b": 1, "c": "hello"}, "obj": {"true": [1, 2], "x": 1}});
        for (path, value, after) in [
            ("a/b", json!(2), json!({"a": {"b": 2, "c": "hello"}, "obj": {"true": [1, 2], "x": 1}})),
            (
                "x/y",
                json!(1),
                json!({"a": {"b": 1, "c": "hello"}, "obj": {"true": [1, 2], "x": 1}, "x": {"y": 1}}),
            ),
            (
                ".",
                json!({"q": null, "a": {"b": 3}}),
                json!({"a": {"b": 3, "c": "hello"}, "obj": {"true": [1, 2], "x": 1}, "q": null}),
            ),
            (
                "a/b/d",
                json!("x"),
                json!({"a": {"b": {"d": "x"}, "c": "hello"}, "obj": {"true": [1, 2], "x": 1}}),
            ),
        ] {
            let mut tree = before.clone();
            assert!(put(&mut tree, path, value).is_ok(), "{path}");
            assert_eq!(tree, after, "{path}");
        }
        for refused in ["", "obj/true[0]", "obj/true/[0]"] {
            assert!(put(&mut before.clone(), refused, json!(1)).is_err(), "{refused}");
        }
    }
}
