//! Summaries for the dashboard. The leader computes each summary once, however many clients watch it.

mod autoscaler;
mod board;
mod cluster;
mod events;
mod feed;
mod graph;
mod history;
mod members;
mod problems;
mod routes;
mod row;
mod shared;

use std::pin::Pin;
use std::sync::Arc;

use api::proto::overviews_server::Overviews;
use api::{Code, Error, proto as pb};
use futures_util::Stream;
use model::objects::Target;
use model::{GroupId, ObjectKey};
use tonic::{Request, Response, Status};

use super::answers::no_group;
use super::changes::masks;
use super::{Answered, Service, object, role};
use board::BoardBuilder;
use feed::Triggers;
use members::MembersBuilder;
use routes::RouteReport;
pub(super) use shared::Shared;

const MAX_ROWS: u32 = 200;

type Watched<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Overviews for Service {
    type WatchClusterStream = Watched<pb::ClusterOverview>;
    type WatchGroupStream = Watched<pb::GroupOverview>;

    async fn watch_cluster(
        &self,
        request: Request<pb::ClusterOverviewRequest>,
    ) -> Answered<Self::WatchClusterStream> {
        let request = request.into_inner();
        check_limit(request.limit)?;
        if !["", "group", "object"].contains(&request.scope.as_str()) {
            return Err(Error::new(Code::Invalid, "the scope must be `group`, `object` or empty").into());
        }
        if !request.health.is_empty() && row::rank(&request.health).is_none() {
            let what = format!("the `health` filter must be {} or empty", row::HEALTHS.join(", "));
            return Err(Error::new(Code::Invalid, what).into());
        }
        self.read().await?;
        let (service, mut builder) = (self.clone(), BoardBuilder::default());
        let compute = move || service.check_leading().map(|()| Arc::new(builder.build(&service)));
        let boards = self.overviews.board.subscribe((), self.triggers(), compute);
        Ok(Response::new(Box::pin(feed::views(boards, move |board| board.view(&request)))))
    }

    async fn watch_group(
        &self,
        request: Request<pb::GroupOverviewRequest>,
    ) -> Answered<Self::WatchGroupStream> {
        let role = role(&request);
        let request = request.into_inner();
        check_limit(request.limit)?;
        self.read().await?;
        let (service, mut builder, id) =
            (self.clone(), MembersBuilder::default(), GroupId::new(&request.group));
        let members = self.overviews.groups.subscribe(id.clone(), self.triggers(), move || {
            service.check_leading()?;
            let state = service.replica.published().state;
            let group = state.groups.get(&id).ok_or_else(|| no_group(id.as_str()))?;
            let owner = state.owners.get(&id).map(|it| it.path()).unwrap_or_default();
            let target =
                Target::from(state.owners.get(&id).cloned().unwrap_or_else(|| ObjectKey::group(&id)));
            let users = state.objects.values().filter(|it| it.spec.relations.uses.contains(&target));
            let route = RouteReport::worst(
                &service.assessments,
                &service.world,
                &state,
                &target.key,
                users.map(|it| it.spec.key.clone()),
            );
            Ok(builder.build(&service, group, owner, route, service.overviews.history.of(&id)))
        });
        let service = self.clone();
        Ok(Response::new(Box::pin(feed::views(members, move |members| {
            let mut overview = members.view(&service, &request);
            if let Some(group) = &mut overview.group {
                masks::hide_hash(&service.replica.published().state, role, &mut group.config_hash);
            }
            overview
        }))))
    }

    async fn describe_autoscaler(
        &self,
        request: Request<pb::ObjectOverviewRequest>,
    ) -> Answered<pb::AutoscalerOverview> {
        let key = object::key(&format!("autoscaler/{}", request.get_ref().name))?;
        let state = self.read().await?.state;
        let samples = self.assessments.scaling_samples(&key);
        Ok(Response::new(autoscaler::describe(&state, object::find(&state, &key)?, &samples)))
    }

    async fn describe_cluster_object(
        &self,
        request: Request<pb::ObjectOverviewRequest>,
    ) -> Answered<pb::ClusterObjectOverview> {
        let key = object::key(&format!("cluster/{}", request.get_ref().name))?;
        let state = self.read().await?.state;
        Ok(Response::new(cluster::describe(self, &state, object::find(&state, &key)?).await?))
    }

    async fn list_cluster_nodes(
        &self,
        request: Request<pb::WorkloadsRequest>,
    ) -> Answered<pb::ClusterNodeList> {
        Ok(Response::new(self.cluster_nodes(request.get_ref()).await?))
    }

    async fn list_cluster_services(
        &self,
        request: Request<pb::WorkloadsRequest>,
    ) -> Answered<pb::ClusterServiceList> {
        Ok(Response::new(self.cluster_services(request.get_ref()).await?))
    }

    async fn search_events(&self, request: Request<pb::SearchEventsRequest>) -> Answered<pb::EventList> {
        Ok(Response::new(events::search(
            &self.replica.published().state,
            &self.replica.events().0,
            request.get_ref(),
        )?))
    }
}

fn check_limit(limit: u32) -> Result<(), Error> {
    let error = || Error::new(Code::Invalid, format!("the limit must be at most {MAX_ROWS}"));
    if limit > MAX_ROWS { Err(error().remedy("use `offset` for further rows")) } else { Ok(()) }
}

impl Service {
    /// Records the sizes of the groups until the replica stops. Every manager does, so that a new leader has a history.
    pub(crate) fn record_group_history(&self) -> impl Future<Output = ()> + use<> {
        let (shared, states, clock) =
            (self.overviews.clone(), self.replica.watch_declared(), self.clock.clone());
        async move { shared.history.record(states, clock).await }
    }

    fn triggers(&self) -> Triggers {
        Triggers { states: self.replica.watch_state(), assessments: self.assessments.watch() }
    }

    fn check_leading(&self) -> Result<(), Error> {
        let error = || Error::new(Code::Unavailable, "this manager is no longer the leader");
        if self.is_leading() { Ok(()) } else { Err(error()) }
    }
}
