//! The tokens of the boot service.

use super::*;
use crate::Millis;
use crate::access::{Seat, Secret};
use crate::boot::{Boot, BootChange, BootEnd};
use crate::ids::InstanceRef;

const LIFETIME: Millis = Millis::seconds(3600);

fn member() -> InstanceRef {
    InstanceRef::new(&"simulator/compute".into(), &"i0".into())
}

/// A member whose creation was attempted twice, with the tokens `first` and `second`.
fn booting() -> Machine {
    let mut machine = Machine::new();
    let manager = Manager { program: Program { level: 4, ..Program::default() }, ..manager(1) };
    machine.apply(Change::Bootstrap { cluster: "c".into(), lineage: 1, manager, authority: None });
    machine.commit(spec("web", Allocation::Size(1)));
    let [Admission::Granted(intent)] = machine.claim(vec![provision(0)])[..] else { panic!("not granted") };
    let generation =
        machine.state.group(&"web".into()).unwrap().roster.get(&Slot::Ordinal(0)).unwrap().generation;
    for token in ["first", "second"] {
        let seat = Seat { group: "web".into(), slot: Slot::Ordinal(0), generation };
        let change = BootChange::Issue { seat, lasts: LIFETIME, data: Secret::new(token.as_bytes()) };
        assert_eq!(machine.apply(Change::Boot { token: TokenId::new(token), change }), Answer::Done);
    }
    machine.done(intent, "i0");
    machine
}

fn report(machine: &mut Machine, token: &str, caller: &str, end: Option<BootEnd>) -> Answer {
    let change = BootChange::Report { caller: TokenId::new(caller), end };
    machine.apply(Change::Boot { token: TokenId::new(token), change })
}

fn boot(machine: &Machine) -> Boot {
    machine
        .state
        .boot_of(machine.state.group(&"web".into()).unwrap(), &member())
        .expect("the member boots")
        .1
        .clone()
}

#[test]
fn a_token_serves_only_its_first_caller_and_the_first_end_counts() {
    let mut machine = booting();
    for _ in 0..2 {
        assert_eq!(report(&mut machine, "first", "a", None), Answer::Done);
    }
    assert_eq!(
        report(&mut machine, "first", "b", Some(BootEnd::Finished)),
        Answer::Refused(Refusal::Token(BadToken::Used))
    );
    assert_eq!(boot(&machine).data, Some(Secret::new(&b"first"[..])));
    let failed = Some(BootEnd::Failed { step: "install".into(), output: "no space".into() });
    report(&mut machine, "first", "a", failed.clone());
    report(&mut machine, "first", "a", Some(BootEnd::Finished));
    assert_eq!((boot(&machine).end, boot(&machine).data), (failed, None));
}

#[test]
fn an_expired_token_loses_its_data_but_its_member_still_counts_as_booting() {
    let mut machine = booting();
    machine.state.time = machine.state.time + LIFETIME;
    assert_eq!(report(&mut machine, "second", "a", None), Answer::Refused(Refusal::Token(BadToken::Expired)));
    machine.apply(Change::Report(machine.report()));
    assert_eq!((machine.state.boots.iter().count(), boot(&machine).data), (1, None));
}

#[test]
fn the_tokens_end_when_the_member_has_booted_and_is_ready() {
    let mut machine = booting();
    report(&mut machine, "first", "a", Some(BootEnd::Finished));
    machine.apply(Change::Report(
        machine.report().with_facts([Fact::Ready { slot: Slot::Ordinal(0), instance: member() }]),
    ));
    assert_eq!(machine.state.boots, Default::default());
}

#[test]
fn a_lost_member_gets_no_data_and_has_not_booted_when_it_is_adopted_again() {
    let mut machine = booting();
    machine.apply(Change::Report(
        machine.report().with_facts([Fact::Gone { slot: Slot::Ordinal(0), instance: member() }]),
    ));
    assert!(machine.state.boots.iter().all(|(_, it)| it.data.is_none()));
    let adoption = crate::report::Adoption {
        slot: Slot::Ordinal(0),
        instance: member().id,
        template: crate::Revision(1),
    };
    machine.apply(Change::Report(machine.report().with_facts([Fact::Adopted(adoption)])));
    assert_eq!(boot(&machine).end, None);
}
