use model::access::{Authority, Role, Seat, Secret, TokenId};
use model::command::Steer;
use model::command::{
    Declaration, Machine, Manager, MemberOrder, MemberRole, NewToken, Order, Program, Settle, Stray,
    StrayFate, Strays, VariableChange, Verb,
};
use model::intent::Reason;
use model::limits::{HEAVIEST_PART, LARGEST_BATCH};
use model::report::Finding;
use model::report::{Adoption, Claim, Fact, Report};
use model::spec::{Amount, Canary, Healing, HealthGate, Majors, OnFailure, Windows};
use model::terraform::{StateName, Step};
use model::{
    Actor, Allocation, Change, Command, GroupSpec, InstanceRef, IntentId, Millis, NodeId, ObjectKey, Opaque,
    Outcome, Part, RequestId, Revision, Slot, State, Template, Term, Timestamp, Updating,
};

use super::*;
use crate::wire::LARGEST_ENTRY;

mod level_2;
mod level_3;
mod level_4;
mod level_5;
mod old_state;

fn spec(id: &str, image: &str, allocation: Allocation) -> GroupSpec {
    GroupSpec {
        id: id.into(),
        allocation,
        template: Template {
            instance: Part {
                plugin: "simulator/compute".into(),
                properties: Opaque::from_json(format!("{{\"image\":\"{image}\"}}")),
            },
            flavor: Part { plugin: "vanilla".into(), properties: Opaque::null() },
        },
        updating: Updating {
            gate: HealthGate::Duration(Millis(1500)),
            skip_drain: true,
            ..Updating::default()
        },
        size_limits: Default::default(),
        majors: Default::default(),
        discards_data: false,
        healing: Default::default(),
    }
}

fn manager(n: u32) -> Manager {
    Manager {
        name: format!("m{n}"),
        address: format!("10.0.0.{n}:7701"),
        storage: format!("disk{n}"),
        instance: None,
        program: Program::default(),
    }
}

/// As programs until feature level 2 name it.
fn any(id: &str) -> InstanceRef {
    InstanceRef::of_any_plugin(&id.into())
}

fn of_compute(id: &str) -> InstanceRef {
    InstanceRef::new(&"simulator/compute".into(), &id.into())
}

fn commit(spec: GroupSpec, if_revision: Option<Revision>) -> Change {
    Change::Declare { items: vec![Declaration { if_revision, ..Declaration::of(spec) }] }
}

