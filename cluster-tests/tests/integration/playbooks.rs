//! Playbooks as a person runs them: without a cluster, and for one.

use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use cluster_tests::{Cluster, until};
use tempfile::TempDir;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/playbook");

/// A person with playbooks of their own.
struct Person {
    home: TempDir,
    host: String,
    plugins: String,
}

impl Person {
    fn new() -> Self {
        let home = tempfile::tempdir().expect("a directory");
        Self { home, host: "127.0.0.1:1".to_owned(), plugins: "/nonexistent".to_owned() }
    }

    fn run(&self, args: &[&str], input: &[u8]) -> Output {
        let mut child = Command::new(cluster_tests::program())
            .args(args)
            .current_dir(self.home.path())
            .env("INFRAKIT_HOME", self.home.path())
            .env("INFRAKIT_HOST", &self.host)
            .env("INFRAKIT_PLUGINS_DIR", &self.plugins)
            .env("HIDDEN", "of the environment")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        // It may end before it has read everything.
        let _ = child.stdin.take().expect("a pipe").write_all(input);
        child.wait_with_output().expect("it ends")
    }

    /// What it prints, and how it exits.
    fn told(&self, args: &[&str], input: &str) -> (i32, String, String) {
        let output = self.run(args, input.as_bytes());
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("its folder");
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    }
}

#[test]
fn a_script_takes_options_asks_and_runs_without_a_cluster() {
    let person = Person::new();
    assert_eq!(person.run(&["playbook", "add", "example", EXAMPLE], b"").status.code(), Some(0));
    person.write("folder/file", "some text");
    for (args, input, code, said) in [
        (&["playbook", "run", "example"][..], "", 0, "Greets somebody"),
        (
            &["playbook", "run", "example", "greet", "--help"],
            "",
            0,
            "Whom to greet [asks: What is your name? world]",
        ),
        (&["playbook", "run", "example", "greet", "--name", "Ann"], "", 0, "Hello, Ann!"),
        (&["use", "example", "greet", "--name=Ann"], "", 0, "Hello, Ann!"),
        (&["playbook", "run", "example", "greet"], "Bob\n", 0, "Hello, Bob!"),
        (&["playbook", "run", "example", "greet"], "\n", 0, "Hello, world!"),
        (&["playbook", "run", "example", "greet", "--accept-defaults"], "", 0, "Hello, world!"),
        (&["playbook", "run", "example", "greet"], "", 64, "pass --name"),
        (&["playbook", "run", "example", "greet", "--nam", "Ann"], "", 64, "'--nam'"),
        (
            &["playbook", "run", "example", "largest", "--folder", "folder", "--count", "1"],
            "",
            0,
            "\tfolder\n",
        ),
        (&["playbook", "run", "example", "largest", "--count", "few"], "", 64, "`few` is not a whole number"),
        (&["playbook", "run", "example", "nosuch"], "", 4, "available scripts: greet, largest, pages"),
        (&["playbook", "run", "nosuch"], "", 4, "playbook `nosuch` not found"),
        (
            &["playbook", "run", "example", "pages", "--size", "7", "--dry-run"],
            "",
            0,
            "Allocation: {Size: 7}",
        ),
        (
            &["playbook", "run", "example", "pages", "--size", "7", "-o", "json", "--dry-run"],
            "",
            0,
            "\"kind\":\"Script\"",
        ),
        (&["playbook", "ls", "-o", "name"], "", 0, "example"),
        (&["playbook", "update"], "", 0, "nothing to download"),
        (&["playbook", "add", "example", "folder"], "", 5, "playbook `example` already exists"),
        (&["playbook", "add", "other", "folder"], "", 65, "cannot read the file"),
        (&["playbook", "rm", "example"], "", 0, "removed"),
        (&["playbook", "rm", "example"], "", 4, "not found"),
    ] {
        let (exit, out, error) = person.told(args, input);
        assert_eq!(exit, code, "{args:?}: {out}{error}");
        assert!(format!("{out}{error}").contains(said), "{args:?}: {out}{error}");
    }
}

#[test]
fn a_shell_gets_the_arguments_and_the_rest_of_the_input_and_gives_its_exit_code() {
    let person = Person::new();
    let text =
        "=% sh %=\n{{ $n := prompt `Name?` `string` }}read line\necho \"{{ $n }} $0 $# $2 $line\"\nexit 7\n";
    let script = person.write("book/start.ikt", &text.replace("=% sh %=", "{{/* =% sh %= */}}"));
    assert_eq!(person.run(&["playbook", "add", "start", &script], b"").status.code(), Some(0));
    let (code, out, error) = person.told(&["playbook", "run", "start", "a", "b c"], "Ann\nthe rest\n");
    assert_eq!((code, out.as_str()), (7, "Ann start 2 b c the rest\n"), "{error}");
}

