//! A real Prometheus server on a loopback port, which scrapes the metrics that a test sets.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::ports::free_ports;
use crate::process::until;

/// Dropping it stops the server.
pub struct Prometheus {
    pub url: String,
    metrics: Arc<Mutex<String>>,
    server: Child,
}

impl Prometheus {
    pub async fn start(directory: &Path) -> Self {
        let (target, metrics) =
            (TcpListener::bind("127.0.0.1:0").await.expect("a port"), Arc::<Mutex<String>>::default());
        let config = format!(
            "global: {{scrape_interval: 1s}}\nscrape_configs: [{{job_name: test, static_configs: [{{targets: ['{}']}}]}}]\n",
            target.local_addr().expect("an address")
        );
        std::fs::write(directory.join("prometheus.yml"), config).expect("it is written");
        tokio::spawn(serve(target, metrics.clone()));
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let server = Command::new("prometheus")
            .args([
                "--config.file=prometheus.yml",
                "--storage.tsdb.path=tsdb",
                "--web.listen-address",
                &address,
            ])
            .current_dir(directory)
            .stderr(Stdio::null())
            .spawn()
            .expect("prometheus is on the PATH");
        let this = Self { url: format!("http://{address}"), metrics, server };
        let (ready, timeout) = (format!("{}/-/ready", this.url), std::time::Duration::from_secs(5));
        let get = async || {
            spi::http::get(&ready, spi::http::Trust::System, 0, timeout)
                .await
                .ok()
                .filter(|it| it.status == 200)
        };
        until("Prometheus is ready", get).await;
        this
    }

    /// Replaces the metrics, in the text format.
    pub fn set(&self, metrics: &str) {
        *self.metrics.lock().expect("the lock") = format!("{metrics}\n");
    }
}

async fn serve(listener: TcpListener, metrics: Arc<Mutex<String>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let _ = stream.read(&mut [0; 4096]).await;
        let body = metrics.lock().expect("the lock").clone();
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain; version=0.0.4\r\nconnection: close";
        let _ = stream
            .write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .await;
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
