//! Fallback to other instance types and subnets when AWS lacks capacity or quota.

use spi::{Class, Placement, Shortage};

use super::*;

/// Sends a request as the managers do. `fields` are those of an instance spec.
async fn provision(
    account: &Account,
    token: &str,
    fields: &Value,
    placement: Placement,
) -> Result<model::InstanceId, spi::Error> {
    let mut spec = spi::instance_spec_from_json(&fields.to_string()).expect("a spec");
    Placement { position: Some(0), ..placement }.add_to(&mut spec.tags);
    let plugin = client(&account.cluster.plugins_dir(), "aws").instances("ec2-instance");
    plugin.provision(&spec, &Call { token: Some(token.into()), ..Call::default() }).await
}

fn with_two_types(account: &Account) -> Value {
    let mut properties = account.vpc.instance();
    properties["InstanceTypes"] = json!(["t3.small", "t3.medium"]);
    json!({"Properties": properties})
}

async fn offerings_in_use(account: &Account) -> Vec<String> {
    let summary = |it: &Value| {
        format!("{} {}", it["InstanceType"], it["Placement"]["AvailabilityZone"]).replace('"', "")
    };
    account.described().await.iter().map(summary).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn one_call_tries_all_types_and_subnets_and_the_next_call_skips_the_refused_ones() {
    let account = Account::with(&[]).await;
    let spec = with_two_types(&account);
    account.cloud.set_faults(json!({"quota": "t3.small", "unavailable": ["us-east-1[ab]"]})).await;
    for (token, requests) in [("first", 6), ("second", 7)] {
        provision(&account, token, &spec, Placement::default())
            .await
            .expect("the last offering is available");
        assert_eq!(account.cloud.count("RunInstances").await, requests);
    }
    assert_eq!(offerings_in_use(&account).await, ["t3.medium us-east-1c"; 2]);

    account.cloud.set_faults(json!({"unavailable": ["."]})).await;
    let error = provision(&account, "third", &spec, Placement::default()).await.expect_err("nothing is left");
    assert_eq!(error.shortage(), Some(Shortage::Capacity));
    account.cloud.set_faults(json!({"quota": false, "unavailable": []})).await;
    provision(&account, "fourth", &spec, Placement::default())
        .await
        .expect("the oldest refusal is tried again");
    assert_eq!(offerings_in_use(&account).await[2], "t3.small us-east-1a");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_scarce_member_of_one_type_changes_its_subnet_unless_it_has_a_logical_id() {
    let account = Account::with(&[]).await;
    let mut spec = json!({"Properties": account.vpc.instance(), "Tags": {model::tags::SCARCE: "true"}});
    account.cloud.set_faults(json!({"unavailable": ["us-east-1a"]})).await;
    provision(&account, "free", &spec, Placement::default()).await.expect("another zone has capacity");
    spec["LogicalID"] = "db".into();
    let error =
        provision(&account, "bound", &spec, Placement::default()).await.expect_err("it stays in its zone");
    assert_eq!(error.shortage(), Some(Shortage::Capacity));
    assert_eq!(offerings_in_use(&account).await, ["t3.small us-east-1b"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_repeat_after_a_fallback_creates_nothing_although_the_preferred_offering_is_back() {
    let mut account = Account::with(&[]).await;
    let (spec, repeat) = (with_two_types(&account), Placement { repeat: true, ..Placement::default() });
    account.cloud.set_faults(json!({"unavailable": ["us-east-1a"], "lag": 600})).await;
    let id = provision(&account, "token", &spec, Placement::default()).await.expect("an instance");
    account.cloud.set_faults(json!({"unavailable": []})).await;
    account.restart_plugin(&[]).await;
    provision(&account, "token", &spec, repeat.clone()).await.expect_err("it is not listed yet");
    account.cloud.set_faults(json!({"lag": 0, "drop": ["DescribeInstances"]})).await;
    let error = provision(&account, "token", &spec, repeat.clone()).await.expect_err("there is no listing");
    assert_eq!(error.class, Class::Unsure);
    account.cloud.set_faults(json!({"drop": []})).await;
    assert_eq!(provision(&account, "token", &spec, repeat).await, Ok(id));
    assert_eq!(account.cloud.instances().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_slot_is_filled_once_after_its_search_was_interrupted() {
    let mut account = Account::with(&[]).await;
    let mut spec = account.group(0);
    *properties_of(&mut spec) = with_two_types(&account)["Properties"].take();
    apply_and_wait(&account.cluster, &spec);
    let before = account.cloud.count("RunInstances").await;
    account.cloud.set_faults(json!({"hang": ["RunInstances"]})).await;
    account.cluster.expect(0, "group scale web 1");
    until("the request is sent", async || (account.cloud.count("RunInstances").await > before).then_some(()))
        .await;
    account.plugin.kill();
    account.cloud.set_faults(json!({"hang": []})).await;
    account.restart_plugin(&[]).await;
    until_living(&account.cloud, 1).await;
    account.cluster.settles("web", 1).await;
    assert_eq!(account.cloud.instances().await.len(), 1);
}
