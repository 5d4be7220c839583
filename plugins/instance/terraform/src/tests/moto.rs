//! With OpenTofu and the real AWS provider, against moto on a loopback address.

use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use super::*;

/// A moto server, and a Terraform directory whose provider knows no other endpoint.
struct Cloud {
    bed: Bed,
    server: Child,
    endpoint: String,
    machines: Machines,
}

impl Drop for Cloud {
    fn drop(&mut self) {
        let _ = self.server.kill().and_then(|()| self.server.wait());
    }
}

async fn until<T>(what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(600);
    loop {
        if let Some(found) = found().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

impl Cloud {
    async fn start(resource: Value) -> Self {
        let variable = |name: &str| std::env::var(name).expect(name);
        let address =
            std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a port");
        let server = Command::new(variable("INFRAKIT_TEST_MOTO"))
            .args(["-H", "127.0.0.1", "-p", &address.port().to_string()])
            .stderr(Stdio::null())
            .spawn()
            .expect("moto starts");
        let (bed, endpoint, tofu) = (Bed::new(), format!("http://{address}"), variable("INFRAKIT_TEST_TOFU"));
        let program = bed.script(&format!(
            "exec env -i PATH=\"$PATH\" HOME=\"$PWD\" AWS_EC2_METADATA_DISABLED=true AWS_ENDPOINT_URL={endpoint} \
             AWS_ACCESS_KEY_ID=testing AWS_SECRET_ACCESS_KEY=testing AWS_REGION=us-east-1 AWS_MAX_ATTEMPTS=1 \
             CHECKPOINT_DISABLE=1 TF_CLI_CONFIG_FILE=\"$0.rc\" '{tofu}/bin/tofu' \"$@\""
        ));
        let mirror =
            format!("provider_installation {{\n filesystem_mirror {{\n path = \"{tofu}/plugins\"\n }}\n}}\n");
        std::fs::write(program.with_extension("rc"), mirror).expect("a file");
        std::fs::create_dir(bed.terraform()).expect("a directory");
        let providers =
            json!({"required_providers": {"aws": {"source": "registry.terraform.io/hashicorp/aws"}}});
        bed.write(
            "main.tf.json",
            &json!({"terraform": providers, "provider": {"aws": {}}, "resource": resource}),
        );
        let machines = bed.start_with(program, None);
        let cloud = Self { bed, server, endpoint, machines };
        until("moto serves", async || std::net::TcpStream::connect(address).ok()).await;
        cloud
    }

    /// Calls the EC2 API.
    fn ec2(&self, query: &str) -> String {
        let credential =
            "Authorization: AWS4-HMAC-SHA256 Credential=testing/20260101/us-east-1/ec2/aws4_request";
        let query = format!("Version=2016-11-15&Action={query}");
        let words = ["-sSf", "--noproxy", "*", "-H", credential, "-d", &query, &self.endpoint];
        let output = Command::new("curl").args(words).output().expect("curl runs");
        assert!(output.status.success(), "{query}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Repeats a call, as the managers do, until its outcome is no longer pending.
    async fn provision(&self, token: &str, properties: &Value) -> Result<InstanceId, Error> {
        let is_pending = |it: &Error| {
            it.message.contains("still being created")
                || it.message.contains("the state has not been read yet")
        };
        until("the call has an outcome", async || {
            Some(made(&self.machines, token, properties).await)
                .filter(|it| !it.as_ref().is_err_and(is_pending))
        })
        .await
    }

    fn kill_provider(&self) -> bool {
        let directory = self.machines.applier.directory.path();
        let kill = |process: std::fs::DirEntry| {
            let is_ours = std::fs::read_link(process.path().join("cwd")).ok()? == directory;
            let program = std::fs::read_link(process.path().join("exe")).ok()?;
            let pid = Pid::from_raw(process.file_name().to_str()?.parse().ok()?)?;
            let is_provider = program.file_name()?.to_str()?.starts_with("terraform-provider-aws");
            (is_ours && is_provider).then(|| kill_process(pid, Signal::KILL).ok())?
        };
        std::fs::read_dir("/proc").expect("Linux has it").flatten().filter_map(kill).count() > 0
    }
}

fn instance(arguments: Value) -> Value {
    let mut all = json!({"ami": "ami-12c6146b", "instance_type": "t3.micro"});
    all.as_object_mut().expect("a map").extend(arguments.as_object().cloned().expect("a map"));
    json!({"resource": {"aws_instance": {"web": all}}})
}

fn between<'a>(xml: &'a str, tag: &str) -> &'a str {
    xml.split(&format!("<{tag}>")).nth(1).and_then(|it| it.split('<').next()).expect(tag)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenTofu and moto: ./deploy/test terraform-aws"]
#[allow(clippy::print_stdout)]
async fn a_provider_that_is_killed_during_a_create_never_leads_to_a_second_machine() {
    let cloud = Cloud::start(json!({"terraform_data": {"unused": {}}})).await;
    let (properties, mut doubts) = (instance(json!({})), 0);
    for round in 0..10 {
        let token = format!("t-{round}");
        let id = spec(&token, &properties).name(&Call::default());
        // The request leaves within the first moments, and the provider then polls for ten seconds.
        let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), round);
        let delay = Duration::from_millis(random % if round % 2 == 0 { 200 } else { 9000 });
        let kill = async {
            let log = || std::fs::read_to_string(cloud.bed.terraform().join("infrakit.log")).ok();
            let has_begun =
                |log: &String| log.lines().any(|it| it.contains("apply_start") && it.contains(id.as_str()));
            until("the create begins", async || log().filter(has_begun)).await;
            sleep(delay).await;
            assert!(cloud.kill_provider(), "it has ended within {delay:?}");
        };
        let (first, ()) = tokio::join!(cloud.provision(&token, &properties), kill);
        let outcome = cloud.provision(&token, &properties).await;
        let filter = format!("DescribeInstances&Filter.1.Name=tag:infrakit.intent&Filter.1.Value.1={token}");
        let count = cloud.ec2(&filter).matches("<instanceId>").count();
        println!("killed after {delay:?}: {count} machines; {outcome:?}");
        let is_doubt = |it: &Error| it.class == Class::Unsure && it.message.contains("check at the provider");
        assert!(
            first.as_ref().err().is_none_or(is_doubt),
            "the managers would use a new token after {first:?}"
        );
        assert!(count == 1 || count == 0 && outcome.is_err(), "{count} machines: {outcome:?}");
        assert_eq!(first, outcome);
        doubts += usize::from(count == 1 && outcome.is_err());
    }
    assert!(doubts > 0, "no kill came after a request");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenTofu and moto: ./deploy/test terraform-aws"]
async fn a_port_closed_by_hand_stays_closed_and_a_failing_refresh_is_reported() {
    let ssh = json!({"from_port": 22, "to_port": 22, "protocol": "tcp", "cidr_blocks": ["10.0.0.0/8"], "description": "",
        "ipv6_cidr_blocks": [], "prefix_list_ids": [], "security_groups": [], "self": false});
    let mut cloud =
        Cloud::start(json!({"aws_security_group": {"shared": {"name": "shared", "ingress": [ssh]}}})).await;
    let properties = instance(json!({"vpc_security_group_ids": ["${aws_security_group.shared.id}"]}));
    cloud.provision("t-1", &properties).await.expect("it is created");

    let wrong = Opaque::from_json(instance(json!({"instance_typ": "x"})).to_string());
    let is_done = |it: &Error| !it.message.ends_with(spi::STILL_RUNNING);
    let error = until("it is validated", async || {
        Some(cloud.machines.validate(&wrong).await.expect_err("a typo")).filter(is_done)
    })
    .await;
    assert!(error.class == Class::InvalidSpec && error.message.contains("instance_typ"), "{error}");

    let describe = "DescribeSecurityGroups&Filter.1.Name=group-name&Filter.1.Value.1=shared";
    let rule = "IpPermissions.1.IpProtocol=tcp&IpPermissions.1.FromPort=22&IpPermissions.1.ToPort=22&\
                IpPermissions.1.IpRanges.1.CidrIp=10.0.0.0/8";
    cloud.ec2(&format!(
        "RevokeSecurityGroupIngress&GroupId={}&{rule}",
        between(&cloud.ec2(describe), "groupId")
    ));
    cloud.machines.applier.round(true).await.expect("a refresh");
    cloud.provision("t-2", &properties).await.expect("it is created");
    assert!(!cloud.ec2(describe).contains("10.0.0.0/8"), "the port is open again");
    let state = all(&cloud.machines).await.remove(0).state.expect("a state");
    assert!(
        state.status == RunStatus::Running && state.message.contains("aws_security_group.shared"),
        "{state:?}"
    );

    cloud.server.kill().expect("moto runs");
    for _ in 0..2 {
        cloud.machines.applier.round(true).await.expect("the round continues");
    }
    let error = cloud.machines.describe(&Tags::new(), false).await.expect_err("nothing is known");
    assert!(error.message.contains("refreshing the Terraform state keeps failing"), "{error}");
}
