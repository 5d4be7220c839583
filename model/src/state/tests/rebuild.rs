//! The state from which `cluster restore` starts.

use std::sync::Arc;

use super::*;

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

        state.begin_rebuild(&control, &crate::objects::key("resource/prod").unwrap(), &|_| is_gone);
        assert!(state.group(&control).is_none() && state.groups[&web].paused.is_some());
        assert_eq!(state.groups[&web].running(), usize::from(!is_gone || holds_data));
        state.end_rebuild();
        assert_eq!((state.groups[&web].paused.is_some(), state.check()), (is_paused, Ok(())));
    }
}
