//! Serves the `externalgrpc` protocol, through which Kubernetes' cluster-autoscaler resizes worker groups.

mod instances;
mod node_group;
mod resize;
mod template;

use api::external_grpc::proto::cloud_provider_server::CloudProvider;
use api::external_grpc::{proto as pb, status};
use api::{Code, Error};
use model::{Actor, Description};
use tonic::{Request, Response, Status};

use super::{Answered, Service, principal};
use crate::world::World;
use instances::{Instance, Life};
use node_group::NodeGroup;
use resize::Resize;

/// The label that the `kubernetes` flavor gives Nodes with GPUs.
const GPU_LABEL: &str = "nvidia.com/gpu.product";

fn reply<T>(result: Result<T, Error>) -> Answered<T> {
    result.map(Response::new).map_err(status)
}

#[tonic::async_trait]
impl CloudProvider for Service {
    async fn refresh(&self, _: Request<pb::Empty>) -> Answered<pb::Empty> {
        reply(Ok(pb::Empty {}))
    }

    async fn cleanup(&self, _: Request<pb::Empty>) -> Answered<pb::Empty> {
        reply(Ok(pb::Empty {}))
    }

    async fn gpu_label(&self, _: Request<pb::Empty>) -> Answered<pb::GpuLabel> {
        reply(Ok(pb::GpuLabel { label: GPU_LABEL.into() }))
    }

    async fn get_available_gpu_types(&self, request: Request<pb::Empty>) -> Answered<pb::GpuTypes> {
        let groups = self.node_groups_of(&principal(&request)).await.map_err(status)?;
        let models = groups.into_iter().filter_map(|it| Some((it.gpu_model?, pb::Empty {})));
        reply(Ok(pb::GpuTypes { gpu_types: models.collect() }))
    }

    async fn node_groups(&self, request: Request<pb::Empty>) -> Answered<pb::NodeGroupList> {
        let groups = self.node_groups_of(&principal(&request)).await.map_err(status)?;
        reply(Ok(pb::NodeGroupList { node_groups: groups.iter().map(NodeGroup::message).collect() }))
    }

    async fn node_group_for_node(&self, request: Request<pb::NodeRequest>) -> Answered<pb::NodeGroupReply> {
        let groups = self.node_groups_of(&principal(&request)).await.map_err(status)?;
        let node = request.into_inner().node.unwrap_or_default();
        let found = self.group_of_node(&groups, &node).map_err(status)?;
        reply(Ok(pb::NodeGroupReply { node_group: Some(found.map(NodeGroup::message).unwrap_or_default()) }))
    }

    async fn node_group_target_size(&self, request: Request<pb::GroupRequest>) -> Answered<pb::TargetSize> {
        let group = self.node_group(&principal(&request), &request.get_ref().id).await;
        reply(group.map(|it| pb::TargetSize { target_size: node_group::signed(it.size) }))
    }

    async fn node_group_increase_size(&self, request: Request<pb::ResizeRequest>) -> Answered<pb::Empty> {
        let pb::ResizeRequest { delta, id } = request.get_ref();
        reply(self.resize_node_group(&principal(&request), id, |group| Resize::increase(group, *delta)).await)
    }

    async fn node_group_decrease_target_size(
        &self,
        request: Request<pb::ResizeRequest>,
    ) -> Answered<pb::Empty> {
        let pb::ResizeRequest { delta, id } = request.get_ref();
        reply(self.resize_node_group(&principal(&request), id, |group| Resize::decrease(group, *delta)).await)
    }

    async fn node_group_delete_nodes(&self, request: Request<pb::DeleteNodesRequest>) -> Answered<pb::Empty> {
        let pb::DeleteNodesRequest { nodes, id } = request.get_ref();
        let plan = |group: &NodeGroup| {
            let state = self.replica.published().state;
            Resize::delete(&state, group, &self.instances_of(group)?, nodes)
        };
        reply(self.resize_node_group(&principal(&request), id, plan).await)
    }

