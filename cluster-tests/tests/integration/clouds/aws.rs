//! The `aws` plugin, against moto with signature and IAM checks.

mod access;
mod capacity;
mod resources;
mod stack;

use cluster_tests::{EC2, Process, Vpc, cloud_group, until};
use serde_json::json;
use spi::{Call, Instances};

use super::*;

/// One manager, and the plugin with the published policy.
struct Account {
    cluster: Cluster,
    plugin: Process,
    cloud: Cloud,
    vpc: Vpc,
}

impl Account {
    async fn with(options: &[&str]) -> Self {
        let (cloud, cluster) = (Cloud::start("aws"), Cluster::of(1).await);
        let vpc = cloud.vpc("10.0").await;
        let plugin = cloud.plugin(&cluster.plugins_dir(), &[&["listing-lag=3s"], options].concat()).await;
        Self { cluster, plugin, cloud, vpc }
    }

    async fn restart_plugin(&mut self, options: &[&str]) {
        self.plugin.kill();
        self.plugin =
            self.cloud.plugin(&self.cluster.plugins_dir(), &[&["listing-lag=3s"], options].concat()).await;
    }

    fn group(&self, size: usize) -> Value {
        cloud_group("web", size, EC2, &self.vpc.instance())
    }

    /// The living instances, as the vendor's SDK reads them.
    async fn described(&self) -> Vec<Value> {
        let filter = json!({"Filters": [{"Name": "instance-state-name", "Values": ["running", "stopped"]}]});
        let all = self.cloud.aws("ec2.describe_instances", filter).await;
        all["Reservations"].as_array().expect("a list").iter().map(|it| it["Instances"][0].clone()).collect()
    }
}

