//! Detects that the cluster has no leader, reports it, and finds out which managers are unreachable.
//!
//! Without a quorum, a manager can answer a status request from this local knowledge. The reply is marked as
//! an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::Subject;
use api::proto as pb;
use api::tls;
use diagnosis::phrases::{describe_outage, has_quorum, remedy_for_outage};
use futures_util::future::join_all;
use model::failpoints::{Protection, is_left_out};
use model::quorum::majority;
use model::{NodeId, State};
use raft::{MemberStatus, Replica, Role};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::managers::dial::Secure;

/// How often it is checked whether there is a leader.
const EVERY: Duration = Duration::from_millis(250);
/// How often it is checked whether members are still where they were found.
const FOUND_EVERY: Duration = Duration::from_secs(1);
/// A follower that has not heard of its leader for so long has none.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// How long another manager may take to accept a connection: three round trips between sites.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// A time without a leader.
#[derive(Debug, Clone)]
pub(crate) struct Outage {
    pub(crate) since: Instant,
    /// The other members that do not answer, and since when that is known.
    pub(crate) missing: BTreeMap<NodeId, Instant>,
}

impl Outage {
    /// The outage's duration, and the numbers of voters that exist, are reachable and are needed.
    ///
    /// While the voters change, an election needs a majority of each set, so the worse one is reported.
    pub(crate) fn summary(&self, voter_sets: &[BTreeSet<NodeId>]) -> pb::Outage {
        let counts = voter_sets.iter().map(|voters| {
            (voters.len(), voters.iter().filter(|voter| !self.missing.contains_key(voter)).count())
        });
        let worst = counts.min_by_key(|&(voters, reached)| reached as i64 - majority(voters) as i64);
        let (voters, reached) = worst.unwrap_or_default();
        pb::Outage {
            for_ms: self.since.elapsed().as_millis() as u64,
            voters: voters as u32,
            reached: reached as u32,
            needed: majority(voters) as u32,
        }
    }
}

/// Whether a leader leads whom a majority follows, as far as this manager knows.
fn is_led(replica: &Replica) -> bool {
    match *replica.watch_role().borrow() {
        Role::Leader { term } => replica.holds_lease(term),
        Role::Other { leader, .. } => {
            leader.is_some() && replica.heard_leader().is_some_and(|age| age < HEARD_WITHIN)
        }
    }
}

/// Keeps the present outage, if there is one, and looks for members that are missing at `places` too. Ends with the
/// replica.
pub(crate) async fn keep(
    replica: Replica,
    dial: Secure,
    places: Vec<String>,
    outages: watch::Sender<Option<Outage>>,
) {
    let mut present: Option<Outage> = None;
    // Whether a quorum was reachable at this outage's last warning. The advice depends on that.
    let mut warned: Option<bool> = None;
    let mut foreign = BTreeSet::new();
    let mut found_checked = Instant::now();
    loop {
        tokio::time::sleep(EVERY).await;
        if found_checked.elapsed() >= FOUND_EVERY {
            found_checked = Instant::now();
            forget_who_is_gone(&replica, &dial).await;
        }
        let members = replica.members();
        if is_led(&replica) || members.is_empty() {
            warned = None;
            let told = outages.send_replace(None).is_some();
            if let Some(outage) = present.take().filter(|_| told) {
                let state = replica.published().state;
                let leader = leader(&replica).map(|it| name(&state, it)).unwrap_or_default();
                tracing::info!(leader, "the cluster has a leader again after {:.1?}", outage.since.elapsed());
            }
            continue;
        }
        let Outage { since, missing: known } =
            present.take().unwrap_or_else(|| Outage { since: Instant::now(), missing: BTreeMap::new() });
        let outage = Outage { since, missing: missing(&replica, &members, &dial, &known).await };
        if !outage.missing.is_empty() && !is_left_out(Protection::LooksElsewhere) {
            let places: Vec<String> = places.iter().cloned().chain(replica.rumours()).collect();
            look_elsewhere(&replica, &dial, &places, &outage, &mut foreign).await;
        }
        present = Some(outage.clone());
        if let Some(address) = twin(&replica, &dial).await {
            let why = format!(
                "this manager is already running at {address}; this process uses a copy of its data \
                     directory"
            );
            replica.expel(why);
        }
        // A normal election is not reported, and one may have ended during the probes above.
        if since.elapsed() < replica.patience() || is_led(&replica) {
            continue;
        }
        let summary = outage.summary(&replica.voter_sets());
        let missing = describe(&replica.published().state, &members, &outage);
        outages.send_replace(Some(outage));
        if warned != Some(has_quorum(&summary)) {
            warned = Some(has_quorum(&summary));
            tracing::warn!(missing, "{}; {}", describe_outage(&summary), remedy_for_outage(&summary));
        }
    }
}

