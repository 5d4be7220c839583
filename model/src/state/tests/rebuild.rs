//! The state from which `cluster restore` starts.

use std::sync::Arc;

use super::*;
use crate::group::volumes::{Holding, UNREPORTED};
use crate::ids::{Generation, InstanceRef, LogId};
use crate::state::Rebuild;

#[test]
fn a_rebuild_forgets_only_lost_members_without_data_and_keeps_an_operators_pause() {
    for (is_gone, holds_data, is_paused) in (0..8).map(|it| (it & 1 > 0, it & 2 > 0, it & 4 > 0)) {
        let (mut machine, web, control) = (Machine::new(), "web".into(), "control".into());
        machine.commit(spec("web", Allocation::Size(1)));
        let [Admission::Granted(intent)] = machine.claim(vec![provision(0)])[..] else {
            panic!("not granted")
        };
        machine.done(intent, "i0");
        machine.commit(spec("control", Allocation::Size(3)));
        if is_paused {
            machine.apply(Change::Object { key: ObjectKey::group(&web), verb: Verb::Pause });
        }
        let state = &mut machine.state;
        let group = Arc::make_mut(state.groups.get_mut(&web).unwrap());
        let member = group.members().next().unwrap().clone();
        group.roster.update_instance(&member, |it| it.health = crate::state::Verdict::Ready);
        group.holds_data = holds_data;

        let resources = &crate::objects::key("resource/prod").unwrap();
        let rebuild =
            Rebuild { control_plane: &control, old_machines: &[], resources, is_gone: &|_| is_gone };
        state.begin_rebuild(&rebuild, LogId::default());
        assert!(state.groups[&control].paused.is_some() && state.groups[&web].paused.is_some());
        assert_eq!(state.groups[&web].running(), usize::from(!is_gone || holds_data));
        state.end_rebuild(&control, &|_| false);
        assert_eq!((state.groups[&web].paused.is_some(), state.check()), (is_paused, Ok(())));
    }
}

#[test]
fn the_old_control_plane_is_preserved_until_it_is_gone_and_keeps_its_names() {
    let mut machine = Machine::new();
    let control = "web".into();
    machine.commit(spec("web", Allocation::Size(1)));
    let [Admission::Granted(intent)] = machine.claim(vec![provision(0)])[..] else { panic!("not granted") };
    machine.done(intent, "old");
    let state = &mut machine.state;
    let old = state.groups[&control].members().next().unwrap().clone();
    let holding = Holding { volumes: [("volume db".to_owned(), Vec::new())].into(), survives_destroy: false };
    Arc::make_mut(state.groups.get_mut(&control).unwrap()).volumes.add(&old, &holding);
    let newer = InstanceRef::new(&old.plugin, &"newer-than-the-backup".into());
    let old_machines = &[(old.clone(), Generation(1)), (newer.clone(), Generation(9))];
    let resources = &crate::objects::key("resource/prod").unwrap();

    let rebuild = Rebuild { control_plane: &control, old_machines, resources, is_gone: &|_| false };
    state.begin_rebuild(&rebuild, LogId::default());
    let group = &state.groups[&control];
    assert_eq!(group.members().count(), 0);
    assert_eq!(group.care.preserved.len(), 2);
    assert_eq!(group.reserved_generations, Generation(9));
    assert_eq!(Vec::from_iter(group.volumes.on(&old).map(|it| it.0)), ["volume db", UNREPORTED]);

    state.end_rebuild(&control, &|it| *it == newer);
    assert_eq!(Vec::from_iter(state.groups[&control].care.preserved.keys()), [&newer]);
    assert_eq!(state.check(), Ok(()));
}
