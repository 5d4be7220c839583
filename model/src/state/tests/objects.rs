//! Objects other than groups in the state machine.

use serde_json::{Value, json};

use super::*;
use crate::access::secret::SecretName;
use crate::answer::ObjectRefusal;
use crate::objects::change::{ObjectReport, ReportedChanges};
use crate::objects::{self, ObjectSpec};

fn key(name: &str) -> ObjectKey {
    objects::key(name).expect("a key")
}

fn object(name: &str, properties: Value) -> ObjectSpec {
    objects::check(key(name), properties, Value::Null).expect("a valid spec").0
}

fn declare(specs: impl IntoIterator<Item = ObjectSpec>) -> Change {
    Change::DeclareObjects {
        renames: Default::default(),
        prune: None,
        objects: specs.into_iter().map(Into::into).collect(),
        groups: Vec::new(),
        origin: Default::default(),
    }
}

fn report(name: &str, revision: u64, changes: ReportedChanges) -> Change {
    Change::ReportObject(ObjectReport {
        key: key(name),
        revision: Revision(revision),
        term: Term(1),
        changes,
    })
}

fn why(answer: Answer) -> Option<ObjectRefusal> {
    match answer {
        Answer::Refused(Refusal::Object { why, .. }) => Some(why),
        _ => None,
    }
}

fn with_web() -> Machine {
    let mut machine = Machine::new();
    machine.state.level = 3;
    machine.commit(spec("web", Allocation::Size(1)));
    machine.apply(declare([object(
        "ingress/web",
        json!([{"L4Plugin": "lb", "Backends": {"Groups": ["web"]}}]),
    )]));
    machine
}

#[test]
fn no_verb_on_an_ingress_touches_the_group_of_its_name() {
    let verbs = [
        Verb::Destroy,
        Verb::Release,
        Verb::Pause,
        Verb::Accept(Revision(1)),
        Verb::Rollout(crate::command::Steer::Restart),
    ];
    for verb in verbs {
        let mut machine = with_web();
        let groups = machine.state.groups.clone();
        machine.apply(Change::Object { key: key("ingress/web"), verb });
        assert_eq!(machine.state.groups, groups, "{verb:?}");
        let stays = machine.state.objects.get(&key("ingress/web")).is_some_and(|it| !it.deleting);
        assert_eq!(stays, !matches!(verb, Verb::Destroy | Verb::Release), "{verb:?}");
    }
}

#[test]
fn a_refused_change_leaves_nothing_behind() {
    let refers = |to: &str| json!({"a": {"plugin": "p", "init": format!("@depend('{to}/a/ID')@")}});
    let mut machine = with_web();
    let taken = ReportedChanges {
        declare: vec![spec("own", Allocation::Size(1)), spec("web", Allocation::Size(2))],
        ..Default::default()
    };
    let absent = crate::InstanceRef { plugin: "p".into(), id: "i".into() };
    for (change, reason) in [
        (
            declare([object("resource/x", refers("y")), object("resource/y", refers("x"))]),
            ObjectRefusal::Invalid,
        ),
        (Change::DeleteObjects { keys: vec![key("group/web")], orphan: false }, ObjectRefusal::InUse),
        (
            Change::DeleteObjects { keys: vec![key("ingress/web"), key("pool/none")], orphan: false },
            ObjectRefusal::NotFound,
        ),
        (report("ingress/web", 1, taken), ObjectRefusal::Conflict),
        (report("ingress/web", 2, ReportedChanges::default()), ObjectRefusal::Conflict),
        (
            report(
                "ingress/web",
                1,
                ReportedChanges { hold: vec![("web".into(), absent)], ..Default::default() },
            ),
            ObjectRefusal::Conflict,
        ),
    ] {
        let before = machine.state.clone();
        assert_eq!(why(machine.apply(change.clone())), Some(reason), "{change:?}");
        assert_eq!(
            State { time: before.time, answers: before.answers.clone(), ..machine.state.clone() },
            before
        );
    }
}

