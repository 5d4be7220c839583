//! Which provider suites `deploy/test` selects.

use std::collections::BTreeSet;
use std::process::Command;

use tempfile::TempDir;

const PROVIDERS: [&str; 3] = ["docker", "qemu", "swarm"];

struct Repository(TempDir);

impl Repository {
    fn with_commits(commits: usize) -> Self {
        let repository = Self(TempDir::new().expect("a directory"));
        repository.run("git", &["init", "--quiet"]);
        (0..commits).for_each(|_| repository.commit());
        repository
    }

    fn run(&self, program: &str, args: &[&str]) -> String {
        let mut command = Command::new(program);
        command.args(args).current_dir(self.0.path()).env_remove("INFRAKIT_TEST_SINCE");
        let output = command.env("GIT_CONFIG_GLOBAL", "/dev/null").output().expect("it starts");
        assert!(output.status.success(), "{program} {args:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn write(&self, file: &str) {
        let path = self.0.path().join(file);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, "changed").expect("a file");
    }

    fn commit(&self) {
        self.run("git", &["add", "--all"]);
        let identity = ["-c", "user.name=test", "-c", "user.email=test@example.invalid"];
        self.run("git", &[&identity[..], &["commit", "--allow-empty", "--message", "A change"]].concat());
    }

    /// The providers that are selected for a reason that starts with these words.
    fn selected(&self, reason: &str) -> Vec<String> {
        let lines =
            self.run(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/check/select-providers"), &PROVIDERS);
        let lines = lines.lines().map(|line| line.split_once(' ').expect("a name and a reason"));
        lines.filter(|(_, why)| why.starts_with(reason)).map(|(name, _)| name.to_owned()).collect()
    }
}

#[test]
fn a_changed_provider_is_selected_for_ten_commits_beside_one_by_rotation() {
    let repository = Repository::with_commits(11);
    repository.write("plugins/flavor/swarm/src/lib.rs");
    for _ in 0..=10 {
        assert_eq!(repository.selected("changed"), ["swarm"]);
        assert!(matches!(&repository.selected("by rotation")[..], [other] if other != "swarm"));
        repository.commit();
    }
    assert_eq!(repository.selected("changed"), [""; 0]);
}

#[test]
fn the_rotation_reaches_every_provider() {
    let repository = Repository::with_commits(11);
    let next = |_| {
        repository.commit();
        repository.selected("")
    };
    assert_eq!(
        PROVIDERS.into_iter().flat_map(next).collect::<BTreeSet<_>>(),
        PROVIDERS.map(String::from).into()
    );
}

#[test]
fn a_change_of_the_plugin_interface_or_a_missing_history_selects_every_provider() {
    let repository = Repository::with_commits(11);
    repository.write("plugins/spi/src/lib.rs");
    assert_eq!(repository.selected("changed"), PROVIDERS);
    assert_eq!(Repository::with_commits(1).selected("no history"), PROVIDERS);
}
