use std::net::IpAddr;

use crate::membership::{Admission, JOIN_TIMEOUT, Member, Membership};
use crate::record::Turn;

pub(super) fn address(number: usize) -> IpAddr {
    IpAddr::from([10, 0, 0, number as u8])
}

/// One letter per address: `h` a healthy voter, `d` a dead voter, `l` a learner that has not started, `-` no member.
pub(super) fn membership(letters: &str) -> Membership {
    let member = |(number, letter): (usize, char)| Member {
        id: number as u64,
        name: if letter == 'l' { String::new() } else { format!("old-{number}") },
        address: Some(address(number)),
        is_learner: letter == 'l',
        is_leader: false,
        trouble: (letter != 'h').then(|| "down".into()),
    };
    Membership(letters.chars().enumerate().filter(|(_, it)| *it != '-').map(member).collect())
}

fn turn(node: &str, number: usize, since: i64) -> Turn {
    Turn { node: node.into(), address: Some(address(number)), is_seed: false, since }
}

/// All clusters of up to five members that have a quorum.
pub(super) fn all_with_quorum() -> impl Iterator<Item = Membership> {
    let letters =
        |code: usize| (0..5).map(|at| ['h', 'd', 'l', '-'][code >> (2 * at) & 3]).collect::<String>();
    (0..1 << 10)
        .map(move |code| membership(&letters(code)))
        .filter(|it| it.healthy().count() > it.voters().count() / 2)
}

#[test]
fn no_removal_loses_the_quorum_and_a_dead_member_can_always_go() {
    for (cluster, wanted) in all_with_quorum().flat_map(|it| [1, 3, 5].map(|wanted| (it.clone(), wanted))) {
        for member in &cluster.0 {
            let rest = Membership(cluster.0.iter().filter(|it| *it != member).cloned().collect());
            let is_allowed = cluster.check_removal(member, wanted).is_ok();
            assert!(
                !is_allowed || rest.healthy().count() > rest.voters().count() / 2,
                "{member} of {cluster:?}"
            );
            let is_spare = rest.healthy().count() == rest.0.len() && rest.0.len() >= (wanted - 1).max(1);
            assert_eq!(
                is_allowed,
                member.trouble.is_some() || is_spare,
                "{member} of {cluster:?}, {wanted} wanted"
            );
        }
    }
}

#[test]
fn a_machine_joins_only_a_healthy_cluster_and_removes_only_a_dead_predecessor() {
    let wanted: Vec<IpAddr> = (0..5).map(address).collect();
    for cluster in all_with_quorum() {
        let at_address = cluster.0.iter().find(|it| it.id == 0);
        match cluster.admit(turn("new", 0, 0), None, &wanted) {
            Admission::Join(_) => {
                assert!(at_address.is_none() && cluster.healthy().count() == cluster.0.len())
            }
            Admission::Remove(member) => assert!(Some(member) == at_address && member.trouble.is_some()),
            Admission::Wait(_) => assert!(
                at_address.map_or(cluster.healthy().count() < cluster.0.len(), |it| it.trouble.is_none())
            ),
        }
    }
}

#[test]
fn machines_take_turns_and_a_turn_does_not_last_forever() {
    let (wanted, first) = ([0, 1, 2].map(address), turn("a", 1, 0));
    let (alone, joining) = (membership("h--"), membership("hl-"));
    assert!(matches!(alone.admit(turn("b", 2, 5), Some(&first), &wanted), Admission::Wait(_)));
    assert!(matches!(alone.admit(turn("b", 2, JOIN_TIMEOUT), Some(&first), &wanted), Admission::Join(_)));
    assert!(matches!(
        alone.admit(turn("b", 2, 5), Some(&first), &[address(0), address(2)]),
        Admission::Join(_)
    ));
    assert_eq!(alone.admit(turn("c", 1, 5), Some(&first), &wanted), Admission::Join(turn("c", 1, 0)));
    // The learner is the machine's own when its call is repeated, and stale when its successor asks.
    assert_eq!(joining.admit(turn("a", 1, 5), Some(&first), &wanted), Admission::Join(first.clone()));
    assert_eq!(joining.admit(turn("c", 1, 5), Some(&first), &wanted), Admission::Remove(&joining.0[1]));
    assert_eq!(
        joining.of("a", Some(&turn("c", 1, 5))),
        None,
        "a late cleanup must not remove the successor's learner"
    );
    assert!(matches!(
        membership("hh-").admit(turn("b", 2, 5), Some(&turn("old-1", 1, 0)), &wanted),
        Admission::Join(_)
    ));
}

#[test]
fn a_learner_outside_the_group_does_not_delay_a_replacement() {
    let cluster = membership("hh-l");
    assert_eq!(
        cluster.admit(turn("new", 2, 0), None, &[0, 1, 2].map(address)),
        Admission::Remove(&cluster.0[2])
    );
    assert!(matches!(
        cluster.admit(turn("new", 2, 0), None, &[0, 1, 2, 3, 4].map(address)),
        Admission::Wait(_)
    ));
}
