//! The cluster as a whole: its status, its events, and backups.

use std::pin::Pin;

use api::proto::cluster_server::Cluster;
use api::{Services, proto as pb};
use futures_util::Stream;
use model::{Millis, NodeId};
use raft::{Published, Role};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::changes::masks;
use super::forward::marked;
use super::{Answered, Service, role};
use crate::managers::outage::Outage;
use crate::reachability::is_fresh;
use crate::task;

/// The size of one chunk of a backup.
const BACKUP_CHUNK: usize = 1 << 20;

#[tonic::async_trait]
impl Cluster for Service {
    type EventsStream = Pin<Box<dyn Stream<Item = Result<pb::Event, Status>> + Send>>;
    type BackupStream = Pin<Box<dyn Stream<Item = Result<pb::BackupChunk, Status>> + Send>>;

    async fn status(&self, request: Request<pb::StatusRequest>) -> Answered<pb::ClusterStatus> {
        let role = role(&request);
        let or_stale = request.get_ref().or_stale;
        let of_leader = async {
            match self.forward.leader(request.metadata().as_ref())? {
                None if request.metadata().contains_key(api::WITHOUT_GROUPS) => {
                    Ok(Response::new(self.managers_at(&self.read().await?, None)))
                }
                None => Ok(Response::new(self.status_at(&self.read().await?, None))),
                Some(leader) => Services::over(leader).cluster().status(marked(request)).await,
            }
        };
        let mut status = if or_stale { self.or_stale(of_leader).await? } else { of_leader.await? };
        let state = self.replica.published().state;
        for group in &mut status.get_mut().groups {
            masks::hide_hash(&state, role, &mut group.config_hash);
        }
        Ok(status)
    }

    async fn events(&self, request: Request<pb::EventsRequest>) -> Answered<Self::EventsStream> {
        Ok(Response::new(Box::pin(self.told(request.into_inner()))))
    }

    async fn backup_key(&self, request: Request<pb::BackupKeyRequest>) -> Answered<pb::BackupKeyReply> {
        let export = request.get_ref().exported;
        // An export has an event of its own.
        if !export {
            self.record_disclosure(&request, "the backup key").await?;
        }
        if export || self.read().await?.state.backup_key.is_none() {
            let id = model::RequestId(raft::unique());
            self.propose(id, &super::principal(&request), crate::managers::backup::use_key(export)).await?;
        }
        let key = self.read().await?.state.backup_key.as_ref().map(|it| it.key.expose().to_vec());
        Ok(Response::new(pb::BackupKeyReply { key: key.unwrap_or_default() }))
    }

    async fn rotate_backup_key(&self, request: Request<pb::RotateBackupKeyRequest>) -> Answered<pb::Done> {
        let pb::RotateBackupKeyRequest { request_id, key } = request.get_ref();
        let key = <[u8; 32]>::try_from(&key[..])
            .map_err(|_| api::Error::new(api::Code::Invalid, "a backup key must have 32 bytes"))?;
        let change = model::Change::RotateBackupKey { key: model::access::Secret::new(&key[..]) };
        self.propose(api::request_id(request_id)?, &super::principal(&request), change).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn backup(&self, request: Request<pb::BackupRequest>) -> Answered<Self::BackupStream> {
        self.record_disclosure(&request, "the managers' state, with all keys and secrets,").await?;
        super::queue::take_turn_if(true).await?;
        // It contains everything that was acknowledged before.
        self.read().await?;
        let bytes = crate::managers::backup::take(&self.replica, &self.clock).encode();
        let from = (0..bytes.len()).step_by(BACKUP_CHUNK);
        let chunks = from.map(move |from| bytes.slice(from..bytes.len().min(from + BACKUP_CHUNK)));
        let chunks = chunks.map(|data| Ok(pb::BackupChunk { data: data.to_vec() }));
        Ok(Response::new(Box::pin(futures_util::stream::iter(chunks))))
    }
}

impl Service {
    /// The scheduled backups use the local socket, and are not recorded.
    async fn record_disclosure<T: Sync>(&self, request: &Request<T>, what: &str) -> Result<(), api::Error> {
        let change = model::Change::Disclose { what: what.to_owned() };
        if super::token_of(request).is_some() && self.replica.published().state.level >= change.level() {
            self.propose(model::RequestId(raft::unique()), &super::principal(request), change).await?;
        }
        Ok(())
    }

    /// The status from the leader, or what this manager knows if it has none for a while or cannot reach it.
    pub(super) async fn or_stale(
        &self,
        of_leader: impl Future<Output = Result<Response<pb::ClusterStatus>, Status>>,
    ) -> Result<Response<pb::ClusterStatus>, Status> {
        let mut outages = self.outages.clone();
        let outage = async {
            let found = outages.wait_for(Option::is_some).await.map(|outage| outage.clone());
            match found {
                Ok(outage) => outage,
                Err(_) => std::future::pending().await,
            }
        };
        let stale = |outage: Option<Outage>| {
            Ok(Response::new(self.status_at(&self.replica.published(), outage.as_ref())))
        };
        tokio::select! {
            biased;
            status = of_leader => match status {
                Err(error) if error.code() == Code::Unavailable => {
                    let outage = self.outages.borrow().clone();
                    if outage.is_some() { stale(outage) } else { Err(error) }
                }
                status => status,
            },
            outage = outage => stale(outage),
        }
    }

    fn status_at(&self, published: &Published, outage: Option<&Outage>) -> pb::ClusterStatus {
        pb::ClusterStatus { groups: self.groups(&published.state), ..self.managers_at(published, outage) }
    }

