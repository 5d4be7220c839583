//! `kind: gc`: removes an orchestrator's nodes whose machines are gone, and reports machines without a node.

use types::field::Field;

use super::source::Observer;
use super::spec::{Kind, Relations};
use crate::time::Millis;

pub(super) const KIND: Kind = Kind {
    name: "gc",
    plugins: |root| {
        let it = Gc::read(root);
        vec![it.machines.plugin, it.nodes.plugin]
    },
    check: |root| {
        Gc::read(root);
        Relations::default()
    },
};

#[derive(Debug, Clone, PartialEq)]
pub struct Gc {
    pub machines: Observer,
    pub nodes: Observer,
    /// How long a machine may have no node before it is reported.
    pub join_timeout: Millis,
    /// How long a node's machine must be missing before the node is removed.
    pub absent_for: Millis,
}

impl Gc {
    pub fn read(root: &Field<'_>) -> Self {
        root.get("options").with_keys(&[Observer::KEYS, Observer::TUNING]);
        let properties = root.get("properties").required().with_keys(&[&[
            "Model",
            "InstanceObserver",
            "NodeObserver",
            "ModelProperties",
        ]]);
        properties.get("Model").required().choice(&["swarm"]);
        let observer = |name| {
            let field = properties.get(name).required().with_keys(&[Observer::KEYS]);
            field.get("KeySelector").required();
            Observer::read(&field, &field)
        };
        // The healing of a group replaces machines, so the waits before their destruction have no effect.
        let ignored = &["WaitBeforeReprovision", "WaitBeforeInstanceDestroy", "WaitBeforeCleanup", "NoData"];
        let waits = properties
            .get("ModelProperties")
            .with_keys(&[&["TickUnit", "DockerNodeJoin", "WaitDescribeInstances"], ignored]);
        let tick = waits.get("TickUnit").duration().unwrap_or(Millis::seconds(1));
        let ticks = |name| Millis(tick.0 * u64::from(waits.get(name).number(0, 100_000).unwrap_or(5)));
        Self {
            machines: observer("InstanceObserver"),
            nodes: observer("NodeObserver"),
            join_timeout: ticks("DockerNodeJoin"),
            absent_for: ticks("WaitDescribeInstances"),
        }
    }
}
