//! What feature level 2 can write.

use super::*;

/// What feature level 2 brought, one of each.
pub(super) fn changes_of_level_2() -> Vec<Change> {
    let roll = ObjectKey::group(&"roll".into());
    let finding = |finding| {
        let fact = Fact::Rollout { to: Revision(1), finding };
        Change::Report(Report::new(roll.clone(), Revision(1), Term(1)).with_facts([fact]))
    };
    let updating = Updating {
        max_surge: Some(Amount::Members(2)),
        max_unavailable: Some(Amount::Percent(25)),
        healthy_deadline: Some(Millis(30_000)),
        progress_deadline: Some(Millis(60_000)),
        max_failures: Some(250),
        monitor: Millis(5_000),
        on_failure: OnFailure::Rollback,
        canary: Some(Canary { count: 1, bake: Millis(10_000), manual: true }),
        ..Updating::default()
    };
    let windows = ["Mon-Fri 22:00-04:00", "Sun 00:00-24:00"].map(|it| it.parse().expect("a window"));
    let in_windows = Updating {
        batch: Some(Amount::Percent(50)),
        windows: Windows::new(&windows).expect("two"),
        ..Updating::default()
    };
    let key = || ObjectKey::group(&"web".into());
    let of = |revision| Report::new(key(), Revision(revision), Term(1));
    let at = |index, offset| IntentId { index, offset };
    let done = |id, instance: &str| Fact::Outcome(id, Outcome::Done(instance.into()));
    let slot = Slot::Ordinal;
    let healing = Healing {
        absent_for: Some(Millis(90_000)),
        start: true,
        boot_deadline: Some(Millis(600_000)),
        ..Healing::default()
    };
    let more_healing = Healing {
        unhealthy_for: Some(Millis(60_000)),
        replace: Some(false),
        max_unhealthy: Some(Amount::Percent(40)),
        check_every: Some(Millis(5_000)),
        ..healing
    };
    let order = |instance: &str, order| {
        Change::Member(MemberOrder { group: "sick".into(), instance: of_compute(instance), order })
    };
    let variable = |key: &str, value: Option<&str>, if_index: Option<u64>| VariableChange {
        key: key.into(),
        value: value.map(str::to_owned),
        if_index: if_index.map(model::LogIndex),
    };
    let terraform = |step| Change::Terraform { name: StateName::new("web"), step };
    let of_sick = || Report::new(ObjectKey::group(&"sick".into()), Revision(1), Term(1));
    let park = |properties: &'static str| {
        let mut spec = spec("park", "v1", Allocation::Size(2));
        spec.template.flavor.properties = Opaque::from_json(properties);
        spec
    };
    let of_park = |revision| Report::new(ObjectKey::group(&"park".into()), Revision(revision), Term(1));
    let parked = |n: u32| of_compute(&format!("p{n}"));
    let order_parked =
        |order| Change::Member(MemberOrder { group: "park".into(), instance: parked(0), order });
    let seat = |n, generation| Seat {
        group: "park".into(),
        slot: slot(n),
        generation: model::Generation(generation),
    };
    let founder = Manager { program: Program { version: "0.3.0".into(), level: 2 }, ..manager(1) };
    let machine = Machine::new("i2".into(), Some("simulator/compute".into()));
    let on_machine = Manager { program: founder.program.clone(), instance: Some(machine), ..manager(5) };
    let old = Claim::Destroy {
        instance: "i1".into(),
        slot: Some(slot(1)),
        template: Revision(1),
        reason: Reason::RollingUpdate,
    };
    vec![
        Change::Bootstrap {
            cluster: "0123456789abcdef0123456789abcdef".into(),
            lineage: 1,
            manager: founder.clone(),
            authority: None,
        },
        commit(spec("web", "v1", Allocation::Size(2)), None),
        Change::Report(of(1).with_claims((0..2).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            of(1)
                .with_facts((0..2).map(|n| done(at(model::LogIndex(3), n), &format!("i{n}"))))
                .with_facts((0..2).map(|n| Fact::Ready { slot: slot(n), instance: any(&format!("i{n}")) }))
                .with_facts([Fact::AllReplaced(Revision(1))]),
        ),
        Change::Report(of(1).with_facts([Fact::Unhealthy {
            slot: slot(0),
            instance: any("i0"),
            since: Timestamp(1_700_000_000_003),
        }])),
        commit(spec("web", "v2", Allocation::Size(2)), None),
        Change::Report(of(2).with_claims([Claim::replace(slot(1)), Claim::replace(slot(0))])),
        Change::Report(of(2).with_facts([done(at(model::LogIndex(7), 0), "i2")]).with_claims([old.clone()])),
        Change::Report(
            of(2).with_facts([Fact::Ready { slot: slot(1), instance: any("i2") }]).with_claims([old]),
        ),
        Change::Object { key: key(), verb: Verb::Pause },
        Change::Report(
            of(2).with_claims([Claim::replace(slot(0))]).with_repeats([at(model::LogIndex(9), 0)]),
        ),
        Change::Report(of(2).with_facts([done(at(model::LogIndex(9), 0), "i1")])),
        Change::Object { key: key(), verb: Verb::Resume },
        Change::Report(of(2).with_claims([Claim::replace(slot(0))])),
        commit(spec("api", "v1", Allocation::LogicalIds(vec!["a".into()])), None),
        Change::Object { key: ObjectKey::group(&"api".into()), verb: Verb::Release },
        Change::Object { key: key(), verb: Verb::Accept(Revision(2)) },
        Change::Object { key: key(), verb: Verb::Destroy },
        Change::Object { key: key(), verb: Verb::Pause },
        Change::Report(of(2).with_facts([
            Fact::Gone { slot: slot(1), instance: of_compute("i1") },
            Fact::Ready { slot: slot(1), instance: of_compute("i2") },
            Fact::Unhealthy { slot: slot(1), instance: of_compute("i2"), since: Timestamp(7) },
        ])),
        Change::Report(of(2).with_facts([Fact::NotDrained {
            instance: of_compute("i2"),
            message: "the node is busy".into(),
        }])),
        commit(GroupSpec { healing, ..spec("db", "v1", Allocation::Size(1)) }, None),
        Change::Strays(Strays {
            group: "db".into(),
            fate: StrayFate::Adopted,
            items: vec![Stray { instance: of_compute("i9"), template: Revision(0), slot: Some(slot(0)) }],
        }),
        Change::Strays(Strays {
            group: "db".into(),
            fate: StrayFate::Destroyed,
            items: vec![Stray { instance: of_compute("i8"), template: Revision(0), slot: None }],
        }),
        Change::Strays(Strays {
            group: "db".into(),
            fate: StrayFate::Destroyed,
            items: vec![Stray { instance: of_compute("i9"), template: Revision(0), slot: None }],
        }),
        Change::Join { manager: on_machine, token: None },
        Change::Lead { node: NodeId(1) },
        Change::SetVariable { key: "infrakit/max-instances".into(), value: "7".into() },
        Change::Report(of(2).with_facts([Fact::Started { instance: of_compute("i2") }])),
        Change::Duplicate { node: NodeId(1) },
        commit(spec("api", "v2", Allocation::LogicalIds(vec!["a".into()])), None),
        Change::Report(of(2).with_facts([Fact::MembersKnown])),
        Change::RemoveVariable { key: "infrakit/max-instances".into() },
        Change::RemoveVariable { key: "infrakit/max-instances".into() },
        commit(GroupSpec { updating, ..spec("roll", "v1", Allocation::Size(4)) }, None),
        finding(Finding::CanariesHealthy),
        finding(Finding::CanariesProven),
        finding(Finding::Failed { slot: slot(0), generation: model::Generation(3), message: String::new() }),
        finding(Finding::NoProgress { message: String::new() }),
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Pause) },
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Resume) },
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Promote) },
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Abort) },
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Pause) },
        // Of what is remembered of single members.
        commit(GroupSpec { healing: more_healing, ..spec("sick", "v1", Allocation::Size(3)) }, None),
        Change::Report(of_sick().with_claims((0..3).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            of_sick()
                .with_facts((0..3).map(|n| done(at(model::LogIndex(46), n), &format!("s{n}"))))
                .with_facts(
                    (0..3).map(|n| Fact::Ready { slot: slot(n), instance: of_compute(&format!("s{n}")) }),
                ),
        ),
        Change::Report(of_sick().with_facts([
            Fact::AllReplaced(Revision(1)),
            Fact::Unhealthy {
                slot: slot(1),
                instance: of_compute("s1"),
                since: Timestamp(1_700_000_000_040),
            },
            Fact::Restarted { instance: of_compute("s1") },
        ])),
        Change::Report(of_sick().with_claims([Claim::replace(slot(1))])),
        order("s0", Order::Protect),
        order("s0", Order::Unprotect),
        order("s0", Order::Ignore),
        order("s0", Order::Heed),
        order("s0", Order::Restart),
        order("s2", Order::Preserve),
        order("s0", Order::Replace),
        order("s0", Order::Destroy),
        Change::Report(of_sick().with_claims([Claim::Destroy {
            instance: "s0".into(),
            slot: Some(slot(0)),
            template: Revision(1),
            reason: Reason::Remediation,
        }])),
        order("s1", Order::Shrink),
        commit(GroupSpec { updating: in_windows, ..spec("roll", "v2", Allocation::Size(4)) }, None),
        Change::Object { key: roll.clone(), verb: Verb::Rollout(Steer::Restart) },
        // Of members that get another template while they run, and of one without work.
        commit(park("{}"), None),
        Change::Report(of_park(1).with_claims((0..2).map(|n| Claim::provision(slot(n))))),
        Change::Report(
            of_park(1)
                .with_facts((0..2).map(|n| done(at(model::LogIndex(63), n), &format!("p{n}"))))
                .with_facts((0..2).map(|n| Fact::Ready { slot: slot(n), instance: parked(n) })),
        ),
        commit(park("{\"Health\":null}"), None),
        Change::Report(of_park(2).with_facts([Fact::Updating { slot: slot(0), instance: parked(0) }])),
        Change::Report(of_park(2).with_facts([Fact::Updated { instance: parked(0), template: Revision(2) }])),
        Change::Report(of_park(2).with_facts([Fact::Updating { slot: slot(1), instance: parked(1) }])),
        order_parked(Order::Drain),
        Change::Report(of_park(2).with_facts([Fact::Drained { instance: parked(0) }])),
        order_parked(Order::Activate),
        order_parked(Order::Drain),
        Change::Report(of_park(2).with_facts([Fact::Drained { instance: parked(0) }])),
        // Of a manager on a member of a group.
        Change::CreateToken(NewToken { seat: Some(seat(0, 1)), ..new_token("seat", Role::Manager) }),
        Change::CreateToken(NewToken { seat: Some(seat(0, 9)), ..new_token("gone", Role::Manager) }),
        Change::Join {
            manager: Manager { program: founder.program.clone(), ..manager(9) },
            token: Some(TokenId::new("seat")),
        },
        Change::Join {
            manager: Manager { program: founder.program.clone(), ..manager(10) },
            token: Some(TokenId::new("gone")),
        },
        // Nobody asked for it.
        Change::Report(of_park(2).with_facts([Fact::Activated { instance: parked(1) }])),
        // Of variables that are changed together.
        Change::ChangeVariables {
            changes: vec![variable("a/b", Some("1"), Some(0)), variable("a/c", Some("x"), None)],
            if_version: None,
        },
        Change::ChangeVariables { changes: vec![variable("a/b", Some("2"), Some(0))], if_version: None },
        Change::ChangeVariables {
            changes: vec![variable("a/c", None, None), variable("a/b", Some("3"), None)],
            if_version: None,
        },
        Change::Report(of_park(2).with_facts([Fact::OutOfSight])),
        commit(
            GroupSpec {
                majors: Majors { instance: Some(1), flavor: Some(0) },
                ..spec("pinned", "v1", Allocation::Size(1))
            },
            None,
        ),
        // One after the other changes it.
        terraform(Step::Lock { id: "1".into(), about: "{}".into() }),
        terraform(Step::Lock { id: "2".into(), about: "{}".into() }),
        terraform(Step::Write { lock: Some("1".into()), content: Secret::new(&b"{}"[..]) }),
        terraform(Step::Write { lock: None, content: Secret::new(&b"[]"[..]) }),
        terraform(Step::Unlock { id: "1".into() }),
        terraform(Step::Write { lock: Some("1".into()), content: Secret::new(&b"[]"[..]) }),
        terraform(Step::Lock { id: "3".into(), about: "{}".into() }),
        Change::Terraform { name: StateName::new("other"), step: Step::Remove { lock: None } },
        Change::Report(
            of_sick().with_facts([Fact::Failed { instance: of_compute("s1"), message: "has failed".into() }]),
        ),
        finding(Finding::OnlyStayingLeft),
        finding(Finding::MoreToReplace),
        Change::ChangeVariables {
            changes: vec![variable("z", Some("1"), None)],
            if_version: Some(model::command::VariablesVersion { last: model::LogIndex(7), count: 2 }),
        },
    ]
}