#[test]
fn a_script_reads_what_is_its_own_and_what_is_allowed() {
    let person = Person::new();
    let secret = person.write("elsewhere/secret", "hidden");
    person.write("book/part", "a part");
    let start = |text: &str| person.write("book/start.ikt", &format!("{text}{{{{/* =% print %= */}}}}"));
    let script = start("{{ include `part` }}");
    assert_eq!(person.run(&["playbook", "add", "start", &script], b"").status.code(), Some(0));
    assert_eq!(person.told(&["playbook", "run", "start"], "").1, "a part");
    for (text, allow) in [
        (format!("{{{{ include `file://{secret}` }}}}"), secret.as_str()),
        ("{{ source `../elsewhere/secret` }}".to_owned(), &secret),
        ("{{ env `HIDDEN` }}".to_owned(), "env"),
    ] {
        start(&text);
        let (code, out, error) = person.told(&["playbook", "run", "start"], "");
        assert_eq!((code, out.as_str()), (65, ""), "{text}: {error}");
        assert!(error.contains("is not allowed") && error.contains("--allow"), "{text}: {error}");
        let (code, out, error) = person.told(&["playbook", "run", "start", "--allow", allow], "");
        assert!(code == 0 && !out.is_empty(), "{text}: {out}{error}");
    }
    // A file is written here, and nowhere else.
    start("{{ file `made` `text` }}{{ file `../made` `text` }}");
    let (code, _, error) = person.told(&["playbook", "run", "start"], "");
    assert!(code == 6 && error.contains("only below the current directory"), "{error}");
    assert!(person.home.path().join("made").exists());
    assert!(!person.home.path().join("../made").exists());
}

#[test]
fn a_password_is_shown_in_no_dry_run_and_in_no_error() {
    let person = Person::new();
    let text = "{{ $p := flag `key` `password` `A key` | prompt `Key?` `password` }}kind: {{ $p }}{{/* =% groupCommit %= */}}";
    let script = person.write("book/start.ikt", text);
    assert_eq!(person.run(&["playbook", "add", "start", &script], b"").status.code(), Some(0));
    for (args, code) in
        [(&["playbook", "run", "start", "--dry-run"][..], 0), (&["playbook", "run", "start"], 65)]
    {
        let (exit, out, error) = person.told(args, "hunter2\n");
        assert_eq!(exit, code, "{out}{error}");
        assert!(!format!("{out}{error}").contains("hunter2"), "{out}{error}");
    }
}

/// A server of the files in a folder, and of nothing else; it answers every POST with its body.
fn serve(folder: &Path) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let folder = folder.to_owned();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            let (mut request, mut piece) = (String::new(), [0; 1024]);
            // A body that is asked for ends with a line.
            while !(request.contains("\r\n\r\n")
                && (request.starts_with("GET") || request.ends_with("end\n")))
            {
                let Ok(n @ 1..) = stream.read(&mut piece) else { break };
                request.push_str(&String::from_utf8_lossy(&piece[..n]));
            }
            let path = request.split(' ').nth(1).unwrap_or_default().trim_start_matches('/').to_owned();
            let found = match request.starts_with("GET") {
                true => std::fs::read_to_string(folder.join(path)).ok(),
                false => request.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()),
            };
            let status = if found.is_some() { "200 OK" } else { "404 Not Found" };
            let body = found.unwrap_or_default();
            let head =
                format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
            let _ = stream.write_all(format!("{head}{body}").as_bytes());
        }
    });
    url
}

#[test]
fn a_playbook_from_elsewhere_runs_as_it_was_copied() {
    let person = Person::new();
    person.write("served/index.yml", "start: sub/start.ikt\nsend: send.ikt\n");
    person.write("served/sub/start.ikt", "{{/* =% print %= */}}{{ include `../part` }}");
    person.write("served/part", "one");
    let url = serve(&person.home.path().join("served"));
    person.write("served/send.ikt", &format!("{{{{/* =% http `POST` `{url}/` `A=b` %= */}}}}to the end\n"));
    assert_eq!(
        person.run(&["playbook", "add", "far", &format!("{url}/index.yml")], b"").status.code(),
        Some(0)
    );
    person.write("served/part", "two");
    assert_eq!(person.told(&["playbook", "run", "far", "start"], "").1, "one");
    let (_, updated, error) = person.told(&["playbook", "update", "far"], "");
    assert_eq!(updated, "far: changed: part\n", "{error}");
    assert_eq!(person.told(&["playbook", "run", "far", "start"], "").1, "two");
    assert_eq!(person.told(&["playbook", "run", "far", "send"], "").1, "to the end\n");
    assert_eq!(person.run(&["playbook", "rm", "far"], b"").status.code(), Some(0));
    assert!(!person.home.path().join("playbooks/far").exists());
}

