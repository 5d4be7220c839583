//! Fitting workloads onto nodes.

use spi::workloads::{CPU, Node, Requirement, Snapshot, Taint, Toleration, Workload};

use crate::fleet::{DELAY, Fleet, instance, task};

fn added_for(pending: Vec<Workload>) -> u32 {
    let mut fleet = Fleet::of(1).with_workloads();
    fleet.groups[0].template.labels.insert("cores".into(), "8".into());
    fleet.pending = pending;
    fleet.run(10);
    fleet.created
}

/// Members that each run these tasks.
fn running(tasks: &[&[u64]]) -> Fleet {
    let mut fleet = Fleet::of(1).with_workloads();
    fleet.policy.min = tasks.len() as u32;
    fleet.run(3);
    fleet.policy.min = 0;
    tasks
        .iter()
        .enumerate()
        .for_each(|(at, it)| fleet.node(at).workloads = it.iter().copied().map(task).collect());
    fleet
}

#[test]
fn a_burst_that_arrives_in_parts_counts_the_machines_on_their_way() {
    let mut fleet = Fleet::of(1).with_workloads();
    for _ in 0..20 {
        fleet.pending.extend(vec![task(300); 5]);
        fleet.run(1);
    }
    fleet.run(10);
    assert_eq!(fleet.created, 34);
}

#[test]
fn large_workloads_are_placed_first() {
    assert_eq!(added_for([300, 300, 300, 700, 700, 700].map(task).into()), 3);
}

#[test]
fn it_does_not_grow_for_work_that_would_not_fit_anyway() {
    let with = |key: &str, operator: &str, value: &str| {
        let requirement =
            Requirement { key: key.into(), operator: operator.into(), values: vec![value.into()] };
        Workload { selectors: vec![vec![requirement]], ..task(1) }
    };
    let gpu = Workload { requests: [("GPU".into(), 1)].into(), ..task(1) };
    for unfit in [
        task(1001),
        gpu,
        with("cores", "In", "4"),
        with("cores", "NotIn", "8"),
        with("cores", "Lt", "8"),
        with("x", "Exists", ""),
        with("cores", "Like", "8"),
    ] {
        assert_eq!(added_for(vec![unfit.clone()]), 0, "{unfit:?}");
    }
    for fit in [task(1000), with("cores", "Gt", "7"), with("x", "NotIn", "y"), with("x", "DoesNotExist", "")]
    {
        assert_eq!(added_for(vec![fit.clone()]), 1, "{fit:?}");
    }
}

#[test]
fn a_host_port_needs_a_node_for_each_replica() {
    assert_eq!(added_for(vec![Workload { limits: [("tcp/80".into(), 1)].into(), ..task(1) }; 3]), 3);
}

#[test]
fn each_workload_gets_the_first_group_that_fits_it() {
    let mut fleet = Fleet::of(2).with_workloads();
    fleet.groups[0].template.capacity.insert("GPU".into(), 2);
    fleet.groups[0].template.taints.push(Taint {
        key: "GPU".into(),
        value: String::new(),
        effect: "NoSchedule".into(),
    });
    let tolerations = vec![Toleration { key: Some("GPU".into()), ..Toleration::default() }];
    fleet.pending = vec![Workload { requests: [("GPU".into(), 1)].into(), tolerations, ..task(1) }; 3];
    fleet.pending.push(task(10));
    fleet.run(5);
    assert_eq!(fleet.sizes(), [2, 1]);
}

#[test]
fn a_machine_of_unknown_size_is_measured_before_more_are_created() {
    let mut fleet = Fleet::of(1).with_workloads();
    let measured = std::mem::take(&mut fleet.groups[0].template);
    fleet.pending = vec![task(500); 10];
    fleet.run(1);
    fleet.decide();
    assert_eq!(fleet.sizes(), [1]);
    fleet.groups[0].template = measured;
    fleet.run(5);
    assert_eq!(fleet.sizes(), [5]);
}

#[test]
fn the_emptiest_member_whose_work_fits_elsewhere_goes() {
    let mut fleet = running(&[&[600], &[100, 100], &[700], &[50]]);
    fleet.node(3).workloads[0].pinned = "it has no controller".into();
    fleet.node(1).workloads.push(Workload { daemon: true, ..task(790) });
    fleet.run(DELAY);
    assert_eq!(fleet.decide().resizes[0].remove, ["i2", "i1"].map(instance));
}

#[test]
fn two_members_do_not_both_count_on_the_same_free_room() {
    let mut fleet = running(&[&[600], &[400], &[600]]);
    fleet.run(DELAY);
    assert_eq!(fleet.decide().resizes[0].remove, [instance("i2")]);
}

#[test]
fn a_manager_and_a_member_without_a_known_node_stay() {
    let mut fleet = running(&[&[], &[], &[]]);
    fleet.node(0).manager = true;
    fleet.groups[0].members[1].node = None;
    fleet.run(DELAY + 5);
    assert_eq!(fleet.sizes(), [2]);
}

#[test]
fn a_cordoned_member_is_not_taken_for_one_on_its_way() {
    let mut fleet = running(&[&[]]);
    fleet.node(0).schedulable = false;
    fleet.pending = vec![task(1)];
    fleet.run(5);
    assert_eq!(fleet.sizes(), [2]);
}

#[test]
fn spare_members_are_kept_empty_and_do_not_flap() {
    let mut fleet = running(&[&[900]]);
    fleet.policy.spare = 2;
    fleet.run(2 * DELAY);
    assert_eq!((fleet.sizes(), fleet.created), (vec![3], 3));
}

#[test]
fn a_template_promises_only_what_all_members_have() {
    let member = |zone: &str, cpu| Node {
        instance: zone.into(),
        schedulable: true,
        labels: [("zone".into(), zone.into()), ("os".into(), "linux".into())].into(),
        own_labels: [("host".into(), "a".into())].into(),
        capacity: [(CPU.into(), cpu)].into(),
        taints: ["all", zone].map(|key| Taint { key: key.into(), ..Taint::default() }).into(),
        workloads: vec![task(5), Workload { daemon: true, ..task(7) }],
        ..Node::default()
    };
    let template = autoscale::template_of(&Snapshot {
        nodes: vec![member("a", 4), member("b", 2)],
        ..Snapshot::default()
    });
    assert_eq!((template.labels.len(), template.own_labels.len(), template.capacity[CPU]), (1, 0, 2));
    assert_eq!(Vec::from_iter(template.taints.iter().map(|it| it.key.as_str())), ["all"]);
    assert_eq!(Vec::from_iter(template.workloads.iter().map(|it| it.requests[CPU])), [7]);
}

#[test]
fn an_empty_member_that_cannot_be_removed_is_a_spare() {
    let mut fleet = running(&[&[900]]);
    (fleet.policy.spare, fleet.groups[0].template.manager) = (2, true);
    fleet.run(20);
    assert_eq!(fleet.sizes(), [3]);
}
