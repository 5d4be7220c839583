//! Every key that `-o json` printed in a release is still printed.
//!
//! The scenario also runs against the programs of the releases, which is how their keys were recorded. It ignores exit codes for
//! that reason: a command that fails prints none of its keys, and the comparison reports them as lost.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use cluster_tests::{check_json_keys, free_ports, group, program, until};
use serde_json::Value;

use super::deployment::{Cli, Deployment};

/// Collects the JSON keys of commands, as `COMMAND: PATH`.
struct Recorder {
    cli: Cli,
    keys: BTreeSet<String>,
}

impl Recorder {
    /// Runs `command` with `arguments`, and returns its last object.
    fn record(&mut self, command: &str, arguments: &str) -> Value {
        let output = self.cli.run(format!("-o json {command} {arguments}").trim_end());
        let text = [output.stdout, output.stderr].concat();
        let objects = serde_json::Deserializer::from_slice(&text).into_iter::<Value>().map_while(Result::ok);
        let mut last = Value::Null;
        for object in objects.filter(Value::is_object) {
            self.keys.extend(object["kind"].as_str().map(|kind| format!("{command}: kind={kind}")));
            self.add(&format!("{command}: "), &object);
            last = object;
        }
        last
    }

    fn add(&mut self, path: &str, value: &Value) {
        match value {
            Value::Object(entries) => {
                for (key, value) in entries {
                    self.add(&format!("{path}.{key}"), value);
                    self.keys.insert(format!("{path}.{key}"));
                }
            }
            Value::Array(items) => items.iter().for_each(|item| self.add(&format!("{path}[]"), item)),
            _ => {}
        }
    }
}

/// A converged group, and one that waits for a plugin.
fn groups(deployment: &Deployment, json: &mut Recorder) {
    deployment.write("web.yaml", &group("web", 2, "v1"));
    deployment.write("v2.yaml", &group("web", 3, "v2"));
    deployment.write("stuck.yaml", &group("stuck", 1, "v1").replace("vanilla", "absent"));
    json.record("group commit", "web.yaml");
    json.cli.succeeds("group commit --wait web.yaml");
    json.record("group plan", "v2.yaml");
    json.record("group diff", "--file v2.yaml");
    json.record("group scale", "web 3");
    json.cli.succeeds("group commit --wait v2.yaml");
    json.cli.succeeds("group commit --allow-missing-plugins stuck.yaml");
}

/// A group whose instance carries a token that the cluster never issued, which is reported as a condition.
async fn unexpected_instance(deployment: &Deployment, json: &mut Recorder) {
    let cluster = json.cli.json("status")["cluster"].as_str().expect("an id").to_owned();
    let tags =
        serde_json::json!({"infrakit.group": "odd", "infrakit.owner": cluster, "infrakit.intent": "forged"});
    deployment.write("instance.json", &serde_json::json!({"Properties": {}, "Tags": tags}).to_string());
    json.record("instance provision", "simulator/compute instance.json");
    deployment.write("odd.yaml", &group("odd", 0, "v1"));
    json.cli.succeeds("group commit odd.yaml");
    let reports =
        |name: &str, text: &str| json.cli.json(&format!("group describe {name}")).to_string().contains(text);
    until("the instance is reported", async || reports("odd", "UnknownIntent").then_some(())).await;
    // The condition can appear one listing before the stray.
    let has_strays =
        || json.cli.json("group describe odd")["strays"].as_array().is_some_and(|it| !it.is_empty());
    until("the instance is a stray", async || has_strays().then_some(())).await;
    until("the group waits", async || {
        (reports("stuck", "not validated yet") || reports("stuck", "not accepted")).then_some(())
    })
    .await;
}

fn status(json: &mut Recorder) {
    for command in
        ["status", "group ls", "node ls", "events", "doctor", "version", "ca show", "whoami", "plugin kinds"]
    {
        json.record(command, "");
    }
    for name in ["web", "stuck", "odd"] {
        json.record("group describe", name);
    }
    for command in ["group inspect", "rollout status", "rollout history"] {
        json.record(command, "web");
    }
    json.record("why", "stuck");
    json.record("get", "group/web");
    json.record("delete", "group/web --dry-run");
    json.record("node inspect", "m0");
    json.record("group describe", "nosuch");
    json.record("group destroy-strays", "odd --yes");
    json.record("group pause", "web");
}

