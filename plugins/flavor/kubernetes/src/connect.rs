//! TLS connections to the control-plane machines.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::keys::Credential;

/// How long the plugin's own certificates are valid.
pub(crate) const CLIENT_LIFETIME: Duration = Duration::from_secs(3600);
/// The timeout of a single request. A few of them must fit into the 15 s of a plugin call.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// Trusts only these authorities, and presents a new certificate from the first one with full rights.
pub(crate) fn client_config(authority: &Credential) -> Result<ClientConfig, Box<dyn Error + Send + Sync>> {
    let own = authority.issue("infrakit", "system:masters", CLIENT_LIFETIME)?;
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(authority.public.as_bytes()) {
        roots.add(certificate?)?;
    }
    let config = ClientConfig::builder_with_provider(kit::http::crypto_provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![own.der().into()], PrivateKeyDer::from_pem_slice(own.key.as_bytes())?)?;
    Ok(config)
}

pub(crate) async fn tls(config: Arc<ClientConfig>, to: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    TlsConnector::from(config).connect(ServerName::from(to.ip()), stream).await
}

pub(crate) async fn is_listening(at: SocketAddr) -> bool {
    matches!(tokio::time::timeout(Duration::from_secs(1), TcpStream::connect(at)).await, Ok(Ok(_)))
}

/// The innermost cause, such as `Connection refused`. The outer errors only name layers of the client.
pub(crate) fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
