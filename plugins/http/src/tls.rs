//! Which servers a client trusts, and how it identifies itself.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;

use hyper_rustls::ConfigBuilderExt;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore};

/// TLS settings. The default trusts the system's certificate authorities.
#[derive(Debug, Clone, Default)]
pub struct Tls {
    /// A PEM file with the certificate authorities to trust instead. A server whose own certificate is in the file
    /// is trusted under any name.
    pub ca_file: Option<PemFile>,
    /// Accept any server certificate.
    pub insecure: bool,
    /// The PEM files of the client's certificate and of its key.
    pub identity: Option<(PemFile, PemFile)>,
}

/// A PEM file, which is read when a client is created.
#[derive(Debug, Clone)]
pub struct PemFile {
    /// Where it is.
    pub path: PathBuf,
    /// Turns its bytes into text. This crate may not import the model, which has that function.
    pub decode: fn(&[u8]) -> Cow<'_, str>,
}

/// A file of [`Tls`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsFile {
    /// The certificate authorities.
    Authorities,
    /// The client's certificate.
    Certificate,
    /// The client's key.
    Key,
}

/// A file that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsError {
    /// Which one, so that the caller can name its own setting.
    pub file: TlsFile,
    message: String,
}

impl TlsFile {
    fn error(self, pem: &PemFile, cause: impl std::fmt::Display) -> TlsError {
        TlsError { file: self, message: format!("{}: {cause}", pem.path.display()) }
    }

    fn text(self, pem: &PemFile) -> Result<String, TlsError> {
        let bytes = std::fs::read(&pem.path).map_err(|error| self.error(pem, error))?;
        Ok((pem.decode)(&bytes).into_owned())
    }

    fn certificates(self, pem: &PemFile) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let text = self.text(pem)?;
        match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(found) if found.is_empty() => Err(TlsError {
                file: self,
                message: format!("{} contains no certificate", pem.path.display()),
            }),
            Ok(found) => Ok(found),
            Err(error) => Err(self.error(pem, error)),
        }
    }
}

impl Tls {
    pub(crate) fn config(&self) -> Result<ClientConfig, TlsError> {
        let provider = crypto_provider();
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions");
        let mut roots = RootCertStore::empty();
        let builder = match &self.ca_file {
            _ if self.insecure => {
                let verifier = Verifier { trust: Trust::Any, provider };
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
            // A machine without authorities trusts no server, and can still use plain HTTP.
            None => {
                builder.clone().with_native_roots().unwrap_or_else(|_| builder.with_root_certificates(roots))
            }
            Some(pem) => {
                let pinned = TlsFile::Authorities.certificates(pem)?;
                for certificate in pinned.iter().cloned() {
                    roots.add(certificate).map_err(|error| TlsFile::Authorities.error(pem, error))?;
                }
                let chains =
                    WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                        .build()
                        .map_err(|error| TlsFile::Authorities.error(pem, error))?;
                let verifier = Verifier { trust: Trust::File { pinned, chains }, provider };
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
        };
        let Some((certificate, key)) = &self.identity else { return Ok(builder.with_no_client_auth()) };
        let chain = TlsFile::Certificate.certificates(certificate)?;
        let secret = PrivateKeyDer::from_pem_slice(TlsFile::Key.text(key)?.as_bytes())
            .map_err(|error| TlsFile::Key.error(key, error))?;
        builder.with_client_auth_cert(chain, secret).map_err(|error| TlsFile::Key.error(key, error))
    }
}

/// Which server certificates are accepted.
#[derive(Debug)]
enum Trust {
    Any,
    /// The certificates in a file, and those that they have signed. An exact match skips the checks of name, dates and
    /// usage: the factory certificate of an appliance names no real host, and often claims to be an authority.
    File {
        pinned: Vec<CertificateDer<'static>>,
        chains: Arc<WebPkiServerVerifier>,
    },
}

/// Applies a [`Trust`]. The server always has to prove that it holds the certificate's key.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match &self.trust {
            Trust::File { pinned, chains } if !pinned.iter().any(|known| known[..] == certificate[..]) => {
                chains.verify_server_cert(certificate, intermediates, name, ocsp, now)
            }
            Trust::File { .. } | Trust::Any => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The cryptography of TLS connections.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but certificates and signatures need ring anyway"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
