//! What a role can reach, and what a plugin can reveal.

use std::os::unix::fs::PermissionsExt;
use std::process::Output;

use cluster_tests::{Cluster, Process, until, until_listening};
use serde_json::Value;

/// A plugin whose machines are files. It logs every call. While a file `fail-VERB` exists, that verb fails and quotes the file
/// `planted`, plain and in base64, followed by a forged line.
const PROGRAM: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 75
input=$(cat)
echo "$1 $2" >>calls
quote="refused $2: $(cat planted) $(base64 -w0 planted)"
[ ! -e "fail-$2" ] || { printf '%s\nFORGED\n' "$quote" >&2; [ "$2" != restart ] || exit 75; exit 1; }
case "$1 $2" in
"interfaces ") echo instance flavor tokens start restart update maintenance ;;
"instance provision") echo "$input" >"new-$$" && mv "new-$$" "i-$3" && echo "i-$3" ;;
"instance describe")
    state='{"Status": "running"}'
    [ ! -e fail-start ] || state='{"Status": "stopped"}'
    [ ! -e fail-boot ] || state="{\"Status\": \"starting\", \"Message\": \"refused boot: $quote\"}"
    [ ! -e fail-remark ] || state="{\"Status\": \"running\", \"Message\": \"refused remark: $quote\"}"
    for i in i-*; do [ ! -e "$i" ] || echo "{\"ID\": \"$i\", \"Spec\": $(cat "$i"), \"State\": $state}"; done ;;
"instance destroy") rm -f "$3" ;;
esac
"#;

const SECRETS: [&str; 2] = ["first-planted-value", "second-planted-value"];

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    text(&cluster.run(&line.split(' ').collect::<Vec<_>>(), input.as_bytes()))
}

async fn start_plugin(cluster: &Cluster, planted: &str) -> Process {
    let (program, plugins) = (cluster.path().join("program"), cluster.plugins_dir());
    std::fs::write(cluster.path().join("planted"), planted).expect("a file");
    std::fs::write(&program, PROGRAM).expect("a file");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("it can be run");
    let (option, directory) = (format!("program={}", program.display()), plugins.display().to_string());
    let words = ["plugin", "start", "exec", "--plugins-dir", &directory, "--set", &option];
    let process = Process::start(&words, &cluster.path().join("exec.log"));
    until_listening(&plugins.join("exec")).await;
    process
}

