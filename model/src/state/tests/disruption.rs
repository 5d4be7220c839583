use serde_json::json;

use super::*;
use crate::command::{MemberOrder, Order, Steer};
use crate::ids::{InstanceRef, Revision};
use crate::objects::{check, key};

const CONTROL_PLANE: &str = "prod-control-plane";
const WORKERS: &str = "prod-workers";

fn pool(id: &str, size: u32, release: u32) -> GroupSpec {
    let mut pool = spec(id, Allocation::Size(size));
    let token = if id == CONTROL_PLANE { crate::joining::JOIN_TOKEN } else { "" };
    pool.template.flavor.properties =
        Opaque::from_json(json!({"Token": token, "Version": release}).to_string());
    pool
}

fn member(group: &str, slot: u32) -> InstanceRef {
    let plugin = pool(group, 1, 1).template.instance.plugin;
    InstanceRef::new(&plugin, &format!("{group}-{slot}").as_str().into())
}

impl Machine {
    /// Three ready control-plane machines, and ready workers.
    fn with_pools(workers: u32, allows_downtime: bool) -> Self {
        let mut machine = Self::new();
        machine.state.level = 5;
        let properties = json!({
            "Kubernetes": {"Version": "1.34"},
            "Provider": {"Plugin": "hetzner", "Location": "nbg1"},
            "Access": {"SSHKey": "key.pub"},
            "Workers": {"workers": {"Size": workers}},
            "Maintenance": {"Windows": ["Sun 03:00-06:00"], "AllowDowntime": allows_downtime},
        });
        let options = json!({"Groups": [CONTROL_PLANE, WORKERS]});
        let (cluster, _) = check(key("cluster/prod").unwrap(), properties, options).unwrap();
        let pools = [(CONTROL_PLANE, 3), (WORKERS, workers)];
        let answer = machine.apply(Change::DeclareObjects {
            objects: vec![cluster.into()],
            groups: pools.map(|(id, size)| Declaration::of(pool(id, size, 1))).into(),
            origin: Default::default(),
            prune: None,
            renames: Default::default(),
        });
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        for (group, size) in pools {
            for n in 0..size {
                let (slot, instance) = (Slot::Ordinal(n), member(group, n));
                let adoption =
                    Adoption { slot: slot.clone(), instance: instance.id.clone(), template: Revision(1) };
                machine.tell(group, Fact::Adopted(adoption));
                machine.tell(group, Fact::Ready { slot, instance });
            }
            machine.tell(group, Fact::AllReplaced(Revision(1)));
        }
        machine
    }

    fn pool(&self, id: &str) -> &GroupState {
        self.state.group(&id.into()).unwrap()
    }

    fn tell(&mut self, group: &str, fact: Fact) {
        let report =
            Report::new(ObjectKey::group(&group.into()), self.pool(group).revision, self.report().term);
        self.apply(Change::Report(report.with_facts([fact])));
    }

    /// Returns whether the update has begun.
    fn drains(&mut self, group: &str, slot: u32) -> bool {
        let instance = member(group, slot);
        self.tell(group, Fact::DrainingForUpdate { slot: Slot::Ordinal(slot), instance: instance.clone() });
        self.pool(group).care.mark(&instance).disruptive_update().is_some()
    }

    fn updates(&mut self, group: &str, slot: u32) {
        assert!(self.drains(group, slot));
        self.tell(group, Fact::Updated { instance: member(group, slot), template: self.pool(group).target });
    }

    fn reboots(&mut self, group: &str, slot: u32) -> bool {
        let order = MemberOrder { group: group.into(), instance: member(group, slot), order: Order::Reboot };
        !matches!(self.apply(Change::Member(order)), Answer::Refused(_))
    }

    fn with_new_release() -> Self {
        let mut machine = Self::with_pools(2, false);
        machine.commit(pool(CONTROL_PLANE, 3, 2));
        machine.commit(pool(WORKERS, 2, 2));
        machine
    }
}

#[test]
fn one_machine_is_drained_at_a_time_and_the_control_plane_comes_first() {
    let mut machine = Machine::with_new_release();
    assert!(!machine.drains(WORKERS, 0));
    assert!(machine.drains(CONTROL_PLANE, 0));
    assert!(!machine.drains(CONTROL_PLANE, 1));
    (0..2).for_each(|slot| machine.updates(CONTROL_PLANE, slot));
    assert!(machine.drains(CONTROL_PLANE, 2));
    assert!(!machine.drains(WORKERS, 0));
    machine.updates(CONTROL_PLANE, 2);
    assert!(machine.drains(WORKERS, 0));
    assert!(!machine.drains(WORKERS, 1));
}

#[test]
fn a_failed_update_stops_every_pool() {
    let mut machine = Machine::with_new_release();
    assert!(machine.drains(CONTROL_PLANE, 0));
    let instance = member(CONTROL_PLANE, 0);
    machine.tell(CONTROL_PLANE, Fact::UpdateUndone { instance: instance.clone(), message: "no good".into() });
    assert_eq!(machine.pool(CONTROL_PLANE).occupied(&instance).unwrap().template, Revision(1));
    assert!(machine.pool(CONTROL_PLANE).is_stopped_by_failure());
    assert!(!machine.drains(CONTROL_PLANE, 1) && !machine.drains(WORKERS, 0));
}