/// One of every change, so that together they fill every field of the state.
fn changes() -> Vec<Change> {
    let key = |name: &str| ObjectKey::group(&name.into());
    let of = |revision| Report::new(key("web"), Revision(revision), Term(1));
    let done = |id, instance: &str| Fact::Outcome(id, Outcome::Done(instance.into()));
    let refused = |id| Fact::Outcome(id, Outcome::Refused { message: "quota".into(), retryable: true });
    let unsure = |id| Fact::Outcome(id, Outcome::Unsure { message: "deadline".into() });
    let ready = Fact::Ready { slot: Slot::Ordinal(0), instance: any("i0") };
    let seed = Adoption { slot: Slot::Ordinal(1), instance: "seed".into(), template: Revision(0) };
    // The first lines were written before a round named its revision.
    let web = || of(0);
    let slot = Slot::Ordinal;
    let at = |index, offset| IntentId { index, offset };
    vec![
        Change::Bootstrap {
            cluster: "0123456789abcdef0123456789abcdef".into(),
            lineage: 1,
            manager: manager(1),
            authority: None,
        },
        Change::Join { manager: manager(2), token: None },
        Change::Join { manager: manager(1), token: None },
        Change::Join { manager: Manager { address: "10.0.0.2:7701".into(), ..manager(4) }, token: None },
        commit(spec("web", "v1", Allocation::Size(3)), Some(Revision(0))),
        commit(spec("pets", "v1", Allocation::LogicalIds(vec!["a".into(), "b".into()])), None),
        Change::Report(web().with_claims((0..3).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            web()
                .with_facts([
                    done(at(model::LogIndex(7), 0), "i0"),
                    refused(at(model::LogIndex(7), 1)),
                    unsure(at(model::LogIndex(7), 2)),
                    ready.clone(),
                ])
                .with_facts([Fact::Adopted(seed.clone())])
                .with_repeats([at(model::LogIndex(7), 2)]),
        ),
        commit(spec("web", "v2", Allocation::Size(3)), Some(Revision(1))),
        commit(spec("web", "v2", Allocation::Size(3)), Some(Revision(9))),
        Change::Report(
            web()
                .with_facts([Fact::Gone { slot: slot(1), instance: any("seed") }])
                .with_facts([Fact::AllReplaced(Revision(1))])
                .with_claims([
                    Claim::Destroy {
                        instance: "i0".into(),
                        slot: Some(slot(0)),
                        template: Revision(1),
                        reason: Reason::RollingUpdate,
                    },
                    Claim::Destroy {
                        instance: "twin".into(),
                        slot: None,
                        template: Revision(2),
                        reason: Reason::Terminate,
                    },
                ]),
        ),
        Change::Object { key: key("web"), verb: Verb::Accept(Revision(2)) },
        Change::SetVariable { key: "k".into(), value: "ä".into() },
        Change::Object { key: key("pets"), verb: Verb::Destroy },
        Change::Report(Report::new(key("pets"), Revision(0), Term(1)).with_facts([Fact::Emptied])),
        Change::Object { key: key("nosuch"), verb: Verb::Release },
        Change::Report(of(2).with_claims((0..3).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            of(2)
                .with_facts([
                    done(at(model::LogIndex(17), 0), "i0"),
                    refused(at(model::LogIndex(17), 1)),
                    unsure(at(model::LogIndex(17), 2)),
                    ready.clone(),
                ])
                .with_facts([Fact::Adopted(seed.clone())])
                .with_repeats([at(model::LogIndex(17), 2)]),
        ),
        Change::Report(of(2).with_claims([Claim::Destroy {
            instance: "i0".into(),
            slot: Some(slot(0)),
            template: Revision(2),
            reason: Reason::RollingUpdate,
        }])),
        Change::Join { manager: Manager { instance: Some("machine".into()), ..manager(5) }, token: None },
        Change::Report(of(2).with_claims([Claim::Label { instance: "seed2".into() }])),
        Change::Settle(Settle {
            group: "web".into(),
            intent: at(model::LogIndex(17), 2),
            attempt: 2,
            made: Some("i9".into()),
        }),
        Change::Settle(Settle {
            group: "web".into(),
            intent: at(model::LogIndex(17), 2),
            attempt: 2,
            made: None,
        }),
        Change::SetVariable { key: "infrakit/odd".into(), value: "1".into() },
        Change::SetMemberRole { nodes: vec![NodeId(2)], role: MemberRole::Learner },
        Change::SetMemberRole { nodes: vec![NodeId(20)], role: MemberRole::Removed },
        Change::SetMemberRole { nodes: vec![NodeId(2), NodeId(99)], role: MemberRole::Voter },
        Change::SetMemberRole { nodes: vec![NodeId(1)], role: MemberRole::Removed },
        Change::Join { manager: manager(5), token: None },
        Change::CreateToken(new_token("aa", Role::Manager)),
        Change::CreateToken(NewToken {
            lasts: None,
            once: false,
            instance: Some("i1".into()),
            ..new_token("bb", Role::Manager)
        }),
        Change::CreateToken(NewToken { replaces: Some(TokenId::new("zz")), ..new_token("cc", Role::Viewer) }),
        Change::CreateToken(new_token("dd", Role::Admin)),
        Change::CreateToken(NewToken {
            replaces: Some(TokenId::new("dd")),
            ..new_token("ee", Role::Operator)
        }),
        Change::Join { manager: manager(6), token: Some(TokenId::new("aa")) },
        Change::Join { manager: manager(7), token: Some(TokenId::new("aa")) },
        Change::Join { manager: manager(7), token: Some(TokenId::new("bb")) },
        Change::Join { manager: manager(7), token: Some(TokenId::new("ee")) },
        login("ee", "ann", ""),
        login("dd", "ann", ""),
        Change::RevokeToken { id: TokenId::new("dd") },
        rotate(1),
        rotate(2),
        rotate(3),
        // The log indices of the second and of the first of the steps.
        Change::StepRotation { after: model::LogIndex(43) },
        Change::StepRotation { after: model::LogIndex(45) },
        Change::StepRotation { after: model::LogIndex(45) },
        rotate(4),
        Change::CreateToken(NewToken { lasts: Some(Millis(1)), ..new_token("ff", Role::Viewer) }),
        login("ff", "bob", ""),
        Change::CreateToken(new_token("gg", Role::Viewer)),
        login("gg", "bob", "k1"),
        login("gg", "bob", "k2"),
    ]
}

fn login(token: &str, name: &str, key: &str) -> Change {
    Change::Login { token: TokenId::new(token), name: name.into(), key: key.into() }
}

fn new_token(id: &str, role: Role) -> NewToken {
    let (lasts, once) = (Some(Millis(60_000)), true);
    NewToken {
        id: TokenId::new(id),
        role,
        lasts,
        once,
        instance: None,
        seat: None,
        replaces: None,
        login_rules: Default::default(),
    }
}

fn rotate(n: u8) -> Change {
    Change::Rotate { next: authority(n), bridge: [n, 3].as_slice().into() }
}

fn authority(n: u8) -> Authority {
    Authority { certificate: [n, 1].as_slice().into(), key: Secret::new([n, 2].as_slice()) }
}

fn log_of_level_2() -> Vec<(model::LogId, Command)> {
    entries(level_2::changes_of_level_2())
}

fn log_of_level_3() -> Vec<(model::LogId, Command)> {
    entries(level_3::changes_of_level_3())
}

fn log() -> Vec<(model::LogId, Command)> {
    entries(changes())
}

fn entries(changes: Vec<Change>) -> Vec<(model::LogId, Command)> {
    let entry = |(n, change)| {
        let index = n as u64 + 1;
        let command = Command {
            id: RequestId(u128::from(index) << 64 | 7),
            by: Actor("user:ann".into()),
            at: Timestamp(1_700_000_000_000 + index),
            change,
        };
        (model::LogId { term: Term(1), index: model::LogIndex(index) }, command)
    };
    changes.into_iter().enumerate().map(entry).collect()
}

fn replay(mut state: State, log: &[(model::LogId, Command)]) -> State {
    for (id, command) in log {
        state.apply(*id, command);
        state.check().unwrap_or_else(|broken| panic!("after {id:?}: {broken}"));
    }
    state
}

#[test]
fn every_command_comes_back_as_it_was_written() {
    for (_, command) in log() {
        for level in 1..=model::command::LEVEL {
            assert_eq!(decode_command(&encode_command(&command, level)).as_ref(), Ok(&command), "{level}");
        }
    }
    for (_, command) in log_of_level_2() {
        for level in 2..=model::command::LEVEL {
            assert_eq!(decode_command(&encode_command(&command, level)).as_ref(), Ok(&command), "{level}");
        }
    }
    for (_, command) in log_of_level_3() {
        for level in 3..=model::command::LEVEL {
            assert_eq!(decode_command(&encode_command(&command, level)).as_ref(), Ok(&command), "{level}");
        }
    }
}

#[test]
fn a_snapshot_in_the_middle_changes_nothing() {
    let whole = replay(State::default(), &log());
    let web = whole.group(&"web".into()).expect("the log says enough");
    assert!(web.intents.len() == 2 && web.running() == 2 && web.templates.len() == 2, "{web:?}");
    assert_eq!(web.repeated.len(), 1, "{web:?}");
    assert_eq!((whole.tokens.len(), whole.managers.len()), (5, 3), "{whole:?}");
    let authorities = whole.authorities.as_ref().expect("there is one");
    assert_eq!((&authorities.signing, authorities.trusted().count()), (&authority(2), 2), "{whole:?}");
    assert!(web.revisions.is_empty(), "what older managers do not know is not in the state");
    let newer = replay(State::default(), &log_of_level_2());
    let web = newer.group(&"web".into()).expect("the log says enough");
    assert_eq!((web.revisions.len(), web.intents.len(), web.roster.incarnations()), (2, 1, 3), "{web:?}");
    assert!(web.paused.is_some(), "{web:?}");
    let sick = newer.group(&"sick".into()).expect("the log says enough");
    assert_eq!(
        (sick.care.marks.len(), sick.care.remedies.len(), sick.care.preserved.len()),
        (2, 1, 1),
        "{sick:?}"
    );
    let park = newer.group(&"park".into()).expect("the log says enough");
    let marks: Vec<_> = park.care.marks.values().map(|it| (it.drained.is_some(), it.is_updating())).collect();
    assert_eq!(marks, [(true, false), (false, true)], "{park:?}");
    assert!(park.took.making.is_some() && park.took.booting.is_some(), "{park:?}");
    let mut released = newer.clone();
    let group = released.groups.get_mut(&model::GroupId::new("web")).expect("the log says enough");
    let group = std::sync::Arc::make_mut(group);
    group.lifecycle = model::state::Lifecycle::Releasing;
    group.rollout.forgiven.insert((Slot::Ordinal(1), model::Generation(2)));
    group.troubled = Some(model::Timestamp(7));
    assert_eq!(decode_state(&encode_state(&released)).as_ref(), Ok(&released));
    let newer_logs = [level_4::changes(), level_5::changes()].map(entries);
    for log in [log(), log_of_level_2(), log_of_level_3()].into_iter().chain(newer_logs) {
        let whole = replay(State::default(), &log);
        for cut in 0..=log.len() {
            let restored =
                decode_state(&encode_state(&replay(State::default(), &log[..cut]))).expect("it can be read");
            assert_eq!(replay(restored, &log[cut..]), whole, "cut at {cut}");
        }
    }
}

#[test]
fn entries_votes_and_memberships_come_back_as_they_were_written() {
    let nodes = |ids: &[u64]| {
        ids.iter().map(|id| (*id, BasicNode::new(format!("h:{id}")))).collect::<BTreeMap<_, _>>()
    };
    let joint = Membership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])], nodes(&[1, 2, 3, 4]));
    let joint = joint.expect("a valid membership");
    let id = LogId::new_term_index(3, 9);
    for payload in [
        EntryPayload::Blank,
        EntryPayload::Normal(Encoded(Bytes::from_static(b"abc"))),
        EntryPayload::Membership(joint.clone()),
    ] {
        let whole = Entry { log_id: id, payload };
        let back = from_entry(decode(entry(&whole).encode_to_vec()).expect("protobuf")).expect("an entry");
        assert_eq!(format!("{back:?}"), format!("{whole:?}"));
    }
    for whole in [Vote::new(4, 2), Vote::new_committed(5, 1)] {
        assert_eq!(from_vote(vote(&whole)), whole);
    }
    for whole in [StoredMembership::default(), StoredMembership::new(Some(id), joint)] {
        assert_eq!(from_stored_membership(stored_membership(&whole)), Ok(whole));
    }
}

