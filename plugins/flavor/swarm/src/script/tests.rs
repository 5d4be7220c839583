use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use super::*;
use crate::engine::Manager;
use crate::fake;

fn run(shell: &[&str], script: &str) -> (bool, String) {
    let mut child = Command::new(shell[0])
        .args(&shell[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("every machine has this shell");
    child.stdin.take().expect("it is piped").write_all(script.as_bytes()).expect("the shell reads all");
    let output = child.wait_with_output().expect("it ends");
    let said =
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output.status.success(), said)
}

/// The configuration of an engine with the labels `rack=8` and `infrakit_link=new`.
fn merged(config: &str) -> Result<String, String> {
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("daemon.json");
    fs::write(&file, config).expect("it is written");
    let output = Command::new("awk")
        .arg("-v")
        .arg(format!("FILE={}", file.display()))
        .arg(MERGE)
        .env("LABELS", "\"rack=8\"\n\"infrakit_link=new\"")
        .stdin(Stdio::null())
        .output()
        .expect("every machine has awk");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it is text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn labels_are_put_into_the_configuration_that_is_there() {
    for (config, after) in [
        ("", r#"{"labels":["rack=8","infrakit_link=new"]}"#),
        (" {} ", r#"{"labels":["rack=8","infrakit_link=new"]}"#),
        (r#"{"debug":true}"#, r#"{"debug":true,"labels":["rack=8","infrakit_link=new"]}"#),
        (r#"{"labels":[]}"#, r#"{"labels":["rack=8","infrakit_link=new"]}"#),
        (
            r#"{"labels":["room=x, y","rack=7","infrakit_link=old","racks=1"],"dns":["1.1.1.1"]}"#,
            r#"{"labels":["room=x, y","racks=1","rack=8","infrakit_link=new"],"dns":["1.1.1.1"]}"#,
        ),
        (
            r#"{"log-opts":{"labels":"x\"}","a":[{},[],-1.5e3]},"labels":["x=ü"],"last":null}"#,
            r#"{"log-opts":{"labels":"x\"}","a":[{},[],-1.5e3]},"labels":["x=ü","rack=8","infrakit_link=new"],"last":null}"#,
        ),
    ] {
        let made = merged(config).expect(config);
        let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("it is JSON");
        assert_eq!(value(&made), value(after), "{config}");
        assert_eq!(merged(&made).expect("it is JSON"), made, "the second time changes nothing: {config}");
    }
}

#[test]
fn what_an_engine_would_not_read_is_refused() {
    for (config, why) in [
        ("[1]", "not a JSON object"),
        (r#"{"a":1"#, "a comma is expected"),
        (r#"{"a":1,}"#, "a quote is expected"),
        (r#"{"a":1} x"#, "unexpected text after"),
        (r#"{"a":yes}"#, "no value"),
        (r#"{"a":"x}"#, "unterminated string"),
        (r#"{"labels":{"a":1}}"#, "must be a list"),
        (r#"{"labels":["a=1" "b=1"]}"#, "a comma is expected"),
        (r#"{"labels":[],"labels":[]}"#, "duplicate labels key"),
    ] {
        assert!(merged(config).expect_err(config).contains(why), "{config}");
    }
}

#[test]
fn the_script_begins_with_its_interpreter_and_every_shell_reads_it() {
    let token = JoinToken::new("SWMTKN-1-x");
    let labels = ["room=Ann's \"own\" \\ $HOME".to_owned(), "infrakit_link=l".to_owned()];
    let entry = Entry::Join { cluster: "c", token: &token, managers: vec!["10.0.0.1:2377".into()] };
    for entry in [Entry::First { pool: None, others: vec!["10.0.0.2".parse().expect("an address")] }, entry] {
        let machine =
            Machine { address: None, is_assigned: false, labels: &labels, link: "l", gpus: None, entry };
        assert!(!format!("{machine:?}").contains("SWMTKN-1"), "a token is never shown");
        let script = built_in(&machine);
        assert!(script.starts_with("#!/bin/sh\n"));
        assert!(!script.contains("@VALUES@") && !script.contains("@MERGE@"));
        // The limit of EC2, which has the least room for a script.
        assert!(script.len() < 12_000, "{}", script.len());
        for shell in [&["sh", "-n"][..], &["bash", "-n"]] {
            assert_eq!(run(shell, &script), (true, String::new()), "{shell:?}");
        }
        let values =
            script.split("set +x").nth(1).and_then(|it| it.split("PATH=").next()).expect("its values");
        let (_, said) = run(&["sh"], &format!("echo {values}\nprintf %s \"$LABELS\""));
        let first = said.lines().rev().nth(1).expect("two labels");
        assert_eq!(serde_json::from_str::<String>(first).expect("it is JSON"), labels[0]);
    }
}

#[test]
fn only_a_machine_with_gpus_gets_the_gpu_step() {
    let of = |gpus| {
        let entry = Entry::First { pool: None, others: Vec::new() };
        built_in(&Machine { address: None, is_assigned: false, labels: &[], link: "l", gpus, entry })
    };
    assert!(!of(None).to_lowercase().contains("gpu"));
    let script = of(Some(2));
    assert!(script.contains("gpus.sh announce 2 ") && script.contains("-f $gpus/labels.awk >"), "{script}");
    assert_eq!(script.matches(&boot::minify(MERGE)).count(), 1);
    assert!(!script.contains("@HELPER@") && !script.contains("@COUNT@"));
    assert!(script.len() < 14_000, "{}", script.len());
    for text in [script.as_str(), GPU_HELPER] {
        assert_eq!(run(&["sh", "-n"], text), (true, String::new()));
    }
}

#[test]
fn gpus_replace_those_that_were_announced_and_nothing_else() {
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("daemon.json");
    let before = serde_json::json!({"labels": ["a=b"], "node-generic-resources": ["GPU=GPU-old", "slots=4"]});
    fs::write(&file, before.to_string()).expect("it is written");
    fs::write(place.path().join("labels.awk"), MERGE).expect("it is written");
    let stand_ins = format!(
        "dirname() {{ echo {}; }}; readlink() {{ echo {}; }}
        timeout() {{ printf '%s\\n' 'GPU 0: A100 (UUID: GPU-aa-1)' '  MIG 1g.5gb Device 0: (UUID: MIG-x)' \
            'Unable to determine the device handle for gpu 1' 'GPU 2: A100 (UUID: GPU-bb-2)' 'GPU 3: A100 (UUID: GPU-cc-3)'; }}",
        shell_quote(&place.path().display().to_string()),
        shell_quote(&file.display().to_string())
    );
    let announce = |count| {
        let (is_done, _) = run(&["sh", "-s", "announce", count], &format!("{stand_ins}\n{GPU_HELPER}"));
        (
            is_done,
            serde_json::from_slice::<serde_json::Value>(&fs::read(&file).expect("a file")).expect("JSON"),
        )
    };
    assert_eq!(announce("4"), (false, before));
    let after = serde_json::json!({"labels": ["a=b"], "node-generic-resources": ["slots=4", "GPU=GPU-aa-1", "GPU=GPU-bb-2"]});
    assert_eq!(announce("2"), (true, after));
}

#[test]
fn an_engine_from_before_swarm_is_refused_before_anything_is_changed() {
    let machine = Machine {
        address: None,
        is_assigned: false,
        labels: &[],
        link: "l",
        gpus: None,
        entry: Entry::First { pool: None, others: Vec::new() },
    };
    for (version, is_refused) in [("1.9.1", true), ("1.11.2", true), ("1.12.0", false), ("20.10.24", false)] {
        let stand_ins = format!(
            "id() {{ echo 0; }}; docker() {{ echo 'Docker version {version}, build x'; }}; mkdir() {{ echo changes; exit 1; }}"
        );
        let (_, said) = run(&["sh"], &format!("{stand_ins}\n{}", built_in(&machine)));
        assert_eq!((said.contains("too old"), said.contains("changes")), (is_refused, !is_refused), "{said}");
    }
}

#[test]
fn a_script_of_the_author_runs_afterwards_with_its_own_interpreter() {
    let ours = "#!/bin/sh\necho ours\n";
    for (own, said) in [
        ("", "ours\n"),
        ("echo own", "ours\nown\n"),
        ("\n #!/bin/sh\necho own $0", "ours\nown sh\n"),
        ("#!/bin/bash -u\na=(x y); echo ${a[1]} 'infrakit-end-0'", "ours\ny infrakit-end-0\n"),
        ("#!/usr/bin/env bash\n[[ a == a ]] && echo own", "ours\nown\n"),
    ] {
        let whole = followed_by(ours, own).expect(own);
        assert!(whole.starts_with("#!/bin/sh\n"));
        assert_eq!(run(&["sh"], &whole), (true, said.to_owned()), "{own}");
    }
    let failing = followed_by(ours, "#!/bin/bash\nexit 3").expect("it is a script");
    assert!(!run(&["sh"], &failing).0, "its failure is told");
    for own in ["#cloud-config\na: 1", "Content-Type: multipart/mixed", "#include x"] {
        assert_eq!(boot::format(&followed_by(ours, own).expect(own)), boot::Format::Archive, "{own}");
    }
    assert!(
        followed_by(ours, "{\"ignition\":{}}")
            .expect_err("JSON")
            .contains("cannot be merged with other boot data")
    );
    assert!(followed_by("#!/usr/bin/python3\n", "#!/bin/sh\necho").is_err());
}

#[test]
fn a_machine_joins_where_somebody_answers() {
    let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
    let manager = |address: &str, reachable| {
        let place = Manager { reachable: Some(reachable), address: format!("{address}:2377") };
        Node { manager: Some(place), ..fake::node(address, "x") }
    };
    let nodes = [manager("10.0.0.1", true), manager("10.0.0.2", false), manager("10.0.0.3", true)];
    let ways = |declared: &str, own: Option<&str>| {
        managers_to_join(Some(ip(declared)), own.map(ip), &nodes).join(" ")
    };
    assert_eq!(ways("10.0.0.1", None), "10.0.0.1:2377 10.0.0.3:2377");
    assert_eq!(ways("10.0.0.1", Some("10.0.0.1")), "10.0.0.3:2377", "nobody joins himself");
    assert_eq!(ways("10.0.0.2", None), "10.0.0.1:2377 10.0.0.3:2377", "who is gone is not asked");
    assert_eq!(ways("10.0.0.9", Some("10.0.0.3")), "10.0.0.9:2377 10.0.0.1:2377", "it may be a balancer");
    assert_eq!(managers_to_join(Some(ip("fd00::1")), None, &[]), ["[fd00::1]:2377"]);
}

#[test]
fn an_assigned_address_gets_the_same_pool_as_a_fixed_one() {
    for address in
        ["10.0.1.4", "10.13.0.1", "10.127.0.1", "10.128.0.1", "10.200.0.1", "192.168.0.1", "fd00::1"]
    {
        let pool = crate::address_pool::avoiding(&[address.parse().unwrap()]).map(|it| it.to_string());
        let script = format!("INFRAKIT_ADDRESS={address} POOL=\n{ASSIGNED_ADDRESS}printf %s \"$POOL\"");
        assert_eq!(run(&["sh"], &script), (true, pool.unwrap_or_default()), "{address}");
    }
}
