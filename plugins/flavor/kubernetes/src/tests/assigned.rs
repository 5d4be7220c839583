//! A control plane with `Size`, whose addresses the provider assigns.

use std::process::Command;

use spi::PeerMember;

use super::membership::{address, all_with_quorum, membership};
use super::*;
use crate::machine::NODE_TAG;
use crate::membership::{Admission, JOIN_TIMEOUT};
use crate::record::Turn;
use crate::roster::Roster;

fn pending(slot: usize, intent: &str) -> PeerMember {
    let slot = slot.to_string();
    serde_json::from_value(json!({"Slot": slot, "Tags": {(tags::SLOT): slot, (tags::INTENT): intent}}))
        .unwrap()
}

fn unlisted(slot: usize) -> PeerMember {
    serde_json::from_value(json!({"Slot": slot.to_string(), "Instance": "i"})).unwrap()
}

fn listed(slot: usize, node: &str, ready: bool) -> PeerMember {
    let mut member = unlisted(slot);
    member.tags.insert(NODE_TAG.into(), node.into());
    member.ready = ready;
    member
}

fn group(members: Option<Vec<PeerMember>>) -> Peer {
    let mut group = peer(Role::ControlPlane, "1.34.3", &[]);
    (group.allocation, group.members) = (Allocation::Size(3), members);
    group
}

fn roster(members: impl IntoIterator<Item = PeerMember>) -> Roster {
    Roster::of(&group(Some(members.into_iter().collect()))).unwrap()
}

fn turn(node: &str, since: i64) -> Turn {
    Turn { node: node.into(), address: None, is_seed: false, since }
}

fn members_needed(peers: &[Peer], node: &str) -> Result<usize, String> {
    let context = Context::new("control", SecretValues::new(), peers.to_vec(), false);
    let (properties, shared) = (Properties::read(&properties(json!({}))).unwrap(), Default::default());
    let cluster = crate::cluster::Cluster::new(Role::ControlPlane, properties, &context, &shared).unwrap();
    cluster.members_needed(node)
}

/// Without `others`, the managers do not report the members.
async fn prepare(
    managers: &mut Managers,
    new: PeerMember,
    others: Option<Vec<PeerMember>>,
) -> Result<InstanceSpec, Error> {
    managers.peers[0] = group(others.map(|it| [it, vec![new.clone()]].concat()));
    let (flavor, context) = managers.flavor(Role::ControlPlane);
    let spec = InstanceSpec {
        properties: Opaque::null(),
        tags: new.tags,
        init: String::new(),
        logical_id: None,
        attachments: Vec::new(),
    };
    let properties = properties(
        json!({"BootService": {}, "KubeAddOns": [{"Name": "a", "Manifest": "a: '$INFRAKIT_ADDRESS'"}]}),
    );
    let index = Index { group: "control".into(), sequence: 3 };
    let prepared = flavor.prepare(&properties, spec, &Allocation::Size(3), &index).await?;
    managers.secrets.extend(context.to_store());
    Ok(prepared)
}

#[tokio::test]
async fn the_size_is_small_and_odd() {
    let mut managers = Managers::new().established().await;
    managers.peers[0] = group(None);
    let (flavor, properties) =
        (managers.flavor(Role::ControlPlane).0, properties(json!({"BootService": {}})));
    for size in 0..10 {
        let result = flavor.validate(&properties, &Allocation::Size(size)).await;
        assert_eq!(result.is_ok(), [1, 3, 5, 7].contains(&size), "{size}: {result:?}");
    }
}

#[tokio::test]
async fn another_machine_initializes_only_when_the_founder_is_proven_gone() {
    let mut managers = Managers::new();
    let founder = prepare(&mut managers, pending(0, "a"), Some(vec![pending(1, "b")])).await.unwrap();
    let repeated = prepare(&mut managers, pending(0, "a"), Some(vec![])).await.unwrap();
    assert!(founder.init.contains("command=init") && repeated.init == founder.init);
    let forms =
        [Some(pending(0, "a")), Some(unlisted(0)), Some(listed(0, &founder.tags[NODE_TAG], false)), None];
    for form in forms {
        for slot in [0, 1] {
            let error = prepare(&mut managers, pending(slot, "b"), form.clone().map(|it| vec![it]))
                .await
                .unwrap_err();
            assert!(error.message.contains("to initialize the cluster"), "{error}");
        }
    }
    let next = prepare(&mut managers, pending(1, "b"), Some(vec![pending(0, "c")])).await.unwrap();
    assert!(next.init.contains("command=init"));
}

