//! From a spec without the boot service to a Swarm that heals itself. Each instance that moto creates is a container that runs its user data.

use std::io::Write;
use std::process::{Command, Stdio};

use cluster_tests::program;
use serde_json::json;

use super::*;

const PREFIX: &str = "172.27";
const SLOW: Duration = Duration::from_secs(420);

/// Runs a shell command on an instance. Returns whether it succeeded, and all its output.
fn on(instance: &str, script: &str, input: &[u8]) -> (bool, String) {
    let mut command = Command::new("docker");
    command.args(["exec", "--interactive", instance, "sh", "-c", script]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("docker runs");
    child.stdin.take().expect("a pipe").write_all(input).expect("it reads its input");
    let output = child.wait_with_output().expect("it ends");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Waits until EC2, InfraKit and the Swarm agree on three managers and two workers, none of which is `lost`.
async fn until_whole(cloud: &Cloud, manager: &str, lost: &str) {
    let script = "infrakit status -o json; echo @; docker node ls --format '{{.Status}} {{.Hostname}} {{.ManagerStatus}}'";
    let is_whole = async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (living, (_, output)) = (cloud.living().await, on(manager, script, b""));
        let (status, nodes) = output.split_once("@\n")?;
        let status: Value = serde_json::from_str(status).ok()?;
        let voters = status["nodes"]
            .as_array()?
            .iter()
            .filter(|it| it["status"] == "Reachable" && it["role"] != "Learner")
            .count();
        let converged = status["groups"].as_array()?.iter().filter(|it| it["converged"] == true).count();
        let are_nodes = living.iter().all(|it| it.id != lost && nodes.contains(&format!("Ready {}", it.id)));
        let swarm_managers = nodes.matches("Reachable").count() + nodes.matches("Leader").count();
        (are_nodes && (living.len(), voters, converged, swarm_managers) == (5, 3, 2, 3)).then_some(())
    };
    within(SLOW, "the cluster is whole", is_whole).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto and Docker: ./deploy/test aws-swarm"]
async fn user_data_alone_bootstraps_a_swarm_that_survives_the_loss_of_its_first_manager() {
    let cloud = Cloud::start("aws");
    let vpc = cloud.vpc(PREFIX).await;
    let keys: serde_json::Map<String, Value> = cloud
        .environment
        .iter()
        .filter(|(name, _)| name.contains("ACCESS_KEY"))
        .map(|(name, it)| (name.clone(), json!(it)))
        .collect();
    let url = cloud
        .control("machines", json!({"prefix": PREFIX, "image": "infrakit-test:ec2", "keys": keys}))
        .await;
    let url = format!("{}/_test/program", url.as_str().expect("a URL"));
    cloud.aws("iam.create_instance_profile", json!({"InstanceProfileName": "managers"})).await;
    cloud.aws("ssm.put_parameter", json!({"Name": "/image", "Value": vpc.image, "Type": "String"})).await;

    let checksum = Command::new("sha256sum").arg(program()).output().expect("it runs").stdout;
    let mut spec = include_str!("../../../machines/without-boot-service/swarm.yaml")
        .replace("sha256=SHA256", &format!("sha256={}", String::from_utf8_lossy(&checksum[..64])))
        .replace("infrakit.cluster=prod", "infrakit.cluster=test")
        .replace("ami-REPLACE", "resolve:ssm:/image");
    for (number, subnet) in (1..).zip(&vpc.subnets) {
        spec = spec.replace(&format!("subnet-REPLACE{number}"), subnet);
        spec = spec.replace(&format!("10.0.{number}.11"), &format!("{PREFIX}.{}.11", 64 * number));
    }
    let spec = spec
        .replace("sg-REPLACE", &vpc.group)
        .replace("profile-REPLACE", "managers")
        .replace("https://REPLACE.example/infrakit", &url);

    let tags = json!([{"ResourceType": "instance", "Tags": [{"Key": "infrakit.cluster", "Value": "test"}]}]);
    let params = json!({"ImageId": vpc.image, "MinCount": 1, "MaxCount": 1, "SubnetId": vpc.subnets[0],
        "PrivateIpAddress": format!("{PREFIX}.64.11"), "TagSpecifications": tags});
    let seed = cloud.control("seed", json!({"params": params})).await;
    let seed = seed.as_str().expect("an ID");
    let bootstrap = format!(
        "curl -fsS -o /opt/infrakit {url} && chmod +x /opt/infrakit && /opt/infrakit bootstrap - --timeout 7m"
    );
    let (succeeded, output) = on(seed, &bootstrap, spec.as_bytes());
    assert!(succeeded, "{output}\n{}", on(seed, "tail -n 40 /var/log/infrakit.log", b"").1);
    until_whole(&cloud, seed, "").await;

    let is_survivor =
        |it: &cluster_tests::CloudInstance| it.id != seed && it.tags["infrakit.group"] == "managers";
    let survivor = cloud.living().await.into_iter().find(is_survivor).expect("a manager").id;
    cloud.control("lose", json!({"instance": seed})).await;
    until_whole(&cloud, &survivor, seed).await;
    assert_eq!(cloud.instances().await.len(), 6, "nothing was created twice");
}
