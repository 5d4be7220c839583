//! What the plugin leaves alone, and what it reports.

use super::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn creating_a_member_updates_no_dependency_unless_its_spec_changes_it() {
    let bed = Bed::new();
    let machines = bed.start();
    let firewall = |port: u16| {
        bed.write("main.tf.json", &json!({"resource": {"terraform_data": {"firewall": {"input": port}}}}))
    };
    let properties = |size: u8| {
        let needs = json!({"a": "${terraform_data.firewall.id}", "b": "${terraform_data.all-disk.id}"});
        json!({"resource": {"terraform_data": {"m": {"input": needs}, "disk": {"@scope": "all", "input": size}}}})
    };
    firewall(80);
    made(&machines, "t-1", &properties(1)).await.expect("it is created with its dependencies");
    firewall(22);
    made(&machines, "t-2", &properties(2)).await.expect("drift does not stop healing");
    assert_eq!((bed.input("firewall"), bed.input("all-disk")), (json!(80), json!(2)));
    let message = all(&machines).await.remove(0).state.expect("a state").message;
    assert!(message.contains("drift in terraform_data.firewall was left"), "{message}");

    // As a refresh records a change made by hand.
    let path = bed.terraform().join("terraform.tfstate");
    let state = std::fs::read_to_string(&path).expect("a state");
    std::fs::write(&path, state.replace("\"value\": 2,", "\"value\": 3,")).expect("a file");
    made(&machines, "t-3", &properties(2)).await.expect("it is created");
    assert_eq!(bed.input("all-disk"), json!(3));

    bed.run(&["apply", "-auto-approve"]);
    machines.applier.round(true).await.expect("a refresh");
    assert_eq!(all(&machines).await.remove(0).state, None, "the drift is resolved");
}

/// A plugin whose state has one resource of a provider, and whose Terraform is this script.
fn with_stand_in(bed: &Bed, script: &str) -> Machines {
    std::fs::create_dir(bed.terraform()).expect("a directory");
    let resource = json!({"mode": "managed", "type": "aws_security_group", "name": "a", "instances": [{}]});
    bed.write("terraform.tfstate", &json!({"version": 4, "resources": [resource]}));
    bed.start_with(bed.script(script), None)
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_fail_while_the_refresh_keeps_failing() {
    let bed = Bed::new();
    let machines = with_stand_in(&bed, "[ -e renewed ] || { echo ExpiredToken; exit 1; }");
    let list_after_refresh = async || {
        machines.applier.round(true).await.expect("the round continues");
        machines.describe(&Tags::new(), false).await
    };
    assert_eq!(list_after_refresh().await, Ok(vec![]), "one failure is tolerated");
    let error = list_after_refresh().await.expect_err("the state is stale");
    assert!(error.class == Class::Unavailable && error.message.contains("ExpiredToken"), "{error}");
    bed.write("renewed", &json!(null));
    assert_eq!(list_after_refresh().await, Ok(vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dependency_that_was_deleted_by_hand_is_not_created_again() {
    let bed = Bed::new();
    let script = r#"case $1 in
        apply) echo '{"version": 4, "resources": []}' >terraform.tfstate ;;
        plan) echo '{"type": "planned_change", "change": {"resource": {"addr": "aws_security_group.a"}, "action": "create"}}' ;;
        esac"#;
    let machines = with_stand_in(&bed, script);
    machines.applier.round(true).await.expect("a refresh");
    let error = made(&machines, "t-1", &bed.properties("true")).await.expect_err("it needs the group");
    assert!(
        error.class == Class::Conflict && error.message.contains("create aws_security_group.a"),
        "{error}"
    );
}
