//! What feature level 3 can write.

use model::access::{LoginRules, Secret};
use model::answer::{Admission, Denial};
use model::event::Kind;
use model::intent::Placement;
use model::objects::change::{GroupResize, ObjectDeclaration, ObjectReport, ReportedChanges};
use model::objects::{ObjectSpec, Relations, Target};
use model::report::Creation;
use model::secret::SecretName;
use model::spec::SizeLimits;
use model::{Answer, Refusal};

use super::*;

const LIMITS: SizeLimits = SizeLimits { min: Some(1), max: Some(5), keeps_size: false };

/// One of each change that feature level 3 introduced, after the entry that reaches the level. Together they set every field
/// that the level added to the state. Add new changes at the end: outcomes refer to their claims by log index.
pub(super) fn changes_of_level_3() -> Vec<Change> {
    let founder = Manager { program: Program { version: "0.4.0".into(), level: 3 }, ..manager(1) };
    let key = |name: &str| ObjectKey::group(&name.into());
    let report = |name: &str, revision, size| Report {
        size: Some(size),
        ..Report::new(key(name), Revision(revision), Term(1))
    };
    let done = |index, offset, instance: &str| {
        Fact::Outcome(IntentId { index: model::LogIndex(index), offset }, Outcome::Done(instance.into()))
    };
    let web = |image: &str, size, size_limits| GroupSpec {
        size_limits,
        ..spec("web", image, Allocation::Size(size))
    };
    let finding = |finding| Fact::Rollout { to: Revision(2), finding };
    let detour = |detour| Creation { stable: false, detour };
    let slot = Slot::Ordinal;
    let secret =
        |value: &str| Change::SetSecret { name: SecretName::new("db"), value: Secret::new(value.as_bytes()) };
    let logical = |id: &str| Slot::Logical(id.into());
    vec![
        Change::Bootstrap {
            cluster: "0123456789abcdef0123456789abcdef".into(),
            lineage: 1,
            manager: founder,
            authority: None,
        },
        // Entries 2 to 4: a group with size limits gets its stable template.
        commit(web("v1", 2, LIMITS), None),
        Change::Report(report("web", 1, 2).with_claims((0..2).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            report("web", 1, 2)
                .with_facts([done(3, 0, "i0"), done(3, 1, "i1")])
                .with_facts(
                    (0..2).map(|n| Fact::Ready { slot: slot(n), instance: of_compute(&format!("i{n}")) }),
                )
                .with_facts([Fact::AllReplaced(Revision(1))]),
        ),
        // Entries 5 and 6: one resize is accepted, and one is above the limit.
        Change::Resize { group: "web".into(), size: 3, if_revision: Some(Revision(1)) },
        Change::Resize { group: "web".into(), size: 9, if_revision: None },
        // Entries 7 to 10: a new template and two more slots. The second claim exceeds the trial, so the third uses the stable
        // template. The new template is then proven, and the rollout stalls.
        commit(web("v2", 5, LIMITS), None),
        Change::Report(report("web", 2, 5).with_claims([
            Claim::provision(slot(2)),
            Claim::provision(slot(3)),
            Claim::Provision { slot: slot(3), creation: Creation { stable: true, detour: 0 } },
        ])),
        Change::Report(
            report("web", 2, 5)
                .with_facts([finding(Finding::TemplateProven)])
                .with_claims([Claim::Replace { slot: slot(0), creation: detour(2) }]),
        ),
        Change::Report(report("web", 2, 5).with_facts([
            Fact::Unreachable(1),
            finding(Finding::NoProgress { message: "quota exceeded".into() }),
        ])),
        // Entry 11: a spec without `Size`. A limit of 0 differs from no limit.
        commit(web("v2", 0, SizeLimits { min: Some(0), max: None, keeps_size: true }), None),
        // Entries 12 to 14: a stop-first group loses one member, while the intent for the other member stays open.
        commit(spec("pets", "v1", Allocation::LogicalIds(vec!["a".into(), "b".into()])), None),
        Change::Report(report("pets", 1, 2).with_claims([
            Claim::provision(logical("a")),
            Claim::Provision { slot: logical("b"), creation: detour(1) },
        ])),
        Change::Report(report("pets", 1, 2).with_facts([
            done(13, 0, "p0"),
            Fact::StopFirst(true),
            Fact::Gone { slot: logical("a"), instance: of_compute("p0") },
        ])),
        // Entries 15 to 20: a destroyed group leaves a tombstone.
        commit(spec("temp", "v1", Allocation::Size(1)), None),
        Change::Report(report("temp", 1, 1).with_claims([Claim::provision(slot(0))])),
        // These facts have the default values of protobuf, and must be written all the same.
        Change::Report(report("temp", 1, 1).with_facts([
            done(16, 0, "t0"),
            Fact::StopFirst(false),
            Fact::Unreachable(0),
        ])),
        Change::Object { key: key("temp"), verb: Verb::Destroy },
        Change::Report(report("temp", 1, 1).with_claims([Claim::Destroy {
            instance: "t0".into(),
            slot: Some(slot(0)),
            template: Revision(1),
            reason: Reason::Terminate,
        }])),
        Change::Report(report("temp", 1, 1).with_facts([done(19, 0, "t0"), Fact::Emptied])),
        // Entries 21 and 22: a token with login rules, and a login with it.
        Change::CreateToken(NewToken {
            login_rules: LoginRules {
                name: Some("ann".into()),
                lifetime: Some(Millis(9)),
                only_resizes: true,
                session: Some(Default::default()),
                owner: None,
            },
            ..new_token("aa", Role::Viewer)
        }),
        Change::Login { token: TokenId::new("aa"), name: "ann".into(), key: "k".into() },
        // Entries 23 to 26: a secret changes while an instance is being created with it.
        secret("first"),
        commit(spec("db", "secret://db", Allocation::Size(1)), None),
        Change::Report(report("db", 1, 1).with_claims([Claim::provision(slot(0))])),
        secret("second"),
        // Entry 27: a commit with a note and an apply set.
        Change::Declare {
            items: vec![Declaration {
                origin: model::command::Origin { note: "why".into(), apply_set: "ci".into() },
                ..Declaration::of(spec("noted", "v1", Allocation::Size(0)))
            }],
        },
        // Entries 28 and 29: the first backup key stays.
        Change::UseBackupKey { key: Secret::new(&[1; 32][..]), export: false },
        Change::UseBackupKey { key: Secret::new(&[2; 32][..]), export: true },
        // Entries 30 to 33: a member with a logical ID is interrupted.
        commit(spec("spot", "v1", Allocation::LogicalIds(vec!["a".into()])), None),
        Change::Report(report("spot", 1, 1).with_claims([Claim::provision(logical("a"))])),
        Change::Report(report("spot", 1, 1).with_facts([done(31, 0, "s0")])),
        Change::Member(model::command::MemberOrder {
            group: "spot".into(),
            instance: model::InstanceRef::new(
                &spec("spot", "v1", Allocation::Size(0)).template.instance.plugin,
                &"s0".into(),
            ),
            order: model::command::Order::Interrupt,
        }),
    ]
    .into_iter()
    .chain(changes_of_objects())
    .collect()
}

/// Entries 34 to 39.
fn changes_of_objects() -> Vec<Change> {
    let key = |name: &str| model::objects::key(name).expect("a key");
    let object = |name: &str, relations| ObjectDeclaration {
        imports: Vec::new(),
        spec: ObjectSpec { key: key(name), document: Opaque::from_json(r#"{"properties":{}}"#), relations },
        if_revision: Some(Revision(0)),
        allow_data_loss: true,
        lost_parts: Vec::new(),
        confirmed: Default::default(),
        repair: false,
    };
    let base = Relations { provides: ["net".to_owned()].into(), ..Relations::default() };
    let uses = [key("group/spot").into(), Target { key: key("resource/base"), part: Some("net".into()) }];
    let front =
        Relations { uses: uses.into(), claims: ["port 80".to_owned()].into(), ..Relations::default() };
    let changes = ReportedChanges {
        holds_data: Vec::new(),
        rename: Vec::new(),
        follows_renames: false,
        amend: Vec::new(),
        missing: Vec::new(),
        declare: vec![spec("own", "v1", Allocation::Size(1)), spec("old", "v1", Allocation::Size(0))],
        destroy: vec!["old".into()],
        resize: Vec::new(),
        hold: vec![("spot".into(), of_compute("s0"))],
        release: vec![of_compute("s1")],
        records: vec![("a".into(), Some("b".into())), ("c".into(), None)],
        events: vec!["registered".into()],
        settled: true,
        deleted: true,
    };
    vec![
        Change::DeclareObjects {
            renames: Default::default(),
            prune: None,
            objects: vec![
                object("resource/base", base),
                object("ingress/front", front),
                object("pool/p", Relations::default()),
            ],
            groups: vec![Declaration::of(spec("with", "v1", Allocation::Size(0)))],
            origin: model::command::Origin { note: "why".into(), apply_set: "ci".into() },
        },
        Change::ReportObject(ObjectReport {
            key: key("ingress/front"),
            revision: Revision(1),
            term: Term(1),
            changes,
        }),
        Change::DeleteObjects { keys: vec![key("resource/base")], orphan: true },
        Change::DeleteObjects { keys: vec![key("pool/p"), key("group/with")], orphan: false },
        Change::Object { key: key("pool/p"), verb: Verb::Destroy },
        Change::Object { key: key("pool/p"), verb: Verb::Accept(Revision(1)) },
        Change::ReportObject(ObjectReport {
            key: key("ingress/front"),
            revision: Revision(1),
            term: Term(1),
            changes: ReportedChanges {
                resize: vec![GroupResize {
                    remove: vec![of_compute("s0")],
                    park: vec![of_compute("s1")],
                    unpark: vec![of_compute("s2")],
                    discard: vec![of_compute("s3")],
                    ..GroupResize::new("spot".into(), 2, 1)
                }],
                ..ReportedChanges::default()
            },
        }),
    ]
}

/// The snapshot tests cover a field only if the samples set it.
#[test]
fn the_samples_set_every_state_field_of_level_3() {
    let state = replay(State::default(), &log_of_level_3());

    let [front, pool, base] = Vec::from_iter(state.objects.values())[..] else {
        panic!("{:?}", state.objects)
    };
    assert_eq!(
        (front.owned.len(), front.holds.len(), front.records.len(), front.apply_set.as_str()),
        (2, 1, 1, "ci")
    );
    assert!(pool.deleting && base.allows_data_loss);

    let noted = state.group(&"noted".into()).expect("the log declares it");
    assert_eq!((noted.apply_set.as_str(), noted.revisions[&Revision(1)].note.as_str()), ("ci", "why"));
    assert_eq!(state.backup_key.as_ref().map(|it| (it.key.expose()[0], it.exported)), Some((1, true)));
    let web = state.group(&"web".into()).expect("the log declares it");
    assert!(web.spec.size_limits.keeps_size && web.spec.allocation == Allocation::Size(5), "{web:?}");
    let rollout = &web.rollout;
    assert_eq!((rollout.stable_template, rollout.proven, rollout.growth), (Some(Revision(1)), true, 1));
    assert_eq!((rollout.detail.as_str(), web.care.unreachable), ("quota exceeded", 1));
    let intents: Vec<_> = web.intents.values().map(|it| (it.task.template(), it.placement.detour)).collect();
    assert_eq!(intents, [(Revision(2), 0), (Revision(1), 0), (Revision(2), 2)]);

    let pets = state.group(&"pets".into()).expect("the log declares it");
    assert!(pets.stop_first && pets.vacated.len() == 1, "{pets:?}");
    let placements: Vec<_> = pets.intents.values().map(|it| it.placement).collect();
    assert_eq!(placements, [Placement { detour: 1, position: Some(1) }]);

    let tombstones: Vec<_> =
        state.tombstones.iter().map(|it| (it.group.as_str(), it.destroyed.iter().count())).collect();
    assert_eq!(tombstones, [("temp", 1)]);

    let token = &state.tokens[&TokenId::new("aa")];
    assert_eq!((token.login_lifetime(), token.logins.len()), (Millis(9), 1));
    assert_eq!(state.secrets[&SecretName::new("db")].former[0].value.expose(), b"first");
}

#[test]
fn a_snapshot_preserves_the_answers_and_events_of_level_3() {
    let (mut state, mut answers, mut events) = (State::default(), Vec::new(), Vec::new());
    for (id, command) in log_of_level_3() {
        let applied = state.apply(id, &command);
        answers.push(applied.answer);
        events.extend(applied.events);
    }
    // Admissions are not stored, so a denial has no serialization format.
    let denied = Admission::Denied(Denial::TrialFull);
    assert!(answers.iter().any(|it| matches!(it, Answer::Admitted(all) if all.contains(&denied))));

    let snapshot = encode_snapshot(&state, &events);
    let restored = decode_state(&snapshot).expect("the snapshot is readable");
    let refused = Answer::Refused(Refusal::SizeOutOfRange { group: "web".into(), size: 9, limits: LIMITS });
    assert!(restored.answers.iter().any(|(_, answer)| *answer == refused), "{:?}", restored.answers);
    assert!(events.iter().any(|it| it.kind == Kind::GroupResized), "{events:?}");
    assert_eq!(decode_events(&snapshot), Ok(events));
}

#[test]
fn a_snapshot_has_the_format_of_the_clusters_level() {
    for (log, format) in [(log(), 1), (log_of_level_2(), 2), (log_of_level_3(), 3)] {
        let state = replay(State::default(), &log[..1]);
        let written: pb::State = decode(encode_state(&state)).expect("protobuf");
        assert_eq!(written.format, format);
    }
}