#[test]
fn a_control_plane_that_lacks_a_member_drains_no_other() {
    let mut machine = Machine::with_new_release();
    let (slot, instance) = (Slot::Ordinal(2), member(CONTROL_PLANE, 2));
    machine.tell(CONTROL_PLANE, Fact::Unhealthy { slot, instance, since: Default::default() });
    assert!(!machine.drains(CONTROL_PLANE, 0));
    assert!(machine.drains(CONTROL_PLANE, 2));
}

#[test]
fn a_reboot_needs_a_cluster_at_rest_and_consent_to_downtime() {
    assert!(!Machine::with_new_release().reboots(WORKERS, 0));
    assert!(!Machine::with_pools(1, false).reboots(WORKERS, 0));
    assert!(Machine::with_pools(1, true).reboots(WORKERS, 0));
    let mut machine = Machine::with_pools(2, false);
    assert!(machine.reboots(CONTROL_PLANE, 0));
    assert!(!machine.reboots(CONTROL_PLANE, 1) && !machine.reboots(WORKERS, 0));
}

#[test]
fn only_a_revert_or_the_deadline_supersedes_an_update() {
    let mut machine = Machine::with_new_release();
    assert!(machine.drains(CONTROL_PLANE, 0));
    let is_superseded_after = |machine: &Machine, seconds| {
        let now = machine.state.time + Millis::seconds(seconds);
        machine.pool(CONTROL_PLANE).is_update_superseded(&member(CONTROL_PLANE, 0), now)
    };
    assert!(!is_superseded_after(&machine, 3600));
    machine.commit(pool(CONTROL_PLANE, 3, 3));
    assert!(!is_superseded_after(&machine, 0) && is_superseded_after(&machine, 3600));
    machine.commit(pool(CONTROL_PLANE, 3, 1));
    assert!(is_superseded_after(&machine, 0));
}

#[test]
fn a_control_plane_that_is_rolled_back_stops_the_workers() {
    let steer = |group: &str, steer| Change::Object {
        key: ObjectKey::group(&group.into()),
        verb: Verb::Rollout(steer),
    };
    let mut machine = Machine::with_new_release();
    machine.state.time = machine.state.time + Millis::seconds(1);
    machine.apply(steer(CONTROL_PLANE, Steer::Abort));
    assert!(machine.pool(CONTROL_PLANE).rollout.back);
    assert!(!machine.drains(WORKERS, 0));
    machine.apply(steer(WORKERS, Steer::Pause));
    machine.apply(steer(WORKERS, Steer::Resume));
    assert!(machine.drains(WORKERS, 0));
}

#[test]
fn a_node_that_a_user_has_drained_counts_as_out_of_service() {
    let mut machine = Machine::with_pools(2, false);
    let workers = machine.state.groups.get_mut(&GroupId::new(WORKERS)).map(std::sync::Arc::make_mut).unwrap();
    workers.care.update(&member(WORKERS, 0), |it| it.maintenance = Some(Default::default()));
    assert!(!machine.reboots(WORKERS, 1));
    machine.commit(pool(WORKERS, 2, 2));
    assert!(!machine.drains(WORKERS, 1));
    assert!(machine.drains(WORKERS, 0));
}

fn pool_at_key_stage(id: &str, size: u32, stage: u32) -> GroupSpec {
    let mut pool = pool(id, size, 1);
    let mut properties: serde_json::Value =
        serde_json::from_str(pool.template.flavor.properties.as_json()).unwrap();
    properties["KeyStage"] = stage.into();
    pool.template.flavor.properties = Opaque::from_json(properties.to_string());
    pool
}

#[test]
fn the_keys_advance_by_one_stage_when_every_machine_has_the_current_one_and_never_go_back() {
    let mut machine = Machine::with_pools(1, true);
    let advances = |machine: &mut Machine, stage: u32| {
        let key = key("cluster/prod").unwrap();
        let mut spec = crate::objects::ObjectSpec::clone(&machine.state.objects[&key].spec);
        let mut document: serde_json::Value = serde_json::from_str(spec.document.as_json()).unwrap();
        document["options"]["Resolved"]["KeyStage"] = stage.to_string().into();
        spec.document = Opaque::from_json(document.to_string());
        let pools = [(CONTROL_PLANE, 3), (WORKERS, 1)];
        let answer = machine.apply(Change::DeclareObjects {
            objects: vec![spec.into()],
            groups: pools.map(|(id, size)| Declaration::of(pool_at_key_stage(id, size, stage))).into(),
            origin: Default::default(),
            prune: None,
            renames: Default::default(),
        });
        !matches!(answer, Answer::Refused(_))
    };
    assert!(!advances(&mut machine, 2));
    assert!(advances(&mut machine, 1));
    for (group, size) in [(CONTROL_PLANE, 3), (WORKERS, 1)] {
        assert!(!advances(&mut machine, 2));
        (0..size).for_each(|slot| machine.updates(group, slot));
        machine.tell(group, Fact::AllReplaced(machine.pool(group).target));
    }
    assert!(advances(&mut machine, 2));
    assert!(!advances(&mut machine, 1));
    assert!(matches!(machine.commit(pool_at_key_stage(WORKERS, 1, 1)), Answer::Refused(_)));
    assert!(!matches!(machine.commit(pool_at_key_stage(WORKERS, 2, 2)), Answer::Refused(_)));
}
