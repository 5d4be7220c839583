//! A whole stack in one file, from the VPC to the group and its load balancer.
#![allow(clippy::print_stderr, reason = "the counts are for whoever runs this by hand")]

use std::time::Duration;

use cluster_tests::within;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::objects::{apply, describe, run};

fn stack(image: &str) -> String {
    format!(
        r#"kind: resource
metadata: {{name: base}}
properties:
  vpc:
    plugin: aws/ec2-vpc
    properties: {{CreateVpcInput: {{CidrBlock: 10.9.0.0/16}}}}
  gateway:
    plugin: aws/ec2-internetgateway
    properties: {{AttachInternetGatewayInput: {{VpcId: "@depend('vpc/ID')@"}}}}
  subnet:
    plugin: aws/ec2-subnet
    properties: {{CreateSubnetInput: {{VpcId: "@depend('vpc/ID')@", CidrBlock: 10.9.1.0/24}}}}
  firewall:
    plugin: aws/ec2-securitygroup
    properties: {{CreateSecurityGroupInput: {{VpcId: "@depend('vpc/ID')@", Description: web}}}}
  volume:
    plugin: aws/ec2-volume
    properties: {{CreateVolumeInput: {{AvailabilityZone: "@depend('subnet/Properties/AvailabilityZone')@", Size: 7}}}}
  balancer:
    plugin: aws/elb-loadbalancer
    properties:
      CreateLoadBalancerInput:
        Subnets: ["@depend('subnet/ID')@"]
        SecurityGroups: ["@depend('firewall/ID')@"]
        Listeners: [{{Protocol: TCP, LoadBalancerPort: 22, InstancePort: 22}}]
---
kind: group
metadata: {{name: web}}
properties:
  Allocation: {{Size: 2}}
  Flavor: {{Plugin: vanilla}}
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: {image}
        InstanceType: t3.small
        SubnetId: "@depend('base/subnet/ID')@"
        SecurityGroupIds: ["@depend('base/firewall/ID')@"]
---
{}"#,
        ingress("@depend('base/balancer/ID')@", 8080)
    )
}

fn ingress(balancer: &str, port: u32) -> String {
    format!(
        r#"kind: ingress
metadata: {{name: web}}
options: {{DrainTimeout: 1s}}
properties:
  - L4Plugin: "aws/{balancer}"
    Routes: [{{LoadBalancerPort: 80, LoadBalancerProtocol: http, Port: {port}, Protocol: http, HealthMonitorPath: /up}}]
    Backends: {{Groups: [web]}}
"#
    )
}

/// How many there are of each type of resource, as the vendor's SDK sees them.
async fn census(cloud: &Cloud) -> Vec<usize> {
    let mut counts = vec![cloud.living().await.len()];
    for (call, list) in [
        ("ec2.describe_vpcs", "Vpcs"),
        ("ec2.describe_internet_gateways", "InternetGateways"),
        ("ec2.describe_subnets", "Subnets"),
        ("ec2.describe_security_groups", "SecurityGroups"),
        ("ec2.describe_volumes", "Volumes"),
        ("elb.describe_load_balancers", "LoadBalancerDescriptions"),
    ] {
        let all = cloud.aws(call, json!({})).await;
        // AWS adds a security group to each VPC, and a root volume to each instance.
        let is_declared =
            |it: &&Value| it["GroupName"] != "default" && (it["Size"].is_null() || it["Size"] == 7);
        counts.push(all[list].as_array().expect("a list").iter().filter(is_declared).count());
    }
    counts
}

