//! Real HAProxy or Traefik on a loopback port with its plugin, and web servers in containers to put behind it.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use spi::{BackendState, Balancers};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::cluster::Cluster;
use crate::ports::free_ports;
use crate::process::{Process, until};

/// A load balancer and its plugin. Dropping it removes the containers behind it.
pub struct Proxy {
    kind: &'static str,
    /// Ports that routes can listen on.
    pub ports: [u16; 2],
    api_port: u16,
    directory: PathBuf,
    server: Option<Child>,
    plugins: Process,
    client: spi::Client,
    /// The label of the containers, if the `docker` plugin runs.
    label: Option<String>,
}

impl Proxy {
    /// `kind` is `haproxy` or `traefik`. `INFRAKIT_TEST_TRAEFIK` names Traefik's program.
    pub async fn start(kind: &'static str, cluster: &Cluster) -> Self {
        Self::start_with(kind, cluster, Some(format!("infrakit.test={}", rand::random::<u64>()))).await
    }

    /// Like [`Proxy::start`], without the `docker` plugin.
    pub async fn without_docker(kind: &'static str, cluster: &Cluster) -> Self {
        Self::start_with(kind, cluster, None).await
    }

    async fn start_with(kind: &'static str, cluster: &Cluster, label: Option<String>) -> Self {
        let (directory, ports) = (cluster.path().join(kind), free_ports(3));
        std::fs::create_dir_all(directory.join("conf")).expect("a directory");
        let shown = directory.display();
        let mut options = vec![format!("certificates={shown}")];
        options.extend(label.iter().map(|it| format!("docker.namespace={it}")));
        options.extend(match kind {
            "haproxy" => vec![
                format!("config={shown}/conf/infrakit.cfg"),
                format!("socket={shown}/master"),
                "bind=127.0.0.1".to_owned(),
            ],
            _ => vec![
                format!("config={shown}/conf/infrakit.yaml"),
                format!("api=http://127.0.0.1:{}", ports[2]),
            ],
        });
        let plugins_dir = cluster.plugins_dir().display().to_string();
        let mut arguments = vec!["plugin", "start", kind];
        arguments.extend(label.iter().map(|_| "docker"));
        arguments.extend(["--plugins-dir", &plugins_dir]);
        arguments.extend(options.iter().flat_map(|it| ["--set", it]));
        let plugins = Process::start(&arguments, &directory.join("plugins.log"));
        let find = async |name: &str| {
            let client = spi::Directory::new(&plugins_dir).find(&name.into()).ok()?.client();
            client.hello().await.ok().map(|_| client)
        };
        if label.is_some() {
            until("the docker plugin answers", async || find("docker").await).await;
        }
        let client = until("the plugin answers", async || find(kind).await).await;
        let mut proxy = Self {
            kind,
            ports: [ports[0], ports[1]],
            api_port: ports[2],
            directory,
            server: None,
            plugins,
            client,
            label,
        };
        proxy.start_server();
        until("the load balancer answers", async || proxy.client.balancers().describe("").await.ok()).await;
        proxy
    }

    pub fn start_server(&mut self) {
        let mut command = if self.kind == "haproxy" {
            let defaults = "global\n  nbthread 1\n  maxconn 200\ndefaults\n  timeout connect 2s\n  timeout client 30s\n  timeout server 30s\n";
            // HAProxy does not start without a listener.
            let text = format!("{defaults}frontend own\n  bind 127.0.0.1:{}\n", self.api_port);
            std::fs::write(self.directory.join("haproxy.cfg"), text).expect("it is written");
            let mut command = Command::new("haproxy");
            command
                .args(["-W", "-db", "-f", "haproxy.cfg", "-f", "conf", "-S"])
                .arg(self.directory.join("master"));
            command
        } else {
            let mut command =
                Command::new(std::env::var("INFRAKIT_TEST_TRAEFIK").unwrap_or_else(|_| "traefik".to_owned()));
            command.args([
                "--global.checkNewVersion=false",
                "--global.sendAnonymousUsage=false",
                "--api.insecure",
            ]);
            command.args(["--providers.file.directory=conf", "--providers.providersThrottleDuration=100ms"]);
            let ports = [("one", self.ports[0]), ("two", self.ports[1]), ("traefik", self.api_port)];
            command.args(ports.map(|(name, port)| format!("--entryPoints.{name}.address=127.0.0.1:{port}")));
            command
        };
        let log = || {
            std::fs::File::options()
                .create(true)
                .append(true)
                .open(self.directory.join("server.log"))
                .expect("a log")
        };
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let started =
            command.current_dir(&self.directory).stdin(Stdio::null()).stdout(log()).stderr(log()).spawn();
        self.server = Some(started.expect("the load balancer is installed"));
    }

