use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use types::plugin::PluginClass;
use types::tags::{self, Tags};
use types::{Description, InstanceId, Millis, Opaque};

use crate::conformance::{self, Outcome, Report};
use crate::{Call, Directory, Error, InstanceSpec, Instances, Plugin};

/// Looks for the token, and creates a moment later. New instances are listed after `lag`.
#[derive(Default)]
struct LookThenCreate {
    instances: Mutex<Vec<(Instant, Description)>>,
    lag: Duration,
}

#[async_trait::async_trait]
impl Instances for LookThenCreate {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        Ok(())
    }

    async fn provision(&self, spec: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        if let Some(token) = spec.tags.get(tags::INTENT) {
            let wanted = Tags::from([(tags::INTENT.to_owned(), token.clone())]);
            if let Some(found) = self.describe(&wanted, false).await?.pop() {
                return Ok(found.id);
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        let id = InstanceId::new(rand::random::<u64>().to_string());
        let (logical_id, tags) = (spec.logical_id.clone(), spec.tags.clone());
        let new = Description { id: id.clone(), logical_id, tags, properties: None, state: None };
        self.instances.lock().unwrap().push((Instant::now() + self.lag, new));
        Ok(id)
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let mut all = self.instances.lock().unwrap();
        let found = all.iter_mut().find(|(_, it)| it.id == *id).ok_or_else(|| Error::not_found("unknown"))?;
        found.1.tags.extend(labels.clone());
        Ok(())
    }

    async fn destroy(&self, id: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        self.instances.lock().unwrap().retain(|(_, it)| it.id != *id);
        Ok(())
    }

    async fn describe(&self, tags: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let all = self.instances.lock().unwrap();
        let listed = all.iter().filter(|(from, _)| *from <= Instant::now()).map(|(_, it)| it.clone());
        Ok(listed.filter(|it| tags.iter().all(|(key, value)| it.tags.get(key) == Some(value))).collect())
    }
}

async fn tested(plugin: Plugin) -> Report {
    let directory = tempfile::tempdir().expect("a directory");
    let _running = crate::serve(directory.path(), "p", plugin).expect("it is served");
    let client = Directory::new(directory.path()).find(&"p".into()).expect("it is found").client();
    conformance::instances(&client, "", &Opaque::null()).await
}

#[tokio::test]
async fn looking_before_creating_does_not_earn_class_a() {
    let report =
        tested(Plugin::default().with_instances("", Arc::new(LookThenCreate::default())).knowing_tokens())
            .await;
    let failed: Vec<_> =
        report.checks.iter().filter(|(_, it)| matches!(it, Outcome::Failed(_))).map(|it| it.0).collect();
    assert_eq!(failed, ["overlapping calls with one token create one instance"], "{report}");
    assert_eq!(report.class, Some(PluginClass::C));
}

#[tokio::test]
async fn a_class_c_plugin_may_list_as_late_as_it_declares() {
    let instances = Arc::new(LookThenCreate { lag: Duration::from_millis(300), ..Default::default() });
    let report = tested(Plugin::default().with_instances("", instances).listing_within(Millis(300))).await;
    assert!(report.passed() && report.class == Some(PluginClass::C), "{report}");
}