/// `INFRAKIT_TEST_KILLS=50` repeats the cycle until the leader or the plugin has been killed that often.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn each_resource_exists_once_and_none_is_left_despite_kills() {
    let (mut cloud, mut cluster) = (Cloud::start("aws"), Cluster::of(3).await);
    let stack = stack(&cloud.vpc("10.0").await.image);
    cloud.use_policies(&["instances", "resources"], &[]).await;
    let options = ["listing-lag=1s", "listing-interval=500ms"];
    let (mut plugin, empty) = (cloud.plugin(&cluster.plugins_dir(), &options).await, census(&cloud).await);
    let full: Vec<usize> =
        empty.iter().zip([2, 1, 1, 1, 1, 1, 1]).map(|(before, added)| before + added).collect();
    let (mut random, mut kills) = (rand::rngs::StdRng::seed_from_u64(45), 0);
    while kills < std::env::var("INFRAKIT_TEST_KILLS").map_or(1, |it| it.parse().expect("a number")) {
        for (command, expected, done) in [("apply -", &full, 3), ("delete -f - --yes", &empty, 0)] {
            run(&cluster, 0, command, &stack);
            let is_done = |cluster: &Cluster| {
                let all = run(cluster, 0, "get", "");
                all.matches(" Converged ").count() == done
                    && all.matches("/web ").count() + all.matches("/base ").count() == done
            };
            for _ in 0..5 {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..900))).await;
                if is_done(&cluster) {
                    break;
                }
                kills += 1;
                if random.random_bool(0.5) {
                    let leader = cluster.leader().await;
                    cluster.kill(leader);
                    cluster.start(leader);
                } else {
                    plugin.kill();
                    plugin = cloud.plugin(&cluster.plugins_dir(), &options).await;
                }
            }
            within(Duration::from_secs(240), command, async || {
                tokio::time::sleep(Duration::from_millis(300)).await;
                is_done(&cluster).then_some(())
            })
            .await;
            assert_eq!(census(&cloud).await, *expected, "after `{command}`");
            eprintln!("`{command}` is complete after {kills} kills");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn an_application_load_balancer_gets_a_listener_and_a_target_group_and_loses_both() {
    let mut account = Account::with(&[]).await;
    let input = json!({"Name": "front", "Subnets": account.vpc.subnets});
    let arn =
        account.cloud.aws("elbv2.create_load_balancer", input).await["LoadBalancers"][0]["LoadBalancerArn"]
            .clone();
    account.cloud.use_policies(&["instances", "resources"], &[]).await;
    account.restart_plugin(&[]).await;
    let Account { cluster, cloud, .. } = &account;
    apply(cluster, &account.group(2).to_string());
    assert!(
        run(cluster, 65, "plan -", &ingress("front", 1).replace("http", "tcp"))
            .contains("supports only HTTP, HTTPS")
    );
    for port in [8080, 9090] {
        apply(cluster, &ingress("front", port));
        let groups = cloud.aws("elbv2.describe_target_groups", json!({})).await["TargetGroups"].clone();
        let [group] = &groups.as_array().expect("a list")[..] else { panic!("{groups}") };
        assert_eq!((&group["Port"], &group["HealthCheckPath"]), (&json!(port), &json!("/up")));
        let targets = cloud
            .aws("elbv2.describe_target_health", json!({"TargetGroupArn": group["TargetGroupArn"]}))
            .await;
        assert_eq!(
            targets["TargetHealthDescriptions"].as_array().map(Vec::len),
            Some(2),
            "{}",
            describe(cluster, "ingress/web")
        );
    }
    run(cluster, 0, "delete ingress/web --yes --wait --timeout 60s", "");
    assert_eq!(cloud.aws("elbv2.describe_target_groups", json!({})).await["TargetGroups"], json!([]));
    assert_eq!(
        cloud.aws("elbv2.describe_listeners", json!({"LoadBalancerArn": arn})).await["Listeners"],
        json!([])
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_change_of_a_listener_never_removes_its_authentication() {
    use spi::Balancers;

    let mut account = Account::with(&[]).await;
    account.cloud.use_policies(&["instances", "resources"], &[]).await;
    account.restart_plugin(&[]).await;
    let Account { cluster, cloud, vpc, .. } = &account;
    let balancer =
        cloud.aws("elbv2.create_load_balancer", json!({"Name": "front", "Subnets": vpc.subnets})).await;
    let of_balancer = json!({"LoadBalancerArn": balancer["LoadBalancers"][0]["LoadBalancerArn"]});
    let listener =
        async || cloud.aws("elbv2.describe_listeners", of_balancer.clone()).await["Listeners"][0].take();
    let certificate = async |domain: &str| {
        let issued = cloud.aws("acm.request_certificate", json!({"DomainName": domain})).await;
        issued["CertificateArn"].as_str().map(str::to_owned)
    };
    let mut route = spi::Route {
        port: 8080,
        protocol: "HTTP".into(),
        load_balancer_port: 443,
        load_balancer_protocol: "HTTPS".into(),
        certificate: certificate("old.example").await,
        health_monitor_path: None,
    };
    let plugin = client(&cluster.plugins_dir(), "aws").balancers();
    plugin.put_route("front", &route, None).await.expect("a listener");

    // An operator adds authentication in front of the forwarding.
    let created = listener().await;
    let pool = json!({"UserPoolArn": "arn:pool", "UserPoolClientId": "client", "UserPoolDomain": "login"});
    let actions = json!([
        {"Type": "authenticate-cognito", "Order": 1, "AuthenticateCognitoConfig": pool},
        {"Type": "forward", "Order": 2, "TargetGroupArn": created["DefaultActions"][0]["TargetGroupArn"]},
    ]);
    let certificates = json!([{"CertificateArn": route.certificate}]);
    let change = json!({"ListenerArn": created["ListenerArn"], "DefaultActions": actions, "Certificates": certificates});
    cloud.aws("elbv2.modify_listener", change).await;
    let actions = listener().await["DefaultActions"].take();
    assert_eq!(actions[0]["Type"], "authenticate-cognito");

    route.certificate = certificate("new.example").await;
    plugin.put_route("front", &route, None).await.expect("the certificate changes");
    let changed = listener().await;
    assert_eq!(changed["Certificates"][0]["CertificateArn"], json!(route.certificate));
    assert_eq!(changed["DefaultActions"], actions);

    route.port = 9090;
    let error = plugin.put_route("front", &route, None).await.expect_err("it needs a new target group");
    assert!(error.class == spi::Class::InvalidSpec && error.message.contains("other actions"), "{error}");
    assert_eq!(listener().await, changed);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn rules_tags_and_sizes_change_in_place_and_drift_is_repaired() {
    let (mut cloud, cluster) = (Cloud::start("aws"), Cluster::of(1).await);
    let first =
        stack(&cloud.vpc("10.0").await.image).replace("  volume:\n", "  volume:\n    tags: {old: a}\n");
    cloud.use_policies(&["instances", "resources"], &[]).await;
    let _plugin = cloud.plugin(&cluster.plugins_dir(), &["listing-lag=1s", "listing-interval=500ms"]).await;
    let rule = |port| json!({"IpPermissions": [{"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "IpRanges": [{"CidrIp": "10.0.0.0/8"}]}]});
    let with_rules = |port| {
        let rules = format!(
            "AuthorizeSecurityGroupIngressInput: {0}, AuthorizeSecurityGroupEgressInput: {0}",
            rule(port)
        );
        first.replace("Description: web}", &format!("Description: web}}, {rules}"))
    };
    apply(&cluster, &with_rules(80));
    let id = |name: &str| {
        let all = describe(&cluster, "resource/base");
        all["items"].as_array().and_then(|all| all.iter().find(|it| it["name"] == name)).expect("an item")["instance"]["ID"].clone()
    };
    let (firewall, volume) = (id("firewall"), id("volume"));
    let ports = async || {
        let all = cloud.aws("ec2.describe_security_groups", json!({"GroupIds": [firewall]})).await;
        let lists = ["IpPermissions", "IpPermissionsEgress"]
            .map(|it| all["SecurityGroups"][0][it].as_array().expect("rules"));
        Value::from_iter(lists.into_iter().flatten().map(|it| it["FromPort"].clone()))
    };
    assert_eq!(ports().await, json!([80, 80]));

    let second = with_rules(443).replace("Size: 7", "Size: 9").replace("old: a", "new: b");
    assert!(apply(&cluster, &second).contains("update firewall in place"));
    let found = &cloud.aws("ec2.describe_volumes", json!({"VolumeIds": [volume]})).await["Volumes"][0];
    let has_tag = |key| found["Tags"].as_array().expect("tags").iter().any(|it| it["Key"] == key);
    assert!(found["Size"] == 9 && has_tag("new") && !has_tag("old"), "{found}");
    assert_eq!(ports().await, json!([443, 443]));

    cloud
        .aws(
            "ec2.authorize_security_group_ingress",
            json!({"GroupId": firewall, "IpPermissions": rule(22)["IpPermissions"]}),
        )
        .await;
    until("the drift shows", async || {
        (describe(&cluster, "resource/base")["state"] == "Stalled").then_some(())
    })
    .await;
    assert!(
        run(&cluster, 2, "plan - --detailed-exitcode", &second)
            .contains("`tcp 22 10.0.0.0/8` is not in the spec")
    );
    apply(&cluster, &second);
    assert_eq!(ports().await, json!([443, 443]));
    assert!(
        run(&cluster, 65, "apply -", &second.replace("10.9.1.0", "10.8.1.0")).contains("outside its VPC")
    );
}
