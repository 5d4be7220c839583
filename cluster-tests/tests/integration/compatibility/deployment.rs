//! Managers that are driven by the command line alone, so that each of them can run any release.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use cluster_tests::{History, Process, Surroundings, free_ports, until};
use serde_json::Value;
use tempfile::TempDir;

/// An `infrakit` program as a client of a [`Deployment`].
#[derive(Clone)]
pub(super) struct Cli {
    pub(super) program: PathBuf,
    pub(super) hosts: String,
    dir: PathBuf,
}

impl Cli {
    /// Runs a command line, whose words are separated by single spaces, in the deployment's directory.
    pub(super) fn run(&self, line: &str) -> Output {
        Command::new(&self.program)
            .args(line.split(' '))
            .current_dir(&self.dir)
            .env("INFRAKIT_HOST", &self.hosts)
            .env("XDG_CONFIG_HOME", self.dir.join("config"))
            .env("INFRAKIT_HOME", self.dir.join("home"))
            .env("INFRAKIT_PLUGINS_DIR", self.dir.join("plugins"))
            .stdin(Stdio::null())
            .output()
            .expect("the program starts")
    }

    #[track_caller]
    pub(super) fn succeeds(&self, line: &str) {
        let output = self.run(line);
        assert!(output.status.success(), "{} {line}: {output:?}", self.program.display());
    }

    /// The JSON output of a command line; null if it printed none.
    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.run(&format!("-o json {line}")).stdout).unwrap_or_default()
    }

    /// The same client with another program.
    pub(super) fn with_program(&self, program: &Path) -> Self {
        Self { program: program.to_owned(), ..self.clone() }
    }
}

/// The ports of one manager.
pub(super) struct Ports {
    pub(super) api: u16,
    pub(super) monitor: u16,
}

pub(super) struct Deployment {
    pub(super) cli: Cli,
    pub(super) ports: Vec<Ports>,
    managers: Vec<Option<Process>>,
    plugins: Option<Process>,
    dir: TempDir,
}

impl Deployment {
    /// Starts the simulator, the vanilla flavor and `managers` managers named `m0`, `m1`, …, and waits until all of them vote.
    pub(super) async fn start(program: &Path, managers: usize) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir_all(dir.path().join("lab/faults")).expect("a directory");
        let ports: Vec<Ports> =
            free_ports(2 * managers).chunks(2).map(|it| Ports { api: it[0], monitor: it[1] }).collect();
        let hosts = ports.iter().map(|it| format!("127.0.0.1:{}", it.api)).collect::<Vec<_>>().join(",");
        let cli = Cli { program: program.to_owned(), hosts, dir: dir.path().to_owned() };
        let mut deployment =
            Self { cli, ports, managers: (0..managers).map(|_| None).collect(), plugins: None, dir };
        deployment.start_plugins(program).await;
        for i in 0..managers {
            deployment.start_manager(i, program, &[]);
            deployment.until_voters(i + 1).await;
        }
        deployment
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("a file");
    }

    pub(super) fn history(&self) -> History {
        History::read(&self.dir.path().join("lab"))
    }

    /// Starts a process that finds the plugins of this deployment.
    pub(super) fn spawn(&self, program: &Path, name: &str, args: &[&str]) -> Process {
        let surroundings = Surroundings { program: Some(program.to_owned()), ..Surroundings::default() };
        let plugins = self.path("plugins");
        let args = [args, &["--plugins-dir", &plugins]].concat();
        Process::start_in(&surroundings, &args, &self.dir.path().join(format!("{name}.log")))
    }

    /// Starts the plugins, or replaces them. The simulator keeps its instances in files.
    pub(super) async fn start_plugins(&mut self, program: &Path) {
        self.plugins = None;
        let (lab, store) = (format!("lab={}", self.path("lab")), format!("dir={}", self.path("instances")));
        let args = ["plugin", "start", "simulator", "vanilla", "--set", &lab, "--set", &store];
        self.plugins = Some(self.spawn(program, "plugins", &args));
        let answers = async || self.cli.run("instance ls simulator/compute").status.success().then_some(());
        until("the simulator answers", answers).await;
    }

    pub(super) fn start_manager(&mut self, i: usize, program: &Path, more: &[&str]) {
        let name = format!("m{i}");
        let [listen, monitor, first] = [self.ports[i].api, self.ports[i].monitor, self.ports[0].api]
            .map(|port| format!("127.0.0.1:{port}"));
        let (data, backups) = (self.path(&name), self.path(&format!("{name}-backups")));
        let mut args = vec!["manager", "start", "--name", &name, "--data-dir", &data, "--listen", &listen];
        args.extend(["--monitor", &monitor, "--backup-dir", &backups]);
        args.extend(if i == 0 { vec!["--bootstrap"] } else { vec!["--join", &first] });
        args.extend(more);
        self.managers[i] = Some(self.spawn(program, &name, &args));
    }

    /// Stops a manager with SIGTERM, as a service manager does.
    pub(super) async fn stop_manager(&mut self, i: usize) {
        let mut process = self.managers[i].take().expect("it runs");
        process.signal(rustix::process::Signal::TERM);
        let code = until("the manager exits", async || process.ended()).await;
        assert_eq!(code, 0, "{}", process.log());
    }

    /// Stops a manager with SIGKILL, so that it cannot hand over its leadership.
    pub(super) fn kill_manager(&mut self, i: usize) {
        self.managers[i].take().expect("it runs").kill();
    }

    /// The entries of `manager ls`.
    pub(super) fn nodes(&self) -> Vec<Value> {
        self.cli.json("node ls")["items"].as_array().cloned().unwrap_or_default()
    }

    pub(super) async fn until_voters(&self, n: usize) {
        let votes = |it: &&Value| it["role"] != "Learner" && it["status"] == "Reachable";
        until(&format!("{n} managers vote"), async || {
            (self.nodes().iter().filter(votes).count() == n).then_some(())
        })
        .await;
    }

    pub(super) async fn leader(&self) -> usize {
        let leader = async || self.nodes().into_iter().find(|it| it["role"] == "Leader");
        let leader = until("there is a leader", leader).await;
        leader["name"].as_str().expect("a name")[1..].parse().expect("a number")
    }
}
