//! A cloud on a loopback address, behind the fault layer of `clouds/faults.py`, and its plugin.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::process::{Process, Surroundings, program, until};

/// The cloud ends with this value.
pub struct Cloud {
    kind: &'static str,
    process: Child,
    url: String,
    /// The whole environment of a client: credentials, a loopback endpoint, and no metadata service.
    pub environment: BTreeMap<String, String>,
}

/// An instance as the cloud knows it.
#[derive(Debug, Clone, Deserialize)]
pub struct CloudInstance {
    pub id: String,
    pub living: bool,
    pub state: String,
    pub tags: BTreeMap<String, String>,
    /// In seconds since 1970; only on AWS.
    pub created: Option<f64>,
}

/// An image and a VPC on AWS.
#[derive(Debug, Clone, Deserialize)]
pub struct Vpc {
    pub vpc: String,
    /// Of the zones `us-east-1a` to `c`, with the third octets 64, 128 and 192.
    pub subnets: [String; 3],
    pub image: String,
    /// A security group.
    pub group: String,
}

/// The plugin of EC2 instances.
pub const EC2: &str = "aws/ec2-instance";

impl Vpc {
    /// The properties of an instance in any of its subnets.
    pub fn instance(&self) -> Value {
        json!({"RunInstancesInput": {"ImageId": self.image}, "InstanceTypes": ["t3.small"], "Subnets": self.subnets})
    }
}

impl Cloud {
    /// Starts `aws` or `openstack` with the Python that `deploy/check/clouds.sh` installs.
    pub fn start(kind: &'static str) -> Self {
        Self::start_with(kind, &[])
    }

    /// The same, with variables for the cloud's script.
    pub fn start_with(kind: &'static str, variables: &[(&str, &str)]) -> Self {
        let variable = format!("INFRAKIT_TEST_{}", kind.to_uppercase());
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("clouds/{kind}.py"));
        let mut command = Command::new(std::env::var_os(&variable).expect(&variable));
        // The compiled modules of the cloud are worth keeping, but not in the source tree.
        let cache =
            std::env::temp_dir().join(format!("infrakit-python-{}", rustix::process::getuid().as_raw()));
        command
            .arg(script)
            .env("PYTHONPYCACHEPREFIX", cache)
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .env("INFRAKIT_BIN", program())
            .envs(variables.iter().copied());
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Python starts");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("a pipe")).read_line(&mut line).expect("text");
        let settings: Value = serde_json::from_str(&line).expect("the cloud starts");
        let environment = serde_json::from_value(settings["environment"].clone()).expect("variables");
        Self { kind, process, url: settings["url"].as_str().expect("a URL").to_owned(), environment }
    }

    /// Calls the method `control_NAME` of the cloud's script.
    pub async fn control(&self, name: &str, arguments: Value) -> Value {
        let (url, body) = (format!("{}/_test/{name}", self.url), arguments.to_string().into_bytes());
        let response = spi::http::send(
            "POST",
            &url,
            &[],
            body,
            spi::http::Trust::System,
            1 << 30,
            Duration::from_secs(180),
        )
        .await;
        serde_json::from_slice(&response.unwrap_or_else(|why| panic!("{name} {arguments}: {why}")).body)
            .expect("JSON")
    }

    pub async fn set_faults(&self, faults: Value) {
        self.control("faults", faults).await;
    }

    /// How often something has happened: an action, `all`, `throttled` or `lost`.
    pub async fn count(&self, what: &str) -> u64 {
        self.control("counts", json!({})).await[what].as_u64().unwrap_or(0)
    }

    pub async fn instances(&self) -> Vec<CloudInstance> {
        serde_json::from_value(self.control("instances", json!({})).await).expect("instances")
    }

    pub async fn living(&self) -> Vec<CloudInstance> {
        self.instances().await.into_iter().filter(|it| it.living).collect()
    }

    /// Calls AWS as its administrator. `call` is a service and a method of boto3, such as `ec2.create_volume`.
    pub async fn aws(&self, call: &str, params: Value) -> Value {
        let (service, action) = call.split_once('.').expect("a service and an action");
        self.control("call", json!({"service": service, "action": action, "params": params})).await
    }

    /// Creates a VPC whose addresses begin with these two octets.
    pub async fn vpc(&self, prefix: &str) -> Vpc {
        serde_json::from_value(self.control("network", json!({"prefix": prefix})).await).expect("a VPC")
    }

    /// Gives later plugins the keys of a user with these published policies, without some of their actions.
    pub async fn use_policies(&mut self, policies: &[&str], without: &[&str]) {
        let keys = self.control("user", json!({"policies": policies, "without": without})).await;
        self.environment.extend(serde_json::from_value::<BTreeMap<String, String>>(keys).expect("keys"));
    }

    /// Gives later clients the keys of the administrator.
    pub async fn use_administrator(&mut self) {
        let keys = self.control("administrator", json!({})).await;
        self.environment.extend(serde_json::from_value::<BTreeMap<String, String>>(keys).expect("keys"));
    }

    /// Starts the cloud's plugin with these options. It inherits no variable, so it cannot find a real account.
    pub async fn plugin(&self, directory: &Path, options: &[&str]) -> Process {
        let variables = self.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let before = ["env".to_owned(), "-i".to_owned()].into_iter().chain(variables).collect();
        let shown = directory.display().to_string();
        let mut arguments = vec!["plugin", "start", self.kind, "--plugins-dir", &shown];
        arguments.extend(options.iter().flat_map(|it| ["--set", it]));
        let log = directory.with_file_name(format!("{}.log", self.kind));
        let mut process =
            Process::start_in(&Surroundings { before, ..Surroundings::default() }, &arguments, &log);
        until("the plugin answers", async || {
            assert!(process.ended().is_none(), "{}", process.log());
            spi::Directory::new(directory).find(&self.kind.into()).ok()?.client().hello().await.ok()
        })
        .await;
        process
    }
}

impl Drop for Cloud {
    fn drop(&mut self) {
        // `wait` closes its input first.
        let _ = self.process.wait();
    }
}

/// A group of `size` members with these properties of an instance plugin.
pub fn cloud_group(name: &str, size: usize, plugin: &str, properties: &Value) -> Value {
    let instance = json!({"Plugin": plugin, "Properties": properties});
    json!({"ID": name, "Properties": {"Allocation": {"Size": size}, "Instance": instance, "Flavor": {"Plugin": "vanilla"}}})
}
