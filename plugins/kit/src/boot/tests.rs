use std::time::Duration;

use serde_json::{Value, json};
use tokio::process::Command;

use super::*;
use crate::process::Runner;

fn joined(parts: &[&str]) -> Result<String, JoinError> {
    join(&["a", "b", "c"].into_iter().zip(parts.iter().copied()).collect::<Vec<_>>())
}

#[test]
fn parts_of_one_script_are_one_script() {
    for (parts, whole) in [
        (&[][..], ""),
        (&["", "echo a", ""], "echo a"),
        (&["echo a", "{ echo b; }"], "echo a\n{ echo b; }"),
        (&["#!/bin/sh\necho a", "echo b"], "#!/bin/sh\necho a\necho b"),
        (&["#!/bin/sh\necho a", "#!/bin/sh\necho b"], "#!/bin/sh\necho a\n#!/bin/sh\necho b"),
        (&["#cloud-config\na: 1"], "#cloud-config\na: 1"),
    ] {
        assert_eq!(joined(parts).as_deref(), Ok(whole));
    }
}

#[test]
fn only_plain_lines_get_an_interpreter() {
    assert_eq!(user_data("echo hello"), "#!/bin/sh\necho hello");
    assert_eq!(user_data("\n #!/bin/bash\nx"), "#!/bin/bash\nx");
    for text in ["", "#Cloud-Config\na: 1", "{\"ignition\": {}}", "<powershell>x</powershell>", "#ps1\nx"] {
        assert_eq!(user_data(text), text);
    }
}

#[test]
fn what_must_stand_alone_is_refused() {
    for parts in [["{\"ignition\": {}}", "#!/bin/sh"], ["#cloud-config\na: 1", "<powershell>"]] {
        assert_eq!(joined(&parts), Err(JoinError("a".into(), "b".into())));
    }
}

#[test]
fn every_part_has_its_type_and_the_boundary_is_in_none() {
    for (marker, kind) in TYPES {
        let whole = joined(&[&format!("{marker}\n==infrakit-0=="), "echo"]).expect("joined");
        assert!(whole.contains(&format!("\n--==infrakit-1==\nContent-Type: {kind};")), "{marker}: {whole}");
    }
}

/// What cloud-init's own code makes of a text.
async fn cloud_init(mode: &str, text: &str) -> Value {
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cloud_init.py"), mode]);
    let output = Runner::new(Duration::from_secs(60)).input(text).run(&mut command).await.expect("it runs");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", output.stderr))
}

#[tokio::test]
#[ignore = "needs cloud-init: ./deploy/test cloud-init"]
async fn cloud_init_runs_every_script_and_merges_every_list() {
    let config = |name: &str| format!("#cloud-config\npackages: [{name}]\n");
    let foreign = format!(
        "Content-Type: multipart/mixed; boundary=x\n\n--x\nContent-Type: text/cloud-config;\n charset=utf-8\n\n{}\n--x--\n",
        config("b")
    );
    let nested = joined(&[&config("b"), "echo 1"]).expect("joined");
    let (a, b, sh) = (config("a"), config("b"), "#!/bin/sh\necho 1");
    let python = "#!/usr/bin/python3\nprint('grün ☃')";
    let patch = "#cloud-config-jsonp\n[{\"op\": \"add\", \"path\": \"/packages/-\", \"value\": \"b\"}]";
    for (parts, packages, scripts) in [
        (vec!["echo 1"], json!(null), vec![sh]),
        (vec![&foreign], json!(["b"]), vec![]),
        (vec![&a, "echo 1"], json!(["a"]), vec![sh]),
        (vec!["echo 1", &a, "\n#CLOUD-CONFIG\npackages: [ü]"], json!(["a", "ü"]), vec![sh]),
        (vec![sh, python], json!(null), vec![sh, python]),
        (vec![&a, &nested], json!(["a", "b"]), vec![sh]),
        (vec![&a, &foreign], json!(["a", "b"]), vec![]),
        (vec![&a, &format!("## template: jinja\n{}", config("\"{{ 'b' }}\""))], json!(["a", "b"]), vec![]),
        (vec![&a, patch, sh], json!(["a", "b"]), vec![sh]),
        (vec!["#cloud-config-archive\n- \"#cloud-config\\npackages: [a]\"", &b], json!(["a", "b"]), vec![]),
        (vec![&a, "#cloud-config\nmerge_how: dict(replace)\npackages: [b]"], json!(["b"]), vec![]),
    ] {
        let text = user_data(&joined(&parts).expect("joined"));
        let read = cloud_init("user-data", &text).await;
        assert_eq!((&read["config"]["packages"], &read["scripts"]), (&packages, &json!(scripts)), "{text}");
    }
    assert_eq!(cloud_init("user-data", "echo 1").await["scripts"], json!([]), "plain lines are ignored");
}

#[tokio::test]
#[ignore = "needs cloud-init: ./deploy/test cloud-init"]
async fn cloud_init_reads_any_logical_id_as_a_host_name() {
    for name in ["db-1", "a\npublic-keys: [x]", "no", "10:20", "\"\\ ü\u{85}😀 #"] {
        let read = cloud_init("meta-data", &meta_data("1", name)).await;
        assert_eq!(read, json!({"instance-id": "1", "local-hostname": name}));
    }
}

#[test]
fn an_instance_without_cloud_init_refuses_what_it_cannot_run() {
    let archive = joined(&["#!/bin/bash", "#!/bin/sh"]).expect("joined");
    let results = [&archive, "#cloud-config\na: 1", "echo a", "#!/bin/bash"].map(require_script);
    assert_eq!(results, [Err(NotAScript), Err(NotAScript), Ok(()), Ok(())]);
}

fn output_of(script: &str) -> String {
    let output = std::process::Command::new("sh").args(["-c", script]).output().expect("it runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn the_stub_runs_however_the_instances_own_script_ends() {
    for end in ["exit 0", "exec true", "set -e; false", "exit\n) payload '", "cat <<END", "x=1 # comment"] {
        for first in ["", "#!/bin/sh\n"] {
            let parts = [format!("{first}echo 'own $x'\n{end}"), format!("{STUB}echo stub$x")];
            assert_eq!(
                output_of(&joined(&[&parts[0], &parts[1]]).expect("joined")),
                "own $x\nstub\n",
                "{end}"
            );
        }
    }
}

#[test]
fn apt_keeps_configuration_files_and_restarts_no_service() {
    let apt = r#"apt_get() { sh -c 'echo "${DPKG_FORCE##*,} $NEEDRESTART_SUSPEND"'; exit; }"#;
    let install = APT_INSTALL.replace("apt-get", "apt_get");
    assert_eq!(output_of(&format!("{apt}\n{install}apt_install")), "confold 1\n");
}

#[test]
fn apt_is_repaired_only_after_an_installation_has_failed() {
    let calls = |setup: &str| {
        let programs = r#"apt_get() { echo "$2 ${3:-}"; [ "$works" ]; }; dpkg() { echo dpkg; works=1; }"#;
        output_of(&format!(
            "{programs}\n{setup}\n{}apt_install jq",
            APT_INSTALL.replace("apt-get", "apt_get")
        ))
    };
    assert_eq!(calls("works=1"), "update \ninstall -y\n");
    assert_eq!(calls("works=1 has_lists=1"), "install -y\n");
    assert_eq!(calls("works= has_lists=1"), "install -y\ndpkg\nupdate \ninstall -yf\ninstall -y\n");
}
