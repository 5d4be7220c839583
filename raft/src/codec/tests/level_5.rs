//! What feature level 5 can write.

use model::LogIndex;
use model::access::{LoginRules, Owner};
use model::objects::ObjectSpec;
use model::objects::Relations;
use model::objects::change::{ObjectDeclaration, PruneRequest};
use model::objects::cluster::{OidcIdentity, Person, Requirement};
use model::volumes::{GroupVolumes, Holding, UNREPORTED, VolumeRef, VolumeReport};

use super::*;

fn volume(instance: &str, name: &str) -> VolumeRef {
    VolumeRef { instance: of_compute(instance), name: name.into() }
}

fn report(instance: &str, in_maintenance: bool) -> VolumeReport {
    let volumes = [("volume a".into(), vec!["service db".into()]), ("volume b".into(), Vec::new())].into();
    VolumeReport {
        instance: of_compute(instance),
        holding: Holding { volumes, survives_destroy: true },
        released: [UNREPORTED.into()].into(),
        in_maintenance,
    }
}

/// Changes that set every field that the level added to the state. Add new changes at the end.
pub(super) fn changes() -> Vec<Change> {
    let key = ObjectKey::group(&"web".into());
    let round = || Report::new(key.clone(), Revision(1), Term(1));
    let members = (0..5).flat_map(|n| {
        let (slot, id) = (Slot::Ordinal(n), format!("i-{n}"));
        let adopted = Adoption { slot: slot.clone(), instance: id.as_str().into(), template: Revision(1) };
        [Fact::Adopted(adopted), Fact::Ready { slot, instance: of_compute(&id) }]
    });
    let unhealthy =
        Fact::Unhealthy { slot: Slot::Ordinal(0), instance: of_compute("i-0"), since: Timestamp(1) };
    let remove = |reason| Claim::Destroy {
        instance: "i-0".into(),
        slot: Some(Slot::Ordinal(0)),
        template: Revision(1),
        reason,
    };
    let removed = Fact::Outcome(IntentId { index: LogIndex(6), offset: 0 }, Outcome::Done("i-0".into()));
    let origin = model::command::Origin { note: String::new(), apply_set: "prod".into() };
    let web =
        Declaration { origin: origin.clone(), ..Declaration::of(spec("web", "v1", Allocation::Size(5))) };
    let scratch = GroupSpec { discards_data: true, ..spec("scratch", "v1", Allocation::Size(1)) };
    let replace = MemberOrder { group: "web".into(), instance: of_compute("i-1"), order: Order::Replace };
    let program = Program { version: "0.6.0".into(), level: 5 };
    vec![
        Change::Bootstrap {
            cluster: "c".into(),
            lineage: 1,
            manager: Manager { program, ..manager(1) },
            authority: None,
        },
        Change::Declare { items: vec![web] },
        Change::Report(round().with_facts(members.chain([Fact::AllReplaced(Revision(1))]))),
        Change::ReportVolumes(GroupVolumes {
            group: "web".into(),
            reporting: vec![Revision(1)],
            reports: vec![report("i-0", false), report("i-1", false), report("i-2", true)],
        }),
        Change::Report(round().with_facts([unhealthy])),
        Change::Report(round().with_claims([remove(Reason::SetAside), remove(Reason::Evict)])),
        Change::Report(round().with_facts([removed])),
        Change::ForgetVolumes(vec![volume("i-1", "volume b")]),
        Change::Member(replace).losing(vec![volume("i-1", "volume a")]),
        Change::DeclareObjects {
            objects: Vec::new(),
            groups: vec![Declaration { origin: origin.clone(), ..Declaration::of(scratch) }],
            origin,
            prune: Some(PruneRequest { keys: vec![(key.clone(), Revision(1))], allow_data_loss: true }),
            renames: Default::default(),
        },
        Change::Report(round().with_facts([Fact::Returned { instance: of_compute("i-0") }])),
        confirmed_change(),
        confirmed_change().with_secrets(vec![(
            model::secret::SecretName::new("key"),
            model::access::Secret::new(&b"value"[..]),
        )]),
    ]
    .into_iter()
    .chain(disruptions())
    .chain(people())
    .collect()
}