/// The frozen forms: what was written by any earlier program must be read for ever. Lines are added, never edited.
///
/// With `INFRAKIT_TEST_RECORD` set, missing lines are appended to the file of the newest level. Earlier levels are never written.
#[test]
fn golden_commands_are_still_read_and_written_alike() {
    let forms = [
        (include_str!("golden.txt"), log(), 1),
        (include_str!("golden_2.txt"), log_of_level_2(), 2),
        (include_str!("golden_3.txt"), log_of_level_3(), 3),
        (include_str!("golden_4.txt"), entries(level_4::changes()), 4),
        (include_str!("golden_5.txt"), entries(level_5::changes()), 5),
    ];
    for (golden, log, level) in forms {
        let mut lines: Vec<&str> = golden.lines().collect();
        let written: Vec<String> =
            log.iter().map(|(_, command)| hex(&encode_command(command, level).0)).collect();
        let added = &written[lines.len().min(written.len())..];
        let is_recording =
            level == model::command::LEVEL && std::env::var_os("INFRAKIT_TEST_RECORD").is_some();
        if is_recording && !added.is_empty() && written[..lines.len()] == lines[..] {
            lines.extend(added.iter().map(String::as_str));
            let path = format!("{}/src/codec/golden_{level}.txt", env!("CARGO_MANIFEST_DIR"));
            std::fs::write(path, lines.join("\n") + "\n").expect("the golden file is writable");
        }
        assert_eq!(written, lines, "to add lines, append: {added:#?}");
        for (line, (_, command)) in lines.iter().zip(log) {
            assert_eq!(decode_command(&Encoded(unhex(line).into())), Ok(command));
        }
    }
}