    /// The status without its groups.
    pub(super) fn managers_at(&self, published: &Published, outage: Option<&Outage>) -> pb::ClusterStatus {
        let state = &published.state;
        let identity = self.replica.identity();
        let (leader, term) = match *self.role.borrow() {
            Role::Leader { term } => (identity.node, term),
            Role::Other { term, leader } => (leader.unwrap_or_default(), term),
        };
        let leader = if outage.is_some() { NodeId::default() } else { leader };
        let members = self.replica.members();
        let known = |member: &raft::MemberStatus| state.managers.get(&member.node);
        let machine = |member: &raft::MemberStatus| known(member)?.instance.as_ref();
        let node = |member: &raft::MemberStatus| {
            let is_leader = member.node == leader;
            let (is_reached, last_ack) = match outage {
                Some(outage) => {
                    let missing = outage.missing.get(&member.node);
                    (missing.is_none(), missing.map(|since| since.elapsed()))
                }
                None => (is_leader || is_fresh(member), member.last_ack),
            };
            pb::Node {
                id: member.node.0,
                name: known(member).map(|it| it.name.clone()).unwrap_or_default(),
                address: member.address.clone(),
                role: match (is_leader, member.voter) {
                    (true, _) => "Leader",
                    (false, true) => "Voter",
                    (false, false) => "Learner",
                }
                .to_owned(),
                status: if is_reached { "Reachable" } else { "Unreachable" }.to_owned(),
                lag: if is_leader { Some(0) } else { member.lag },
                last_ack_ms: last_ack.map(|age| age.as_millis() as u64),
                clock_ahead_ms: member.clock_ahead_ms.filter(|_| leader == identity.node && is_reached),
                conditions: conditions(member, leader == identity.node && is_reached),
                version: known(member).map(|it| it.program.version.clone()).unwrap_or_default(),
                instance: machine(member).map(|it| it.id.to_string()).unwrap_or_default(),
                instance_plugin: machine(member)
                    .and_then(|it| it.plugin.as_ref())
                    .map(ToString::to_string)
                    .unwrap_or_default(),
            }
        };
        pb::ClusterStatus {
            cluster: identity.cluster.to_string(),
            lineage: identity.lineage,
            term: term.0,
            leader: leader.0,
            answered_by: identity.node.0,
            nodes: members.iter().map(node).collect(),
            groups: Vec::new(),
            applied_index: published.index.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: state.level,
            outage: outage.map(|outage| outage.summary(&self.replica.voter_sets())),
        }
    }

    /// The events that are kept, and new ones as they happen if the request asks to follow them.
    pub(super) fn told(&self, request: pb::EventsRequest) -> ReceiverStream<Result<pb::Event, Status>> {
        let (kept, mut live) = self.replica.events();
        let replica = self.replica.clone();
        let dropped = replica.events_dropped();
        let gap = (request.after > 0 && request.after < dropped.0).then(|| pb::Event {
            at_ms: self.clock.now().0,
            by: "manager".into(),
            kind: "EventsLost".into(),
            message: format!(
                "events from log entries {} to {dropped} are no longer stored and may be missing here",
                request.after + 1
            ),
            ..Default::default()
        });
        let mut last = kept.last().map_or(dropped, |event| event.index.max(dropped));
        let selected = move |state: &model::State, event: &model::event::Event| {
            let shown = (event.index.0 > request.after).then(|| super::events::shown(state, event))?;
            let name = &request.group;
            (name.is_empty() || [&shown.group, &shown.owner].contains(&name) || event.is_about_object(name))
                .then_some(shown)
        };
        let (events, stream) = mpsc::channel(64);
        task::spawn(async move {
            let kept = kept.iter().filter_map(|event| selected(&replica.published().state, event));
            for event in gap.into_iter().chain(kept) {
                if events.send(Ok(event)).await.is_err() {
                    return;
                }
            }
            if !request.follow {
                return;
            }
            loop {
                let event = tokio::select! {
                    event = live.recv() => event,
                    () = events.closed() => return,
                };
                match event {
                    // A snapshot that this manager was sent may have left some out.
                    Ok(event) if replica.events_dropped() <= last => {
                        last = event.index;
                        let shown = selected(&replica.published().state, &event);
                        if let Some(shown) = shown
                            && events.send(Ok(shown)).await.is_err()
                        {
                            return;
                        }
                    }
                    Ok(_) | Err(RecvError::Lagged(_)) => {
                        let told = "the client fell behind and missed events; reconnect to follow new events";
                        let _ = events.send(Err(Status::data_loss(told))).await;
                        return;
                    }
                    Err(RecvError::Closed) => return,
                }
            }
        });
        ReceiverStream::new(stream)
    }
}

/// From this difference of its clock to the leader's on it is a condition of a manager.
const MOST_SKEW: Millis = Millis(1000);

/// What is unusual about a member.
fn conditions(member: &raft::MemberStatus, clock_is_known: bool) -> Vec<pb::Condition> {
    let condition = |kind: &str, reason: &str, message: String| pb::Condition {
        r#type: kind.to_owned(),
        status: "True".to_owned(),
        reason: reason.to_owned(),
        message,
        since_ms: None,
        next: String::new(),
    };
    let ahead = member.clock_ahead_ms.filter(|_| clock_is_known);
    let skewed = ahead.filter(|it| it.unsigned_abs() > MOST_SKEW.0).map(|ahead| {
        let (reason, how) = if ahead > 0 { ("ClockAhead", "ahead of") } else { ("ClockBehind", "behind") };
        let by = Millis(ahead.unsigned_abs());
        condition("ClockSkewed", reason, format!("its clock is {by} {how} the leader's"))
    });
    let duplicated = member.duplicated.then(|| {
        let message = "two processes are running as this manager; one uses a copy of the data directory";
        condition("Duplicated", "TwoProcesses", message.to_owned())
    });
    skewed.into_iter().chain(duplicated).collect()
}
