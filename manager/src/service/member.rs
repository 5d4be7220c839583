//! Single members of groups: what an operator wants to be done with them.

use api::proto::members_server::Members;
use api::{Code, Error, proto as pb};
use model::command::{MemberOrder, Order};
use model::plan::Wait;
use model::problem::excerpt;
use model::volumes::VolumeRef;
use model::{Allocation, Change, GroupId, GroupState, InstanceRef, PluginName, Slot, State};
use pb::member_request::Order as Asked;
use tonic::{Request, Response};

use super::answers::is_done;
use super::volumes::Losses;
use super::{Answered, Service, principal, role};
use crate::world::World;

/// The Kubernetes flavor's tag with the name of the instance's node.
const NODE_TAG: &str = "infrakit.kubernetes.node";

#[tonic::async_trait]
impl Members for Service {
    async fn list(&self, request: Request<pb::ListInstancesRequest>) -> Answered<pb::InstanceList> {
        let role = role(&request);
        Ok(Response::new(self.list_instances(request.into_inner(), role).await?))
    }

    async fn describe(&self, request: Request<pb::DescribeMemberRequest>) -> Answered<pb::Instance> {
        let state = self.read().await?.state;
        let (group, instance) = self.find(&state, "", &request.get_ref().member)?;
        Ok(Response::new(self.describe_member(&group, &instance, role(&request)).await?))
    }

    async fn logs(&self, request: Request<pb::LogsRequest>) -> Answered<pb::LogsReply> {
        let request = request.into_inner();
        let state = self.read().await?.state;
        let (_, instance) = self.find(&state, "", &request.member)?;
        Ok(Response::new(self.member_logs(&state, &instance, &request.cursor).await?))
    }

    async fn order(&self, request: Request<pb::MemberRequest>) -> Answered<pb::Member> {
        self.give_order(order(request.get_ref().order())?, request).await
    }

    async fn confirm_loss(&self, request: Request<pb::MemberRequest>) -> Answered<pb::Member> {
        self.give_order(Order::ConfirmLoss, request).await
    }

    async fn forget_volumes(&self, request: Request<pb::ForgetVolumesRequest>) -> Answered<pb::Member> {
        let by = principal(&request);
        let request = request.into_inner();
        let id = api::request_id(&request.request_id)?;
        let state = self.read().await?.state;
        let (group, instance) = self.find(&state, "", &request.member)?;
        let recorded = Vec::from_iter(state.groups[&group].volumes.on(&instance).map(|(name, _)| name));
        let unknown = request.names.iter().find(|it| !recorded.contains(&it.as_str()));
        if let Some(name) = unknown.filter(|_| is_done(&state, id).is_ok_and(|is_done| !is_done)) {
            let what = format!("`{}` has no volume `{}` on record", instance.id, excerpt(name));
            let remedy = format!("`infrakit describe {group}` lists the volumes; nothing was changed");
            return Err(Error::new(Code::NotFound, what).remedy(remedy).into());
        }
        let volumes = request.names.into_iter().map(|name| VolumeRef { instance: instance.clone(), name });
        self.propose(id, &by, Change::ForgetVolumes(volumes.collect())).await?;
        Ok(Response::new(member(&state, &group, &instance)))
    }
}

