//! With the real Terraform, and machines that are directories: `terraform_data` has provisioners that make and remove them.

mod drift;
mod moto;
mod text;

use serde_json::{Value, json};
use spi::conformance;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use types::plugin::PluginClass;

use super::*;

/// Machines of one Terraform directory, and the world in which they are made.
struct Bed {
    dir: TempDir,
}

impl Bed {
    fn new() -> Self {
        let dir = TempDir::new().expect("a directory");
        std::fs::create_dir(dir.path().join("world")).expect("a world");
        Self { dir }
    }

    fn terraform(&self) -> std::path::PathBuf {
        self.dir.path().join("terraform")
    }

    /// A plugin process, as far as Terraform can tell.
    fn start(&self) -> Machines {
        self.start_with("terraform".into(), None)
    }

    fn start_with(&self, program: PathBuf, longest: Option<Duration>) -> Machines {
        let directory = Directory::open(self.terraform()).expect("a directory");
        let terraform = Terraform::new(program, directory.path(), longest);
        let applier = Arc::new(Applier::new(directory, terraform, None));
        tokio::spawn(Arc::clone(&applier).work());
        Machines { applier }
    }

    /// The directories that stand for machines.
    fn world(&self) -> Vec<String> {
        let all = std::fs::read_dir(self.dir.path().join("world")).expect("the world");
        let mut all: Vec<String> =
            all.map(|it| it.expect("an entry").file_name().to_string_lossy().into_owned()).collect();
        all.sort();
        all
    }

    /// Makes a directory, runs something else, and removes the directory in the end.
    fn resource(&self, also: &str) -> Value {
        let world = self.dir.path().join("world").display().to_string();
        json!({"provisioner": [
            {"local-exec": {"command": format!("mkdir {world}/${{self.id}} && {also}")}},
            {"local-exec": {"command": format!("rmdir {world}/${{self.id}}"), "when": "destroy"}},
        ]})
    }

    fn properties(&self, also: &str) -> Value {
        json!({"resource": {"terraform_data": {"machine": self.resource(also)}}})
    }

    /// An executable with this shell text.
    fn script(&self, text: &str) -> PathBuf {
        let path = self.dir.path().join("program");
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("a file");
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755))
            .expect("it is ours");
        path
    }

    fn write(&self, name: &str, content: &Value) {
        std::fs::write(self.terraform().join(name), content.to_string()).expect("a file");
    }

    /// The `input` of a `terraform_data` resource, as Terraform has evaluated it.
    fn input(&self, name: &str) -> Value {
        let text = std::fs::read_to_string(self.terraform().join("terraform.tfstate")).expect("a state");
        let state = State::read(&text).expect("it is valid");
        state.get(&address("terraform_data", name)).expect(name).values["input"].clone()
    }

    fn run(&self, words: &[&str]) {
        let ended =
            std::process::Command::new("terraform").args(words).current_dir(self.terraform()).output();
        let ended = ended.expect("terraform runs");
        assert!(ended.status.success(), "{words:?}: {}", String::from_utf8_lossy(&ended.stderr));
    }
}

fn spec(token: &str, properties: &Value) -> InstanceSpec {
    InstanceSpec {
        properties: Opaque::from_json(properties.to_string()),
        tags: Tags::from([(tags::INTENT.to_owned(), token.to_owned())]),
        init: "echo ${HOME} %{if}".to_owned(),
        logical_id: None,
        attachments: vec![],
    }
}

async fn made(machines: &Machines, token: &str, properties: &Value) -> Result<InstanceId, Error> {
    machines.provision(&spec(token, properties), &Call::default()).await
}

async fn all(machines: &Machines) -> Vec<Description> {
    machines.describe(&Tags::new(), true).await.expect("a listing")
}

async fn gone(machines: &Machines, id: &InstanceId) {
    machines.destroy(id, "terminate", &Call::default()).await.expect("it is destroyed");
}

