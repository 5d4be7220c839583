//! An object resizes a group.

use super::*;
use crate::command::{MemberOrder, Order, Origin};
use crate::objects::change::{GroupResize, ObjectReport, PruneRequest, ReportedChanges};
use crate::objects::{self, ObjectSpec, Relations};

fn member(machine: &Machine, id: &str) -> crate::InstanceRef {
    crate::InstanceRef::new(&web(machine).spec.template.instance.plugin, &id.into())
}

fn web(machine: &Machine) -> &GroupState {
    machine.state.group(&"web".into()).expect("the group exists")
}

fn origin() -> Origin {
    Origin { apply_set: "site".to_owned(), ..Origin::default() }
}

/// `web` has the members `i0` and `i1`, and `pool/owner` claims its size.
fn with_owner() -> Machine {
    let mut machine = Machine::new();
    machine.state.level = 3;
    machine.commit(spec("web", Allocation::Size(2)));
    for (n, admission) in machine.claim(vec![provision(0), provision(1)]).into_iter().enumerate() {
        let Admission::Granted(intent) = admission else { panic!("{admission:?}") };
        machine.done(intent, &format!("i{n}"));
    }
    let objects = [("pool/owner", "web"), ("pool/other", "db")].map(|(name, group)| {
        let relations =
            Relations { claims: [GroupResize::claim(&group.into())].into(), ..Relations::default() };
        ObjectSpec { key: objects::key(name).expect("a key"), document: crate::Opaque::null(), relations }
            .into()
    });
    machine.apply(Change::DeclareObjects {
        renames: Default::default(),
        prune: None,
        objects: objects.into(),
        groups: Vec::new(),
        origin: origin(),
    });
    machine
}

fn resize(machine: &mut Machine, by: &str, resize: GroupResize) -> Answer {
    machine.apply(Change::ReportObject(ObjectReport {
        key: objects::key(by).expect("a key"),
        revision: Revision(1),
        term: Term(1),
        changes: ReportedChanges { resize: vec![resize], ..Default::default() },
    }))
}

fn sized(from: u32, to: u32) -> GroupResize {
    GroupResize::new("web".into(), from, to)
}

#[test]
fn a_resize_that_is_outdated_or_would_remove_an_unchosen_or_protected_member_changes_nothing() {
    let mut machine = with_owner();
    let (i0, i1) = (member(&machine, "i0"), member(&machine, "i1"));
    machine.apply(Change::Member(MemberOrder {
        group: "web".into(),
        instance: i0.clone(),
        order: Order::Protect,
    }));
    for (by, change) in [
        ("pool/other", sized(2, 3)),
        ("pool/owner", sized(1, 3)),
        ("pool/owner", sized(2, 1)),
        ("pool/owner", GroupResize { remove: vec![i1.clone()], ..sized(2, 0) }),
        ("pool/owner", GroupResize { remove: vec![i0.clone()], ..sized(2, 1) }),
        ("pool/owner", GroupResize { park: vec![i0], ..sized(2, 1) }),
        ("pool/owner", GroupResize { unpark: vec![i1], ..sized(2, 3) }),
    ] {
        let before = machine.state.groups.clone();
        assert!(matches!(resize(&mut machine, by, change.clone()), Answer::Refused(_)), "{change:?}");
        assert_eq!(machine.state.groups, before, "{change:?}");
    }
}

#[test]
fn a_parked_member_leaves_its_slot_and_can_come_back() {
    let mut machine = with_owner();
    let (i0, i1) = (member(&machine, "i0"), member(&machine, "i1"));
    let both = GroupResize { park: vec![i0.clone()], remove: vec![i1], ..sized(2, 0) };
    assert_eq!(resize(&mut machine, "pool/owner", both), Answer::Done);
    assert_eq!(
        (web(&machine).desired(), web(&machine).staying(), web(&machine).care.preserved.len()),
        (0, 0, 1)
    );
    let back = GroupResize { unpark: vec![i0.clone()], ..sized(0, 1) };
    assert_eq!(resize(&mut machine, "pool/owner", back), Answer::Done);
    assert!(
        web(&machine).occupied(&i0).is_some_and(|it| !it.is_ready())
            && web(&machine).care.preserved.is_empty()
    );
}

#[test]
fn protecting_a_member_that_is_being_removed_restores_the_size() {
    let mut machine = with_owner();
    let instance = member(&machine, "i0");
    resize(&mut machine, "pool/owner", GroupResize { remove: vec![instance.clone()], ..sized(2, 1) });
    let order =
        |order| Change::Member(MemberOrder { group: "web".into(), instance: instance.clone(), order });
    assert!(matches!(machine.apply(order(Order::Restart)), Answer::Refused(_)));
    assert_eq!(machine.apply(order(Order::Protect)), Answer::Done);
    assert_eq!((web(&machine).desired(), web(&machine).staying()), (2, 2));
}

#[test]
fn an_object_that_awaits_its_prune_cannot_undo_the_size_that_the_apply_has_set() {
    for (keeps_size, expected) in [(false, 2), (true, 3)] {
        let mut machine = with_owner();
        machine.state.level = 5;
        let mut group = spec("web", Allocation::Size(2));
        group.size_limits.keeps_size = keeps_size;
        let owner = objects::key("pool/owner").expect("a key");
        let answer = machine.apply(Change::DeclareObjects {
            renames: Default::default(),
            prune: Some(PruneRequest { keys: vec![(owner, Revision(1))], allow_data_loss: false }),
            objects: Vec::new(),
            groups: vec![Declaration::of(group)],
            origin: origin(),
        });
        assert!(matches!(answer, Answer::Committed(_)), "{answer:?}");
        resize(&mut machine, "pool/owner", sized(2, 3));
        assert_eq!(web(&machine).desired(), expected);
    }
}