#[test]
fn a_secret_that_an_object_refers_to_must_exist_and_cannot_be_removed() {
    let (mut machine, name) = (with_web(), SecretName::new("db"));
    let pool = declare([object("pool/a", json!({"plugin": "p", "init": "secret://db"}))]);
    assert_eq!(machine.apply(pool.clone()), Answer::Refused(Refusal::NoSecret { name: name.clone() }));
    machine.apply(Change::SetSecret { name: name.clone(), value: Secret::new(&b"x"[..]) });
    machine.apply(pool);
    assert_eq!(why(machine.apply(Change::RemoveSecret { name })), Some(ObjectRefusal::InUse));
}

#[test]
fn a_hold_on_a_leaving_member_can_be_shared_until_it_is_released() {
    let (mut machine, member) = (with_web(), crate::InstanceRef { plugin: "p".into(), id: "i".into() });
    machine.state.level = 4;
    machine.apply(declare([object("ingress/heir", json!([{"L4Plugin": "lb"}]))]));
    std::sync::Arc::make_mut(&mut machine.state.objects[&key("ingress/web")]).holds.insert(member.clone());
    let hold = report(
        "ingress/heir",
        1,
        ReportedChanges { hold: vec![("web".into(), member.clone())], ..Default::default() },
    );
    assert_eq!(machine.apply(hold.clone()), Answer::Done);
    for name in ["ingress/web", "ingress/heir"] {
        machine.apply(report(
            name,
            1,
            ReportedChanges { release: vec![member.clone()], ..Default::default() },
        ));
    }
    assert_eq!(why(machine.apply(hold)), Some(ObjectRefusal::Conflict));
}

#[test]
fn an_adopted_member_is_held_for_its_ingress_from_level_4() {
    for level in [3, 4] {
        let mut machine = with_web();
        machine.state.level = level;
        let adoption = crate::group::report::Adoption {
            slot: Slot::Ordinal(0),
            instance: "found".into(),
            template: Revision(1),
        };
        let facts = vec![crate::group::report::Fact::Adopted(adoption)];
        machine.apply(Change::Report(Report { facts, ..machine.report() }));
        let member = machine.state.groups[&GroupId::new("web")].members().next().expect("it is adopted");
        assert_eq!(machine.state.holders(member).count(), usize::from(level == 4));
    }
}

#[test]
fn an_owned_group_has_the_limits_of_a_group_from_level_5_unless_its_template_is_stored() {
    let group = |logical_id: usize, properties: usize| {
        let extras = json!({"LogicalID": "x".repeat(logical_id)});
        let properties = json!({"a": "x".repeat(properties)});
        let [properties, extras] = [properties, extras].map(|it| crate::Opaque::from_json(it.to_string()));
        objects::owned::group("resource.base.a".into(), 1, &"p".into(), properties, extras)
    };
    let declared =
        |it| report("resource/base", 1, ReportedChanges { declare: vec![it], ..Default::default() });
    let amended = |it| report("resource/base", 1, ReportedChanges { amend: vec![it], ..Default::default() });
    for (logical_id, properties) in [(256, 1), (1, GroupSpec::LARGEST)] {
        let mut machine = with_web();
        machine.apply(declare([object("resource/base", json!({"a": {"plugin": "p"}}))]));
        let stored = group(logical_id, properties);
        machine.state.level = 5;
        assert_eq!(why(machine.apply(declared(stored.clone()))), Some(ObjectRefusal::Invalid));
        machine.state.level = 4;
        assert_eq!(machine.apply(declared(stored.clone())), Answer::Done);
        machine.state.level = 5;
        assert_eq!(machine.apply(amended(stored)), Answer::Done);
        assert_eq!(
            why(machine.apply(amended(group(logical_id, properties + 1)))),
            Some(ObjectRefusal::Invalid)
        );
    }
}

