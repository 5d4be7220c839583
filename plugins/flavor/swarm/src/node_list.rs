//! The nodes of a Swarm as the instances of `swarm/node`, for the `NodeObserver` of a `gc` object. Their tags are their engines' labels.

use async_trait::async_trait;
use serde_json::json;
use spi::{Call, Class, Error, InstanceSpec, Instances};
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use crate::docker::Remote;
use crate::engine::{Engine, Node, State};

pub(crate) struct NodeList(pub(crate) Remote);

fn read_only() -> Error {
    Error::invalid("swarm: nodes can only be listed and removed; a machine creates its node by joining")
}

fn describe(node: Node) -> Description {
    let state = match node.state {
        State::Ready => "ready",
        State::Down => "down",
        State::Unknown => "unknown",
    };
    let properties = json!({
        "Description": {"Hostname": node.hostname},
        "Spec": {"Role": node.spec.role.as_str()},
        "Status": {"State": state, "Addr": node.address},
    });
    Description {
        id: node.id.into(),
        logical_id: None,
        tags: node.labels,
        properties: Some(Opaque::from_json(properties.to_string())),
        state: None,
    }
}

#[async_trait]
impl Instances for NodeList {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        Err(read_only())
    }

    async fn provision(&self, _: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        Err(read_only())
    }

    async fn label(&self, _: &InstanceId, _: &Tags, _: &Call) -> Result<(), Error> {
        Err(read_only())
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        let refuse = |why: &str| Err(Error::new(Class::Conflict, format!("swarm: the node {why}")));
        match self.0.nodes().await?.iter().find(|it| it.id == instance.as_str()) {
            None => Ok(()),
            Some(node) if node.state != State::Down => refuse("is not down, so it cannot be removed"),
            Some(node) if node.manager.is_some() => {
                refuse("is a manager; demote it with `docker node demote`")
            }
            Some(node) => Ok(self.0.remove(&node.id).await?),
        }
    }

    async fn describe(&self, wanted: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        Ok(self
            .0
            .nodes()
            .await?
            .into_iter()
            .map(describe)
            .filter(|it| kit::tags::has_all(&it.tags, wanted))
            .collect())
    }
}
