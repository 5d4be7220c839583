//! The clients of what a manager serves, against the server of it.

use futures_util::StreamExt;
use serde_json::{Value, json};
use spi::{Class, Event, Events, Groups, interface};
use types::{GroupId, Opaque};

use super::lab::Lab;

struct Served {
    client: spi::Client,
    events: Events,
    _running: spi::Running,
    _dir: tempfile::TempDir,
}

fn serve() -> Served {
    let dir = tempfile::tempdir().expect("a directory");
    let events = Events::new(["groups/web", "cluster"]);
    let plugin = spi::Plugin::default().with_cluster(Lab::new()).with_events(events.clone());
    let running = spi::serve(dir.path(), "group", plugin).expect("it is served");
    let client = spi::Directory::new(dir.path()).find(&"group".into()).expect("a socket").client();
    Served { client, events, _running: running, _dir: dir }
}

#[tokio::test]
async fn groups_are_driven_from_elsewhere_as_from_here() {
    let served = serve();
    let (all, web) = (served.client.groups("groups"), GroupId::from("web"));
    let properties = Opaque::from_json(r#"{"Allocation":{"Size":2}}"#);
    for (pretend, there) in [(true, 0), (false, 1)] {
        assert_eq!(all.commit(&web, &properties, pretend).await.as_deref(), Ok("Managing 2 instances"));
        assert_eq!(all.inspect().await.expect("an answer").len(), there);
    }
    assert_eq!(all.inspect().await, Ok(vec![(web.clone(), properties)]));
    let groups = served.client.groups("web");
    let found = groups.describe(&web).await.expect("an answer");
    assert!(found.converged);
    let first = &found.instances[0];
    assert_eq!((first.id.as_str(), first.tags["tier"].as_str()), ("0", "w"));
    assert_eq!(first.properties, Some(Opaque::from_json(r#"{"b":1,"a":1.50}"#)), "byte for byte");
    groups.set_size(&web, 5).await.expect("it is done");
    groups.destroy_instances(&web, &["3".into()]).await.expect("it is done");
    assert_eq!(groups.size(&web).await, Ok(4));
    groups.destroy(&web).await.expect("it is done");
    let error = groups.destroy(&web).await.expect_err("it is gone");
    assert_eq!((error.class, error.message.as_str()), (Class::NotFound, "no web"));
}

#[tokio::test]
async fn a_controller_and_a_stack_take_whole_specs() {
    let served = serve();
    let (controller, stack) = (served.client.controller("groups"), served.client.stack());
    let spec = |name: &str| {
        Opaque::from_json(format!(
            r#"{{"kind":"group","metadata":{{"name":"{name}"}},"properties":{{"Allocation":{{"Size":2}}}}}}"#
        ))
    };
    let planned = controller.change(&spec("web"), false, true).await.expect("an answer");
    assert_eq!(planned.plan, ["Managing 2 instances"]);
    assert_eq!(controller.describe(None).await, Ok(Vec::new()), "nothing was done");
    controller.change(&spec("web"), false, false).await.expect("it is done");
    stack.enforce(&[spec("db"), spec("cache")]).await.expect("it is done");
    let names = |all: Vec<Value>| -> Vec<String> {
        all.iter().map(|it| it["metadata"]["name"].as_str().expect("a name").to_owned()).collect()
    };
    assert_eq!(names(stack.specs().await.expect("an answer")), ["cache", "db", "web"]);
    let found = controller.describe(Some("web")).await.expect("an answer");
    assert_eq!(found[0]["properties"], json!({"Allocation": {"Size": 2}}));
    assert_eq!(found[0]["state"]["Instances"].as_array().map(Vec::len), Some(2));
    stack.terminate(&[spec("db")]).await.expect("it is done");
    assert_eq!(names(controller.free(Some("web")).await.expect("an answer")), ["group/web"]);
    assert_eq!(names(stack.inspect().await.expect("an answer")), ["groups/cache"]);
    let wrong = controller.change(&Opaque::from_json("[]"), false, false).await.expect_err("a list");
    assert_eq!(wrong.class, Class::InvalidSpec);
}

#[tokio::test]
async fn values_are_read_by_their_paths_and_changed_unless_somebody_else_did() {
    let served = serve();
    let web = served.client.values(interface::METADATA, "web");
    assert_eq!(web.keys("").await, Ok(Some(vec!["status".to_owned()])));
    assert_eq!(web.keys("status/ready").await, Ok(Some(Vec::new())), "a leaf");
    assert_eq!(web.keys("no/such").await, Ok(None));
    assert_eq!(web.get("status/names/[1]").await, Ok(json!("b")));
    let vars = served.client.values(interface::UPDATABLE, "vars");
    let propose =
        async |value: Value| vars.propose(vec![("a/b".to_owned(), value)]).await.expect("an answer");
    let (first, second) = (propose(json!(1)).await, propose(json!("two")).await);
    assert_eq!((&first.original, &first.proposed), (&json!({}), &json!({"a": {"b": 1}})));
    assert_eq!(vars.get("a/b").await, Ok(Value::Null), "nothing is changed yet");
    vars.commit(first).await.expect("it is done");
    assert_eq!(vars.commit(second).await.expect_err("it is too late").message, "cas mismatch");
    assert_eq!(vars.get("a/b").await, Ok(json!(1)));
}

#[tokio::test]
async fn events_come_with_their_data_and_a_plugin_describes_itself() {
    let served = serve();
    assert_eq!(served.client.topics(".").await, Ok(Some(vec!["cluster".to_owned(), "groups".to_owned()])));
    assert_eq!(served.client.topics("nosuch").await, Ok(None));
    let mut events = std::pin::pin!(served.client.events_with_data("groups/").await.expect("a stream"));
    let sent = Event {
        topic: "groups/web".into(),
        kind: "Committed".into(),
        id: "web".into(),
        message: "revision 1".into(),
    };
    served.events.publish(Event { topic: "cluster".into(), ..sent.clone() });
    served.events.publish(sent.clone());
    assert_eq!(events.next().await, Some((sent, Opaque::from_json(r#""revision 1""#))));
    let methods = served.client.info("api").await.expect("an answer");
    assert!(methods.contains(r#""Name":"Group""#), "{methods}");
}