impl Service {
    async fn give_order(&self, order: Order, request: Request<pb::MemberRequest>) -> Answered<pb::Member> {
        let by = principal(&request);
        let request = request.into_inner();
        let id = api::request_id(&request.request_id)?;
        let state = self.read().await?.state;
        // When a request is repeated, the member may be gone, or its slot may have another instance.
        if is_done(&state, id)? {
            let group = match self.find(&state, &request.group, &request.member) {
                Ok((group, _)) => Some(group),
                Err(_) => request
                    .member
                    .split_once('/')
                    .map(|it| GroupId::new(it.0))
                    .filter(|it| state.group(it).is_some()),
            };
            let group = group.map(|it| it.to_string()).unwrap_or_default();
            return Ok(Response::new(pb::Member { group, slot: String::new(), instance: request.member }));
        }
        let (group, instance) = self.find(&state, &request.group, &request.member)?;
        if order == Order::ConfirmLoss {
            self.check_data_missing(&group, &instance)?;
        }
        if order == Order::Restart {
            self.can_restart(&group, &instance)?;
        }
        if order == Order::Drain
            && let Some(flavor) = flavor_of(&state, &group, &instance)
        {
            self.world.maintains(&flavor).await.map_err(|error| {
                Error::new(Code::Conflict, format!("flavor `{flavor}` does not support draining a member"))
                    .cause(error.to_string())
                    .remedy(
                        "use `infrakit instance ignore` to suspend healing while you work on the member; nothing was changed",
                    )
            })?;
        }
        let is_named = |it: &GroupState| matches!(it.spec.allocation, Allocation::LogicalIds(_));
        if order == Order::Preserve && state.group(&group).is_some_and(|it| is_named(it)) {
            return Err(Error::new(
                Code::Conflict,
                format!("`{}` cannot be preserved, because it has a logical ID", instance.id),
            )
            .cause(
                "its replacement would need the same logical ID, and two instances cannot share a logical \
                 ID",
            )
            .remedy(
                "use `infrakit instance ignore` to keep the member in the group without healing; nothing \
                 was changed",
            )
            .into());
        }
        let consent = self.losses_by(order, &group, &instance).await.consent(request.allow_data_loss)?;
        let reply = member(&state, &group, &instance);
        self.propose(id, &by, Change::Member(MemberOrder { group, instance, order }).losing(consent)).await?;
        Ok(Response::new(reply))
    }

    async fn losses_by(&self, order: Order, id: &GroupId, instance: &InstanceRef) -> Losses {
        if !matches!(order, Order::Replace | Order::Destroy | Order::Shrink) {
            return Losses::default();
        }
        let is_current = self.refresh_volumes([id.clone()]).await;
        let Some(mut group) = self.replica.published().state.group(id).map(|it| GroupState::clone(it)) else {
            return Losses::default();
        };
        // With a consent for unreported data, the operator can remove a member while its orchestrator is down.
        if !is_current && group.occupied(instance).is_some_and(|it| it.health.is_settled()) {
            group.presume_volumes_on(instance);
        }
        Losses::of(&group, group.destroyed_by(order, instance))
    }

    fn check_data_missing(&self, group: &GroupId, member: &InstanceRef) -> Result<(), Error> {
        let is_it = |it: &Wait| matches!(it, Wait::DataMissing { instance, .. } if *instance == member.id);
        if self.assessments.of(group).is_some_and(|it| it.plan.waits.iter().any(is_it)) {
            return Ok(());
        }
        Err(Error::new(
            Code::Conflict,
            format!(
                "`{}` is not known to be a missing instance with data, so there is no data loss to confirm",
                member.id
            ),
        )
        .remedy(format!("`infrakit why {group}` shows its state; nothing was changed")))
    }

    /// Like [`find`], but `name` may also be the name of a host or of a node.
    pub(super) fn find(
        &self,
        state: &State,
        within: &str,
        name: &str,
    ) -> Result<(GroupId, InstanceRef), Error> {
        let error = match find(state, within, name) {
            Err(error) if error.code == Code::NotFound => error,
            found => return found,
        };
        let by_agents = self.world.agents.with_hostname(name);
        let mut found = Vec::new();
        for (id, group) in state.groups.iter().filter(|(id, _)| within.is_empty() || id.as_str() == within) {
            let assessment = self.assessments.of(id);
            let is_node = |member: &InstanceRef| {
                let seen = assessment.as_ref().and_then(|it| it.observed.seen(member));
                seen.is_some_and(|it| it.description.unpack().tags.get(NODE_TAG).is_some_and(|it| it == name))
            };
            // An instance of the plugin `ssh` has the ID `HOST@CLAIM`.
            let is_host =
                |member: &InstanceRef| member.id.as_str().split_once('@').is_some_and(|it| it.0 == name);
            let named = group.members().filter(|it| by_agents.contains(it) || is_host(it) || is_node(it));
            found.extend(named.map(|member| (id.clone(), member.clone())));
        }
        if let [(_, one), (_, other), ..] = &found[..] {
            let what = format!("`{name}` is the name of `{}` and of `{}`", one.id, other.id);
            return Err(
                Error::new(Code::Conflict, what).remedy("specify one of these IDs; nothing was changed")
            );
        }
        found.pop().ok_or(error)
    }