    pub fn kill_server(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = rustix::process::kill_process_group(
                rustix::process::Pid::from_child(&server),
                rustix::process::Signal::KILL,
            );
            let _ = server.wait();
        }
    }

    pub fn kill_plugins(&mut self) {
        self.plugins.kill();
    }

    pub fn plugins_pid(&self) -> u32 {
        self.plugins.pid()
    }

    /// How often HAProxy has been reloaded.
    pub fn reloads(&self) -> u32 {
        let log = std::fs::read_to_string(self.directory.join("server.log")).unwrap_or_default();
        log.matches("Reloading HAProxy").count() as u32
    }

    /// Where routes find their certificates.
    pub fn certificates(&self) -> &std::path::Path {
        &self.directory
    }

    /// The IDs of the backends that serve on the first port.
    pub async fn serving(&self) -> Option<Vec<String>> {
        let backends =
            self.client.balancers().describe("").await.ok()?.backends.remove(&self.ports[0].into());
        Some(
            backends
                .into_iter()
                .flatten()
                .filter(|it| it.state == BackendState::Serving)
                .map(|it| it.id)
                .collect(),
        )
    }

    /// The group `web`, and an ingress to it on the first port. `/cgi-bin/slow` answers with the version after a third of a second,
    /// and a container that is stopped cuts its requests off.
    pub fn stack(&self, size: usize, version: &str, health_path: &str) -> String {
        let page = format!(r"#!/bin/sh\nsleep 0.3\necho Content-Type: text/plain\necho\necho {version}\n");
        let script = format!(
            "trap exit TERM; mkdir -p /tmp/cgi-bin; cd /tmp; printf '{page}' >cgi-bin/slow; busybox chmod +x cgi-bin/slow; \
             touch healthz; [ {version} = unserved ] || touch serves; sleep 0.5; httpd -f -p 8080 & wait"
        );
        let (kind, port, command) = (self.kind, self.ports[0], serde_json::json!(["sh", "-c", script]));
        format!(
            r#"kind: group
metadata: {{name: web}}
properties:
  Allocation: {{Size: {size}}}
  Updating: {{MaxSurge: 2}}
  Healing: {{CheckEvery: 1s}}
  Instance: {{Plugin: docker, Properties: {{PullPolicy: Never, Config: {{Image: "infrakit-test:busybox", Cmd: {command}}}}}}}
  Flavor: {{Plugin: vanilla, Properties: {{Health: {{HTTP: "http://{{IP}}:8080/healthz"}}}}}}
---
kind: ingress
metadata: {{name: web}}
options: {{DrainTimeout: 2s}}
properties:
  - L4Plugin: {kind}
    Routes: [{{LoadBalancerPort: {port}, LoadBalancerProtocol: http, Port: 8080, Protocol: http, HealthMonitorPath: {health_path}}}]
    HealthChecks: [{{BackendPort: 8080, Healthy: 1, Unhealthy: 3, Interval: 1s, Timeout: 5s}}]
    Backends: {{Groups: [group/web]}}
"#
        )
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.kill_server();
        self.plugins.kill();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.directory.join("server.log")).unwrap_or_default();
            let _ = std::io::Write::write_all(&mut std::io::stderr(), log.as_bytes());
        }
        let Some(label) = &self.label else { return };
        let remove = r#"docker ps -aqf "label=$0" | xargs -r docker rm -fv; for it in network volume; do docker $it ls -qf "label=$0" | xargs -r docker $it rm; done"#;
        let _ = Command::new("sh").args(["-c", remove, label]).output();
    }
}

/// The body of `/cgi-bin/slow` on a loopback port, or what went wrong.
pub async fn slow_page(port: u16) -> Result<String, String> {
    let exchange = async {
        let (mut stream, mut response) =
            (tokio::net::TcpStream::connect(("127.0.0.1", port)).await?, String::new());
        stream.write_all(b"GET /cgi-bin/slow HTTP/1.0\r\nHost: web\r\n\r\n").await?;
        stream.read_to_string(&mut response).await.map(|_| response)
    };
    let response = exchange.await.map_err(|it| it.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.get(9..12) == Some("200") && body.ends_with('\n') => {
            Ok(body.trim().to_owned())
        }
        _ => Err(response),
    }
}