/// With ids and texts as long as plugins may make them, and as many of each as the planner and the loop put into one.
#[test]
fn the_largest_report_can_be_sent() {
    let long = |n: usize, of: usize| format!("{n:>of$}");
    let id = |n: usize| any(&long(n, 4 << 10));
    let (few, many) = (HEAVIEST_PART >> 12, LARGEST_BATCH);
    let slot = |n: usize| Slot::Logical(long(n, 256).as_str().into());
    let intent = |n: usize| IntentId { index: model::LogIndex(u64::MAX), offset: n as u32 };
    let fact = |n: usize| {
        [
            Fact::Outcome(intent(n), Outcome::Done(id(n).id)),
            Fact::Gone { slot: slot(n), instance: id(n) },
            Fact::Ready { slot: slot(n), instance: id(n) },
            Fact::Unhealthy { slot: slot(n), instance: id(n), since: Timestamp(u64::MAX) },
            Fact::Adopted(Adoption { slot: slot(n), instance: id(n).id, template: Revision(u64::MAX) }),
        ]
    };
    let by_loop = |n: usize| {
        let message = long(n, 1 << 10);
        [Fact::Outcome(intent(n), Outcome::Done(id(n).id)), Fact::NotDrained { instance: id(n), message }]
    };
    let claim = |n: usize| Claim::Destroy {
        instance: id(n).id,
        slot: Some(slot(n)),
        template: Revision(u64::MAX),
        reason: Reason::RollingUpdate,
    };
    let report = Report::new(ObjectKey::group(&"web".into()), Revision(u64::MAX), Term(u64::MAX))
        .with_facts((0..many).flat_map(by_loop))
        .with_facts((0..few).flat_map(fact))
        .with_claims((0..many).map(claim))
        .with_repeats((0..many).map(intent));
    let command = Command {
        id: RequestId(u128::MAX),
        by: Actor("leader".into()),
        at: Timestamp(u64::MAX),
        change: Change::Report(report),
    };
    let bytes = encode_command(&command, 2).0.len();
    assert!(bytes <= LARGEST_ENTRY, "{bytes}");
    assert!(bytes > LARGEST_ENTRY / 2, "it is a large one: {bytes}");
}

