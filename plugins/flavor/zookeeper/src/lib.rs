//! The flavor of ZooKeeper: its instances are the members of one ensemble.
//!
//! The members are declared by their addresses, which are the `LogicalIDs` of the group. The properties are those of
//! Docker's InfraKit, and `Password`:
//!
//! | property | meaning |
//! |---|---|
//! | `Type` | `member`, which may be left out |
//! | `UseDocker` | run ZooKeeper in a container on each machine, and not as a package of it |
//! | `Password` | of the superuser of ZooKeeper: with it, the ensemble follows changes of the `LogicalIDs` |
//!
//! Who belongs to an ensemble is what ZooKeeper has agreed on, never what a file says: a new member begins as an observer,
//! which cannot decide anything, and gets its vote when it has the data. The vote of one that leaves is taken away first.
//! ZooKeeper refuses that where the others would have no quorum.

mod ensemble;
#[cfg(test)]
mod fake;
mod flavor;
mod properties;
mod script;
mod session;
mod srvr;

use std::sync::Arc;

use spi::{Kind, Plugin, Schema};

use flavor::Members;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "zookeeper",
    summary: "runs a ZooKeeper ensemble: adds members, checks their health and removes them one at a time",
    options: &[],
    schema: Schema::of::<properties::RawProperties>("1.0.0").with_check(|it, allocation| {
        properties::Properties::read(it).and(properties::members(allocation)).map(|_| Vec::new())
    }),
    make: |_| Box::pin(async { Ok(plugin()) }),
};

/// The plugin.
pub fn plugin() -> Plugin {
    Plugin::default().with_flavor("", Arc::new(Members::at(ensemble::CLIENTS))).handling_lost_instances()
}