/// Members that were found elsewhere and do not answer there are called where the state has them.
async fn forget_who_is_gone(replica: &Replica, dial: &Secure) {
    let found = replica.found_elsewhere();
    let asked = found.into_iter().map(async |(node, at)| (!is_there(dial, node, &at).await).then_some(node));
    join_all(asked).await.into_iter().flatten().for_each(|node| replica.lost_at(node));
}

/// Where another process runs with the identity of this one: at the address that the state has, if that is not where this
/// one is. Nobody calls this one then.
async fn twin(replica: &Replica, dial: &Secure) -> Option<String> {
    let (me, own) = (replica.identity().node, replica.own_address());
    let recorded = replica.published().state.managers.get(&me)?.address.clone();
    if own.is_empty() || recorded == own || is_left_out(Protection::OneOfCopies) {
        return None;
    }
    let shown = async |address| {
        let shown = tokio::time::timeout(ANSWERS_WITHIN, dial.certificate(address)).await.ok()?.ok()?;
        matches!(Subject::of(&shown), Ok(Subject::Manager { node, .. }) if node == me).then_some(shown)
    };
    let (there, here) = tokio::join!(shown(&recorded), shown(&own));
    // Each process has a certificate of its own.
    (there? != here?).then_some(recorded)
}

/// Asks whoever is at these places who it is: members that are missing may have moved there.
async fn look_elsewhere(
    replica: &Replica,
    dial: &Secure,
    places: &[String],
    outage: &Outage,
    foreign: &mut BTreeSet<String>,
) {
    let own = replica.identity();
    let asked = places.iter().map(async |place| {
        let who = tokio::time::timeout(ANSWERS_WITHIN, tls::who_is(place)).await;
        Some((place, who.ok()?.ok()?))
    });
    for (place, who) in join_all(asked).await.into_iter().flatten() {
        match who {
            Subject::Manager { cluster, node, .. } if cluster == own.cluster => {
                let elsewhere = replica.address_of(node).as_ref() != Some(place);
                if elsewhere && outage.missing.contains_key(&node) && is_there(dial, node, place).await {
                    tracing::info!(%node, address = place, "a missing manager was found at another address");
                    replica.found_at(node, place);
                }
            }
            Subject::Manager { cluster, .. } => {
                if foreign.insert(place.clone()) {
                    tracing::warn!(
                        address = place,
                        "a manager of another cluster, {cluster}, is running at this address"
                    );
                }
            }
            Subject::Person { .. } => {}
        }
    }
}

fn leader(replica: &Replica) -> Option<NodeId> {
    match *replica.watch_role().borrow() {
        Role::Leader { .. } => Some(replica.identity().node),
        Role::Other { leader, .. } => leader,
    }
}

/// Whether this member answers there, by a certificate of the cluster.
async fn is_there(dial: &Secure, node: NodeId, address: &str) -> bool {
    let shown = tokio::time::timeout(ANSWERS_WITHIN, dial.who_is(address)).await;
    matches!(shown, Ok(Ok(Subject::Manager { node: there, .. })) if there == node)
}

/// The other members that do not accept a connection, with the time since when for those that were missing before.
async fn missing(
    replica: &Replica,
    members: &[MemberStatus],
    dial: &Secure,
    before: &BTreeMap<NodeId, Instant>,
) -> BTreeMap<NodeId, Instant> {
    let me = replica.identity().node;
    let asked = members.iter().filter(|member| member.node != me).map(async |member| {
        let began = Instant::now();
        let answers = is_there(dial, member.node, &member.address).await;
        (!answers).then(|| (member.node, before.get(&member.node).copied().unwrap_or(began)))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn name(state: &State, node: NodeId) -> String {
    state.managers.get(&node).map_or_else(|| node.to_string(), |it| it.name.clone())
}

/// Who is missing, and where it was looked for.
fn describe(state: &State, members: &[MemberStatus], outage: &Outage) -> String {
    let missing = members.iter().filter(|member| outage.missing.contains_key(&member.node));
    let all: Vec<String> = missing.map(|it| format!("{} ({})", name(state, it.node), it.address)).collect();
    if all.is_empty() { "none".into() } else { all.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_needs_a_majority_of_each_set_of_voters() {
        let since = Instant::now();
        let outage = Outage { since, missing: BTreeMap::from([(NodeId(2), since)]) };
        let counts = |sets: &[&[u64]]| {
            let sets: Vec<_> = sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
            let summary = outage.summary(&sets);
            (summary.reached, summary.voters, has_quorum(&summary))
        };
        assert_eq!(counts(&[&[1, 2, 3]]), (2, 3, true));
        assert_eq!(counts(&[&[1, 2, 3], &[1, 2]]), (1, 2, false));
        assert_eq!(counts(&[&[1, 2], &[1, 2, 3]]), (1, 2, false));
        assert_eq!(counts(&[]), (0, 0, false));
    }
}
