//! Applying specs as a CI pipeline does: directories, apply sets, notes, warnings and waiting.

use std::fs;

use cluster_tests::{Cluster, group, until};
use serde_json::Value;

fn write(cluster: &Cluster, name: &str, text: impl AsRef<[u8]>) -> String {
    let path = cluster.path().join(name);
    fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
    fs::write(&path, text).expect("a file");
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_destroys_only_what_the_same_set_applied() {
    let cluster = Cluster::of(1).await;
    let web = write(&cluster, "specs/web.yaml", group("web", 1, "v1"));
    let db = write(&cluster, "specs/deep/er/db.yaml", group("db", 1, "v1"));
    let moved = write(&cluster, "specs/moved.yaml", group("moved", 1, "v1"));
    write(&cluster, "specs/web.schema.json", cluster.expect(0, &format!("schema show {web}")).0);
    let specs = cluster.path().join("specs");
    std::os::unix::fs::symlink(&specs, specs.join("deep/circle")).expect("a link");
    let specs = specs.display();
    let (out, err) = cluster.expect(0, &format!("validate {specs}"));
    assert!(
        out == "moved: valid\nweb: valid\n" && err.contains("-R") && err.contains("db.yaml"),
        "{out}{err}"
    );

    cluster.commit(&group("manual", 1, "v1")).await.expect("it is accepted");
    cluster.expect(0, &format!("apply -R {specs} --applyset ci --note first --wait"));
    assert!(cluster.expect(0, "rollout history db").0.contains("(note: first)"));
    assert!(cluster.expect(0, &format!("apply {moved} --applyset other")).0.contains("unchanged"));
    // The groups in files that are skipped would be destroyed.
    cluster.expect(65, &format!("apply {specs} --applyset ci --prune --yes"));
    let link = format!("{specs}/link.yaml");
    std::os::unix::fs::symlink("nowhere", &link).expect("a link");
    cluster.expect(65, &format!("apply -R {specs} --applyset ci --prune --yes"));
    [db, moved, link].iter().for_each(|it| fs::remove_file(it).expect("it is removed"));

    let prune = format!("-R {specs} --applyset ci --prune");
    let (plan, _) = cluster.expect(2, &format!("plan {prune} --detailed-exitcode -o json"));
    let plan: Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(plan["prune"], serde_json::json!([{"group": "db", "instances": 1}]));
    cluster.expect(64, &format!("apply -R {specs} --prune --yes"));
    cluster.expect(6, &format!("apply {prune}"));
    cluster.expect(0, &format!("apply {prune} --yes --wait"));
    assert_eq!(cluster.expect(0, "group ls -o name").0, "manual\nmoved\nweb\n");
    cluster.expect(0, &format!("plan {prune} --detailed-exitcode"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_in_utf_16_is_read_from_a_file_url() {
    let cluster = Cluster::of(1).await;
    let text = format!("\u{feff}{}", group("web", 7, "v1").replace("Size: 7", "Size: {{ var `n` }}"));
    let file =
        write(&cluster, "my web.yaml", text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    cluster.expect(0, &format!("apply file://{} --var n=2", file.replace(' ', "%20")));
    cluster.settles("web", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_warns_when_a_boot_script_file_has_changed_until_the_members_are_replaced() {
    let cluster = Cluster::of(1).await;
    let script = write(&cluster, "scripts/boot.sh", "echo one");
    let mut plugin = std::process::Command::new(cluster_tests::program());
    plugin.args([
        "plugin",
        "start",
        "vanilla:scripted",
        "--set",
        &format!("scripts={}", cluster.path().join("scripts").display()),
    ]);
    let _plugin =
        KillOnDrop(plugin.env("INFRAKIT_PLUGINS_DIR", cluster.plugins_dir()).spawn().expect("it starts"));
    let spec = format!(
        "ID: web\nProperties: {{Allocation: {{Size: 2}}, Instance: {{Plugin: simulator/compute}}, \
         Flavor: {{Plugin: scripted, Properties: {{InitScriptTemplateURL: 'file://{script}'}}}}}}"
    );
    until("the plugin accepts it", async || cluster.commit(&spec).await.ok()).await;
    cluster.settles("web", 2).await;
    let plan = format!("plan {}", write(&cluster, "web.yaml", &spec));
    assert_eq!(cluster.expect(0, &plan).1, "");
    fs::write(&script, "echo two").expect("it is changed");
    let warning = cluster.expect(0, &plan).1;
    assert!(warning.contains("boot.sh has changed since 2 of the members"), "{warning}");
    cluster.expect(0, "rollout restart web");
    assert!(cluster.expect(0, "rollout status web --wait").0.contains("Succeeded"));
    assert_eq!(cluster.expect(0, &plan).1, "");
}

struct KillOnDrop(std::process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_rollout_fails_even_if_it_was_rolled_back_before_the_wait_began() {
    let cluster = Cluster::of(1).await;
    let spec = |state: &str| {
        format!(
            "ID: web\nProperties: {{Allocation: {{Size: 1}}, Flavor: {{Plugin: vanilla}}, Updating: {{OnFailure: Rollback, \
             HealthyDeadline: 1s}}, Instance: {{Plugin: simulator/compute, Properties: {{simulator_state: {state}}}}}}}"
        )
    };
    cluster.commit(&spec("running")).await.expect("it is accepted");
    cluster.expect(0, "rollout status web --wait");
    cluster.commit(&spec("failed 3")).await.expect("it is accepted");
    until("it is rolled back", async || cluster.describe("web").await.filter(|it| it.phase == "RolledBack"))
        .await;
    cluster.expect(1, "rollout status web --wait");
    cluster.expect(0, "rollout status web");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_is_checked_without_touching_the_data_directory() {
    let cluster = Cluster::of(1).await;
    let data = cluster.path().join("new");
    let check = |code, more: &str| {
        let file = write(&cluster, "m.yaml", format!("name: m\ndata-dir: {}\n{more}", data.display()));
        cluster.expect(code, &format!("manager start --check --config {file}"));
    };
    check(0, "bootstrap: true\nplugin: [simulator]\nset: [types=a]");
    check(64, "");
    check(64, "bootstrap: true\nplugin: [simulator]\nset: [typo=a]");
    check(64, "join: [127.0.0.1:1]\ntoken-file: /nonexistent");
    check(65, "bootstrapp: true");
    check(65, "bootstrap: true\nbackup-dir: ~/backups");
    assert!(!data.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_group_is_not_pruned_until_its_successor_is_ready() {
    let cluster = Cluster::of(1).await;
    let file = write(&cluster, "web.yaml", group("old", 1, "v1"));
    let apply = format!("apply {file} --applyset ci --prune --yes --wait");
    cluster.expect(0, &apply);
    write(&cluster, "web.yaml", group("new", 1, "v2, simulator_state: starting"));
    let (_, err) = cluster.expect(3, &format!("{apply} --timeout 2s"));
    assert!(err.contains("nothing was pruned"), "{err}");
    cluster.settles("old", 1).await;
    write(&cluster, "web.yaml", group("newer", 1, "v3"));
    cluster.expect(0, &apply);
    assert_eq!(cluster.expect(0, "group ls -o name").0, "newer\n");
}
