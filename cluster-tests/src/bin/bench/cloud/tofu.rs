//! Creates 20 instances on moto with InfraKit, and with OpenTofu and the AWS provider.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cluster_tests::{Cloud, Cluster, EC2, Options, cloud_group};
use serde_json::json;

use crate::load::peak_mib;
use crate::table::{Row, row};
use crate::wait::converged;

const WHAT: &str = "20 instances on moto, beside OpenTofu with the AWS provider";
const BAR: &str = "≤ 0.1 × its time and memory";

pub(super) async fn compare() -> Row {
    let Ok(prefix) = std::env::var("INFRAKIT_TEST_TOFU") else {
        return row(WHAT, BAR, "skipped: needs micromamba".to_owned());
    };
    let mut cloud = Cloud::start("aws");
    let vpc = cloud.vpc("10.0").await;
    // moto loads its tables at their first use.
    cloud.aws("ec2.describe_instance_types", json!({"InstanceTypes": ["t3.small"]})).await;
    // The manager runs both plugins in its process, as the one that `infrakit init` configures does.
    let endpoint = format!("aws.endpoint={}", cloud.environment["AWS_ENDPOINT_URL"]);
    let manager = ["--plugin", "aws,vanilla:own", "--set", &endpoint].map(str::to_owned).into();
    let environment = cloud.environment.clone().into_iter().collect();
    let cluster = Cluster::with(1, Options { manager, environment, ..Options::default() }).await;
    let mut spec = cloud_group("web", 20, EC2, &vpc.instance());
    spec["Properties"]["Flavor"]["Plugin"] = "own".into();
    let began = Instant::now();
    cluster.commit(&spec.to_string()).await.expect("accepted");
    converged(&cluster, "web", 20).await;
    let (time, memory) = (began.elapsed().as_secs_f64(), peak_mib(cluster.manager(0).pid()));
    drop(cluster);

    cloud.use_administrator().await;
    let directory = tempfile::tempdir().expect("a directory");
    let instance =
        json!({"count": 20, "ami": vpc.image, "instance_type": "t3.small", "subnet_id": vpc.subnets[0]});
    let providers = json!({"required_providers": {"aws": {"source": "registry.terraform.io/hashicorp/aws"}}});
    let main = json!({"terraform": providers, "provider": {"aws": {}}, "resource": {"aws_instance": {"web": instance}}});
    std::fs::write(directory.path().join("main.tf.json"), main.to_string()).expect("a file");
    let mirror =
        format!("provider_installation {{\n filesystem_mirror {{\n path = \"{prefix}/plugins\"\n }}\n}}\n");
    std::fs::write(directory.path().join("rc"), mirror).expect("a file");
    tofu(&cloud, &prefix, directory.path(), &["init"]).await;
    let (their_time, their_memory) =
        tofu(&cloud, &prefix, directory.path(), &["apply", "-auto-approve"]).await;
    assert_eq!(cloud.living().await.len(), 40);
    let (time_ratio, memory_ratio) = (time / their_time, memory / their_memory);
    row(
        WHAT,
        BAR,
        format!(
            "{time:.1} s against {their_time:.1} s ({time_ratio:.2} ×); {memory:.0} MiB against {their_memory:.0} MiB ({memory_ratio:.2} ×)"
        ),
    )
}

/// Runs OpenTofu. Returns its time, and the peak memory of it and its provider.
async fn tofu(cloud: &Cloud, prefix: &str, directory: &Path, arguments: &[&str]) -> (f64, f64) {
    let mut command = Command::new(format!("{prefix}/bin/tofu"));
    command.args(arguments).current_dir(directory).env_clear().envs(&cloud.environment).stdout(Stdio::null());
    command
        .env("HOME", directory)
        .env("TF_CLI_CONFIG_FILE", directory.join("rc"))
        .env("CHECKPOINT_DISABLE", "1");
    let (began, mut child, mut peak) = (Instant::now(), command.spawn().expect("OpenTofu starts"), 0.0_f64);
    loop {
        if let Some(status) = child.try_wait().expect("it can be asked") {
            assert!(status.success(), "tofu {arguments:?} failed");
            return (began.elapsed().as_secs_f64(), peak);
        }
        let tasks = std::fs::read_dir(format!("/proc/{}/task", child.id())).into_iter().flatten().flatten();
        let children: String =
            tasks.filter_map(|it| std::fs::read_to_string(it.path().join("children")).ok()).collect();
        peak = peak.max(
            children
                .split_whitespace()
                .filter_map(|it| it.parse().ok())
                .chain([child.id()])
                .map(peak_mib)
                .sum(),
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
