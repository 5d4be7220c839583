//! OAuth 1.0 with the method PLAINTEXT, which needs no cryptography.

use std::time::SystemTime;

use cloud::auth::{Auth, unavailable};
use cloud::{Request, async_trait, segment};
use kit::http;
use spi::Error;

pub(crate) struct ApiKey(pub(crate) Result<String, Error>);

#[async_trait]
impl Auth for ApiKey {
    async fn sign(&self, _: &http::Client, request: Request) -> Result<Request, Error> {
        let parts: Vec<String> = self.0.clone()?.trim().split(':').map(segment).collect();
        let [consumer, token, secret] = &parts[..] else {
            return Err(unavailable(
                "the API key is not CONSUMER:TOKEN:SECRET; copy it from `maas apikey --username USER`",
            ));
        };
        let (now, nonce) =
            (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(), rand::random::<u128>());
        let fixed = r#"OAuth oauth_version="1.0", oauth_signature_method="PLAINTEXT""#;
        let key = format!(
            r#"oauth_consumer_key="{consumer}", oauth_token="{token}", oauth_signature="%26{secret}""#
        );
        Ok(request.header(
            "authorization",
            format!(r#"{fixed}, {key}, oauth_nonce="{nonce:x}", oauth_timestamp="{now}""#),
        ))
    }
}
