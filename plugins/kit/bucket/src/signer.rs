//! Signs requests with AWS Signature Version 4.

use std::sync::Arc;
use std::time::SystemTime;

use aws_session::{Session, Sessions};
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use cloud::auth::{Auth, unavailable};
use cloud::settings::variable;
use cloud::{Request, async_trait};
use kit::http;
use spi::Error;

pub struct Signer {
    pub sessions: Arc<Sessions>,
    pub service: &'static str,
}

impl Signer {
    fn signed(&self, request: Request, session: &Session) -> Result<Request, Box<dyn std::error::Error>> {
        let mut settings = SigningSettings::default();
        if self.service == "s3" {
            settings.percent_encoding_mode = PercentEncodingMode::Single;
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        }
        let identity = session.credentials.clone().into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(&session.region)
            .name(self.service)
            .time(SystemTime::now());
        let headers = request.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let signable = SignableRequest::new(
            request.method.as_str(),
            &request.target,
            headers,
            SignableBody::Bytes(&request.body),
        )?;
        let (instructions, _) = sign(signable, &params.settings(settings).build()?.into())?.into_parts();
        Ok(instructions.headers().fold(request, |it, (name, value)| it.header(name, value)))
    }
}

#[async_trait]
impl Auth for Signer {
    /// The region can come from a profile, which is read only when the first request is made.
    async fn default_endpoint(&self) -> Option<Result<String, Error>> {
        let of_session = |session: Session| {
            let own =
                variable(&format!("AWS_ENDPOINT_URL_{}", self.service.to_uppercase())).or(session.endpoint);
            own.map_or_else(
                || endpoint_of(self.service, &session.region),
                |it| it.trim_end_matches('/').to_owned(),
            )
        };
        Some(self.sessions.current().await.map(of_session).map_err(|it| unavailable(it.message)))
    }

    async fn sign(&self, _: &http::Client, request: Request) -> Result<Request, Error> {
        let session = self.sessions.current().await.map_err(|it| unavailable(it.message))?;
        self.signed(request, &session).map_err(|it| Error::internal(format!("cannot sign a request: {it}")))
    }

    async fn renew(&self, _: &Request) -> bool {
        self.sessions.renew_soon().await;
        true
    }
}

pub(crate) fn endpoint_of(service: &str, region: &str) -> String {
    let domain = match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    format!("https://{service}.{region}.{domain}")
}