    /// A plugin that cannot do it would be asked for ever.
    fn can_restart(&self, group: &GroupId, instance: &InstanceRef) -> Result<(), Error> {
        if self.world.patches(instance).is_some() {
            return Ok(());
        }
        let plugin = &instance.plugin;
        let assessment = self.assessments.of(group);
        let view = assessment.as_ref().and_then(|it| it.observed.views.get(plugin));
        let view = view.ok_or_else(|| {
            Error::new(Code::Unavailable, format!("plugin `{plugin}` has not listed its instances yet"))
                .remedy("try again in a moment; nothing was changed")
        })?;
        if view.guarantees.restarts {
            return Ok(());
        }
        Err(Error::new(Code::Conflict, format!("plugin `{plugin}` cannot restart instances"))
            .cause("the plugin does not implement Restart/0.1.0, and no agent calls from the machine")
            .remedy("run `infrakit instance drain`, reboot the machine yourself, and run `infrakit instance activate`; nothing was changed"))
    }
}

fn member(state: &State, group: &GroupId, instance: &InstanceRef) -> pb::Member {
    let slot = state.group(group).and_then(|it| it.roster.slot_of(instance)).map(Slot::to_string);
    pb::Member { group: group.to_string(), slot: slot.unwrap_or_default(), instance: instance.id.to_string() }
}

/// The flavor plugin of a member.
fn flavor_of(state: &State, group: &GroupId, instance: &InstanceRef) -> Option<PluginName> {
    let group = state.group(group)?;
    let template = group.occupied(instance)?.template;
    Some(group.template_of(template).template.flavor.plugin.clone())
}

fn order(asked: Asked) -> Result<Order, Error> {
    Ok(match asked {
        Asked::Replace => Order::Replace,
        Asked::Restart => Order::Restart,
        Asked::Destroy => Order::Destroy,
        Asked::Shrink => Order::Shrink,
        Asked::Protect => Order::Protect,
        Asked::Unprotect => Order::Unprotect,
        Asked::Ignore => Order::Ignore,
        Asked::Heed => Order::Heed,
        Asked::Preserve => Order::Preserve,
        Asked::Drain => Order::Drain,
        Asked::Activate => Order::Activate,
        Asked::Unspecified => {
            return Err(Error::new(Code::Invalid, "the request does not specify an action"));
        }
    })
}

/// The member that this names: an instance by its id, or whoever holds a slot, written GROUP/SLOT. `within` is empty, or the
/// only group that has instances by their ids.
fn find(state: &State, within: &str, name: &str) -> Result<(GroupId, InstanceRef), Error> {
    let id = name.into();
    let known = |group: &GroupState| -> Vec<InstanceRef> {
        let preserved = group.care.preserved.keys().filter(|it| it.id == id);
        group.roster.with_id(&id).chain(preserved).cloned().collect()
    };
    let mut found: Vec<(GroupId, InstanceRef)> = state
        .groups
        .iter()
        .filter(|(group, _)| within.is_empty() || group.as_str() == within)
        .flat_map(|(group, it)| known(it).into_iter().map(|instance| (group.clone(), instance)))
        .collect();
    if found.is_empty() && within.is_empty() {
        found.extend(holder(state, name));
    }
    let one = found.pop().ok_or_else(|| {
        Error::new(Code::NotFound, format!("no group has a member `{name}`"))
            .remedy("specify GROUP/SLOT, a host name, or an instance ID that `infrakit describe` lists")
    })?;
    match found.first() {
        None => Ok(one),
        Some((other, _)) => {
            Err(Error::new(Code::Conflict, format!("`{name}` is a member of `{other}` and of `{}`", one.0))
                .cause("two plugins have an instance with this ID")
                .remedy("specify the member as GROUP/SLOT; nothing was changed"))
        }
    }
}

/// Whoever holds the slot in `GROUP/SLOT`; who is to take it over is named by its id.
fn holder(state: &State, name: &str) -> Option<(GroupId, InstanceRef)> {
    let (group, slot) = name.split_once('/')?;
    let id = GroupId::new(group);
    let roster = &state.group(&id)?.roster;
    let ordinal = slot.parse().ok().map(Slot::Ordinal);
    let member =
        ordinal.and_then(|slot| roster.get(&slot)).or_else(|| roster.get(&Slot::Logical(slot.into())))?;
    Some((id, member.occupied()?.instance.clone()))
}
