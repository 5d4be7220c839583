use serde_json::{Value, json};

use super::*;
use crate::engine::{Availability, State};
use crate::fake::{self, Fake};
use crate::link;

fn query(link: &str, known: &[&str]) -> VolumeQuery {
    VolumeQuery { instance: fake::member(link), known: known.iter().map(|it| (*it).to_owned()).collect() }
}

async fn report_of(fake: &Fake, link: &str, known: &[&str]) -> VolumeReport {
    report(fake, &[query(link, known)]).await.expect("the engine answers").pop().expect("a report")
}

fn names(report: &VolumeReport) -> Vec<&str> {
    report.volumes.iter().map(|it| it.name.as_str()).collect()
}

fn volume(name: &str) -> Value {
    json!({"Type": "volume", "Source": name})
}

fn with_driver(driver: Value) -> Value {
    json!({"Type": "volume", "Source": "data", "VolumeOptions": {"DriverConfig": driver}})
}

fn bind(path: &str) -> Value {
    json!({"Type": "bind", "Source": path})
}

/// The node `a` runs the service `db` with these mounts.
fn swarm_with(mounts: Value) -> Fake {
    let fake = Fake::of(vec![fake::node("a", "a"), fake::node("b", "b")]);
    fake.world().deploy("db", "a", json!({"ContainerSpec": {"Mounts": mounts}}));
    fake
}

fn set_status(fake: &Fake, status: Value) {
    fake.world().history[0].status = serde_json::from_value(status).expect("a status");
}

fn engine_volume(name: &str, driver: &str, labels: Value) -> bollard::models::Volume {
    let volume = json!({"Name": name, "Driver": driver, "Mountpoint": "", "Labels": labels, "Options": null, "Scope": "local"});
    serde_json::from_value(volume).expect("a volume")
}

#[tokio::test]
async fn only_mounts_on_the_nodes_own_disk_are_reported() {
    for (mount, expected) in [
        (volume("data"), Some("volume/data")),
        (volume("{{.Service.Name}}-{{ .Task.Slot }}-{{.Node.Hostname}}"), Some("volume/db-1-localhost")),
        (
            with_driver(json!({"Options": {"type": "none", "o": "bind", "device": "/srv"}})),
            Some("volume/data"),
        ),
        (with_driver(json!({"Name": "local", "Options": {"size": "1G"}})), Some("volume/data")),
        (with_driver(json!({"Name": "local", "Options": {"type": "nfs"}})), None),
        (with_driver(json!({"Name": "ebs"})), None),
        (volume(""), None),
        (json!({"Type": "tmpfs"}), None),
        (json!({"Type": "cluster", "Source": "data"}), None),
        (bind("/srv//db/"), Some("bind/srv/db")),
        (bind("/run/../srv"), Some("bind/srv")),
        (bind("/etc/letsencrypt"), Some("bind/etc/letsencrypt")),
        (bind("/development"), Some("bind/development")),
        (json!({"Type": "bind", "Source": "/srv", "ReadOnly": true}), None),
        (bind("/var/run/docker.sock"), None),
        (bind("/var/lib/docker/volumes/"), None),
        (bind("/etc/localtime"), None),
        (bind("/"), None),
    ] {
        let fake = swarm_with(json!([mount]));
        assert_eq!(names(&report_of(&fake, "a", &[]).await), Vec::from_iter(expected), "{mount}");
        assert_eq!(report_of(&fake, "b", &[]).await.volumes, []);
    }
}

#[tokio::test]
async fn every_task_that_may_have_started_counts_also_on_a_node_that_is_down() {
    for (status, counts) in [
        (json!({"State": "pending"}), false),
        (json!({"State": "rejected"}), false),
        (json!({"State": "rejected", "ContainerStatus": {"ContainerID": "c"}}), true),
        (json!({"State": "assigned"}), true),
        (json!({"State": "shutdown"}), true),
        (json!({"State": "orphaned"}), true),
    ] {
        let fake = swarm_with(json!([volume("data")]));
        fake.world().nodes[0].state = State::Down;
        set_status(&fake, status.clone());
        let held = Volume { name: "volume/data".into(), users: vec!["service/db".into()] };
        assert_eq!(
            report_of(&fake, "a", &[]).await.volumes,
            Vec::from_iter(counts.then_some(held)),
            "{status}"
        );
    }
}

#[tokio::test]
async fn a_machine_that_joined_again_keeps_the_volumes_of_its_old_node() {
    let fake = swarm_with(json!([volume("data")]));
    fake.world().nodes[0].state = State::Down;
    fake.world().nodes.push(fake::node("new", "a"));
    assert_eq!(names(&report_of(&fake, "a", &[]).await), ["volume/data"]);
}

#[tokio::test]
async fn a_removed_service_releases_nothing() {
    let fake = swarm_with(json!([volume("data")]));
    fake.world().services.clear();
    assert_eq!(report_of(&fake, "a", &["volume/data"]).await.released, [""; 0]);
    fake.world().history.clear();
    assert_eq!(report_of(&fake, "a", &["volume/data"]).await.released, [""; 0]);
}

