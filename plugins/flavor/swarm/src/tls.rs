//! A connection to an engine with TLS, as `docker --tlsverify` makes it.

use std::sync::Arc;

use bollard::{BollardRequest, Docker};
use hyper_rustls::{ConfigBuilderExt, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore};

use crate::address::Tls;

/// A client of the engine at `HOST:PORT`. The files are read now.
pub(crate) fn connect(address: &str, tls: &Tls, seconds: u64) -> Result<Docker, String> {
    let connector =
        HttpsConnectorBuilder::new().with_tls_config(config(tls)?).https_only().enable_http1().build();
    let client = Client::builder(TokioExecutor::new()).build(connector);
    let transport = move |request: BollardRequest| {
        let client = client.clone();
        Box::pin(async move { client.request(request).await.map_err(bollard::errors::Error::from) })
    };
    let address = Some(format!("https://{address}"));
    Docker::connect_with_custom_transport(transport, address, seconds, bollard::API_DEFAULT_VERSION)
        .map_err(|error| error.to_string())
}

fn config(tls: &Tls) -> Result<ClientConfig, String> {
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = match &tls.ca_file {
        _ if tls.insecure_skip_verify => {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(Unverified(provider)))
        }
        None => builder
            .with_native_roots()
            .map_err(|error| format!("cannot load the system's CA certificates: {error}"))?,
        Some(file) => {
            let mut roots = RootCertStore::empty();
            for certificate in certificates("TLS.CAFile", file)? {
                roots.add(certificate).map_err(|error| format!("TLS.CAFile: {file}: {error}"))?;
            }
            builder.with_root_certificates(roots)
        }
    };
    match (&tls.cert_file, &tls.key_file) {
        (Some(certificate), Some(key)) => {
            let chain = certificates("TLS.CertFile", certificate)?;
            let secret =
                PrivateKeyDer::from_pem_file(key).map_err(|error| format!("TLS.KeyFile: {key}: {error}"))?;
            builder
                .with_client_auth_cert(chain, secret)
                .map_err(|error| format!("TLS.KeyFile: {key}: {error}"))
        }
        _ => Ok(builder.with_no_client_auth()),
    }
}

fn certificates(field: &str, file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(found) if found.is_empty() => Err(format!("{field}: {file} contains no certificate")),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("{field}: {file}: {error}")),
    }
}

/// Takes every certificate, as `InsecureSkipVerify` says.
#[derive(Debug)]
struct Unverified(Arc<CryptoProvider>);

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
