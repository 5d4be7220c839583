//! Managers that run on members of groups.

use super::*;
use crate::access::Seat;
use crate::ids::InstanceRef;

#[test]
fn the_token_of_a_member_lets_in_the_manager_on_it_and_tells_where_it_runs() {
    let mut machine = Machine::new();
    machine.apply(Change::Bootstrap {
        cluster: "c".into(),
        lineage: 1,
        manager: Manager { program: Program { level: 2, ..Program::default() }, ..manager(1) },
        authority: None,
    });
    machine.commit(spec("web", Allocation::Size(1)));
    let granted = machine.claim(vec![provision(0)]);
    let [Admission::Granted(intent)] = granted[..] else { panic!("{granted:?}") };
    let generation = machine
        .state
        .group(&"web".into())
        .expect("it is declared")
        .roster
        .get(&Slot::Ordinal(0))
        .expect("it comes")
        .generation;
    let seat = Seat { group: "web".into(), slot: Slot::Ordinal(0), generation };
    for id in ["first", "second"] {
        let answer = machine.apply(Change::CreateToken(NewToken {
            id: TokenId::new(id),
            role: Role::Manager,
            lasts: None,
            once: true,
            instance: None,
            seat: Some(seat.clone()),
            replaces: None,
            login_rules: Default::default(),
        }));
        assert_eq!(answer, Answer::Done);
    }
    let newcomer = |n| Manager { program: Program { level: 2, ..Program::default() }, ..manager(n) };
    let join = |manager, token| Change::Join { manager, token: Some(TokenId::new(token)) };
    // Its machine boots faster than its plugin answers.
    let early = machine.apply(join(newcomer(2), "first"));
    assert_eq!(early, Answer::Refused(Refusal::Token(BadToken::Early)));
    machine.done(intent, "i0");
    let Answer::Joined(node) = machine.apply(join(newcomer(2), "first")) else { panic!("it is let in") };
    let runs_on = |machine: &Machine| machine.state.managers[&node].instance.clone();
    let made = crate::command::Machine {
        by_group: true,
        ..crate::command::Machine::new("i0".into(), Some("simulator/compute".into()))
    };
    assert_eq!(runs_on(&machine), Some(made.clone()));
    // Another attempt to make it had a token of its own, which serves nobody now.
    let spare = machine.apply(join(newcomer(3), "second"));
    assert_eq!(spare, Answer::Refused(Refusal::Token(BadToken::Unknown)));
    // It starts again, and need not know where.
    assert_eq!(machine.apply(join(newcomer(2), "first")), Answer::Joined(node));
    assert_eq!(runs_on(&machine), Some(made));
    assert!(!machine.state.has_lost_its_machine(node));
    let gone = machine.report().with_facts([Fact::Gone {
        slot: Slot::Ordinal(0),
        instance: InstanceRef::new(&"simulator/compute".into(), &"i0".into()),
    }]);
    machine.apply(Change::Report(gone));
    assert!(machine.state.has_lost_its_machine(node));
    assert!(!machine.state.has_lost_its_machine(NodeId(1)), "it never had one");
}
