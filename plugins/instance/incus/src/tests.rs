//! With a real Incus, whose socket `deploy/incus-lab` prints. `INFRAKIT_TEST_INCUS` names that socket.

use futures_util::StreamExt;
use spi::conformance;
use types::plugin::PluginClass;

use super::*;

fn containers() -> Containers {
    let socket = std::env::var_os("INFRAKIT_TEST_INCUS").expect("INFRAKIT_TEST_INCUS names the socket");
    Containers { incus: Arc::new(Incus { sockets: vec![socket.into()], project: "default".to_owned() }) }
}

fn properties() -> Opaque {
    Opaque::from_json(r#"{"source": {"type": "image", "alias": "busybox"}}"#)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn it_keeps_the_contract_and_leaves_nothing() {
    let containers = containers();
    let dir = tempfile::tempdir().expect("a directory");
    let plugin = Plugin::default().with_instances("", Arc::new(containers)).knowing_tokens();
    let _running = spi::serve(dir.path(), "incus", plugin).expect("it is served");
    let client = spi::Directory::new(dir.path()).find(&"incus".into()).expect("found").client();
    let report = conformance::instances(&client, "", &properties()).await;
    assert!(report.passed(), "{report}");
    assert_eq!(report.class, Some(PluginClass::A), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn an_instance_has_its_address_and_script_and_can_be_stopped_and_started() {
    let containers = containers();
    let spec = InstanceSpec {
        properties: properties(),
        tags: Tags::from([("empty".to_owned(), String::new())]),
        init: "#!/bin/sh\necho hello\n".to_owned(),
        logical_id: Some("10.77.0.9".into()),
        attachments: vec![],
    };
    let id = containers.provision(&spec, &Call::default()).await.expect("it is made");
    let (found, _) = containers.known(&id).await.expect("it is there");
    assert_eq!(found.config.expect("it is told")[USER_DATA], spec.init);
    let said = containers.incus.get(&path(&id)).await.expect("it is there").said;
    assert_eq!(said["devices"]["eth0"]["ipv4.address"], "10.77.0.9");
    for _ in 0..2 {
        containers.stop(&id).await.expect("it stops, or is stopped already");
    }
    let listed = containers.describe(&spec.tags, true).await.expect("a listing");
    assert_eq!(listed[0].state.as_ref().map(|it| it.status), Some(RunStatus::Stopped));
    assert!(!listed[0].properties.as_ref().expect("they were asked for").as_json().contains("hello"));
    containers.start(&id).await.expect("it starts");
    containers.restart(&id).await.expect("it restarts");
    assert!(containers.known(&id).await.expect("it is there").0.is_running());
    // The image has no DHCP client and prints nothing, so a command does both.
    let script = "ip address add 10.77.0.9/24 dev eth0; echo on the console >/dev/console";
    let exec = json!({"command": ["sh", "-c", script]});
    let asked =
        containers.incus.change(Method::POST, &format!("{}/exec", path(&id)), Some(&exec), None).await;
    containers.incus.done(asked.expect("it runs"), Instant::now() + CALL_TIMEOUT).await;
    let listed = containers.describe(&spec.tags, true).await.expect("a listing").remove(0);
    let addresses = spi::Location::of(&Description { logical_id: None, ..listed }).addresses;
    assert_eq!(addresses.first().map(String::as_str), Some("10.77.0.9"), "{addresses:?}");
    let log = containers.logs(&id, "").await.expect("a log");
    assert!(log.text.contains("on the console"), "{log:?}");
    containers.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert!(containers.find(&id).await.expect("an answer").is_none());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn an_image_that_is_not_there_is_said_at_the_door() {
    let containers = containers();
    let odd = Opaque::from_json(r#"{"source": {"type": "image", "alias": "nosuch"}}"#);
    let error = containers.validate(&odd).await.expect_err("there is none");
    assert!(error.class == Class::InvalidSpec && error.message.contains("no image `nosuch`"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn what_happens_to_an_instance_behind_the_plugin_is_published() {
    let behind = containers();
    let dir = tempfile::tempdir().expect("a directory");
    let _running = spi::serve(dir.path(), "incus", plugin(behind.incus.clone())).expect("it is served");
    let client = spi::Directory::new(dir.path()).find(&"incus".into()).expect("found").client();
    let mut events = Box::pin(client.events("").await.expect("it has events"));
    let spec =
        InstanceSpec { properties: properties(), ..spi::instance_spec_from_json("{}").expect("a spec") };
    let id = behind.provision(&spec, &Call::default()).await.expect("it is made");
    behind.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    let mut told = Vec::new();
    while told.last().is_none_or(|it| it != "lost") {
        let event = tokio::time::timeout(CALL_TIMEOUT, events.next())
            .await
            .ok()
            .flatten()
            .expect("its end is published");
        told.extend((event.id == id.as_str()).then_some(event.topic));
    }
    assert!(told.iter().any(|it| it == "changed"), "it was started and stopped: {told:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn what_cannot_be_started_is_refused_and_leaves_nothing() {
    let containers = containers();
    let properties = json!({
        "source": {"type": "image", "alias": "busybox"},
        "devices": {"eth1": {"type": "nic", "nictype": "bridged", "parent": "nosuch"}},
    });
    let spec = InstanceSpec {
        properties: Opaque::from_json(properties.to_string()),
        tags: Tags::from([(types::tags::INTENT.to_owned(), "never-starts".to_owned())]),
        init: String::new(),
        logical_id: None,
        attachments: vec![],
    };
    let call = Call::default();
    let error = loop {
        // On a busy machine one call may be too short.
        match containers.provision(&spec, &call).await.expect_err("its bridge is not there") {
            error if error.class == Class::Unsure && error.message.contains("yet") => {}
            error => break error,
        }
    };
    assert_eq!(error.class, Class::Exhausted, "{error}");
    assert!(containers.find(&spec.name(&call)).await.expect("it answers").is_none());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn a_host_device_is_passed_through() {
    let containers = containers();
    let properties = json!({
        "source": {"type": "image", "alias": "busybox"},
        "devices": {"card": {"type": "unix-char", "source": "/dev/zero", "path": "/dev/card0"}},
    });
    let spec = spi::instance_spec_from_json(&json!({"Properties": properties}).to_string()).expect("a spec");
    let id = containers.provision(&spec, &Call::default()).await.expect("it is created");
    let exec = json!({"command": ["sh", "-c", "[ -c /dev/card0 ] && echo found >/dev/console"]});
    let asked =
        containers.incus.change(Method::POST, &format!("{}/exec", path(&id)), Some(&exec), None).await;
    containers.incus.done(asked.expect("it runs"), Instant::now() + CALL_TIMEOUT).await;
    let log = containers.logs(&id, "").await.expect("a log");
    containers.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert!(log.text.contains("found"), "{log:?}");
}
