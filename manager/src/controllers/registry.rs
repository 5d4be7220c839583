//! The controller of each kind.

use model::objects::ObjectSpec;

use super::controller::Controller;
use crate::world::World;

pub(crate) fn controller<W: World>(spec: &ObjectSpec) -> Box<dyn Controller<W>> {
    match spec.key.kind.as_str() {
        "autoscaler" => Box::new(super::autoscaler::AutoscalerController::new(spec)),
        "cluster" => Box::new(super::cluster::ClusterController::new(spec)),
        "enrollment" => Box::new(super::enrollment::EnrollmentController::new(spec)),
        "gc" => Box::new(super::gc::GcController::new(spec)),
        "ingress" => Box::new(super::ingress::IngressController::new(spec)),
        "inventory" => Box::new(super::inventory::InventoryController::new(spec)),
        "pool" => Box::new(super::pool::PoolController::new(spec)),
        "resource" => Box::new(super::resource::ResourceController::new(spec)),
        other => unreachable!("the model has the kind `{other}`, which has no controller"),
    }
}