fn properties_of(spec: &mut Value) -> &mut Value {
    &mut spec["Properties"]["Instance"]["Properties"]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn instances_conform_while_listings_lag() {
    let account = Account::with(&["namespace=infrakit.cluster=test"]).await;
    account.cloud.set_faults(json!({"lag": 1})).await;
    assert_conforms(
        &client(&account.cluster.plugins_dir(), "aws"),
        "ec2-instance",
        &account.vpc.instance(),
        PluginClass::A,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_repeat_with_another_body_and_another_process_never_creates_a_second_instance() {
    let mut account = Account::with(&[]).await;
    let mut properties = account.vpc.instance();
    properties["InstanceTypes"] = json!(["t3.small", "t3.medium"]);
    let plugin = client(&account.cluster.plugins_dir(), "aws").instances("ec2-instance");
    let provision = async |token: &str, init: &str| {
        let spec = spi::instance_spec_from_json(&json!({"Properties": properties, "Init": init}).to_string())
            .expect("a spec");
        plugin.provision(&spec, &Call { token: Some(token.into()), ..Call::default() }).await
    };
    // The first process learns that it must use the second type, and the reply to that request is lost.
    account.cloud.set_faults(json!({"unavailable": ["t3.small"]})).await;
    let mut tokens = (0..).map(|n| format!("refused-{n}"));
    for _ in 0..12 {
        let _ = provision(&tokens.next().expect("a token"), "").await;
    }
    let before = account.cloud.living().await.len();
    account.cloud.set_faults(json!({"lose": 1, "lag": 600, "unavailable": []})).await;
    assert_eq!(provision("lost", "echo 1").await.expect_err("no reply").class, spi::Class::Unsure);
    account.cloud.set_faults(json!({"lose": 0})).await;
    account.restart_plugin(&[]).await;
    assert_eq!(provision("lost", "echo 2").await.expect_err("it is not listed").class, spi::Class::Unsure);
    account.cloud.set_faults(json!({"lag": 0})).await;
    let found = provision("lost", "echo 3").await.expect("it is listed");
    let living = account.cloud.living().await;
    assert_eq!((living.len(), living[before].id.as_str()), (before + 1, found.as_str()));

    // A token that was only ever refused is given up after the lag, so that its slot gets a new one.
    let refused = until("the mismatch becomes a refusal", async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        provision("refused-0", "echo 4").await.err().filter(|it| it.class.is_refusal())
    });
    assert!(refused.await.message.contains("left no instance"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_group_spreads_over_zones_and_falls_back_to_other_types_markets_and_zones() {
    let account = Account::with(&[]).await;
    let mut spec = account.group(3);
    properties_of(&mut spec)["InstanceTypes"] = json!(["t3.small", "t3.medium"]);
    properties_of(&mut spec)["Spot"] = json!({"FallbackToOnDemand": true});
    account
        .cloud
        .set_faults(
            json!({"unavailable": ["spot t3.small us-east-1a", "spot .* us-east-1b"], "throttle": 0.1}),
        )
        .await;
    apply_and_wait(&account.cluster, &spec);
    let summary = |it: &Value| {
        format!("{} {} {}", it["Placement"]["AvailabilityZone"], it["InstanceType"], it["InstanceLifecycle"])
            .replace('"', "")
    };
    let mut found: Vec<String> = account.described().await.iter().map(summary).collect();
    found.sort();
    assert_eq!(found, ["us-east-1a t3.medium spot", "us-east-1b t3.small null", "us-east-1c t3.small spot"]);
    assert!(account.described().await.iter().all(|it| it["MetadataOptions"]["HttpTokens"] == "required"));

    account.cloud.set_faults(json!({"unavailable": ["us-east-1a"], "throttle": 0})).await;
    apply_and_wait(&account.cluster, &cloud_group("other", 1, EC2, &account.vpc.instance()));
    account.cloud.set_faults(json!({"quota": true})).await;
    account.cluster.expect(0, "group scale other 2");
    until_why_says(&account.cluster, "other", "out of quota; retry after 15s").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_member_keeps_its_address_and_volume_through_replacements_and_a_plugin_crash() {
    let mut account = Account::with(&[]).await;
    let tags =
        json!([{"ResourceType": "volume", "Tags": [{"Key": "docker-infrakit-volume", "Value": "db"}]}]);
    let volume = account
        .cloud
        .aws(
            "ec2.create_volume",
            json!({"AvailabilityZone": "us-east-1b", "Size": 1, "TagSpecifications": tags}),
        )
        .await;
    let mut spec = account.group(0);
    spec["Properties"]["Allocation"] = json!({"LogicalIDs": ["10.0.128.9"]});
    spec["Properties"]["Flavor"]["Properties"] = json!({"Attachments": [{"ID": "db", "Type": "ebs"}]});
    let mut seen = Vec::new();
    for round in 0..3 {
        spec["Properties"]["Flavor"]["Properties"]["Init"] = json!([format!("echo {round}")]);
        if round == 1 {
            // The process that creates the instance is gone before the volume can be attached.
            account.cloud.set_faults(json!({"lag": 2})).await;
            assert!(run(&account.cluster, "apply -", &spec).0);
            until("it is created", async || (account.cloud.instances().await.len() == 2).then_some(())).await;
            account.restart_plugin(&[]).await;
        }
        apply_and_wait(&account.cluster, &spec);
        let [instance] = &account.described().await[..] else { panic!("there is not exactly one instance") };
        let now = account.cloud.aws("ec2.describe_volumes", json!({"VolumeIds": [volume["VolumeId"]]})).await;
        assert_eq!(now["Volumes"][0]["Attachments"][0]["InstanceId"], instance["InstanceId"]);
        assert_eq!(instance["PrivateIpAddress"], "10.0.128.9");
        assert!(!seen.contains(&instance["InstanceId"]));
        seen.push(instance["InstanceId"].clone());
    }
    spec["ID"] = "thief".into();
    spec["Properties"]["Allocation"] = json!({"LogicalIDs": ["10.0.128.10"]});
    assert!(run(&account.cluster, "apply -", &spec).0);
    until_why_says(&account.cluster, "thief", "to be detached from").await;
    account.cluster.expect(0, "group destroy thief --yes --wait");
    account.cluster.expect(0, "group destroy web --yes --wait");
    let left = account.cloud.aws("ec2.describe_volumes", json!({"VolumeIds": [volume["VolumeId"]]})).await;
    assert_eq!(
        (&left["Volumes"][0]["State"], account.cloud.count("attached twice").await),
        (&json!("available"), 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_spot_warning_replaces_its_member_and_leaves_other_instances_alone() {
    let mut account = Account::with(&[]).await;
    let queue =
        account.cloud.aws("sqs.create_queue", json!({"QueueName": "warnings"})).await["QueueUrl"].clone();
    account.restart_plugin(&["interruption-queue=warnings"]).await;
    let request = json!({"SpotPrice": "0.1", "LaunchSpecification": {"ImageId": account.vpc.image, "InstanceType": "t3.small"}});
    apply_and_wait(
        &account.cluster,
        &cloud_group("web", 2, "aws/ec2-spot-instance", &json!({"RequestSpotInstancesInput": request})),
    );
    let member = account.cloud.living().await.remove(0).id;
    let foreign = account
        .cloud
        .aws("ec2.run_instances", json!({"ImageId": account.vpc.image, "MinCount": 1, "MaxCount": 1}))
        .await;
    let warning = |id: &Value| {
        json!({"detail-type": "EC2 Spot Instance Interruption Warning", "detail": {"instance-id": id}})
            .to_string()
    };
    for body in
        ["not JSON".to_owned(), warning(&foreign["Instances"][0]["InstanceId"]), warning(&json!(member))]
    {
        account.cloud.aws("sqs.send_message", json!({"QueueUrl": queue, "MessageBody": body})).await;
    }
    until("it is replaced", async || {
        let all = account.cloud.instances().await;
        (all.len() == 4 && all.iter().all(|it| it.living == (it.id != member))).then_some(())
    })
    .await;
    until("all messages are deleted", async || {
        (account.cloud.count("DeleteMessage").await == 3).then_some(())
    })
    .await;
    let marked =
        account.cloud.instances().await.into_iter().filter(|it| it.tags.contains_key("infrakit.interrupted"));
    assert_eq!(marked.map(|it| it.id).collect::<Vec<_>>(), [member]);
    assert!(account.cluster.expect(0, "events").0.contains("InstanceInterrupted"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn an_image_parameter_is_resolved_when_the_spec_is_applied_or_planned() {
    let account = Account::with(&[]).await;
    let set = async |image: &str| {
        account
            .cloud
            .aws(
                "ssm.put_parameter",
                json!({"Name": "/image", "Value": image, "Type": "String", "Overwrite": true}),
            )
            .await;
    };
    let images = async || {
        account
            .described()
            .await
            .iter()
            .map(|it| it["ImageId"].as_str().expect("an image").to_owned())
            .collect::<Vec<_>>()
    };
    let (first, second) = (account.vpc.image.as_str(), &account.cloud.vpc("10.1").await.image[..]);
    let mut spec = account.group(1);
    properties_of(&mut spec)["RunInstancesInput"]["ImageId"] = "resolve:ssm:/image".into();
    set(first).await;
    apply_and_wait(&account.cluster, &spec);
    set(second).await;
    account.cluster.expect(0, "group scale web 2 --wait");
    assert_eq!(images().await, [first, first]);

    let plan = account.cluster.path().join("plan.json").display().to_string();
    let (_, output) = run(&account.cluster, &format!("plan --out {plan} -"), &spec);
    assert!(output.contains(second), "{output}");
    set(first).await;
    account.cluster.expect(0, &format!("apply --wait --plan {plan}"));
    assert_eq!(images().await, [second]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_member_from_a_launch_template_is_started_restarted_and_inspected() {
    let account = Account::with(&[]).await;
    let data = json!({"ImageId": account.vpc.image, "InstanceType": "t3.large"});
    account
        .cloud
        .aws("ec2.create_launch_template", json!({"LaunchTemplateName": "web", "LaunchTemplateData": data}))
        .await;
    let mut spec = cloud_group(
        "web",
        1,
        EC2,
        &json!({"RunInstancesInput": {"LaunchTemplate": {"LaunchTemplateName": "web", "Version": "1"}}}),
    );
    spec["Properties"]["Healing"] = json!({"Start": true});
    apply_and_wait(&account.cluster, &spec);
    let instance = account.described().await.remove(0);
    assert_eq!(instance["InstanceType"], "t3.large");
    let described = account.cluster.expect(0, "group describe web").0;
    assert!(described.contains(instance["PrivateIpAddress"].as_str().expect("an address")), "{described}");
    assert!(account.cluster.expect(0, "instance logs web/0").0.contains("Linux"));
    account.cluster.expect(0, "instance restart web/0");
    until("it is rebooted", async || (account.cloud.count("RebootInstances").await == 1).then_some(())).await;
    account.cloud.aws("ec2.stop_instances", json!({"InstanceIds": [instance["InstanceId"]]})).await;
    until("it is started", async || (account.cloud.living().await[0].state == "running").then_some(())).await;
    assert_eq!(account.cloud.instances().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn stop_succeeds_only_once_the_instance_has_stopped_and_never_for_a_spot_instance() {
    let account = Account::with(&[]).await;
    let plugin = client(&account.cluster.plugins_dir(), "aws").instances("ec2-instance");
    let provision = async |properties: &Value| {
        let spec =
            spi::instance_spec_from_json(&json!({"Properties": properties}).to_string()).expect("a spec");
        plugin.provision(&spec, &Call::default()).await.expect("an instance")
    };
    let mut properties = account.vpc.instance();
    let id = provision(&properties).await;
    account.cloud.set_faults(json!({"stopping": true})).await;
    assert_eq!(plugin.stop(&id).await.expect_err("it is still stopping").class, spi::Class::Unsure);
    account.cloud.set_faults(json!({"stopping": false})).await;
    plugin.stop(&id).await.expect("it has stopped");
    let listed = plugin.describe(&model::tags::Tags::new(), false).await.expect("a listing");
    assert_eq!(listed[0].state.as_ref().map(|it| it.status), Some(model::RunStatus::Stopped));
    plugin.start(&id).await.expect("it starts");
    assert_eq!(account.cloud.living().await[0].state, "running");

    properties["Spot"] = json!({});
    let error = plugin.stop(&provision(&properties).await).await.expect_err("EC2 cannot stop it");
    assert_eq!(error.class, spi::Class::InvalidSpec, "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn bad_input_is_refused_at_plan_time_and_creates_nothing() {
    let account = Account::with(&[]).await;
    let many: serde_json::Map<String, Value> = (0..45).map(|n| (n.to_string(), json!(""))).collect();
    let image = &account.vpc.image;
    for (part, field, value, words) in [
        (
            "Instance",
            "RunInstancesInput",
            json!({"ImageId": "ami-0123456789abcdef0"}),
            ["RunInstancesInput.ImageId", "check the spelling"],
        ),
        (
            "Instance",
            "RunInstancesInput",
            json!({"ImageId": "resolve:ssm:/nosuch"}),
            ["RunInstancesInput.ImageId", "SSM parameter"],
        ),
        (
            "Instance",
            "RunInstancesInput",
            json!({"ImageId": image, "KeyNam": "a"}),
            ["KeyNam", "did you mean `KeyName`"],
        ),
        (
            "Instance",
            "RunInstancesInput",
            json!({"ImageId": image, "KeyName": "nosuch"}),
            ["RunInstancesInput.KeyName", "nosuch"],
        ),
        (
            "Instance",
            "RunInstancesInput",
            json!({"ImageId": image, "SecurityGroupIds": ["sg-0123abcd"]}),
            ["SecurityGroupIds", "sg-0123abcd"],
        ),
        ("Instance", "Spot", json!(true), ["Spot", "FallbackToOnDemand"]),
        ("Instance", "InstanceTypes", json!(["t3.small", "t3.nosuch"]), ["InstanceTypes", "t3.nosuch"]),
        ("Instance", "Subnets", json!(["subnet-0123456789abcdef0"]), ["Subnets", "subnet-0123456789abcdef0"]),
        ("Instance", "Tags", json!(many), ["45 tags", "remove 7 tags"]),
        ("Flavor", "Tags", json!(many), ["AWS allows 50", "remove"]),
        ("Flavor", "Init", json!(["x".repeat(17_000)]), ["the user data has 17", "CompressUserData"]),
        ("Flavor", "Attachments", json!([{"ID": "a", "Type": "nfs"}]), ["`nfs`", "only `ebs`"]),
    ] {
        let mut spec = account.group(1);
        spec["Properties"][part]["Properties"][field] = value;
        assert_refused(&account.cluster, &spec, &words);
    }
    assert!(account.cloud.instances().await.is_empty() && account.cluster.describe("web").await.is_none());
    let mut spec = account.group(1);
    spec["Properties"]["Flavor"]["Properties"] = json!({"Init": ["x".repeat(17_000)]});
    properties_of(&mut spec)["CompressUserData"] = true.into();
    apply_and_wait(&account.cluster, &spec);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn throttling_is_no_failure_and_a_smaller_size_cancels_the_queued_creations() {
    let account = Account::with(&[]).await;
    apply_and_wait(&account.cluster, &account.group(0));
    account.cloud.set_faults(json!({"rates": {"RunInstances": [1, 2]}})).await;
    account.cluster.expect(0, "group scale web 6 --wait");
    let events = account.cluster.expect(0, "events").0;
    assert!(account.cloud.count("throttled").await > 0 && !events.contains("throttled"), "{events}");
    account.cluster.expect(0, "group scale web 100");
    until("it grows", async || (account.cloud.instances().await.len() > 6).then_some(())).await;
    account.cluster.expect(0, "group scale web 1 --wait --timeout 3m");
    let created = account.cloud.instances().await.len();
    assert!(created < 60, "{created} were created");
}
