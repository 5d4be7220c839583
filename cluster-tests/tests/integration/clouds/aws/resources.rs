//! The resource types other than instances, with the published policy.

use model::RunStatus;
use model::tags::Tags;

use super::*;

/// Each type with properties that use all its follow-up requests, and whether it deduplicates.
async fn examples(account: &Account) -> Vec<(&'static str, Value, bool)> {
    let (Vpc { vpc, subnets, image, .. }, cloud) = (&account.vpc, &account.cloud);
    let policy = json!({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}).to_string();
    let role = cloud.aws("iam.create_role", json!({"RoleName": "r", "AssumeRolePolicyDocument": "{}"})).await
        ["Role"]["Arn"]
        .clone();
    let table =
        cloud.aws("ec2.create_route_table", json!({"VpcId": vpc})).await["RouteTable"]["RouteTableId"]
            .clone();
    let other_vpc = cloud.vpc("10.2").await.vpc;
    let gateway =
        cloud.aws("ec2.create_internet_gateway", json!({})).await["InternetGateway"]["InternetGatewayId"]
            .clone();
    let configuration = json!({"ImageId": image, "InstanceType": "t3.small"});
    cloud
        .aws(
            "autoscaling.create_launch_configuration",
            json!({"LaunchConfigurationName": "c", "ImageId": image, "InstanceType": "t3.small"}),
        )
        .await;
    let rule = json!({"IpPermissions": [{"IpProtocol": "tcp", "FromPort": 80, "ToPort": 80, "IpRanges": [{"CidrIp": "10.0.0.0/8"}]}]});
    let listener = json!({"Protocol": "TCP", "LoadBalancerPort": 80, "InstancePort": 80});
    let check = json!({"Target": "TCP:80", "Interval": 9, "Timeout": 3, "UnhealthyThreshold": 2, "HealthyThreshold": 2});
    vec![
        (
            "ec2-vpc",
            json!({"CreateVpcInput": {"CidrBlock": "10.9.0.0/16"}, "ModifyVpcAttributeInputs": [{"EnableDnsHostnames": {"Value": true}}]}),
            false,
        ),
        ("ec2-internetgateway", json!({"AttachInternetGatewayInput": {"VpcId": other_vpc}}), false),
        (
            "ec2-subnet",
            json!({"CreateSubnetInput": {"VpcId": vpc, "CidrBlock": "10.0.1.0/24"}, "RouteTableAssociation": {"RouteTableId": table}}),
            true,
        ),
        (
            "ec2-routetable",
            json!({"CreateRouteTableInput": {"VpcId": vpc}, "AssociateRouteTableInputs": [{"SubnetId": subnets[0]}],
            "CreateRouteInputs": [{"DestinationCidrBlock": "0.0.0.0/0", "GatewayId": gateway}]}),
            true,
        ),
        (
            "ec2-securitygroup",
            json!({"CreateSecurityGroupInput": {"VpcId": vpc, "Description": "d"},
            "AuthorizeSecurityGroupIngressInput": [rule], "AuthorizeSecurityGroupEgressInput": [rule]}),
            true,
        ),
        ("ec2-volume", json!({"CreateVolumeInput": {"AvailabilityZone": "us-east-1a", "Size": 1}}), true),
        (
            "iam-role",
            json!({"CreateRoleInput": {"AssumeRolePolicyDocument": "{}"}, "PutRolePolicyInputs": [{"PolicyDocument": policy}]}),
            true,
        ),
        ("iam-instanceprofile", json!({"AddRoleToInstanceProfileInput": {"RoleName": role}}), true),
        (
            "elb-loadbalancer",
            json!({"CreateLoadBalancerInput": {"Listeners": [listener], "Subnets": [subnets[0]]},
            "ConfigureHealthCheckInput": {"HealthCheck": check},
            "ModifyLoadBalancerAttributesInput": {"LoadBalancerAttributes": {"CrossZoneLoadBalancing": {"Enabled": true}}}}),
            true,
        ),
        (
            "elbv2-loadbalancer",
            json!({"CreateLoadBalancerV2Input": {"Type": "network", "Subnets": [subnets[0]]},
            "ModifyLoadBalancerV2AttributesInput": {"Attributes": [{"Key": "load_balancing.cross_zone.enabled", "Value": "true"}]}}),
            true,
        ),
        ("autoscaling-launchconfiguration", json!({"CreateLaunchConfigurationInput": configuration}), true),
        (
            "autoscaling-autoscalinggroup",
            json!({
            "CreateAutoScalingGroupInput": {"LaunchConfigurationName": "c", "MinSize": 0, "MaxSize": 1, "VPCZoneIdentifier": subnets[0]},
            "PutLifecycleHookInputs": [{"LifecycleHookName": "h", "LifecycleTransition": "autoscaling:EC2_INSTANCE_TERMINATING"}]}),
            true,
        ),
        (
            "cloudwatchlogs-loggroup",
            json!({"CreateLogGroupInput": {}, "PutRetentionPolicyInput": {"RetentionInDays": 7}}),
            true,
        ),
        (
            "dynamodb-table",
            json!({"CreateTableInput": {"BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}]}}),
            true,
        ),
        ("sqs-queue", json!({"CreateQueueInput": {"Attributes": {"DelaySeconds": "1"}}}), true),
    ]
}

async fn with_resources() -> Account {
    let mut account = Account::with(&[]).await;
    account.cloud.use_policies(&["resources"], &[]).await;
    account.restart_plugin(&["namespace=infrakit.cluster=test"]).await;
    account
}

fn spec(properties: &Value, subtype: &str) -> spi::InstanceSpec {
    spi::instance_spec_from_json(&json!({"Properties": properties, "Tags": {"example": subtype}}).to_string())
        .expect("a spec")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn every_type_has_a_whole_life_and_the_class_that_it_declares() {
    let mut account = with_resources().await;
    let (examples, client) = (examples(&account).await, client(&account.cluster.plugins_dir(), "aws"));
    let hello = client.hello().await.expect("a handshake");
    assert_eq!(hello.interfaces[spi::interface::INSTANCE].len(), examples.len() + 2);
    let call = Call { token: Some("one".into()), ..Call::default() };
    // Each resource is created, and its reply lost, before the plugin restarts.
    account.cloud.set_faults(json!({"lose": 1})).await;
    for (subtype, properties, _) in examples.iter().filter(|it| it.2) {
        let plugin = client.instances(subtype);
        plugin.validate(&opaque(properties)).await.expect(subtype);
        assert!(plugin.provision(&spec(properties, subtype), &call).await.is_err(), "{subtype}");
    }
    account.cloud.set_faults(json!({"lose": 0})).await;
    account.restart_plugin(&["namespace=infrakit.cluster=test"]).await;
    for (subtype, properties, deduplicates) in examples {
        assert_eq!(hello.class_of(subtype).dedupes(), deduplicates, "{subtype}");
        let plugin = client.instances(subtype);
        let id = plugin.provision(&spec(&properties, subtype), &call).await.expect(subtype);
        plugin.label(&id, &Tags::from([("added".into(), "a b".into())]), &call).await.expect(subtype);
        let listed = plugin.describe(&Tags::new(), true).await.expect(subtype);
        let [only] = &listed[..] else { panic!("{subtype}: {listed:?}") };
        assert!(only.id == id && only.tags["example"] == subtype && only.tags["added"] == "a b", "{only:?}");
        assert_eq!(only.state.as_ref().map(|it| it.status), Some(RunStatus::Running), "{only:?}");
        for _ in 0..2 {
            plugin.destroy(&id, "terminate", &call).await.expect(subtype);
        }
        assert_eq!(plugin.describe(&Tags::new(), true).await, Ok(Vec::new()), "{subtype}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_failed_setup_leaves_nothing_and_a_volume_is_never_replaced() {
    let account = with_resources().await;
    let client = client(&account.cluster.plugins_dir(), "aws");
    let (gateways, broken) = (
        client.instances("ec2-internetgateway"),
        json!({"AttachInternetGatewayInput": {"VpcId": "vpc-0123abcd"}}),
    );
    let error =
        gateways.provision(&spec(&broken, ""), &Call::default()).await.expect_err("there is no such VPC");
    assert!(error.class.is_refusal() && error.message.contains("vpc-0123abcd"), "{error}");
    assert_eq!(
        account.cloud.aws("ec2.describe_internet_gateways", json!({})).await["InternetGateways"],
        json!([])
    );

    let mut volumes = cloud_group(
        "disks",
        0,
        "aws/ec2-volume",
        &json!({"CreateVolumeInput": {"AvailabilityZone": "us-east-1a", "Size": 1}}),
    );
    volumes["Properties"]["Allocation"] = json!({"LogicalIDs": ["db"]});
    apply_and_wait(&account.cluster, &volumes);
    properties_of(&mut volumes)["CreateVolumeInput"]["Size"] = 2.into();
    let (is_accepted, output) = run(&account.cluster, "apply -", &volumes);
    assert!(!is_accepted && output.contains("--allow-data-loss"), "{output}");
    let named = json!({"Filters": [{"Name": "tag:docker-infrakit-volume", "Values": ["db"]}]});
    assert_eq!(account.cloud.aws("ec2.describe_volumes", named).await["Volumes"][0]["Size"], 1);
}

/// Runs `begin`, which creates a gateway, and kills the plugin before the gateway is attached.
async fn crash_before_the_attachment(account: &mut Account, begin: impl FnOnce(&Account)) {
    let before = account.cloud.count("AttachInternetGateway").await;
    account.cloud.set_faults(json!({"hang": ["AttachInternetGateway"]})).await;
    begin(account);
    let is_sent = async || (account.cloud.count("AttachInternetGateway").await > before).then_some(());
    until("the attachment is requested", is_sent).await;
    account.plugin.kill();
    account.cloud.set_faults(json!({"hang": []})).await;
    assert_eq!(attachments_of_gateways(account).await, [0]);
}

async fn attachments_of_gateways(account: &Account) -> Vec<usize> {
    let all = account.cloud.aws("ec2.describe_internet_gateways", json!({})).await;
    let count = |it: &Value| it["Attachments"].as_array().map_or(0, Vec::len);
    all["InternetGateways"].as_array().expect("a list").iter().map(count).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_repeat_completes_an_interrupted_setup_and_is_not_refused_while_it_cannot_look_for_the_resource() {
    let mut account = with_resources().await;
    let mut spec = spec(&json!({"AttachInternetGatewayInput": {"VpcId": account.vpc.vpc}}), "");
    let call = Call { token: Some("one".into()), ..Call::default() };
    let directory = account.cluster.plugins_dir();
    let gateways = || client(&directory, "aws").instances("ec2-internetgateway");
    let (plugin, first, first_call) = (gateways(), spec.clone(), call.clone());
    let begin = |_: &Account| drop(tokio::spawn(async move { plugin.provision(&first, &first_call).await }));
    crash_before_the_attachment(&mut account, begin).await;
    account.restart_plugin(&["namespace=infrakit.cluster=test"]).await;
    assert_eq!(gateways().describe(&Tags::new(), false).await, Ok(Vec::new()));

    spi::Placement { repeat: true, ..spi::Placement::default() }.add_to(&mut spec.tags);
    account.cloud.set_faults(json!({"drop": ["DescribeInternetGateways"]})).await;
    let error = gateways().provision(&spec, &call).await.expect_err("there is no listing");
    assert_eq!(error.class, spi::Class::Unsure, "a refusal would orphan the gateway: {error}");
    account.cloud.set_faults(json!({"drop": []})).await;
    let id = gateways().provision(&spec, &call).await.expect("it is completed");
    assert_eq!(attachments_of_gateways(&account).await, [1]);
    assert_eq!(gateways().describe(&Tags::new(), false).await.expect("a listing")[0].id, id);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_group_that_is_destroyed_during_an_interrupted_setup_leaves_nothing() {
    let mut account = with_resources().await;
    let properties = json!({"AttachInternetGatewayInput": {"VpcId": account.vpc.vpc}});
    let group = cloud_group("gateway", 1, "aws/ec2-internetgateway", &properties);
    crash_before_the_attachment(&mut account, |it| assert!(run(&it.cluster, "apply -", &group).0)).await;
    account.cluster.expect(0, "group destroy gateway --yes");
    account.restart_plugin(&["namespace=infrakit.cluster=test"]).await;
    let is_gone = async || account.cluster.describe("gateway").await.is_none().then_some(());
    within(DEADLINE, "the group is gone", is_gone).await;
    assert!(attachments_of_gateways(&account).await.is_empty());
}
