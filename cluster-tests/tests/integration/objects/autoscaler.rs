//! Autoscalers, with the simulator as their provider.

use cluster_tests::{Cluster, Prometheus, until, week};
use model::RunStatus;
use spi::Instances;

use super::{apply, assert_refused, describe, instances, run, simulator, until_shown};

fn group(name: &str, subtype: &str, properties: &str) -> String {
    format!(
        "kind: group\nmetadata: {{name: {name}}}\nproperties: {{Allocation: {{Min: 0, Max: 9}}, Flavor: {{Plugin: vanilla}}, \
         Instance: {{Plugin: simulator/{subtype}, Properties: {{{properties}}}}}}}\n---\n"
    )
}

fn autoscaler(name: &str, properties: &str) -> String {
    format!("kind: autoscaler\nmetadata: {{name: {name}}}\nproperties: {{{properties}}}\n")
}

/// Applies `autoscaler/a` without waiting.
fn set(cluster: &Cluster, properties: &str) {
    run(cluster, 0, "apply -", &autoscaler("a", properties));
}

/// Waits until the subtype has so many running and stopped instances.
async fn until_there_are(cluster: &Cluster, subtype: &str, running: usize, stopped: usize) {
    until(&format!("{subtype} has {running} running and {stopped} stopped instances"), async || {
        let all = instances(cluster, subtype).await;
        let count = all
            .iter()
            .filter(|it| it.state.as_ref().is_some_and(|it| it.status == RunStatus::Stopped))
            .count();
        ((all.len() - count, count) == (running, stopped)).then_some(())
    })
    .await;
}

fn created(cluster: &Cluster) -> usize {
    cluster.history().0.iter().filter(|it| it.outcome == "made").count()
}

