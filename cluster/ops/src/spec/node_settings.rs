//! Checks `Node` without the managers, which check it again as a part of each pool's `BootService`.

use model::Opaque;
use serde_json::json;
use spi::boot::BootService;

use super::file::ClusterFile;
use crate::failure::Failure;

impl ClusterFile {
    pub(crate) fn check_node_settings(&self) -> Result<(), Failure> {
        for pool in self.cluster.pools() {
            let settings = cluster_expand::node::boot_service(pool);
            let properties = Opaque::from_json(json!({model::boot::PROPERTY: settings}).to_string());
            if let Err(error) = BootService::of(&properties) {
                let field = if pool.node[1].is_object() { pool.path("Node") } else { "Node".to_owned() };
                return Err(self.invalid(error.message.replace(model::boot::PROPERTY, &field)));
            }
        }
        Ok(())
    }
}
