//! What feature level 4 can write.

use model::command::{Machine, MemberOrder, MemberRole, Order, Verb};
use model::report::Adoption;
use model::{Answer, NodeId, Refusal};

use super::*;

/// Changes that set every field that the level added to the state. Add new changes at the end.
pub(super) fn changes() -> Vec<Change> {
    let on_instance = |number, id: &str| Manager {
        program: Program { version: "0.5.0".into(), level: 4 },
        instance: Some(Machine::new(id.into(), None)),
        ..manager(number)
    };
    let key = ObjectKey::group(&"web".into());
    let adopted = Adoption { slot: Slot::Ordinal(0), instance: "i-1".into(), template: Revision(1) };
    let ready = Fact::Ready { slot: Slot::Ordinal(0), instance: of_compute("i-1") };
    let draining = Fact::DrainingForRestart { instance: of_compute("i-1") };
    let next = Declaration::of(spec("web", "v2", Allocation::Size(1)));
    vec![
        Change::Bootstrap {
            cluster: "c".into(),
            lineage: 1,
            manager: on_instance(1, "i-1"),
            authority: None,
        },
        Change::Join { manager: on_instance(2, "i-2"), token: None },
        Change::SetMemberRole { nodes: vec![NodeId(2)], role: MemberRole::Removed },
        Change::Declare { items: vec![Declaration::of(spec("web", "v1", Allocation::Size(1)))] },
        Change::Report(Report::new(key.clone(), Revision(1), Term(1)).with_facts([Fact::Adopted(adopted)])),
        Change::Object { key: key.clone(), verb: Verb::Destroy },
        Change::Report(
            Report::new(key.clone(), Revision(1), Term(1))
                .with_facts([ready, Fact::AllReplaced(Revision(1))]),
        ),
        Change::Declare { items: vec![Declaration { unvalidated: true, ignores_windows: true, ..next }] },
        Change::Member(MemberOrder {
            group: "web".into(),
            instance: of_compute("i-1"),
            order: Order::Restart,
        }),
        Change::Report(Report::new(key, Revision(2), Term(1)).with_facts([draining])),
    ]
}

#[test]
fn the_changes_set_the_new_fields() {
    let state = replay(State::default(), &entries(changes()));
    let rollout = &state.group(&"web".into()).expect("the group").rollout;
    assert!(rollout.unvalidated && rollout.ignores_windows, "{rollout:?}");
    assert!(state.group(&"web".into()).expect("the group").care.mark(&of_compute("i-1")).needs_activation);
    assert!(state.leaving.contains_key(&NodeId(2)));
    assert!(state.answers.iter().any(|(_, it)| matches!(it, Answer::Refused(Refusal::LastManagers { .. }))));
}