#[test]
fn a_broken_script_blocks_only_itself() {
    let person = Person::new();
    person.write("served/index.yml", "good: good.ikt\nbad: bad.ikt\ngone: gone.ikt\nother: other.ikt\n");
    let good = person.write("served/good.ikt", "{{/* =% print %= */}}fine");
    person.write("served/other.ikt", "{{/* =% print %= */}}");
    person.write("served/bad.ikt", "{{/* =% print %= */}}{{ nosuch }}");
    let url = format!("{}/index.yml", serve(&person.home.path().join("served")));
    for (name, source) in [("near", "served"), ("far", url.as_str())] {
        let (code, out, error) = person.told(&["playbook", "add", name, source], "");
        assert!(code == 0 && out.contains("2 scripts"), "{out}{error}");
        assert!(
            error.contains("bad.ikt:1:") && error.contains(&format!("`{name} gone` cannot be run")),
            "{error}"
        );
        assert_eq!(person.told(&["playbook", "run", name, "good"], "").1, "fine");
        let (code, _, error) = person.told(&["playbook", "run", name, "bad"], "");
        assert!(code == 65 && error.contains("`nosuch`"), "{error}");
    }
    // An update keeps the copy rather than lose a script that cannot be downloaded.
    std::fs::remove_file(good).expect("it exists");
    assert_eq!(person.told(&["playbook", "update", "far"], "").0, 65);
    assert_eq!(person.told(&["playbook", "run", "far", "good"], "").1, "fine");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_reads_and_writes_metadata() {
    let cluster = Cluster::of(1).await;
    cluster.set("region", "eu").await.expect("it is set");
    let mut person = Person::new();
    person.plugins = cluster.plugins_dir().display().to_string();
    person.host = "local".to_owned();
    let stored = |path: &str| person.told(&["local", "group/vars", "cat", path], "").1;
    until("the socket is served", async || (stored("region") == "eu\n").then_some(())).await;
    let text = "{{/* =% print %= */}}{{ metadata `group/vars/region` | metadata `group/vars/copy` }}{{ metadata `group/vars/copy` }}";
    let script = person.write("book/copy.ikt", text);
    assert_eq!(person.run(&["playbook", "add", "copy", &script], b"").status.code(), Some(0));
    let (code, out, error) = person.told(&["playbook", "run", "copy", "--dry-run"], "");
    assert!(code == 0 && out == "eu" && error.contains("`group/vars/copy` would be set"), "{out}{error}");
    let (code, _, error) = person.told(&["playbook", "run", "copy", "-H", &cluster.addresses()], "");
    assert!(code == 65 && error.contains("-H local"), "{error}");
    assert_eq!(stored("copy"), "");
    assert_eq!(person.told(&["playbook", "run", "copy"], "").1, "eu");
    assert_eq!(stored("copy"), "eu\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_declares_groups_and_makes_instances() {
    let cluster = Cluster::of(1).await;
    let mut person = Person::new();
    person.host = cluster.addresses();
    person.plugins = cluster.plugins_dir().display().to_string();
    assert_eq!(person.run(&["playbook", "add", "example", EXAMPLE], b"").status.code(), Some(0));
    let (code, _, error) =
        person.told(&["playbook", "run", "example", "pages", "--size", "2", "--dry-run"], "");
    assert!(code == 0 && error.contains("nothing was done"), "{error}");
    assert_eq!(person.told(&["group", "describe", "pages"], "").0, 4, "a dry run makes nothing");
    let (code, out, error) =
        person.told(&["playbook", "run", "example", "pages", "--size", "2", "--wait"], "");
    assert!(code == 0 && out.contains("pages: applied revision 1"), "{out}{error}");
    let instance = "Properties: {image: {{ flag `image` `string` `The image` `v1` }}}\n";
    let script = person.write(
        "book/one.ikt",
        &format!("{{{{/* =% instanceProvision `simulator/compute` %= */}}}}{instance}"),
    );
    assert_eq!(person.run(&["playbook", "add", "one", &script], b"").status.code(), Some(0));
    let before = person.told(&["instance", "ls", "simulator/compute", "-o", "name"], "").1;
    let (_, id, error) = person.told(&["playbook", "run", "one"], "");
    let after = person.told(&["instance", "ls", "simulator/compute", "-o", "name"], "").1;
    assert!(!id.trim().is_empty() && after.contains(id.trim()) && !before.contains(id.trim()), "{id}{error}");
}