#[tokio::test]
async fn a_cache_is_released_unless_another_service_keeps_data_in_it() {
    let known = ["bind/srv", "volume/data"];
    for label in [storage::CACHE, storage::MOVABLE] {
        let fake = swarm_with(json!([volume("data"), bind("/srv")]));
        fake.world().services[0].spec.as_mut().expect("a spec").labels =
            Some([(label.into(), "true".into())].into());
        let found = report_of(&fake, "a", &known).await;
        assert_eq!(found.volumes, []);
        assert_eq!(found.released, known);
        fake.world().deploy("other", "a", json!({"ContainerSpec": {"Mounts": [volume("data")]}}));
        assert_eq!(report_of(&fake, "a", &known).await.released, ["bind/srv"]);
    }
}

#[tokio::test]
async fn the_label_of_a_service_that_only_reads_a_volume_does_not_release_it() {
    let fake = swarm_with(json!([{"Type": "volume", "Source": "data", "ReadOnly": true}]));
    fake.world().services[0].spec.as_mut().expect("a spec").labels =
        Some([(storage::MOVABLE.into(), "true".into())].into());
    assert_eq!(report_of(&fake, "a", &["volume/data"]).await.released, [""; 0]);
}

#[tokio::test]
async fn a_label_on_a_mount_also_covers_the_services_older_tasks() {
    let fake = swarm_with(json!([volume("data"), volume("logs")]));
    let cache =
        json!({"Type": "volume", "Source": "logs", "VolumeOptions": {"Labels": {"infrakit.cache": "true"}}});
    fake.world().deploy("db", "a", json!({"ContainerSpec": {"Mounts": [volume("data"), cache]}}));
    let found = report_of(&fake, "a", &["volume/data", "volume/logs"]).await;
    assert_eq!(names(&found), ["volume/data"]);
    assert_eq!(found.released, ["volume/logs"]);
}

#[tokio::test]
async fn the_connected_engine_shows_its_other_volumes_and_the_deleted_ones() {
    let fake = swarm_with(json!([volume("data"), bind("/srv")]));
    fake.world().own = "a".into();
    fake.world().volumes.volumes = vec![
        engine_volume("plain", "local", Value::Null),
        engine_volume("cache", "local", json!({"infrakit.cache": "true"})),
        engine_volume("remote", "ebs", Value::Null),
        engine_volume(&"a".repeat(64), "local", Value::Null),
    ];
    let known = ["bind/old", "volume/data", "volume/old"];
    let found = report_of(&fake, "a", &known).await;
    assert_eq!(
        names(&found),
        ["bind/srv", "volume/data", "volume/plain"],
        "a live task may be about to create its volume"
    );
    assert_eq!(found.released, ["volume/old"]);
    assert_eq!(
        report_of(&fake, "b", &known).await,
        VolumeReport { instance: "i-b".into(), ..Default::default() }
    );

    set_status(&fake, json!({"State": "shutdown"}));
    assert_eq!(report_of(&fake, "a", &known).await.released, ["volume/data", "volume/old"]);
    fake.world().volumes.is_complete = false;
    assert_eq!(report_of(&fake, "a", &known).await.released, [""; 0]);
}

#[tokio::test]
async fn a_large_group_costs_one_list_and_a_member_without_a_node_gets_no_report() {
    let links: Vec<String> = (0..501).map(|it| it.to_string()).collect();
    let fake = Fake::of(links[1..].iter().map(|it| fake::node(it, it)).collect());
    let members: Vec<_> = links.iter().map(|it| query(it, &[])).collect();
    assert_eq!(report(&fake, &members).await.expect("the engine answers").len(), 500);
    assert_eq!(fake.lists(), 1);
    fake.is_away(true);
    assert!(report(&fake, &members).await.is_err());
}

#[tokio::test]
async fn managers_are_not_in_maintenance_if_most_of_them_are_drained() {
    let fake = Fake::of(["a", "b", "c"].map(|it| fake::manager(it, it, true)).into());
    for (drained, expected) in [(0, true), (1, false), (2, false)] {
        fake.world().nodes[drained].spec.availability = Availability::Drain;
        assert_eq!(report_of(&fake, "a", &[]).await.in_maintenance, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_users_drain_or_pause_is_maintenance() {
    let turn = tokio::sync::Mutex::default();
    let who = crate::verdict::Who::Link("a".into());
    for (availability, expected) in
        [(Availability::Active, false), (Availability::Pause, true), (Availability::Drain, true)]
    {
        let fake = Fake::of(vec![fake::node("a", "a")]);
        fake.world().nodes[0].spec.availability = availability;
        assert_eq!(report_of(&fake, "a", &[]).await.in_maintenance, expected);
        drain::Drain::new(&fake, std::time::Duration::from_secs(45), &turn)
            .rest(&who)
            .await
            .expect("it has no tasks");
        assert_eq!(
            report_of(&fake, "a", &[]).await.in_maintenance,
            expected,
            "our own drain changes nothing"
        );
        fake.world().nodes[0].labels.insert(link::BOOT.into(), "running".into());
        assert!(!report_of(&fake, "a", &[]).await.in_maintenance);
    }
}
