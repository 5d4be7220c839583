//! The signature ACS3-HMAC-SHA256.

use std::collections::BTreeMap;

use cloud::auth::Auth;
use cloud::{Request, async_trait};
use data_encoding::HEXLOWER;
use kit::http;
use ring::{digest, hmac};
use spi::Error;

use crate::credentials::{Credentials, timestamp};

const ALGORITHM: &str = "ACS3-HMAC-SHA256";

pub(crate) struct Signer(pub(crate) Credentials);

fn sha256(data: &[u8]) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, data).as_ref())
}

#[async_trait]
impl Auth for Signer {
    async fn sign(&self, client: &http::Client, request: Request) -> Result<Request, Error> {
        let key = self.0.key(client).await?;
        let uri: http::Uri = request
            .target
            .parse()
            .map_err(|_| Error::invalid("the request is too long; shorten the properties"))?;
        let payload = sha256(&request.body);
        let mut request = (request.header("host", uri.authority().map_or("", |it| it.as_str())))
            .header("x-acs-date", timestamp())
            .header("x-acs-signature-nonce", format!("{:032x}", rand::random::<u128>()))
            .header("x-acs-content-sha256", &payload);
        if !key.token.is_empty() {
            request = request.header("x-acs-security-token", key.token);
        }
        // The query is already escaped in the canonical way.
        let query: BTreeMap<&str, &str> =
            uri.query().unwrap_or_default().split('&').filter_map(|it| it.split_once('=')).collect();
        let query = query.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("&");
        let headers: BTreeMap<String, String> = request.headers.iter().cloned().collect();
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names = headers.into_keys().collect::<Vec<_>>().join(";");
        let canonical = [request.method.as_str(), uri.path(), &query, &lines, &names, &payload].join("\n");
        let message = format!("{ALGORITHM}\n{}", sha256(canonical.as_bytes()));
        let signature =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.secret.as_bytes()), message.as_bytes());
        let signature = HEXLOWER.encode(signature.as_ref());
        Ok(request.header(
            "authorization",
            format!("{ALGORITHM} Credential={},SignedHeaders={names},Signature={signature}", key.id),
        ))
    }

    async fn renew(&self, _: &Request) -> bool {
        self.0.forget();
        true
    }
}
