//! The scripts behind `deploy/test`, with small suites of their own.

use std::path::Path;
use std::process::Command;

/// Runs a script in `directory`, after the runner's functions. Returns its exit code and output.
fn run(directory: &Path, script: &str) -> (Option<i32>, String) {
    let prelude = r#"exec 2>&1; . "$0/lib.sh"; . "$0/check/isolate.sh"; . "$0/check/runner.sh"; declare -A TOOLS; begin_run"#;
    let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");
    let output = Command::new("bash")
        .args(["-c", &format!("{prelude}\n{script}"), deploy])
        .current_dir(directory)
        .output();
    let output = output.expect("bash runs");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn directory() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

#[test]
fn a_suite_that_fails_cannot_run_or_is_killed_fails_the_check_and_stops_no_other_lane() {
    for body in ["false; true", "cannot_run 'no engine'", "kill -KILL 0"] {
        let script = format!(
            "suite_bad() {{ {body}; }}; suite_good() {{ true; }}
             start_lane buffered 0 bad; start_lane buffered 19 good; wait; report bad good"
        );
        let (code, output) = run(directory().path(), &script);
        assert!(code == Some(1) && output.contains("1 passed, 1 failed"), "{body}: {output}");
    }
}

#[test]
fn an_interrupted_run_stops_its_suite_and_resumes_with_those_that_have_not_passed() {
    let directory = directory();
    let script = "passed=$PWD resume=1; source_digest() { echo ${PWD##*/}; }
        suite_good() { echo good >>ran; }
        suite_bad() { echo bad >>ran; [ -f again ]; }
        suite_slow() { echo slow >>ran; [ -f again ] || exec sh -c 'touch again; kill $0; while sleep 1; do :; done' $$; }
        start_lane live 0 good bad slow; wait; report good bad slow";
    assert_eq!(run(directory.path(), script).0, Some(143));
    assert_eq!(run(directory.path(), script).0, Some(0));
    let ran = std::fs::read_to_string(directory.path().join("ran")).expect("the suites ran");
    assert_eq!(ran, "good\nbad\nslow\nbad\nslow\n");
}

#[test]
fn a_pass_is_not_recorded_after_the_source_files_have_changed() {
    let script = "mkdir old; echo old >digest; passed=$PWD/old; source_digest() { cat digest; }
        suite_before() { true; }; suite_after() { echo new >digest; }
        start_lane live 0 before after; wait; echo recorded: old/*";
    let (_, output) = run(directory().path(), script);
    assert!(output.contains("recorded: old/before\n"), "{output}");
}

#[test]
fn an_interrupted_installation_from_conda_forge_is_repeated() {
    let script = "micromamba() { mkdir tool; echo installing >&2; [ -f again ]; }
        need_conda_packages tool a || touch again; need_conda_packages tool a; need_conda_packages tool a";
    let (code, output) = run(directory().path(), script);
    assert_eq!((code, output.matches("installing").count()), (Some(0), 2), "{output}");
}

#[test]
fn the_quickstart_does_not_remove_a_directory_with_the_users_files() {
    for file in ["mine/notes", "mine/infrakit/notes"] {
        let directory = directory();
        let script = format!(
            r#"install -D /dev/null {file}; INFRAKIT_QUICKSTART_DIR=$PWD/mine "$0/quickstart" --stop"#
        );
        let (code, output) = run(directory.path(), &script);
        assert!(code == Some(1) && directory.path().join(file).exists(), "{output}");
    }
}

#[test]
fn a_suite_does_not_see_the_users_cluster_contexts_or_cloud_account() {
    let script = "export {INFRAKIT_HOST,INFRAKIT_TOKEN,INFRAKIT_HOME,XDG_CONFIG_HOME,AWS_PROFILE,INFRAKIT_TEST_ROUNDS}=of-the-user
        suite_env() { env | grep =of-the-user$; }
        start_lane live 0 env; wait";
    let (_, output) = run(directory().path(), script);
    assert_eq!(
        Vec::from_iter(output.lines().filter(|it| it.ends_with("of-the-user"))),
        ["INFRAKIT_TEST_ROUNDS=of-the-user"]
    );
}

#[test]
fn packages_are_found_by_their_programs_without_a_package_manager() {
    let script = "ln -s /bin/sh etcdctl; (PATH=$PWD packages= install_packages etcd-client haproxy haproxy)";
    let (code, output) = run(directory().path(), script);
    assert!(code == Some(1) && output.contains("are missing: haproxy\n"), "{output}");
}