#[tokio::test]
async fn no_machine_initializes_a_cluster_that_may_have_existed() {
    let mut seeded = Managers::new();
    for _ in 0..2 {
        assert!(
            prepare(&mut seeded, PeerMember::default(), None).await.unwrap().init.contains("command=init")
        );
    }
    for (mut managers, others, why) in [
        (seeded, Some(vec![]), "of the first machine"),
        (Managers::new().established().await, Some(vec![]), "etcd has no quorum"),
        (Managers::new(), Some(vec![listed(0, "adopted", false)]), "no record"),
        (Managers::new(), None, "too old to report"),
    ] {
        let error = prepare(&mut managers, pending(1, "b"), others).await.unwrap_err();
        assert!(error.message.contains(why), "{error}");
    }
}

#[tokio::test]
async fn the_machine_fills_in_its_address_but_not_in_the_users_text() {
    let script = prepare(&mut Managers::new(), pending(0, "a"), Some(vec![])).await.unwrap().init;
    let definition = &script[script.find("write_files() {").unwrap()..script.find("finish() {\n:").unwrap()];
    let show = format!("INFRAKIT_ADDRESS=fd00::7\n{definition}file() {{ printf %s \"$2\"; }}; write_files");
    let files = String::from_utf8(Command::new("sh").args(["-ec", &show]).output().unwrap().stdout).unwrap();
    for expected in
        [r#""advertiseAddress":"fd00::7""#, r#""node-ip","value":"fd00::7""#, "a: '$INFRAKIT_ADDRESS'"]
    {
        assert!(files.contains(expected), "{expected}: {files}");
    }
}

#[tokio::test]
async fn fixed_addresses_keep_their_record_and_their_static_proxy() {
    let stored = json!({"node": "n", "address": "10.0.0.1", "since": 1});
    assert_eq!(json!(serde_json::from_value::<Turn>(stored.clone()).unwrap()), stored);
    let founder = Managers::new()
        .prepare(Role::ControlPlane, ADDRESSES[0], "a", json!({"BootService": {}}))
        .await
        .unwrap();
    assert!(!founder.init.contains("follow.sh") && !founder.init.contains("INFRAKIT_ADDRESS:?"));
}

#[test]
fn a_predecessor_leaves_first_only_if_both_etcd_and_the_managers_find_it_dead() {
    for cluster in all_with_quorum().filter(|it| it.voters().count() == it.0.len()) {
        for ready in [false, true] {
            let machines = roster((0..5).map(|it| listed(it, &format!("old-{it}"), ready)));
            let dead = cluster.0.iter().find(|it| it.id == 0 && it.trouble.is_some() && !ready);
            let is_healthy = cluster.healthy().count() == cluster.0.len();
            match machines.admit(&cluster, "0", turn("new", 0), None) {
                Admission::Join(_) => assert!(is_healthy),
                Admission::Remove(member) => assert_eq!(Some(member), dead),
                Admission::Wait(_) => assert!(!is_healthy && dead.is_none()),
            }
        }
    }
}

#[test]
fn a_lost_machines_member_is_removed_but_not_an_unlisted_machines() {
    let (cluster, alive) = (membership("hhd"), [listed(0, "old-0", true), listed(1, "old-1", true)]);
    assert_eq!(
        roster(alive.clone()).admit(&cluster, "0", turn("new", 0), None),
        Admission::Remove(&cluster.0[2])
    );
    let unsure = roster(alive.into_iter().chain([unlisted(2)]));
    assert!(matches!(unsure.admit(&cluster, "0", turn("new", 0), None), Admission::Wait(_)));
}

#[test]
fn machines_boot_concurrently_only_while_a_single_voter_grows() {
    let (first, present) = (turn("a", 0), [listed(0, "old-0", true), listed(1, "a", false)]);
    let (alone, growing) = (membership("h"), roster(present.clone()));
    assert_eq!(growing.admit(&alone, "2", turn("b", 5), Some(&first)), Admission::Join(first.clone()));
    let [old, joining] = present;
    let replacing = roster([old, pending(0, "b"), joining]);
    assert_eq!(replacing.admit(&alone, "0", turn("b", 5), Some(&first)), Admission::wait_for("a"));
}

#[test]
fn a_turn_ends_with_its_machine_or_its_timeout() {
    let (voters, joining, first) = (membership("hhh"), membership("hl"), turn("a", 0));
    let (with, without) =
        (roster([listed(0, "old-0", true), listed(1, "a", false)]), roster([listed(0, "old-0", true)]));
    for cluster in [&voters, &joining] {
        assert_eq!(with.admit(cluster, "2", turn("b", 5), Some(&first)), Admission::wait_for("a"));
        assert!(matches!(with.admit(cluster, "1", turn("a", 5), Some(&first)), Admission::Join(_)));
    }
    assert!(matches!(with.admit(&voters, "2", turn("b", JOIN_TIMEOUT), Some(&first)), Admission::Join(_)));
    assert!(matches!(without.admit(&voters, "2", turn("b", 5), Some(&first)), Admission::Join(_)));
    assert_eq!(without.admit(&joining, "2", turn("b", 5), Some(&first)), Admission::Remove(&joining.0[1]));
}

#[test]
fn a_voter_waits_for_its_successor_but_a_failed_successor_waits_for_none() {
    let members = vec![listed(0, "old-0", true), listed(0, "new", false), listed(1, "old-1", true)];
    let peers = [group(Some(members))];
    assert_eq!(["old-0", "new", "old-1"].map(|it| members_needed(&peers, it).unwrap()), [4, 3, 3]);
    for letters in ["hhh", "hhhl", "hhhd", "hhhh"] {
        let etcd = membership(letters);
        assert_eq!(etcd.check_removal(&etcd.0[0], 4).is_ok(), letters == "hhhh");
    }
}

#[test]
fn a_working_voter_that_is_reported_as_lost_stays_until_it_is_replaced() {
    let peers = [group(Some(vec![listed(1, "old-1", true), listed(2, "old-2", true)]))];
    let needed = members_needed(&peers, "old-0").unwrap();
    for (letters, leaves) in [("hhh", false), ("dhh", true), ("hhhh", true)] {
        let etcd = membership(letters);
        assert_eq!(etcd.check_removal(&etcd.0[0], needed).is_ok(), leaves, "{letters}");
    }
    assert_eq!(members_needed(&Managers::new().peers, "old-0"), Ok(3), "a logical ID has no second machine");
}

#[test]
fn no_voter_leaves_while_the_size_of_its_group_is_unknown() {
    assert!(members_needed(&[], "old-0").is_err());
}

#[tokio::test]
async fn a_machine_with_a_deferred_join_installs_for_the_founder_and_gets_no_key() {
    let mut managers = Managers::new();
    let mut first = unlisted(0);
    first.tags = prepare(&mut managers, pending(0, "a"), Some(vec![])).await.unwrap().tags;
    let mut new = pending(1, "b");
    new.tags.insert(spi::boot::DEFER_TAG.into(), "true".into());
    assert!(prepare(&mut managers, new.clone(), Some(vec![first.clone()])).await.is_err());
    first.addresses = vec![address(0).to_string()];
    let secrets = managers.secrets.clone();
    let init = prepare(&mut managers, new, Some(vec![first])).await.unwrap().init;
    let last = kit::boot::steps_of(&init).unwrap().pop().and_then(kit::boot::step_name);
    assert_eq!(last, Some(types::boot::DEFERRED_STEP));
    assert!(init.contains(&address(0).to_string()) && !init.contains("PRIVATE KEY"));
    assert!(managers.secrets == secrets, "the founder keeps its turn");
}

/// A machine that was allowed to initialize the cluster, with these addresses.
async fn founder(addresses: &[usize]) -> PeerMember {
    let mut member = unlisted(0);
    member.tags = prepare(&mut Managers::new(), pending(0, "a"), Some(vec![])).await.unwrap().tags;
    member.addresses = addresses.iter().map(|it| address(*it).to_string()).collect();
    member
}

#[tokio::test]
async fn an_earlier_founder_that_returns_is_not_taken_for_the_cluster() {
    let mut joining = listed(2, "new", false);
    joining.addresses = vec![address(2).to_string()];
    let machines = roster([founder(&[0]).await, founder(&[1]).await, joining]);
    assert_eq!(machines.addresses_beside(&[address(1)]), [address(2)]);
}

#[tokio::test]
async fn etcd_is_found_if_the_first_api_server_answered_at_another_address() {
    let machines = roster([founder(&[0, 9]).await]);
    assert_eq!(machines.addresses_beside(&[address(9)]), [address(0)]);
    assert!(machines.addresses_beside(&[address(0), address(1)]).is_empty());
}