fn spec(name: &str, version: u32) -> String {
    format!(
        "kind: group\nmetadata: {{name: {name}}}\nproperties:\n  Allocation: {{Size: 1}}\n  Healing: {{Start: true}}\n  \
         Instance: {{Plugin: exec, Properties: {{password: 'secret://a'}}}}\n  \
         Flavor: {{Plugin: exec, Properties: {{version: {version}}}}}\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn no_failing_call_reveals_a_secret_or_a_join_token_or_forges_a_line() {
    let cluster = Cluster::of(1).await;
    let token = cluster.token(model::Role::Manager, false, None).await.expect("a token").expose();
    let plugin = start_plugin(&cluster, &format!("{} {} {token}", SECRETS[0], SECRETS[1])).await;
    // `b` is given to no call: a plugin may quote what it knows from elsewhere.
    run(&cluster, "secret set a", SECRETS[0]);
    run(&cluster, "secret set b", SECRETS[1]);
    let mut seen = String::new();
    for (verb, needs_a_member, command) in [
        ("validate", false, "group commit -"),
        ("prepare", false, "group commit -"),
        ("provision", false, "group commit -"),
        ("boot", false, "group commit -"),
        ("remark", true, "group scale GROUP 2"),
        ("describe", true, "group scale GROUP 2"),
        ("healthy", true, "group scale GROUP 2"),
        ("start", true, "group scale GROUP 2"),
        ("restart", true, "instance restart GROUP/0"),
        ("update", true, "group commit -"),
        ("enter-maintenance", true, "instance drain GROUP/0"),
        ("drain", true, "group scale GROUP 0"),
        ("destroy", true, "group scale GROUP 0"),
    ] {
        if needs_a_member {
            cluster.commit(&spec(verb, 1)).await.expect("it is accepted");
            cluster.settles(verb, 1).await;
        }
        let fault = cluster.path().join(format!("fail-{verb}"));
        std::fs::write(&fault, "").expect("a file");
        seen += &run(&cluster, &command.replace("GROUP", verb), &spec(verb, 2));
        let commands = ["events".to_owned(), format!("why {verb}"), format!("group describe {verb}")];
        until(&format!("the failure of `{verb}` is shown"), async || {
            seen.extend(commands.iter().map(|it| run(&cluster, &format!("{it} -o json"), "")));
            seen.contains(&format!("refused {verb}: ")).then_some(())
        })
        .await;
        let others = ["doctor".to_owned(), "group ls -o wide".to_owned(), format!("rollout status {verb}")];
        seen.extend(commands.iter().chain(&others).map(|it| run(&cluster, it, "")));
        run(&cluster, &format!("group free {verb}"), "");
        std::fs::remove_file(fault).expect("it is there");
    }
    // A member still has the former value.
    run(&cluster, "secret set a", "a-later-value");
    seen += &run(&cluster, "events", "");
    seen += &(cluster.manager(0).log() + &plugin.log());
    let encoded =
        std::process::Command::new("base64").arg("-w0").arg(cluster.path().join("planted")).output();
    let encoded = String::from_utf8(encoded.expect("base64 runs").stdout).expect("text");
    let token_secret = token.rsplit('-').next().expect("a part");
    for planted in
        [SECRETS[0], SECRETS[1], token_secret, &encoded[..24], &encoded[encoded.len() - 28..], "\nFORGED"]
    {
        let at = seen.find(planted).map(|at| seen.get(at.saturating_sub(300)..at + planted.len()));
        assert_eq!(at, None, "{planted}");
    }
    assert!(seen.contains("[secret a] [secret b] [secret join-token]"), "{seen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_members_log_does_not_depend_on_a_secret_that_it_was_not_given() {
    let cluster = Cluster::of(1).await;
    run(&cluster, "secret set other", "a-correct-guess");
    cluster
        .commit(&cluster_tests::group("web", 1, "v1").replace("hi]", "a-correct-guess]"))
        .await
        .expect("it is accepted");
    cluster.settles("web", 1).await;
    let log = run(&cluster, "instance logs web/0", "");
    assert!(log.contains("a-correct-guess"), "{log}");
}

/// Logs in with a new token, and returns a function that runs commands as that user.
fn log_in<'a>(cluster: &'a Cluster, options: &str, name: &str) -> impl Fn(&str, &str) -> String + use<'a> {
    let token = run(cluster, &format!("token create {options}"), "");
    let home = cluster.path().join(format!("home-{name}")).display().to_string();
    let as_user = move |line: &str, input: &str| {
        let environment =
            [("XDG_CONFIG_HOME", &*home), ("INFRAKIT_RUNTIME_DIR", &home), ("INFRAKIT_HOST", "default")];
        text(&cluster.run_in(&environment, &line.split(' ').collect::<Vec<_>>(), input.as_bytes()))
    };
    let said = as_user(&format!("login {} --name {name} --token-file -", cluster.address(0)), &token);
    assert_eq!(said.contains(&format!("logged in as {name} ")), !options.contains("--name"), "{said}");
    as_user
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_of_a_viewer_reaches_no_plugin_and_says_so() {
    let cluster = Cluster::of(1).await;
    let _plugin = start_plugin(&cluster, "").await;
    run(&cluster, "secret set a", SECRETS[0]);
    cluster.commit(&spec("web", 1)).await.expect("it is accepted");
    cluster.settles("web", 1).await;
    let evaluations = || {
        let calls = std::fs::read_to_string(cluster.path().join("calls")).expect("the calls");
        calls.lines().filter(|it| !it.ends_with("describe") && !it.ends_with("healthy")).count()
    };
    let before = evaluations();
    let plan = log_in(&cluster, "--role viewer", "vera")("group plan -", &spec("web", 2));
    assert!(plan.contains("replace") && plan.contains("not checked by its plugins"), "{plan}");
    assert_eq!(evaluations(), before);
    let plan = log_in(&cluster, "--role operator", "olga")("group plan -", &spec("web", 2));
    assert!(!plan.contains("not checked") && evaluations() > before, "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_fixes_the_name_and_the_lifetime_of_its_logins() {
    let cluster = Cluster::of(1).await;
    let named = log_in(&cluster, "--role operator --name deploy --login-expires 1h", "mallory");
    let unnamed = log_in(&cluster, "--role operator", "root");
    named("group commit -", &cluster_tests::group("a", 0, "v1"));
    unnamed("group commit -", &cluster_tests::group("b", 0, "v1"));
    let logins: Value = serde_json::from_str(&run(&cluster, "token logins -o json", "")).expect("JSON");
    let of = |name: &str| {
        let mut all = logins["items"].as_array().expect("a list").iter();
        all.find(|it| it["user"].as_str().is_some_and(|it| it.contains(name)))
            .unwrap_or_else(|| panic!("{logins}"))
    };
    assert_eq!(of("deploy")["user"], "user:deploy");
    assert_ne!(of("root")["user"], "user:root", "that is the local administrator");
    let events = run(&cluster, "events -o json", "");
    let has = |name: &str| events.contains(&of(name)["user"].to_string());
    assert!(has("deploy") && has("root") && !events.contains("mallory"), "{events}");
    let tokens =
        cluster.client().call(async |c| c.access().list_tokens(api::proto::ListTokensRequest {}).await).await;
    let token = tokens.expect("a list").tokens.into_iter().find(|it| it.name == "deploy").expect("the token");
    assert_eq!(token.logins[0].expires_ms - token.logins[0].created_ms, 3_600_000);

    let brief = log_in(&cluster, "--role viewer --login-expires 1s", "bea");
    until("the login has expired", async || brief("group ls", "").contains("expired").then_some(())).await;
}
