//! The gRPC definitions, events and metrics of every release still exist.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use api::proto as pb;
use cluster_tests::{check_golden, group, program, until};

use super::deployment::Deployment;

#[test]
fn every_released_method_field_and_role_is_unchanged() {
    let definitions = include_str!(concat!(env!("OUT_DIR"), "/definitions.txt"));
    let with_role = |line: &str| match line.split(' ').find(|word| word.starts_with('/')) {
        Some(path) => {
            format!("{line} requires {}", api::required_role(path).map_or("nothing", model::Role::as_str))
        }
        None => line.to_owned(),
    };
    check_golden("proto.txt", &definitions.lines().map(with_role).collect(), &BTreeSet::new());
}

#[test]
fn every_released_event_name_is_still_emitted() {
    let current: BTreeSet<String> = model::event::Kind::all().map(|it| it.as_str().to_owned()).collect();
    let through_legacy_api = |kind: &String| {
        api::legacy::event(pb::Event { kind: kind.clone(), ..Default::default() }).expect("an event").kind
    };
    check_golden("events.txt", &current, &current.iter().map(through_legacy_api).collect());
}

fn scrape(port: u16) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    Some(text)
}

/// The type of each metric, the name of each series, and each of its labels.
fn metric_names(text: &str) -> BTreeSet<String> {
    let mut names: BTreeSet<String> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect();
    for sample in text.lines().filter(|line| line.starts_with("infrakit_")) {
        let (series, labels) = sample.split_once(['{', ' ']).expect("a name and a value");
        let labels = labels.split("\",").filter_map(|it| it.split_once('='));
        names.extend(labels.map(|(label, _)| format!("{series}{{{label}}}")));
        names.insert(series.to_owned());
    }
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn every_released_metric_is_still_exported() {
    let deployment = Deployment::start(&program(), 2).await;
    // Some series exist only after a refusal for capacity, or after a backup.
    deployment.write("lab/faults/provision", "refuse x 1");
    deployment.write("web.yaml", &group("web", 1, "v1"));
    deployment.cli.succeeds("group commit --wait web.yaml");
    deployment.write(
        "stock.yaml",
        "kind: inventory\nmetadata: {name: stock}\nproperties: {all: [{plugin: simulator/disk}]}\n",
    );
    deployment.cli.succeeds("apply --wait stock.yaml");
    let leader = deployment.leader().await;
    let is_complete = |text: &String| text.contains("infrakit_backup_age_seconds");
    let text =
        until("a backup is taken", async || scrape(deployment.ports[leader].monitor).filter(is_complete))
            .await;
    check_golden("metrics.txt", &metric_names(&text), &BTreeSet::new());
}
