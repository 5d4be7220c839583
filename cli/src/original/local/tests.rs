use std::collections::BTreeMap;

use spi::LoadBalancer;

use super::*;

fn hello(interfaces: &[(&str, &[&str])]) -> Hello {
    let names = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
    let interfaces = interfaces.iter().map(|(key, all)| ((*key).to_owned(), names(all))).collect();
    Hello { interfaces, ..Hello::default() }
}

fn of_a_manager() -> Hello {
    hello(&[
        ("Controller/0.1.1", &["groups", "web"]),
        ("Event/0.1.1", &["."]),
        ("Fence/0.1.0", &["."]),
        ("Group/0.1.1", &["groups", "web"]),
        ("Metadata/0.1.1", &["web"]),
        ("Stack/0.1.1", &["."]),
        ("Updatable/0.1.1", &["status", "vars"]),
    ])
}

#[test]
fn the_verbs_of_an_object_follow_from_its_interfaces() {
    let objects: BTreeMap<String, Vec<String>> = objects("group", &of_a_manager()).into_iter().collect();
    let groups =
        "ls scale inspect commit-group destroy destroy-instance free-group groups commit describe free";
    for (name, verbs) in [
        ("group", "specs inspect enforce terminate leader topics tail info".to_owned()),
        ("group/groups", format!("{groups} info")),
        ("group/status", "keys cat change info".to_owned()),
        ("group/vars", "keys cat change info".to_owned()),
        ("group/web", format!("{groups} keys cat info")),
    ] {
        assert_eq!(objects[name].join(" "), verbs, "{name}");
    }
    assert_eq!(objects.len(), 5);
    // The base object of a generic controller has no name, and one of another version no verbs.
    let pools = hello(&[("Controller/0.1.1", &["", "p1"]), ("Instance/0.5.0", &["old"])]);
    let names: Vec<String> = super::objects("pool", &pools).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["pool", "pool/p1"]);
}

#[test]
fn of_two_verbs_with_one_name_the_same_one_has_it_each_time() {
    let both = hello(&[("Flavor/0.1.1", &["."]), ("Instance/0.6.1", &["."])]);
    let offered = offered(&both, "");
    let found = |name: &str| {
        let it = offered.iter().find(|it| it.name == name || it.aliases.iter().any(|alias| alias == name));
        it.map(|it| it.interface)
    };
    assert_eq!(found("validate"), Some(interface::INSTANCE));
    assert_eq!(found("validate-instance"), Some(interface::INSTANCE));
    assert_eq!(found("validate-flavor"), Some(interface::FLAVOR));
    assert!(found("info-flavor").is_some() && found("info-instance").is_some());
}

#[test]
fn every_verb_is_a_valid_command_even_if_one_object_has_all() {
    let all: Vec<(&str, &[&str])> = INTERFACES.iter().map(|(name, _)| (*name, &["."][..])).collect();
    let offered = offered(&hello(&all), "");
    let count: usize = INTERFACES.iter().map(|(_, verbs)| verbs.len()).sum();
    assert_eq!(offered.len(), count + 1);
    let command = command(&"all".into(), &offered);
    for verb in command.get_subcommands() {
        assert!(verb.get_about().is_some(), "{}", verb.get_name());
        for arg in verb.get_arguments() {
            assert!(arg.get_help().is_some(), "{}: {}", verb.get_name(), arg.get_id());
        }
    }
    command.debug_assert();
}