fn access(deployment: &Deployment, json: &mut Recorder) {
    deployment.write("value", "planted");
    json.record("secret set", "registry --file value");
    json.record("secret ls", "");
    json.record("var set", "colour blue");
    json.record("var get", "colour");
    json.record("var ls", "");
    let created = json.record("token create", "--role viewer");
    deployment.write("token", created["token"].as_str().expect("a token"));
    json.record("token ls", "");
    json.record("login", &format!("{} --token-file token --name ann", json.cli.hosts));
    json.record("token logins", "");
    json.record("context ls", "");
    json.record("context current", "");
}

async fn plugins(deployment: &Deployment, json: &mut Recorder) {
    // The socket of a plugin that was killed is listed as dead.
    let vanilla = deployment.spawn(&program(), "dead", &["plugin", "start", "vanilla:dead"]);
    until("it serves", async || json.cli.json("plugin ls").to_string().contains("\"dead\"").then_some(()))
        .await;
    drop(vanilla);
    json.record("plugin ls", "");
    json.record("instance ls", "simulator/compute");
    let member =
        json.cli.json("group describe web")["slots"][0]["instance"].as_str().expect("an id").to_owned();
    json.record("instance describe", &format!("simulator/compute {member}"));
    for command in
        ["local", "local simulator/compute describe", "local group/web ls", "local group/groups ls"]
    {
        json.record(command, "");
    }
    deployment.write("flavor.json", "{}");
    json.record("flavor validate", "vanilla flavor.json");
    json.record("flavor prepare", "vanilla flavor.json");
    json.record("flavor healthy", &format!("vanilla flavor.json simulator/compute {member}"));
    // A check that fails has a message.
    json.record("plugin test", "vanilla --properties {\"Init\":7}");
}

fn scripts(json: &mut Recorder) {
    json.record("template", "str://text");
    json.record(
        "playbook add",
        concat!("example ", env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/playbook"),
    );
    json.record("playbook ls", "");
    json.record("playbook run", "example");
    json.record("playbook run", "example greet --name Ann --dry-run");
}

/// A state with a version and a lock. 0.2.0 keeps no Terraform states.
async fn terraform_states(deployment: &mut Deployment, json: &mut Recorder) {
    if !json.cli.run("tfstate ls").status.success() {
        return;
    }
    let mux = format!("127.0.0.1:{}", free_ports(1)[0]);
    deployment.stop_manager(0).await;
    deployment.start_manager(0, &program(), &["--mux", &mux]);
    let send = |method: &str, body: &str| {
        let mut stream = TcpStream::connect(&mux).ok()?;
        let head = format!("Host: {mux}\r\nConnection: close\r\nContent-Length: {}", body.len());
        write!(stream, "{method} /state/net HTTP/1.1\r\n{head}\r\n\r\n{body}").ok()?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).ok()?;
        reply.starts_with("HTTP/1.1 200").then_some(())
    };
    until("the state is stored", async || send("POST", r#"{"version":4,"serial":1}"#)).await;
    until("the state is locked", async || send("LOCK", r#"{"ID":"1","Who":"ann"}"#)).await;
    json.record("tfstate ls", "");
}

async fn recovery(deployment: &mut Deployment, json: &mut Recorder) {
    json.record("backup", "cluster.backup");
    json.record("backup", "--check cluster.backup");
    deployment.stop_manager(0).await;
    json.record("restore", "cluster.backup --data-dir restored --name m9 --advertise 127.0.0.1:1 --yes");
    json.record("recover", "--data-dir m0 --dry-run");
    json.record("recover", "--data-dir m0 --yes");
    json.record("manager lock", "--data-dir m0");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_released_json_key_is_still_printed() {
    let mut deployment = Deployment::start(&program(), 1).await;
    let mut json = Recorder { cli: deployment.cli.clone(), keys: BTreeSet::new() };
    groups(&deployment, &mut json);
    unexpected_instance(&deployment, &mut json).await;
    status(&mut json);
    access(&deployment, &mut json);
    plugins(&deployment, &mut json).await;
    scripts(&mut json);
    terraform_states(&mut deployment, &mut json).await;
    recovery(&mut deployment, &mut json).await;
    check_json_keys(&json.keys);
}
