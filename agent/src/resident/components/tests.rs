use std::fs;

use serde_json::json;
use tempfile::TempDir;

use super::*;

/// A machine whose components append their name and version to one file.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        fs::write(host.0.path().join("a.json"), r#"{"by-hand": 1, "old": 1}"#).unwrap();
        host.open().observe(&host.steps("1", &json!({"old": 1}))).unwrap();
        host
    }

    /// Each call is a new process, which knows only what the record has.
    fn open(&self) -> Components {
        Components::open(self.0.path()).unwrap()
    }

    /// `b` fails at the version `broken`, and both fail while the file `stuck` exists.
    fn steps(&self, version: &str, settings: &Value) -> Vec<Step> {
        let step = |name: &str, settings: &Value| {
            let install = format!(
                r#"cd "$INFRAKIT_BOOT_DIR"; printf '{name}{version} ' >>calls
                [ {name}{version} != bbroken ] && [ ! -e stuck ] || {{ echo "no good"; exit 1; }}"#
            );
            let settings = settings.as_object().unwrap().clone();
            let component =
                Component { version: version.to_owned(), settings, install, ..Component::default() };
            Step::new(name, self.0.path().join("a.json").display().to_string(), Content::Component(component))
        };
        vec![step("a", settings), step("b", &json!({}))]
    }

    async fn install(&self, steps: &[Step]) -> Option<String> {
        let installer = Installer { state_dir: self.0.path(), environment: BTreeMap::new() };
        self.open().observe(steps).unwrap();
        self.open().install(7, steps, &installer).await.unwrap();
        self.open().update().map(|it| it.failure)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
    }

    fn settings(&self) -> Value {
        serde_json::from_str(&self.read("a.json")).unwrap()
    }
}

#[tokio::test]
async fn an_update_changes_only_the_declared_settings() {
    let host = Host::new();
    let steps = host.steps("2", &json!({"new": 2}));
    host.open().observe(&steps).unwrap();
    assert_eq!(host.read("calls"), "");
    assert_ne!(host.open().digest(), components_digest(&steps));
    assert_eq!(host.install(&steps).await, None);
    assert_eq!(host.read("calls"), "a2 b2 ");
    assert_eq!(host.settings(), json!({"by-hand": 1, "new": 2}));
    assert_eq!(host.open().digest(), components_digest(&steps));
}

#[tokio::test]
async fn a_failure_rolls_every_component_back() {
    let host = Host::new();
    let before = (host.open().digest(), host.settings());
    let failure = host.install(&host.steps("broken", &json!({"new": 2}))).await;
    assert_eq!(failure.unwrap(), "cannot update b (the machine was rolled back): no good");
    assert_eq!(host.read("calls"), "abroken bbroken b1 a1 ");
    assert_eq!((host.open().digest(), host.settings()), before);
}

#[tokio::test]
async fn after_a_failed_rollback_even_the_earlier_steps_are_installed_again() {
    let host = Host::new();
    fs::write(host.0.path().join("stuck"), "").unwrap();
    let failure = host.install(&host.steps("2", &json!({"new": 2}))).await;
    assert!(failure.unwrap().contains("the rollback of a has failed too"));
    assert_eq!(host.open().digest(), MIXED_COMPONENTS);
    fs::remove_file(host.0.path().join("stuck")).unwrap();
    let earlier = host.steps("1", &json!({"old": 1}));
    assert_eq!(host.install(&earlier).await, None);
    assert_eq!(host.read("calls"), "a2 a1 a1 ");
    assert_eq!(host.open().digest(), components_digest(&earlier));
}

#[tokio::test]
async fn a_damaged_settings_file_stops_the_update_before_the_drain() {
    let host = Host::new();
    fs::write(host.0.path().join("a.json"), r#"{"by-hand": 1,}"#).unwrap();
    let installer = Installer { state_dir: host.0.path(), environment: BTreeMap::new() };
    assert!(!host.open().prepare(7, &host.steps("2", &json!({})), &installer).await.unwrap());
    assert!(host.open().update().unwrap().failure.contains("a.json is not a JSON object"));
    assert_ne!(host.open().digest(), MIXED_COMPONENTS);
}