/// The value of an argument of the only resource of a listed machine.
fn value(described: &Description, key: &str) -> Value {
    let properties = described.properties.as_ref().expect("they were asked for");
    serde_json::from_str::<Value>(properties.as_json()).expect("JSON")[key].clone()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn it_keeps_the_contract_and_leaves_nothing() {
    let bed = Bed::new();
    let plugin = Plugin::default().with_instances("", Arc::new(bed.start())).knowing_tokens();
    let plugins = bed.dir.path().join("plugins");
    let _running = spi::serve(&plugins, "terraform", plugin).expect("it is served");
    let client = spi::Directory::new(&plugins).find(&"terraform".into()).expect("found").client();
    let properties = Opaque::from_json(bed.properties("true").to_string());
    let report = conformance::instances(&client, "", &properties).await;
    assert!(report.passed(), "{report}");
    assert_eq!(report.class, Some(PluginClass::A), "{report}");
    assert_eq!(bed.world(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn what_cannot_be_made_is_told_and_goes_while_others_are_made() {
    let bed = Bed::new();
    let machines = bed.start();
    let (good, bad) = (bed.properties("true"), bed.properties("echo no room >&2; exit 3"));
    let (made_one, refused, other) = tokio::join!(
        made(&machines, "t-1", &good),
        made(&machines, "t-2", &bad),
        made(&machines, "t-3", &good)
    );
    let error = refused.expect_err("its provisioner fails");
    assert!(error.class == Class::Exhausted && error.message.contains("no room"), "{error}");
    assert_eq!((bed.world().len(), all(&machines).await.len()), (2, 2), "what was half made is gone");
    let odd = json!({"resource": {"terraform_data": {"m": {"inptu": 1}}}});
    let (third, refused) = tokio::join!(made(&machines, "t-4", &good), made(&machines, "t-5", &odd));
    let error = refused.expect_err("there is no such argument");
    assert!(error.class == Class::InvalidSpec && error.message.contains("inptu"), "{error}");
    for id in [made_one, other, third] {
        gone(&machines, &id.expect("it is made")).await;
    }
    assert_eq!(bed.world(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn what_is_wrong_with_properties_is_said_at_the_door() {
    let bed = Bed::new();
    let machines = bed.start();
    for (machine, said) in [
        (json!({"inptu": 1}), "resource.terraform_data.web: Extraneous JSON object property"),
        (
            json!({"input": {"a": "${nosuch.thing}"}}),
            "resource.terraform_data.web.input: Reference to undeclared resource",
        ),
        (json!({"@machine": {"user_data": "nosuch"}}), "nosuch"),
        (json!({"provisioner": {"local-exec": {}}}), "Missing required argument"),
    ] {
        let properties = json!({"resource": {"terraform_data": {"web": machine}}});
        let error = machines.validate(&Opaque::from_json(properties.to_string())).await.expect_err(said);
        assert!(error.class == Class::InvalidSpec && error.message.contains(said), "{error}");
    }
    let other = json!({"resource": {"aws_instance": {"web": {"ami": 3}}}});
    machines
        .validate(&Opaque::from_json(other.to_string()))
        .await
        .expect("its provider is not here to say anything");
    assert!(all(&machines).await.is_empty());
}

#[test]
#[ignore = "needs Terraform: ./deploy/test terraform"]
fn a_plugin_that_is_killed_finds_what_it_has_begun() {
    let bed = Bed::new();
    let slow = bed.properties("sleep 1");
    for (token, life) in [("t-1", 50), ("t-2", 300), ("t-3", 700), ("t-4", 1200)] {
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let machines = bed.start();
            let _ = tokio::time::timeout(Duration::from_millis(life), made(&machines, token, &slow)).await;
        });
        runtime.shutdown_background();
        let runtime = Runtime::new().expect("a runtime");
        let id = runtime.block_on(async { made(&bed.start(), token, &slow).await }).expect("it is made");
        runtime.shutdown_background();
        assert_eq!(bed.world().len(), 1, "{token}: one machine for a token");
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let machines = bed.start();
            let _ = tokio::time::timeout(Duration::from_millis(life), gone(&machines, &id)).await;
        });
        runtime.shutdown_background();
        Runtime::new().expect("a runtime").block_on(async {
            let machines = bed.start();
            gone(&machines, &id).await;
            assert!(all(&machines).await.is_empty());
        });
        assert_eq!(bed.world(), [""; 0], "{token}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn if_terraform_is_killed_nothing_is_made_a_second_time() {
    let bed = Bed::new();
    let machines = bed.start();
    // The shell of a provisioner is a child of Terraform.
    let fatal = bed.properties("kill -9 $PPID; sleep 1");
    let doubtful = made(&machines, "t-1", &fatal).await.expect_err("nobody knows");
    assert!(doubtful.class == Class::Unsure && doubtful.message.contains("terraform import"), "{doubtful}");
    assert_eq!(made(&machines, "t-1", &fatal).await, Err(doubtful), "it is asked again");
    assert!(all(&machines).await.is_empty(), "whoever is listed is taken for a member");
    assert_eq!(bed.world().len(), 1, "one machine for a token");
    let id = spec("t-1", &fatal).name(&Call::default());
    let error = machines.destroy(&id, "terminate", &Call::default()).await.expect_err("of what?");
    assert!(error.message.contains("check at the provider"), "{error}");
    // Somebody has looked: it is there.
    let (address, there) = (format!("terraform_data.{id}"), bed.world().remove(0));
    bed.run(&["import", &address, &there]);
    assert_eq!(made(&machines, "t-1", &fatal).await, Ok(id.clone()));
    gone(&machines, &id).await;
    assert_eq!(bed.world(), [""; 0]);
    // Or it is not there.
    made(&machines, "t-2", &fatal).await.expect_err("nobody knows");
    let id = spec("t-2", &fatal).name(&Call::default());
    std::fs::remove_dir(bed.dir.path().join("world").join(bed.world().remove(0))).expect("it was there");
    std::fs::remove_file(bed.terraform().join(format!("{id}.unsure"))).expect("somebody says so");
    gone(&machines, &id).await;
    assert!(all(&machines).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn nothing_is_done_to_a_machine_that_nobody_has_asked_for() {
    let bed = Bed::new();
    let machines = bed.start();
    let version = |it: u8| {
        std::fs::write(bed.terraform().join("main.tf.json"), json!({"locals": {"version": it}}).to_string())
            .expect("a file");
    };
    version(1);
    let mut properties = bed.properties("true");
    properties["resource"]["terraform_data"]["machine"]["triggers_replace"] = json!("${local.version}");
    let old = made(&machines, "t-1", &properties).await.expect("it is made");
    let before = bed.world();
    // Terraform alone would replace it now.
    version(2);
    let new = made(&machines, "t-2", &properties).await.expect("it is made");
    machines.label(&old, &Tags::from([("a".into(), "b".into())]), &Call::default()).await.expect("a label");
    assert!(machines.applier.done(Instant::now() + CALL_TIMEOUT).await);
    assert!(bed.world().contains(&before[0]), "it is the same one");
    // Lost files are no wish, either.
    std::fs::remove_file(bed.terraform().join(format!("{new}.tf.json"))).expect("it was there");
    let third = made(&machines, "t-3", &bed.properties("true")).await.expect("it is made");
    assert_eq!(bed.world().len(), 3);
    for id in [old, third] {
        gone(&machines, &id).await;
    }
    assert_eq!(bed.world().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_machine_that_somebody_else_removed_is_not_listed_any_more() {
    let bed = Bed::new();
    let machines = bed.start();
    let id = made(&machines, "t-1", &bed.properties("true")).await.expect("it is made");
    let listed = all(&machines).await.remove(0);
    assert_eq!(value(&listed, "input")["tags"]["infrakit.intent"], "t-1");
    assert!(value(&listed, "input").get("user_data").is_none(), "boot scripts have tokens");
    bed.run(&["state", "rm", &format!("terraform_data.{id}")]);
    assert!(machines.applier.done(Instant::now() + CALL_TIMEOUT).await);
    assert!(all(&machines).await.is_empty());
    assert!(bed.terraform().join(format!("{id}.tf.json.gone")).exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_state_that_is_lost_is_no_loss_of_machines() {
    let bed = Bed::new();
    let machines = bed.start();
    let properties = bed.properties("true");
    let tokens = ["t-1", "t-2", "t-3"].map(|token| made(&machines, token, &properties));
    let [a, b, c] = tokens;
    let ids = tokio::join!(a, b, c);
    let (state, elsewhere) = (bed.terraform().join("terraform.tfstate"), bed.dir.path().join("elsewhere"));
    std::fs::rename(&state, &elsewhere).expect("it is there");
    let error = made(&machines, "t-4", &properties).await.expect_err("it may be the state of another");
    assert!(
        error.class == Class::Unavailable && error.message.contains("none of the 3 known machines"),
        "{error}"
    );
    assert_eq!((all(&machines).await.len(), bed.world().len()), (3, 3));
    std::fs::rename(&elsewhere, &state).expect("it is put back");
    for id in [ids.0, ids.1, ids.2] {
        gone(&machines, &id.expect("it was made")).await;
    }
    assert_eq!(bed.world(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_disk_stays_for_the_successor_and_goes_with_the_last() {
    let bed = Bed::new();
    let machines = bed.start();
    let mut properties = bed.properties("true");
    let resources = &mut properties["resource"]["terraform_data"];
    resources["data"] = bed.resource("true");
    resources["data"]["@scope"] = json!("@dedicated-disk");
    resources["machine"]["input"] =
        json!({"disk": "${terraform_data.disk-{{ var `/self/dedicated/attachId` }}-data.id}"});
    let first = made(&machines, "t-1", &properties).await.expect("it is made");
    let disk = value(&all(&machines).await[0], "input")["disk"].as_str().expect("its disk").to_owned();
    assert_eq!(bed.world().len(), 2);
    machines.destroy(&first, "rolling_update", &Call::default()).await.expect("it is destroyed");
    assert_eq!(bed.world(), std::slice::from_ref(&disk));
    let second = made(&machines, "t-2", &properties).await.expect("it is made");
    assert_eq!(value(&all(&machines).await[0], "input")["disk"], json!(disk), "it has taken it over");
    let third = made(&machines, "t-3", &properties).await.expect("it is made");
    assert_eq!(bed.world().len(), 4, "one each");
    gone(&machines, &second).await;
    assert!(bed.world().len() == 2 && !bed.world().contains(&disk));
    gone(&machines, &third).await;
    assert_eq!(bed.world(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn machines_of_somebody_else_are_taken_over_whole_or_not_at_all() {
    let bed = Bed::new();
    let machines = bed.start();
    let write = |name: &str, text: &str| {
        std::fs::write(bed.dir.path().join(name), text).expect("a file");
        bed.dir.path().join(name)
    };
    write(
        "web.yaml",
        "kind: group\nmetadata: {name: web}\nproperties:\n  Allocation: {Size: 2}\n  Instance:\n    Plugin: terraform\n    \
         Properties: {resource: {terraform_data: {machine: {}, disk: {'@scope': '@dedicated'}}}}\n  Flavor: {Plugin: vanilla}\n",
    );
    let list = |machines: &str| format!("Group: web.yaml\nMachines:\n{machines}");
    let whole =
        |n: u32| format!("- Resources: {{terraform_data.machine: m-{n}, terraform_data.disk: d-{n}}}\n");
    let import = async |text: &str| {
        let imports = import::read(&write("import.yaml", &list(text)))?;
        machines.applier.import(imports).await
    };
    for (text, said) in [
        (
            "- Resources: {terraform_data.machin: m-1}\n",
            "its resources are terraform_data.disk, terraform_data.machine",
        ),
        ("- Resources: {terraform_data.machine: m-1}\n", "add its ID to the import file"),
        ("- Resource: {}\n", "did you mean `Resources`?"),
    ] {
        let error = import(text).await.expect_err(text);
        assert!(error.message.contains(said), "{text}: {error}");
    }
    import(&whole(1)).await.expect("it is taken over");
    import(&format!("{}{}", whole(1), whole(2))).await.expect("the first one stays as it is");
    machines.applier.done(Instant::now() + CALL_TIMEOUT).await;
    let all = machines.describe(&Tags::from([(tags::GROUP.to_owned(), "web".to_owned())]), false).await;
    let all = all.expect("a listing");
    assert_eq!(all.len(), 2, "{all:?}");
    assert!(
        all.iter().all(|it| it.tags.contains_key(tags::CONFIG_HASH)),
        "no rollout replaces them: {all:?}"
    );
    machines.destroy(&all[0].id, "terminate", &Call::default()).await.expect("it is one of ours");
    import(&format!("{}{}", whole(1), whole(2))).await.expect("what is gone stays gone");
    machines.applier.done(Instant::now() + CALL_TIMEOUT).await;
    assert_eq!(machines.describe(&Tags::new(), false).await.expect("a listing").len(), 1);
    let error = import(&whole(1).replace("d-1", "d-9")).await.expect_err("one machine would be two");
    assert!(error.message.contains("m-1 was already imported"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn an_older_state_or_another_one_is_not_believed() {
    let bed = Bed::new();
    let (machines, properties) = (bed.start(), bed.properties("true"));
    let path = bed.terraform().join("terraform.tfstate");
    let read = || serde_json::from_slice::<Value>(&std::fs::read(&path).expect("a state")).expect("JSON");
    made(&machines, "t-1", &properties).await.expect("it is made");
    let older = read();
    let second = made(&machines, "t-2", &properties).await.expect("it is made");
    let (own, mut other) = (read(), older.clone());
    (other["lineage"], other["serial"]) = (json!("other"), json!(99));
    for (state, said) in [(older, "went back"), (other, "lineage other")] {
        std::fs::write(&path, state.to_string()).expect("a file");
        let error = made(&machines, "t-3", &properties).await.expect_err("it is not believed");
        assert!(error.class == Class::Unavailable && error.message.contains(said), "{error}");
        assert_eq!((all(&machines).await.len(), bed.world().len()), (2, 2));
    }
    std::fs::write(&path, own.to_string()).expect("a file");
    gone(&machines, &second).await;
    assert_eq!(bed.world().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_run_that_takes_too_long_is_interrupted_and_what_it_began_is_removed() {
    let bed = Bed::new();
    let machines = bed.start_with("terraform".into(), Some(Duration::from_secs(8)));
    made(&machines, "t-1", &bed.properties("exec sleep 300")).await.expect_err("it is not made");
    assert!(machines.applier.done(Instant::now() + Duration::from_secs(50)).await, "it still runs");
    assert_eq!((all(&machines).await.len(), bed.world().len()), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_program_that_prints_something_else_makes_nothing_and_that_is_said() {
    let bed = Bed::new();
    let machines = bed.start_with("echo".into(), None);
    let error = made(&machines, "t-1", &bed.properties("true")).await.expect_err("it is not Terraform");
    assert!(error.class == Class::Unavailable && error.message.contains("not valid JSON"), "{error}");
}
