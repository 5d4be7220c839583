use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use spi::ssh_keys::PublicKey;
use tempfile::TempDir;

use super::*;

/// A directory that stands for a machine with an image's own files.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        let key = format!("{} by hand\n", PublicKey::ed25519([9; 32]));
        for (name, text) in [("motd", "image\n"), ("swappiness", "60"), ("keys", key.as_str())] {
            fs::write(host.path(name), text).unwrap();
        }
        fs::write(host.path("daemon.json"), r#"{"debug": true, "labels": ["link=1"]}"#).unwrap();
        std::os::unix::fs::symlink("motd", host.path("link")).unwrap();
        host
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn step(&self, name: &str, content: Content) -> Step {
        Step::new(name, self.path(name), content)
    }

    fn text(&self, name: &str, text: &str) -> Step {
        self.step(name, Content::Text { text: text.to_owned(), mode: 0o640 })
    }

    /// Each call is a new process, which knows only what the record has.
    async fn apply(&self, steps: &[Step]) -> Result<(), Error> {
        Machine::open(self.0.path()).unwrap().apply(steps).await
    }

    /// JSON is compared without its white space.
    fn files(&self) -> Vec<Option<Entry>> {
        let file = |name: &str| match read(Path::new(&self.path(name))).unwrap()? {
            Entry::File { bytes, mode } => {
                let compact =
                    serde_json::from_slice::<Value>(&bytes).map(|value| value.to_string().into_bytes());
                Some(Entry::File { bytes: compact.unwrap_or(bytes), mode })
            }
            link @ Entry::Link(_) => Some(link),
        };
        ["motd", "link", "new/file", "swappiness", "keys", "daemon.json"].map(file).into()
    }

    fn random_steps(&self, seed: u64) -> Vec<Step> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut number = || random.random_range(0..3u8);
        let keys = Vec::from_iter((number()..3).map(|byte| PublicKey::ed25519([byte; 32]).to_string()));
        let labels = Vec::from_iter((0..number()).map(|name| format!("l{name}={}", number())));
        let mut steps = vec![
            self.text("motd", &number().to_string()),
            self.text("link", &number().to_string()),
            self.text("new/file", &number().to_string()),
            self.step("swappiness", Content::KernelParameter(number().to_string())),
            self.step("keys", Content::AuthorizedKeys(keys)),
            self.step("daemon.json", Content::JsonLists([("labels".to_owned(), labels)].into())),
        ];
        steps.retain(|_| number() > 0);
        steps
    }
}

#[tokio::test]
async fn an_updated_machine_equals_a_new_one() {
    let updated = Host::new();
    for seed in 0..20 {
        let new = Host::new();
        updated.apply(&updated.random_steps(seed)).await.unwrap();
        new.apply(&new.random_steps(seed)).await.unwrap();
        assert_eq!(updated.files(), new.files(), "seed {seed}");
    }
    Machine::open(updated.0.path()).unwrap().remove_all().await.unwrap();
    assert_eq!(updated.files(), Host::new().files());
}

#[tokio::test]
async fn a_failed_step_leaves_the_machine_as_it_was() {
    let host = Host::new();
    let good = [host.text("motd", "good")];
    host.apply(&good).await.unwrap();
    let before = host.files();
    let mut rejected = host.text("new/file", "bad");
    rejected.check = "echo rejected >&2; false".to_owned();
    let missing = host.step("no-such-parameter", Content::KernelParameter("1".to_owned()));
    for (bad, cause) in [(rejected, "rejected"), (missing, "No such file")] {
        let error = host.apply(&[host.text("motd", "other"), bad]).await.unwrap_err();
        assert!(error.cause_text().contains(cause), "{error:?}");
        assert_eq!(host.files(), before);
        assert_eq!(Machine::open(host.0.path()).unwrap().applied(), digest(&good));
    }
}

#[tokio::test]
async fn a_step_that_fails_in_the_first_list_is_undone() {
    let host = Host::new();
    let mut rejected = host.text("motd", "bad");
    rejected.reload = format!("grep -q image {}", host.path("motd"));
    host.apply(&[rejected, host.text("other", "good")]).await.unwrap_err();
    assert_eq!(fs::read_to_string(host.path("motd")).unwrap(), "image\n");
    assert_eq!(fs::read_to_string(host.path("other")).unwrap(), "good");
}

#[tokio::test]
async fn a_reload_runs_only_after_a_change_and_until_it_has_succeeded() {
    let host = Host::new();
    let labels = |label: &str| {
        let mut step = host
            .step("daemon.json", Content::JsonLists([("labels".to_owned(), vec![label.to_owned()])].into()));
        step.reload = format!("test ! -e {} && echo >>{}", host.path("down"), host.path("reloads"));
        [step]
    };
    let reloads = || fs::read(host.path("reloads")).unwrap_or_default().len();
    host.apply(&labels("link=1")).await.unwrap();
    assert_eq!(reloads(), 0);

    fs::write(host.path("down"), "").unwrap();
    host.apply(&labels("link=2")).await.unwrap_err();
    fs::remove_file(host.path("down")).unwrap();
    for _ in 0..2 {
        host.apply(&labels("link=1")).await.unwrap();
        assert_eq!(reloads(), 1);
    }
    let config: Value = serde_json::from_slice(&fs::read(host.path("daemon.json")).unwrap()).unwrap();
    assert_eq!(config, json!({"debug": true, "labels": ["link=1"]}));
}

#[tokio::test]
async fn the_generation_survives_a_restart() {
    let host = Host::new();
    let mut machine = Machine::open(host.0.path()).unwrap();
    machine.set_generation((2, 10));
    machine.apply(&[]).await.unwrap();
    assert_eq!(Machine::open(host.0.path()).unwrap().generation(), (2, 10));
}

#[tokio::test]
async fn a_step_that_has_broken_since_does_not_roll_back_a_change() {
    let host = Host::new();
    let parameter = host.step("swappiness", Content::KernelParameter("1".to_owned()));
    host.apply(std::slice::from_ref(&parameter)).await.unwrap();
    fs::remove_file(host.path("swappiness")).unwrap();
    fs::create_dir(host.path("swappiness")).unwrap();
    let steps = [parameter, host.text("motd", "new")];
    host.apply(&steps).await.unwrap_err();
    assert_eq!(fs::read_to_string(host.path("motd")).unwrap(), "new");
    assert_eq!(Machine::open(host.0.path()).unwrap().applied(), digest(&steps));
}

#[tokio::test]
async fn parameters_that_change_each_other_get_their_earlier_values_back() {
    let host = Host::new();
    fs::write(host.path("coupled"), "0").unwrap();
    let mut first = host.step("swappiness", Content::KernelParameter("1".to_owned()));
    first.check = format!("echo 1 >{}", host.path("coupled"));
    host.apply(&[first, host.step("coupled", Content::KernelParameter("1".to_owned()))]).await.unwrap();
    host.apply(&[]).await.unwrap();
    assert_eq!(fs::read_to_string(host.path("coupled")).unwrap(), "0");
}