/// What the options of scripts say, by the verb and its first positional argument.
#[test]
fn the_lines_of_old_scripts_are_understood() {
    let parsed = |object: &str, line: &str| {
        let offered = offered(&of_a_manager(), object);
        let words = std::iter::once("infrakit").chain(line.split_whitespace());
        command(&format!("group/{object}").as_str().into(), &offered).try_get_matches_from(words)
    };
    for (object, line) in [
        ("groups", "commit -y groups.yml"),
        ("groups", "commit --destroy-all -c groups.json"),
        ("groups", "commit-group --pretend groups.json"),
        ("groups", "commit-group --pretend=false -"),
        ("web", "ls -q -p --tags a=b,c=d"),
        ("web", "describe -r -y"),
        ("web", "scale 6"),
        ("web", "free web"),
        ("web", "info-group api --raw"),
        ("", "enforce --pretend=false stack.yml"),
        ("", "tail groups/web --view {{.Topic}}"),
        ("vars", "change -c a/b=1 c=2"),
        ("vars", "cat a/b --retry 1s --timeout 10s --err-on-timeout"),
        ("vars", "keys -al a --plugins-dir /run/p -o json"),
    ] {
        let parsed = parsed(object, line);
        assert!(
            parsed.is_ok(),
            "{object} {line}: {}",
            parsed.err().map(|it| it.to_string()).unwrap_or_default()
        );
    }
    for (object, line, why) in [
        ("web", "scal 6", "'scale'"),
        ("web", "keyz", "'keys'"),
        ("web", "", "requires a subcommand"),
        ("groups", "commit --destroy-all groups.json", "--confirm"),
    ] {
        let error = parsed(object, line).expect_err(line);
        assert!(error.use_stderr() && error.to_string().contains(why), "{line}: {error}");
    }
    assert!(!parsed("web", "--help").expect_err("help").use_stderr(), "help is an answer");
}

#[test]
fn the_plugin_directory_may_be_behind_the_object() {
    let among = |line: &str| directory_among(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
    assert_eq!(among("ls --plugins-dir /p -q"), Some("/p".into()));
    assert_eq!(among("ls --plugins-dir=/p"), Some("/p".into()));
    assert_eq!(among("ls -q"), None);
}

/// The simulator, and the options of a command that finds it.
async fn simulator() -> (tempfile::TempDir, spi::Running, Global) {
    let dir = tempfile::tempdir().expect("a directory");
    let instances = builtin::kind("simulator").expect("it is built in");
    let plugin = instances.plugin("simulator", dir.path(), BTreeMap::new(), |_| None).await;
    let running = spi::serve(dir.path(), "simulator", plugin.expect("a plugin")).expect("it is served");
    let words = ["infrakit", "--plugins-dir", dir.path().to_str().expect("a path")];
    let matches = Global::augment_args(Command::new("infrakit")).get_matches_from(words);
    let global = Global::from_arg_matches(&matches).expect("they are given");
    (dir, running, global)
}

#[tokio::test]
async fn a_load_balancer_gets_routes_and_backends() {
    let (_dir, running, global) = simulator().await;
    for (line, exit) in [
        ("routes add 443 8080 --loadbalancerprotocol https --cert mine", 0),
        ("routes add 80 8080", 0),
        ("routes add 80 8081", report::FAILED),
        ("routes rm 443 444", report::NOT_FOUND),
        ("routes ls", 0),
        ("routes", report::USAGE),
        ("backends add i-1 i-2", 0),
        ("backends rm i-1", 0),
        ("backends ls -q", 0),
        ("info-l4 api", 0),
    ] {
        let words = format!("simulator/lb1 {line}").split(' ').map(str::to_owned).collect();
        let exited = run(LocalArgs { words, ..Default::default() }, &global)
            .await
            .unwrap_or_else(|failure| failure.exit);
        assert_eq!(exited, exit, "{line}");
    }
    let client = Directory::new(global.plugins_dir.expect("it is given")).find(&"simulator".into());
    let balancer = client.expect("found").client().load_balancer("lb1");
    let routes = balancer.routes().await.expect("a list");
    assert_eq!(routes.iter().map(|it| it.load_balancer_port).collect::<Vec<_>>(), [80]);
    assert_eq!(balancer.backends().await, Ok(vec!["i-2".into()]));
    running.stop(async {}).await;
}

#[tokio::test]
async fn of_an_object_that_is_not_there_a_close_one_is_named() {
    let (_dir, running, global) = simulator().await;
    for (name, near) in
        [("simulater/compute", "simulator/compute"), ("simulator/compte", "simulator/compute")]
    {
        let args = LocalArgs { words: vec![name.to_owned(), "describe".to_owned()], ..Default::default() };
        let failure = run(args, &global).await.expect_err("it is not there");
        assert_eq!(failure.exit, report::NOT_FOUND);
        let wanted = format!("object `{name}` not found; did you mean `{near}`?");
        assert_eq!(failure.what, wanted);
    }
    let words = ["simulator/compute", "descibe"].map(str::to_owned).into();
    assert_eq!(
        run(LocalArgs { words, ..Default::default() }, &global).await.expect_err("a slip").exit,
        report::USAGE
    );
    running.stop(async {}).await;
}
