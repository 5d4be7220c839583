//! Nearly all with a stand-in for Vagrant, which needs ten seconds for each machine; `killed_plugins` of the cluster tests has the real one.

use std::os::unix::fs::PermissionsExt;

use spi::conformance;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use types::plugin::PluginClass;
use types::tags::INTENT;

use super::*;

/// What stands in for it.
const STAND_IN: &str = include_str!("../tests/vagrant");

struct Bed(TempDir);

impl Bed {
    fn new() -> Self {
        let dir = TempDir::new().expect("a directory");
        std::fs::create_dir(dir.path().join("world")).expect("a directory");
        let program = dir.path().join("vagrant");
        std::fs::write(&program, STAND_IN).expect("a file");
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("it can be run");
        Self(dir)
    }

    fn start(&self) -> Machines {
        let (home, program) = (self.0.path().join("machines"), self.0.path().join("vagrant"));
        Machines::open(home, program, None, VAGRANTFILE.to_owned()).expect("a directory")
    }

    fn set(&self, name: &str) {
        std::fs::write(self.0.path().join(name), "").expect("a file");
    }

    fn world(&self) -> usize {
        std::fs::read_dir(self.0.path().join("world")).expect("a directory").count()
    }
}

fn spec(token: &str, init: &str) -> InstanceSpec {
    InstanceSpec {
        properties: Opaque::from_json(r#"{"Box": "debian/12", "Memory": 64}"#),
        tags: Tags::from([(INTENT.to_owned(), token.to_owned())]),
        init: init.to_owned(),
        logical_id: Some("10.0.0.9".into()),
        attachments: vec![],
    }
}

async fn keeps_the_contract(machines: Machines, r#box: &str) {
    let plugin = Plugin::default().with_instances("", Arc::new(machines)).knowing_tokens();
    let plugins = TempDir::new().expect("a directory");
    let _running = spi::serve(plugins.path(), "vagrant", plugin).expect("it is served");
    let client = spi::Directory::new(plugins.path()).find(&"vagrant".into()).expect("found").client();
    let properties = Opaque::from_json(serde_json::json!({ "Box": r#box }).to_string());
    let report = conformance::instances(&client, "", &properties).await;
    assert!(report.passed() && report.class == Some(PluginClass::A), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_keeps_the_contract_and_leaves_nothing() {
    let bed = Bed::new();
    keeps_the_contract(bed.start(), "x").await;
    assert_eq!(bed.world(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Vagrant and a Docker engine: ./deploy/test vagrant"]
async fn it_keeps_the_contract_with_the_real_vagrant() {
    let image = std::env::var("INFRAKIT_TEST_VAGRANT").expect("INFRAKIT_TEST_VAGRANT names an image");
    let containers = || {
        let words = ["ps", "--all", "--quiet", "--filter", &format!("ancestor={image}")];
        std::process::Command::new("docker").args(words).output().expect("docker is there").stdout
    };
    let (home, before) = (TempDir::new().expect("a directory"), containers());
    let machines =
        Machines::open(home.path().into(), "vagrant".into(), Some("docker".into()), VAGRANTFILE.into());
    keeps_the_contract(machines.expect("a directory"), &image).await;
    assert_eq!(containers(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vagrantfile_has_what_was_asked_for_and_the_script_runs() {
    let bed = Bed::new();
    let machines = bed.start();
    let script = format!("echo \"it's up\" >{}/said\n", bed.0.path().display());
    let id = machines.provision(&spec("t-1", &script), &Call::default()).await.expect("it is made");
    let file = std::fs::read_to_string(machines.home.join(id.as_str()).join("Vagrantfile")).expect("a file");
    for line in
        [r#"config.vm.box = "debian/12""#, r#""private_network", ip: "10.0.0.9""#, "machine.memory = 64"]
    {
        assert!(file.contains(line), "{line}: {file}");
    }
    assert_eq!(std::fs::read_to_string(bed.0.path().join("said")).expect("it has run"), "it's up\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_vagrant_refuses_leaves_nothing() {
    let bed = Bed::new();
    bed.set("refuse");
    let machines = bed.start();
    for odd in [r#"{"Box": "a#{`id`}"}"#, r#"{"Box": ""}"#] {
        machines.validate(&Opaque::from_json(odd)).await.expect_err("it is no name of a box");
    }
    let error = machines.provision(&spec("t-1", ""), &Call::default()).await.expect_err("no box");
    assert!(error.class == Class::Exhausted && error.message.contains("could not be found"), "{error}");
    assert!(bed.world() == 0 && machines.all().expect("a listing").is_empty());
}

#[test]
fn a_plugin_that_is_killed_leaves_vagrant_at_its_work() {
    let bed = Bed::new();
    bed.set("slow");
    for life in [0, 100, 600] {
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let machines = bed.start();
            let (spec, call) = (spec("t-1", ""), Call::default());
            let _ = tokio::time::timeout(Duration::from_millis(life), machines.provision(&spec, &call)).await;
        });
        runtime.shutdown_background();
        Runtime::new().expect("a runtime").block_on(async {
            let machines = bed.start();
            let id = machines.provision(&spec("t-1", ""), &Call::default()).await.expect("it is made");
            assert_eq!(bed.world(), 1, "after {life} ms");
            machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
            assert_eq!(bed.world(), 0, "after {life} ms");
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_somebody_else_removed_is_not_listed_any_more() {
    let bed = Bed::new();
    let machines = Arc::new(bed.start());
    machines.provision(&spec("t-1", ""), &Call::default()).await.expect("it is made");
    let watching = tokio::spawn(Arc::clone(&machines).watch(Duration::from_millis(10)));
    let listed = async || machines.describe(&Tags::new(), false).await.expect("a listing");
    assert_eq!(listed().await[0].state.as_ref().map(|it| it.status), Some(RunStatus::Running));
    let world = std::fs::read_dir(bed.0.path().join("world")).expect("a directory");
    world.for_each(|it| std::fs::remove_file(it.expect("a file").path()).expect("it was there"));
    let began = Instant::now();
    while !listed().await.is_empty() {
        assert!(began.elapsed() < Duration::from_secs(20), "it is still listed");
        sleep(Duration::from_millis(10)).await;
    }
    watching.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_destroyed_although_that_fails_once_and_takes_longer_than_any_call() {
    let bed = Bed::new();
    let machines = bed.start();
    let id = machines.provision(&spec("t-1", ""), &Call::default()).await.expect("it is made");
    bed.set("stuck");
    let error = machines.destroy(&id, "terminate", &Call::default()).await.expect_err("it is locked");
    assert!(error.class == Class::Unsure && error.message.contains("is locked"), "{error}");
    std::fs::remove_file(bed.0.path().join("stuck")).expect("it was there");

    bed.set("slow");
    let machine = machines.find(&id).expect("it is read").expect("it is there");
    let (began, soon) = (Instant::now(), || Instant::now() + Duration::from_millis(200));
    while !machine.destroy(&machines.program, soon()).await.expect("nothing fails") {
        assert!(began.elapsed() < Duration::from_secs(20), "every call begins again");
    }
    assert_eq!(bed.world(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_gets_the_fields_that_it_names_and_others_are_refused() {
    let bed = Bed::new();
    let machines = Machines { template: "Size {{ .Properties.Disk }}".into(), ..bed.start() };
    let with = |field: &str| InstanceSpec {
        properties: Opaque::from_json(format!(r#"{{"Box": "x", "{field}": "9G"}}"#)),
        ..spec("t-1", "")
    };
    assert_eq!(machines.file(&with("Disk")).await.expect("it is named"), "Size 9G");
    for other in ["Memry", "Size", "Dis"] {
        let error = machines.validate(&with(other).properties).await.expect_err("nobody reads it");
        assert!(error.message.contains(&format!("unknown field `{other}`")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_of_dockers_infrakit_is_listed_labelled_and_destroyed() {
    let bed = Bed::new();
    let machines = bed.start();
    let dir = machines.home.join("infrakit-4711");
    std::fs::create_dir_all(dir.join(".vagrant")).expect("a directory");
    for (name, text) in [("tags", r#"{"a":"1"}"#), ("ip", "10.0.0.7"), (".made", "old")] {
        std::fs::write(dir.join(name), text).expect("a file");
    }
    bed.set("world/old");
    let (id, call) = (InstanceId::new("infrakit-4711"), Call::default());
    let more = Tags::from([("b".to_owned(), "2".to_owned())]);
    machines.label(&id, &more, &call).await.expect("it is there");
    let listed = machines.describe(&more, false).await.expect("a listing");
    assert_eq!((listed[0].tags.len(), &listed[0].logical_id), (2, &Some("10.0.0.7".into())));
    machines.destroy(&id, "terminate", &call).await.expect("it is destroyed");
    assert!(bed.world() == 0 && !dir.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_whose_destruction_outlasts_the_call_is_neither_listed_nor_given_out_again() {
    let bed = Bed::new();
    let (machines, call) = (bed.start(), Call::default());
    let id = machines.provision(&spec("t-1", ""), &call).await.expect("it is made");
    let machine = machines.find(&id).expect("it is read").expect("it is there");
    let job = crate::job::Job { dir: &machine.dir, verb: "destroy", ended: "destroyed" };
    job.begin(&machines.program, Some("--force")).expect("it begins");
    assert_eq!(job.wait(Instant::now() + Duration::from_secs(30)).await.expect("files"), Progress::Done);
    assert!(machines.describe(&Tags::new(), false).await.expect("a listing").is_empty());
    machines.provision(&spec("t-1", ""), &call).await.expect_err("that one is gone");
    machines.provision(&spec("t-1", ""), &call).await.expect("another is made");
    assert_eq!(bed.world(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_built_in_template_refuses_a_cloud_config() {
    let dir = tempfile::tempdir().expect("a directory");
    let spec = r##"{"Properties": {"Box": "debian"}, "Init": "#cloud-config"}"##;
    let spec = spi::instance_spec_from_json(spec).expect("a spec");
    for (template, is_accepted) in [(VAGRANTFILE, false), ("# another template", true)] {
        let machines = Machines::open(dir.path().into(), "vagrant".into(), None, template.into());
        assert_eq!(machines.expect("a directory").file(&spec).await.is_ok(), is_accepted);
    }
}