#[test]
fn an_object_of_an_unknown_kind_stops_the_reader_before_anything_is_applied() {
    let declared = pb::command::Change::Commit(pb::Commit { items: vec![pb::CommitItem::default()] });
    let accepted = pb::command::Change::Validated(pb::Validated::default());
    let released = pb::command::Change::Release(pb::Key::default());
    for change in [declared, accepted, released] {
        let written = pb::Command {
            format: FORMAT,
            id: vec![7; 16].into(),
            by: "user:ann".into(),
            at: 1,
            change: Some(change),
        };
        let error = decode_command(&Encoded(written.encode_to_vec().into())).expect_err("it is unknown");
        assert!(error.to_string().contains("a kind of object that this version does not support"), "{error}");
    }
    let (revisions, format) = (vec![pb::RevisionOf::default()], FORMAT);
    let state = pb::State { revisions, format, ..pb::State::default() };
    assert!(decode_state(&state.encode_to_vec()).is_err());
}

#[test]
fn a_newer_form_stops_the_reader_with_a_clear_word() {
    let (_, command) = log().remove(0);
    let mut written: pb::Command = decode(encode_command(&command, 2).0).expect("protobuf");
    written.format = FORMAT + 1;
    let error = decode_command(&Encoded(written.encode_to_vec().into())).expect_err("it is newer");
    assert!(error.to_string().contains("upgrade infrakit"), "{error}");
    written.format = FORMAT;
    written.change = None;
    assert!(
        decode_command(&Encoded(written.encode_to_vec().into())).is_err(),
        "an unknown change is never skipped"
    );
    for rubbish in [&b""[..], b"\xff\xff\xff", b"hello"] {
        assert!(decode_command(&Encoded(Bytes::copy_from_slice(rubbish))).is_err());
        assert!(rubbish.is_empty() || decode_state(rubbish).is_err());
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal"))
        .collect()
}
