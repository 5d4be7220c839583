//! The controllers of objects other than groups.

use serde_json::{Value, json};

use super::*;
use crate::controllers::status::Progress;

#[tokio::test(start_paused = true)]
async fn an_object_whose_controller_panics_stalls_alone_and_can_be_deleted() {
    let (world, manager) = at_rest(1).await;
    let key = model::objects::key("resource/it").expect("a key");
    let apply = async |version: u32| {
        let properties = json!({"a": {"plugin": "tabletop/net", "properties": {"version": version}}});
        let (spec, _) = model::objects::check(key.clone(), properties, Value::Null).expect("it is valid");
        let (objects, groups) = (vec![spec.into()], Vec::new());
        let (origin, renames) = Default::default();
        manager.propose(Change::DeclareObjects { objects, groups, origin, prune: None, renames }).await;
        pass(30).await;
        manager.assessments.status(&key).expect("it has a status").1
    };
    assert_eq!(apply(1).await.progress(), Progress::Converged);
    // The controller validates a change itself.
    world.ends(CallKind::Validate, Fate::Panics);
    let status = apply(2).await;
    assert_eq!(status.progress(), Progress::Stalled);
    assert!(status.summary().contains("internal error"), "{}", status.summary());

    let lost = holder(&manager, 0);
    world.kill(&slot(0));
    pass(60).await;
    assert_ne!(holder(&manager, 0), lost, "healing continues");

    manager.propose(Change::DeleteObjects { keys: vec![key], orphan: false }).await;
    manager.until("it is deleted", |state| state.objects.is_empty()).await;
    assert_eq!(world.see(|table| table.living().count()), 1);
}