async fn kill_leader(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.start(leader);
    cluster.until_back(leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_fixed_size_gets_the_warning_that_the_autoscaler_may_undo_it() {
    let cluster = Cluster::of(1).await;
    let web = group("web", "compute", "");
    let schedule = "Schedules: [{Min: 1, Start: '0 8 * * *', End: '0 9 * * *'}]";
    run(
        &cluster,
        0,
        "apply -",
        &(web.clone() + &autoscaler("a", &format!("Groups: [web], Max: 9, {schedule}"))),
    );
    let is_warned = |allocation: &str| {
        run(&cluster, 0, "plan -", &web.replace("Min: 0, Max: 9", allocation))
            .contains("may undo this resize")
    };
    assert!(is_warned("Size: 3"));
    assert!(!is_warned("Min: 3, Max: 9"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_autoscaler_is_refused_at_plan_time() {
    let cluster = Cluster::of(1).await;
    let named = group("db", "compute", "").replace("Min: 0, Max: 9", "LogicalIDs: [x]");
    apply(
        &cluster,
        &[
            group("web", "compute", ""),
            group("api", "compute", ""),
            named,
            autoscaler("a", "Groups: [web], Min: 1, Max: 1"),
        ]
        .concat(),
    );
    let schedule =
        |text: &str| format!("Groups: [api], Max: 1, Schedules: [{{Min: 1, End: '0 9 * * *', {text}}}]");
    for (properties, reason) in [
        ("Groups: [api], Min: 3, Max: 2, Workloads: true", "Min (3) is above Max (2)"),
        ("Groups: [api], Max: 2", "there is no signal"),
        ("Groups: [api], Min: 1, Max: 1, Cooldown: 5m", "unknown field `Cooldown`"),
        ("Groups: [web], Min: 1, Max: 1", "both claim the size of group/web"),
        ("Groups: [none], Min: 1, Max: 1", "group/none, which does not exist"),
        ("Groups: [db], Min: 1, Max: 1", "LogicalIDs cannot be resized"),
        ("Groups: [api], Min: 10, Max: 10", "Allocation.Max of the groups adds up to 9"),
        ("Groups: [api], Max: 1, Workloads: true", "reports no workloads"),
        (&schedule("Start: '0 25 * * *'"), "Schedules[0]: Start: `0 25 * * *` is not a cron expression"),
        (&schedule("Start: '0 8 * * *', TimeZone: Berlin"), "TimeZone: `Berlin`"),
    ] {
        let output = cluster.run(&["plan", "-"], autoscaler("b", properties).as_bytes());
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && printed.contains(reason), "{properties}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_fall_back_and_return_when_there_is_capacity() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &(group("cheap", "compute", "simulator_cap: 3") + &group("dear", "disk", "")));
    let (plugin, spec) =
        (simulator(&cluster).instances("compute"), spi::instance_spec_from_json("{}").expect("a spec"));
    let mut others = Vec::new();
    for _ in 0..2 {
        others.push(plugin.provision(&spec, &Default::default()).await.expect("an instance"));
    }
    set(&cluster, "Groups: [cheap, dear], Min: 3, Max: 3, CapacityBackoff: 2s");
    until_there_are(&cluster, "disk", 2, 0).await;
    until_shown(&cluster, "autoscaler/a", "out of capacity").await;
    for id in others {
        plugin.destroy(&id, "terminate", &Default::default()).await.expect("it is destroyed");
    }
    until_there_are(&cluster, "disk", 0, 0).await;
    cluster.settles("cheap", 3).await;
    assert_eq!(created(&cluster), 2 + 3 + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_fall_back_when_the_preferred_group_delivers_none_by_its_boot_deadline() {
    for (properties, refuses, size) in
        [("simulator_state: failed 1", false, 4), ("simulator_state: starting", false, 1), ("", true, 2)]
    {
        let cluster = Cluster::of(1).await;
        let cheap =
            group("cheap", "compute", properties).replace("Flavor:", "Healing: {BootDeadline: 3s}, Flavor:");
        apply(&cluster, &(cheap + &group("dear", "disk", "")));
        if refuses {
            cluster.fault("provision", "refuse");
        }
        set(&cluster, &format!("Groups: [cheap, dear], Min: {size}, Max: {size}"));
        until_shown(&cluster, "autoscaler/a", "skipped for scale-up").await;
        if refuses {
            std::fs::remove_file(cluster.path().join("lab/faults/provision")).expect("it exists");
        }
        until_there_are(&cluster, "disk", size, 0).await;
        until_there_are(&cluster, "compute", 0, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_combo_without_an_orchestrator_shrinks() {
    let cluster = Cluster::of(1).await;
    let directory = cluster.plugins_dir().display().to_string();
    let _combo = cluster_tests::Process::start(
        &["plugin", "start", "combo", "--plugins-dir", &directory],
        &cluster.path().join("combo.log"),
    );
    until("combo is served", async || spi::Directory::new(&directory).find(&"combo".into()).ok()).await;
    let web = group("web", "compute", "")
        .replace("{Plugin: vanilla}", "{Plugin: combo, Properties: [{Plugin: vanilla}]}");
    apply(&cluster, &(web + &autoscaler("a", "Groups: [web], Min: 2, Max: 2")));
    set(&cluster, "Groups: [web], Min: 1, Max: 1, ScaleDownDelay: 0s");
    cluster.settles("web", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_allocation_is_given_back() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &(group("a", "compute", "simulator_cap: 3") + &group("b", "disk", "")));
    set(&cluster, "Groups: [a, b], Min: 4, Max: 4, AllOrNothing: {Deadline: 5m}");
    cluster.settles("b", 4).await;
    cluster.settles("a", 0).await;
    until_there_are(&cluster, "compute", 0, 0).await;
    assert!(run(&cluster, 0, "events", "").contains("group/a is skipped for scale-up for 5m"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_warm_pool_survives_a_leader_and_is_destroyed_with_its_autoscaler() {
    let mut cluster = Cluster::of(3).await;
    apply(&cluster, &group("web", "compute", ""));
    let pool = |min: u32, max: u32| {
        format!(
            "Groups: [web], Min: {min}, Max: {max}, WarmPool: 2, Schedules: [{{Start: '0 0 1 1 *', End: '1 0 1 1 *', Min: 0}}]"
        )
    };
    cluster.fault("stop", "refuse");
    set(&cluster, &pool(1, 3));
    until_shown(&cluster, "autoscaler/a", "draining and stopping").await;
    kill_leader(&mut cluster).await;
    cluster.fault("stop", "refuse x 1");
    until_there_are(&cluster, "compute", 1, 2).await;
    until_shown(&cluster, "autoscaler/a", "2 stopped instances").await;
    set(&cluster, &pool(2, 2));
    cluster.settles("web", 2).await;
    until_there_are(&cluster, "compute", 2, 1).await;
    assert_eq!(created(&cluster), 3);
    run(&cluster, 0, "delete autoscaler/a --yes --wait", "");
    until_there_are(&cluster, "compute", 2, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Prometheus"]
async fn prometheus_resizes_a_group_and_missing_data_holds_it() {
    let mut cluster = Cluster::of(3).await;
    let prometheus = Prometheus::start(cluster.path()).await;
    let spec = |query: &str, delay: &str| {
        let url = &prometheus.url;
        format!(
            "Groups: [web], Max: 5, ScaleDownDelay: {delay}, Prometheus: [{{URL: '{url}', Query: '{query}', TargetPerMember: 10, Interval: 200ms}}]"
        )
    };
    apply(&cluster, &group("web", "compute", ""));
    assert_refused(
        &cluster,
        65,
        "plan -",
        &autoscaler("a", &spec("sum(jobs", "0s")),
        "Prometheus rejects the query",
    );
    prometheus.set("jobs 25");
    set(&cluster, &spec("sum(jobs) + 0", "0s"));
    cluster.settles("web", 3).await;
    assert!(
        run(&cluster, 0, "events", "")
            .contains("growing group/web from 0 to 3: Prometheus[0]: 25 / 10 per member = 3 members")
    );
    for (metrics, shown) in [("jobs NaN", "returns `NaN`"), ("other 1", "empty result")] {
        prometheus.set(metrics);
        until_shown(&cluster, "autoscaler/a", shown).await;
        assert_eq!(describe(&cluster, "autoscaler/a")["state"], "Stalled");
    }

    // The delay is stored once, so a new leader continues it.
    set(&cluster, &spec("sum(jobs)", "1h"));
    prometheus.set("jobs 5");
    until_shown(&cluster, "autoscaler/a", "shrinks to 1 in 59m5").await;
    let left = |cluster: &Cluster| {
        describe(cluster, "autoscaler/a")["items"]
            .to_string()
            .split_once("shrinks to 1 in ")
            .map(|it| it.1[..3].to_owned())
    };
    kill_leader(&mut cluster).await;
    assert_ne!(until("the new leader shows the delay", async || left(&cluster)).await, "1h0");
    assert_eq!(instances(&cluster, "compute").await.len(), 3);

    let protected = cluster.describe("web").await.expect("a group").slots[2].instance.clone();
    run(&cluster, 0, "instance protect web/2", "");
    set(&cluster, &spec("sum(jobs)", "0s"));
    assert_eq!(cluster.settles("web", 1).await.slots[0].instance, protected);
    drop(prometheus);
    until_shown(&cluster, "autoscaler/a", "cannot reach Prometheus").await;
    assert_eq!((instances(&cluster, "compute").await.len(), created(&cluster)), (1, 3));
}

#[test]
fn a_simulated_week_has_no_reversal_and_is_no_worse_than_thresholds() {
    let [ours, plain] = week::compare(1);
    assert!(
        ours.reversals == 0 && ours.unmet <= plain.unmet && ours.idle <= plain.idle,
        "{ours:?} against {plain:?}"
    );
}
