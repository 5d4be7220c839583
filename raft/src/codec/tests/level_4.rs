//! What feature level 4 can write.

use model::access::{Seat, Secret, TokenId};
use model::boot::{BootChange, BootEnd};
use model::command::{GroupVersion, Machine, MemberOrder, MemberRole, Order, Origin, Verb};
use model::objects::change::{ObjectDeclaration, ObjectReport, PruneRequest, ReportedChanges};
use model::objects::takeover::{Import, Renames};
use model::objects::{ObjectSpec, Relations};
use model::report::{Adoption, Finding};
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
    [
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
    .into_iter()
    .chain(changes_of_objects())
    .chain(takeovers())
    .chain([failed_creations()])
    .chain(boots())
    .chain([abandoned_creation()])
    .collect()
}

fn abandoned_creation() -> Change {
    let adopted = Adoption { slot: Slot::Ordinal(1), instance: "i-8".into(), template: Revision(1) };
    let report = Report::new(ObjectKey::group(&"new".into()), Revision(1), Term(1));
    Change::Report(
        report.with_facts([Fact::Adopted(adopted), Fact::Abandoned { instance: of_compute("i-8") }]),
    )
}

fn boots() -> Vec<Change> {
    let adopted = Adoption { slot: Slot::Ordinal(0), instance: "i-7".into(), template: Revision(1) };
    let report = Report::new(ObjectKey::group(&"new".into()), Revision(1), Term(1));
    let mut changes = vec![
        Change::Declare { items: vec![Declaration::of(spec("new", "v1", Allocation::Size(1)))] },
        Change::Report(report.with_facts([Fact::Adopted(adopted)])),
    ];
    let failed = BootEnd::Failed { step: "install".into(), output: "no space".into() };
    for (token, end) in [("a", None), ("b", Some(BootEnd::Finished)), ("c", Some(failed))] {
        let seat = Seat { group: "new".into(), slot: Slot::Ordinal(0), generation: model::Generation(1) };
        let issue =
            BootChange::Issue { seat, lasts: model::Millis::seconds(3600), data: Secret::new(&b"steps"[..]) };
        let report = BootChange::Report { caller: TokenId::new("machine"), end };
        changes.extend([issue, report].map(|change| Change::Boot { token: TokenId::new(token), change }));
    }
    // The next entry records the instance.
    changes.push(Change::Resize { group: "new".into(), size: 2, if_revision: None });
    changes
}

fn failed_creations() -> Change {
    let finding = Finding::CreationsFailed { failures: 2, message: "the image is damaged".into() };
    let report = Report::new(ObjectKey::group(&"web".into()), Revision(2), Term(1));
    Change::Report(report.with_facts([Fact::Rollout { to: Revision(2), finding }]))
}

fn changes_of_objects() -> Vec<Change> {
    let key = |name| model::objects::key(name).expect("a key");
    let declare = |name, repair, prune| {
        let spec = ObjectSpec {
            key: key(name),
            document: model::Opaque::from_json("{}"),
            relations: Default::default(),
        };
        let origin = Origin { note: "why".into(), apply_set: "prod".into() };
        Change::DeclareObjects {
            renames: Default::default(),
            objects: vec![ObjectDeclaration { repair, ..spec.into() }],
            groups: Vec::new(),
            origin,
            prune,
        }
    };
    let changes = ReportedChanges {
        declare: vec![spec("disk", "v1", Allocation::Size(1))],
        amend: vec![spec("disk", "v2", Allocation::Size(1))],
        holds_data: vec![("disk".into(), true)],
        missing: vec![("disk".into(), true)],
        ..Default::default()
    };
    let prune = PruneRequest { keys: vec![(key("pool/old"), Revision(1))], allow_data_loss: true };
    vec![
        declare("pool/old", false, None),
        declare("resource/base", false, None),
        declare("resource/base", true, Some(prune)),
        Change::ReportObject(ObjectReport {
            key: key("resource/base"),
            revision: Revision(2),
            term: Term(1),
            changes,
        }),
        Change::Object { key: key("resource/base"), verb: Verb::Pause },
        Change::SetProtection { key: key("resource/base"), protected: true },
        Change::DeleteObjects { keys: vec![key("resource/base")], orphan: false },
        Change::FinishPrune { id: model::LogIndex(1) },
        Change::DecideRollout { group: "web".into(), promotes: true, revision: Revision(9) },
        Change::Member(MemberOrder {
            group: "web".into(),
            instance: of_compute("i-9"),
            order: Order::ConfirmLoss,
        }),
    ]
}

fn takeovers() -> Vec<Change> {
    let key = |name: &str| model::objects::key(name).expect("a key");
    let declare = |group: &str, imports, renames| {
        let relations =
            Relations { uses: [ObjectKey::group(&group.into()).into()].into(), ..Default::default() };
        let user = ObjectSpec { key: key("ingress/db"), document: model::Opaque::from_json("{}"), relations };
        let names = Allocation::LogicalIds(vec!["a".into()]);
        Change::DeclareObjects {
            objects: vec![ObjectDeclaration {
                lost_parts: vec!["part".into()],
                imports: vec![("part".into(), of_compute("i-6"))],
                ..user.into()
            }],
            groups: vec![Declaration {
                imports,
                allow_data_loss: true,
                ..Declaration::of(spec(group, "v1", names))
            }],
            origin: Origin::default(),
            prune: None,
            renames,
        }
    };
    let resize = |size| Change::IfVersion {
        group: "web".into(),
        version: GroupVersion { revision: Revision(2), size: 1, is_paused: false },
        changes: vec![Change::Resize { group: "web".into(), size, if_revision: None }],
    };
    let changes = ReportedChanges {
        rename: vec![("a".into(), "b".into())],
        follows_renames: true,
        ..Default::default()
    };
    vec![
        Change::AddDataType { plugin: "store".into() },
        declare(
            "db",
            vec![Import { instance: "i-5".into(), logical_id: Some("a".into()) }],
            Renames::default(),
        ),
        declare(
            "main",
            Vec::new(),
            Renames { objects: [(key("group/db"), key("group/main"))].into(), ..Default::default() },
        ),
        Change::ReportObject(ObjectReport {
            key: key("ingress/db"),
            revision: Revision(1),
            term: Term(1),
            changes,
        }),
        resize(2),
        resize(3),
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
    assert_eq!((state.prunes.len(), state.protected.len(), state.missing_data.len()), (1, 1, 1));
    assert!(state.objects.values().any(|it| it.repairs && it.paused.is_some() && it.history.len() == 1));

    assert!(state.objects.values().any(|it| it.imports.len() == 1 && it.renamed_groups.len() == 1));
    assert!(state.groups.values().any(|it| it.inherited.len() == 1 && it.allows_data_loss));
    assert_eq!(state.boots.iter().count(), 3);
    assert!(state.group(&"new".into()).expect("the group").care.mark(&of_compute("i-8")).asked.is_some());
    assert_eq!((state.data_types.len(), state.tombstones[0].reserved_generations.0), (1, 101));
    assert_eq!(
        state.groups[&model::GroupId::new("web")].desired(),
        2,
        "the second resize had an outdated version"
    );
}