    async fn node_group_nodes(&self, request: Request<pb::GroupRequest>) -> Answered<pb::InstanceList> {
        let group = self.node_group(&principal(&request), &request.get_ref().id).await.map_err(status)?;
        let instances = self.instances_of(&group).map_err(status)?;
        reply(Ok(pb::InstanceList { instances: instances.into_iter().map(Instance::into_message).collect() }))
    }

    async fn node_group_template_node_info(
        &self,
        request: Request<pb::GroupRequest>,
    ) -> Answered<pb::TemplateNode> {
        let group = self.node_group(&principal(&request), &request.get_ref().id).await.map_err(status)?;
        let flavor = &group.state.template().template.flavor;
        let members = self.current_members(&group).map_err(status)?;
        let snapshot = self.world.workloads(group.id(), flavor, &members).await.map_err(|why| {
            let what =
                format!("flavor `{}` cannot describe the nodes of group `{}`", flavor.plugin, group.id());
            status(Error::new(Code::PluginUnavailable, what).cause(why))
        })?;
        // With this status the autoscaler skips the group. Any other error can end its loop for all groups.
        let node = snapshot.and_then(|it| template::node(group.id(), autoscale::template_of(&it))).ok_or_else(|| {
            Status::unimplemented(format!(
                "the CPU and memory of a node of group `{}` are not known; set Capacity in its flavor's properties",
                group.id()
            ))
        })?;
        reply(Ok(node.into()))
    }

    async fn node_group_get_options(&self, _: Request<pb::GroupRequest>) -> Answered<pb::Empty> {
        Err(Status::unimplemented("groups have no autoscaling options of their own"))
    }

    async fn pricing_node_price(&self, _: Request<pb::Empty>) -> Answered<pb::Empty> {
        Err(Status::unimplemented("InfraKit does not provide pricing"))
    }

    async fn pricing_pod_price(&self, _: Request<pb::Empty>) -> Answered<pb::Empty> {
        Err(Status::unimplemented("InfraKit does not provide pricing"))
    }
}

impl Service {
    /// Leaves out the groups that cannot be listed. The autoscaler ignores their Nodes, whereas an error would stop it for all groups.
    async fn node_groups_of(&self, caller: &Actor) -> Result<Vec<NodeGroup>, Error> {
        let mut groups = NodeGroup::all(&self.read().await?.state, caller)?;
        groups.retain(|group| {
            self.assessments.of(group.id()).is_none_or(|it| {
                it.observed.troubles.is_empty() || instances::listed(group, Some(&it.observed)).is_ok()
            })
        });
        Ok(groups)
    }

    async fn node_group(&self, caller: &Actor, id: &str) -> Result<NodeGroup, Error> {
        NodeGroup::named(&self.read().await?.state, caller, id)
    }

    fn instances_of(&self, group: &NodeGroup) -> Result<Vec<Instance>, Error> {
        let state = self.replica.published().state;
        instances::list(&state, group, self.assessments.of(group.id()).as_ref().map(|it| &it.observed))
    }

    /// The members that a new one will resemble.
    fn current_members(&self, group: &NodeGroup) -> Result<Vec<Description>, Error> {
        let assessment = self.assessments.of(group.id());
        let observed = instances::listed(group, assessment.as_ref().map(|it| &it.observed))?;
        let members = group.state.roster.values().flat_map(|it| it.instances());
        let current =
            members.filter(|it| it.template == group.state.target && Life::of(group, it) != Life::Deleting);
        Ok(current.filter_map(|it| Some(observed.seen(&it.instance)?.description.unpack())).collect())
    }

    /// Fails rather than disown a Node whose group has not been listed yet.
    fn group_of_node<'a>(
        &self,
        groups: &'a [NodeGroup],
        node: &pb::NodeRef,
    ) -> Result<Option<&'a NodeGroup>, Error> {
        let mut unknown = Ok(None);
        for group in groups.iter().filter(|it| instances::may_have(it, node)) {
            let assessment = self.assessments.of(group.id());
            match instances::has(group, assessment.as_ref().map(|it| &it.observed), &node.provider_id) {
                Ok(true) => return Ok(Some(group)),
                Ok(false) => {}
                Err(error) => unknown = Err(error),
            }
        }
        unknown
    }
}