#[test]
fn a_stray_that_is_destroyed_is_held_for_its_ingress_from_level_5() {
    use crate::command::{Stray, StrayFate, Strays};
    for level in [4, 5] {
        let mut machine = with_web();
        machine.state.level = level;
        let instance = crate::InstanceRef { plugin: "p".into(), id: "stray".into() };
        let items = vec![Stray { instance: instance.clone(), slot: None, template: Revision(1) }];
        let strays = Strays { group: "web".into(), fate: StrayFate::Destroyed, items };
        assert_eq!(machine.apply(Change::Strays(strays)), Answer::Done);
        assert_eq!(machine.state.holders(&instance).count(), usize::from(level == 5));
    }
}

#[test]
fn a_restored_deletion_of_a_volume_is_paused_with_its_object() {
    let (mut machine, volume) = (with_web(), key("resource/base"));
    machine.state.level = 4;
    machine.apply(declare([object("resource/base", json!({"a": {"plugin": "p"}}))]));
    let found = crate::InstanceRef {
        plugin: spec("a", Allocation::Size(1)).template.instance.plugin,
        id: "i".into(),
    };
    std::sync::Arc::make_mut(&mut machine.state.objects[&volume]).imports.insert("a".into(), found);
    let (declare, holds_data) = (vec![spec("a", Allocation::Size(1))], vec![("a".into(), true)]);
    let created = report("resource/base", 1, ReportedChanges { declare, holds_data, ..Default::default() });
    assert_eq!(machine.apply(created), Answer::Done);
    for deletes in [false, true] {
        if deletes {
            machine.apply(Change::DeleteObjects { keys: vec![volume.clone()], orphan: false });
        }
        let me = crate::command::Manager {
            name: "m1".into(),
            address: "m1:1".into(),
            storage: "d1".into(),
            instance: None,
            program: crate::command::Program { version: String::new(), level: 4 },
        };
        let restored = machine.state.begun_anew(2, LogIndex(machine.index), crate::NodeId(9), me);
        assert_eq!(restored.objects[&volume].paused.is_some(), deletes);
    }
}

#[test]
fn a_late_report_of_convergence_does_not_cancel_the_import_of_a_lost_resource() {
    let (mut machine, volume) = (with_web(), key("resource/base"));
    machine.state.level = 4;
    machine.apply(declare([object("resource/base", json!({"a": {"plugin": "p"}}))]));
    let copy = crate::InstanceRef::new(&"p".into(), &"copy".into());
    std::sync::Arc::make_mut(&mut machine.state.objects[&volume]).imports.insert("a".into(), copy);
    let settled = report("resource/base", 1, ReportedChanges { settled: true, ..Default::default() });
    assert_eq!(machine.apply(settled), Answer::Done);
    assert_eq!(machine.state.objects[&volume].imports.len(), 1);
}

#[test]
fn a_cluster_changes_only_together_with_its_groups() {
    let mut machine = Machine::new();
    machine.state.level = 4;
    let properties = json!({"Swarm": {}, "Provider": {"Plugin": "docker"}, "Access": {"SSHKey": "a.pub"}});
    let expanded =
        objects::check(key("cluster/a"), properties.clone(), json!({"Groups": ["web"]})).unwrap().0;
    let mut whole = declare([expanded.clone()]);
    let Change::DeclareObjects { groups, .. } = &mut whole else { unreachable!() };
    groups.push(crate::command::Declaration::of(spec("web", Allocation::Size(1))));
    assert_eq!(whole.level(), 4);
    assert!(matches!(machine.apply(whole), Answer::Committed(_)));
    let delete = |name| Change::DeleteObjects { keys: vec![key(name)], orphan: false };
    for (change, expected) in [
        (declare([object("cluster/a", properties)]), ObjectRefusal::Invalid),
        (declare([expanded]), ObjectRefusal::Invalid),
        (Change::Object { key: key("cluster/a"), verb: crate::command::Verb::Pause }, ObjectRefusal::Invalid),
        (delete("cluster/a"), ObjectRefusal::Invalid),
        (delete("group/web"), ObjectRefusal::InUse),
    ] {
        assert_eq!(why(machine.apply(change)), Some(expected));
    }
}
