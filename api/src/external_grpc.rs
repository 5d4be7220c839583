//! The `externalgrpc` protocol, through which Kubernetes' cluster-autoscaler resizes groups.

use prost::Message;
use tonic::Status;

use crate::error::Error;

/// The generated messages, client and server.
#[allow(clippy::all, unreachable_pub, missing_docs)]
pub mod proto {
    tonic::include_proto!("clusterautoscaler.cloudprovider.v1.externalgrpc");
}

/// The role of a token whose logins may call this service and no other. It is not a [`model::Role`], because it includes no other
/// role's permissions.
pub const RESIZER: &str = "resizer";

/// Whether a path, `/PACKAGE.SERVICE/METHOD`, belongs to this service.
pub fn serves(path: &str) -> bool {
    let service = path.strip_prefix('/').and_then(|it| it.split_once('/')).map(|(service, _)| service);
    service == Some(proto::cloud_provider_server::SERVICE_NAME)
}

/// An error as a status without details. Go's gRPC library expects details to be a `google.rpc.Status`, and may report any other
/// message as an internal error.
pub fn status(error: Error) -> Status {
    let message =
        if error.remedy.is_empty() { error.to_string() } else { format!("{error} ({})", error.remedy) };
    Status::new(Status::from(error).code(), message)
}

impl From<proto::Node> for proto::TemplateNode {
    fn from(node: proto::Node) -> Self {
        Self { node_bytes: node.encode_to_vec(), node_info: Some(node) }
    }
}