/// They leave one member with an update that drains it, and another with an order to restart.
fn disruptions() -> Vec<Change> {
    let (slot, instance) = (Slot::Ordinal(0), of_compute("db-0"));
    let round = |revision, facts: Vec<Fact>| {
        Change::Report(
            Report::new(ObjectKey::group(&"db".into()), Revision(revision), Term(1)).with_facts(facts),
        )
    };
    let members = (0..2).flat_map(|n| {
        let (slot, id) = (Slot::Ordinal(n), format!("db-{n}"));
        let adopted = Adoption { slot: slot.clone(), instance: id.as_str().into(), template: Revision(1) };
        [Fact::Adopted(adopted), Fact::Ready { slot, instance: of_compute(&id) }]
    });
    let old = spec("db", "v1", Allocation::Size(2));
    let mut new = old.clone();
    new.template.flavor.properties = Opaque::from_json(r#"{"Version":2}"#);
    let draining = Fact::DrainingForUpdate { slot, instance: instance.clone() };
    let order =
        |order| Change::Member(MemberOrder { group: "db".into(), instance: of_compute("db-1"), order });
    vec![
        Change::Declare { items: vec![Declaration::of(old)] },
        round(1, members.chain([Fact::AllReplaced(Revision(1))]).collect()),
        Change::Declare { items: vec![Declaration::of(new)] },
        round(2, vec![draining.clone(), Fact::UpdateUndone { instance, message: String::new() }, draining]),
        order(Order::Reboot),
        order(Order::Restart),
    ]
}

#[test]
fn the_disruptions_set_the_new_marks() {
    let state = replay(State::default(), &entries(changes()));
    let mark = |id| state.group(&"db".into()).expect("the group exists").care.mark(&of_compute(id));
    assert_eq!(mark("db-0").disruptive_update().map(|it| it.from), Some(Revision(1)));
    assert!(mark("db-1").restart_ordered.is_some());
}

/// They leave a user's invitation, and a login from OIDC.
fn people() -> Vec<Change> {
    let document = r#"{"properties":{"Kubernetes":{"Version":"1.34"},"Access":{"SSHKey":"k",
        "Users":{"ann":{"Role":"operator","Namespaces":["shop"],"Expires":"2100-01-01"}},
        "OIDC":{"Issuer":"https://a","ClientID":"c","Groups":{"g":"admin"}}}}}"#;
    let relations =
        Relations { uses: [ObjectKey::group(&"pool".into()).into()].into(), ..Default::default() };
    let key = model::objects::key("cluster/prod").expect("a key");
    let cluster = ObjectSpec { key, document: Opaque::from_json(document), relations };
    let token = |id, role, owner| {
        let login_rules = LoginRules { owner: Some(owner), ..Default::default() };
        Change::CreateToken(NewToken { login_rules, ..new_token(id, role) })
    };
    let identity = OidcIdentity {
        name: "oidc:bob".into(),
        issuer: "https://a".into(),
        client_id: "c".into(),
        subject: "1".into(),
        groups: vec!["g".into()],
    };
    vec![
        Change::DeclareObjects {
            objects: vec![cluster.into()],
            groups: vec![Declaration::of(spec("pool", "v1", Allocation::Size(1)))],
            origin: Default::default(),
            prune: None,
            renames: Default::default(),
        },
        token(
            "aa",
            Role::Viewer,
            Owner { inviter: Some("oidc:bob".into()), ..Owner::of_login(Person::User("ann".into())) },
        ),
        token(
            "bb",
            Role::Admin,
            Owner { until: Some(Timestamp(u64::MAX)), ..Owner::of_login(Person::Oidc(identity)) },
        ),
        Change::Disclose { what: "the backup key".into() },
        Change::UseBackupKey { key: model::access::Secret::new(&[1; 32][..]), export: false },
        Change::RotateBackupKey { key: model::access::Secret::new(&[2; 32][..]) },
        Change::RotateBackupKey { key: model::access::Secret::new(&[3; 32][..]) },
    ]
}

#[test]
fn a_rotated_backup_key_remembers_the_first() {
    let stored = replay(State::default(), &entries(changes())).backup_key.expect("there is a key");
    assert_eq!((stored.key.expose()[0], stored.first().expose()[0], stored.exported), (3, 1, true));
}

#[test]
fn the_tokens_get_their_owners_rights() {
    let state = replay(State::default(), &entries(changes()));
    let rights = state.tokens.values().filter_map(|it| Some(it.personal_rights()?.to_string()));
    assert_eq!(Vec::from_iter(rights), ["operator in shop", "admin"]);
}

fn confirmed_change() -> Change {
    let key = model::objects::key("pool/a").expect("a key");
    let spec = ObjectSpec { key, document: Opaque::from_json("{}"), relations: Default::default() };
    Change::DeclareObjects {
        objects: vec![ObjectDeclaration { confirmed: Requirement::ALL.into(), ..spec.into() }],
        groups: Vec::new(),
        origin: Default::default(),
        prune: None,
        renames: Default::default(),
    }
}

#[test]
fn the_changes_set_the_new_fields() {
    let log = entries(changes());
    let state = replay(State::default(), &log[..10]);
    let web = state.group(&"web".into()).expect("the group exists");
    let volumes = &web.volumes;
    let counts = (volumes.holders.len(), volumes.presumed.len(), volumes.expendable.len());
    assert_eq!((counts, volumes.set_aside.len()), ((3, 2, 1), 1), "{web:?}");
    assert!(web.care.mark(&of_compute("i-2")).maintenance.is_some());
    assert!(state.group(&"scratch".into()).is_some_and(|it| it.spec.discards_data));
    assert!(
        state.prunes.values().any(|it| it.volumes.contains("volume a on instance i-0")),
        "{:?}",
        state.prunes
    );
}

#[test]
fn a_prune_does_not_destroy_a_volume_that_its_plan_did_not_name() {
    let empty = Change::Resize { group: "scratch".into(), size: 0, if_revision: None };
    let finish = Change::FinishPrune { id: LogIndex(10) };
    for (reports, is_deleted) in [(Vec::new(), true), (vec![report("i-3", false)], false)] {
        let late =
            Change::ReportVolumes(GroupVolumes { group: "web".into(), reporting: Vec::new(), reports });
        let settled = Report::new(ObjectKey::group(&"scratch".into()), Revision(1), Term(1))
            .with_facts([Fact::AllReplaced(Revision(1))]);
        let rest = [empty.clone(), Change::Report(settled), late, finish.clone()];
        let state = replay(State::default(), &entries(changes().into_iter().take(10).chain(rest).collect()));
        assert_eq!(state.declared(&ObjectKey::group(&"web".into())).is_none(), is_deleted);
    }
}
