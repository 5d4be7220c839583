//! A connection to an engine with TLS, as `docker --tlsverify` makes it.

use bollard::{BollardRequest, Docker};
use kit::http::{self, TlsFile};

use crate::address::Tls;

/// A client of the engine at `HOST:PORT`. The files are read now.
pub(crate) fn connect(address: &str, tls: &Tls, seconds: u64) -> Result<Docker, String> {
    let path = |it: &Option<String>| it.as_ref().map(kit::pem::file);
    let tls = http::Tls {
        ca_file: path(&tls.ca_file),
        insecure: tls.insecure_skip_verify,
        identity: path(&tls.cert_file).zip(path(&tls.key_file)),
    };
    let client =
        http::Config { tls, pools: true, ..http::Config::default() }.streaming().map_err(|error| {
            let field = match error.file {
                TlsFile::Authorities => "CAFile",
                TlsFile::Certificate => "CertFile",
                TlsFile::Key => "KeyFile",
            };
            format!("TLS.{field}: {error}")
        })?;
    let transport = move |request: BollardRequest| {
        let client = client.clone();
        Box::pin(async move { client.request(request).await.map_err(bollard::errors::Error::from) })
    };
    let address = Some(format!("https://{address}"));
    Docker::connect_with_custom_transport(transport, address, seconds, bollard::API_DEFAULT_VERSION)
        .map_err(|error| error.to_string())
}
