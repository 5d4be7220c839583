//! TLS for browsers and other HTTP clients, which share the managers' port with gRPC.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ClientHello;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::error::Error;

/// How clients verify a manager, beyond its advertised host and the cluster's CA.
#[derive(Debug, Clone, Default)]
pub struct Https {
    /// Further DNS names and IP addresses for the certificate that the cluster issues.
    pub names: Vec<String>,
    /// The certificate that HTTP clients get instead.
    pub certificate: Option<CertificateFiles>,
}

/// An operator's certificate chain and key, in PEM.
#[derive(Debug, Clone)]
pub struct CertificateFiles {
    pub chain: PathBuf,
    pub key: PathBuf,
}

impl Https {
    /// Fails if a name or a file is not usable.
    pub fn check(&self) -> Result<(), Error> {
        self.server_names()?;
        Certificates::load(self).map(drop)
    }

    pub(crate) fn server_names(&self) -> Result<Vec<ServerName<'static>>, Error> {
        let parse = |name: &String| {
            ServerName::try_from(name.clone()).map_err(|error| {
                let remedy = "give a DNS name or an IP address, without a port or a wildcard";
                Error::new(format!("--tls-name: `{name}` is not valid"), error, remedy)
            })
        };
        self.names.iter().map(parse).collect()
    }
}

impl CertificateFiles {
    fn read(&self) -> Result<Arc<CertifiedKey>, Error> {
        let failed = |what: String, cause: String| {
            Error::new(
                what,
                cause,
                "pass a PEM certificate chain to --tls-cert, and its PEM key to --tls-key",
            )
        };
        let unreadable = |path: &PathBuf, error| failed(format!("cannot read {}", path.display()), error);
        let text = |path: &PathBuf| {
            let bytes = std::fs::read(path).map_err(|error| unreadable(path, error.to_string()))?;
            Ok::<_, Error>(model::draft::decode_text_lossy(&bytes).into_owned())
        };
        let chain =
            CertificateDer::pem_slice_iter(text(&self.chain)?.as_bytes()).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(|error| unreadable(&self.chain, error.to_string()))?;
        let key = PrivateKeyDer::from_pem_slice(text(&self.key)?.as_bytes())
            .map_err(|error| unreadable(&self.key, error.to_string()))?;
        CertifiedKey::from_der(chain, key, &api::tls::provider()).map(Arc::new).map_err(|error| {
            let (chain, key) = (self.chain.display(), self.key.display());
            failed(format!("{chain} is not a certificate for the key in {key}"), error.to_string())
        })
    }

    fn modified(&self) -> [Option<SystemTime>; 2] {
        [&self.chain, &self.key].map(|path| std::fs::metadata(path).and_then(|it| it.modified()).ok())
    }
}

/// The operator's certificate, if there is one. It is read again when its files change.
#[derive(Clone)]
pub(crate) struct Certificates(Option<Arc<Mutex<Loaded>>>);

struct Loaded {
    files: CertificateFiles,
    modified: [Option<SystemTime>; 2],
    key: Arc<CertifiedKey>,
}

impl Certificates {
    pub(crate) fn load(https: &Https) -> Result<Self, Error> {
        let Some(files) = https.certificate.clone() else { return Ok(Self(None)) };
        let (modified, key) = (files.modified(), files.read()?);
        Ok(Self(Some(Arc::new(Mutex::new(Loaded { files, modified, key })))))
    }

    /// The configuration for an HTTP client; none for a gRPC client, which offers only HTTP/2.
    pub(crate) fn for_http_client(
        &self,
        hello: &ClientHello<'_>,
        cluster: &ServerConfig,
    ) -> Option<Arc<ServerConfig>> {
        if hello.alpn().is_some_and(|mut offered| !offered.any(|it| it.starts_with(b"http/1"))) {
            return None;
        }
        let mut config = cluster.clone();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        if let Some(loaded) = self.0.as_ref().filter(|_| hello.server_name() != Some(api::tls::SERVER_NAME)) {
            let key = loaded.lock().current();
            config.cert_resolver = Arc::new(SingleCertAndKey::from(key));
        }
        Some(Arc::new(config))
    }
}

impl Loaded {
    fn current(&mut self) -> Arc<CertifiedKey> {
        let modified = self.files.modified();
        if std::mem::replace(&mut self.modified, modified) != modified {
            match self.files.read() {
                Ok(key) => self.key = key,
                // The certificate and the key are not replaced at the same instant.
                Err(error) => {
                    tracing::warn!(cause = error.cause, "{error}; the previous certificate stays in use")
                }
            }
        }
        self.key.clone()
    }
}

/// Tells a client that sends plain HTTP what to do, and then fails. A TLS record does not start with a letter.
pub(crate) async fn refuse_plain_http(stream: &mut TcpStream) -> io::Result<()> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if !first[0].is_ascii_uppercase() {
        return Ok(());
    }
    // Closing a socket with unread data would reset the connection, and the reply could be lost.
    let _ = stream.read(&mut vec![0; 16 << 10]).await?;
    let reply =
        "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nThis port needs TLS: use https://.\n";
    stream.write_all(reply.as_bytes()).await?;
    Err(io::Error::other("the client sent plain HTTP"))
}
