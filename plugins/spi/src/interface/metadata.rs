//! `Metadata/0.1.1`: values by their paths. The contract, its messages, and both ends
//! of the wire.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::Error;
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Fault, Request};

/// Its name and version.
pub const ID: &str = "Metadata/0.1.1";

pub(crate) static INTERFACE: Interface =
    Interface { id: ID, older: &[], methods: &[Method::plain("Keys"), Method::plain("Get")] };

/// Trees of values.
#[async_trait]
pub trait Metadata: Send + Sync + 'static {
    /// The names of the trees, as far as is known here, where `.` is that of the plugin itself: this must not wait for
    /// anybody.
    fn names(&self) -> Vec<String>;

    /// All values of a tree.
    async fn tree(&self, name: &str) -> Result<Value, Error>;
}

/// Trees, as they are served.
pub(crate) struct Served(pub(crate) Arc<dyn Metadata>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        self.0.names()
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let at: At = request.params()?;
        let names = self.0.names();
        let tree = self.0.tree(meant(&names, &at.name)?).await?;
        read(method, &tree, at)
    }
}

/// Which of these trees the whole reference of a request means.
pub(super) fn meant<'a>(names: &'a [String], name: &str) -> Result<&'a str, Fault> {
    let (lookup, sub) = name.split_once('/').unwrap_or((name, ""));
    let key = sub.split('/').next().unwrap_or_default();
    let is_meant = |it: &&String| *it == key || if sub.is_empty() { *it == "." } else { *it == lookup };
    let tree = names.iter().find(is_meant);
    tree.map(String::as_str).ok_or_else(|| Fault::new(format!("not found: {name} (key={sub})")))
}

/// The answer to `Get`, or to `Keys`.
pub(super) fn read(method: &str, tree: &Value, At { name, path }: At) -> rpc::Result {
    let found = at(tree, &path);
    if method == "Keys" {
        return rpc::done(&Nodes { nodes: found.map(children), name });
    }
    rpc::done(&Found { value: found.cloned().unwrap_or_default(), name })
}

/// The value at a path: its parts are keys, `[2]` and `[-1]` for a place in a list, `[ID=i-1]` for the first item with that
/// field. `name[2]` is `name/[2]`, and `.` is where one is.
fn at<'a>(tree: &'a Value, path: &str) -> Option<&'a Value> {
    let mut here = tree;
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        let (key, index) = match part.find('[') {
            Some(from) if part.ends_with(']') => (&part[..from], Some(&part[from + 1..part.len() - 1])),
            _ => (part, None),
        };
        if !key.is_empty() {
            here = here.as_object()?.get(key)?;
        }
        if let Some(index) = index {
            let items = here.as_array()?;
            here = match index.split_once('=') {
                Some((field, value)) => {
                    items.iter().find(|it| it.get(field).is_some_and(|it| reads(it, value)))?
                }
                None => {
                    let index: i64 = index.parse().ok()?;
                    let from_the_end = usize::try_from(items.len() as i64 + index);
                    items.get(if index < 0 { from_the_end.ok()? } else { usize::try_from(index).ok()? })?
                }
            };
        }
    }
    Some(here)
}

fn reads(value: &Value, text: &str) -> bool {
    match value {
        Value::String(it) => it == text,
        other => serde_json::from_str(text).is_ok_and(|text: Value| text == *other),
    }
}

/// The names below a value; a leaf has none.
fn children(value: &Value) -> Vec<String> {
    match value {
        Value::Object(map) => {
            let mut keys: Vec<String> = map.keys().cloned().collect();
            keys.sort();
            keys
        }
        Value::Array(items) => (0..items.len()).map(|index| format!("[{index}]")).collect(),
        _ => Vec::new(),
    }
}

/// A tree of values in another process.
pub struct Values {
    pub(super) remote: Remote,
    /// The part of its methods before the dot.
    service: String,
}

impl Client {
    /// The tree at `subtype`, by the interface that it is served under: `Metadata/0.1.1` or `Updatable/0.1.1`.
    pub fn values(&self, interface: &str, subtype: &str) -> Values {
        let remote = Remote { client: self.clone(), subtype: subtype.to_owned() };
        Values { remote, service: interface.split('/').next().unwrap_or_default().to_owned() }
    }
}

impl Values {
    /// The names below a path; none if there is no such path.
    pub async fn keys(&self, path: &str) -> Result<Option<Vec<String>>, Error> {
        let reply: Nodes = self.remote.ask(&format!("{}.Keys", self.service), &self.at(path)).await?;
        Ok(reply.nodes)
    }

    /// The value at a path; null if there is none.
    pub async fn get(&self, path: &str) -> Result<Value, Error> {
        let reply: Found = self.remote.ask(&format!("{}.Get", self.service), &self.at(path)).await?;
        Ok(reply.value)
    }

    fn at(&self, path: &str) -> At {
        // The protocol has no empty path.
        let path = if path.is_empty() { "." } else { path };
        At { name: self.remote.reference(), path: path.to_owned() }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct At {
    pub(super) name: String,
    path: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Nodes {
    name: String,
    nodes: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Found {
    name: String,
    value: Value,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_through_maps_and_lists() {
        let tree = serde_json::json!({"web": {"members": [{"ID": "a", "n": 1}, {"ID": "b", "n": 2}]}});
        for (path, found) in [
            ("web/members/[0]/ID", Some("\"a\"")),
            ("web/members[-1]/n", Some("2")),
            ("web/members/[ID=b]/n", Some("2")),
            ("./web/members/[n=1]/ID", Some("\"a\"")),
            ("web/members/[7]", None),
            ("web/members/[-3]", None),
            ("no/such", None),
        ] {
            assert_eq!(at(&tree, path).map(Value::to_string).as_deref(), found, "{path}");
        }
        assert_eq!(children(&tree["web"]["members"]), ["[0]", "[1]"]);
        assert_eq!(at(&tree, ".").map(children), Some(vec!["web".to_owned()]));
    }
}
