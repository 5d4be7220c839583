//! S3, and the registration of AMIs in EC2.

use std::sync::Arc;
use std::time::SystemTime;

use aws_session::{Session, Sessions};
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use cloud::auth::{Auth, unavailable};
use cloud::settings::{plain_url, variable};
use cloud::{Api, Profile, Reply, Request, Settings, async_trait, refused, unless_missing};
use kit::http;
use spi::{Error, NotMade};

use crate::bucket::Bucket;
use crate::properties::Register;
use crate::registry::{Registry, Upload};
use crate::xml::{self, DIALECT};

const ROOT_DEVICE: &str = "/dev/sda1";

struct Signer {
    sessions: Arc<Sessions>,
    service: &'static str,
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
            let domain = if session.region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
            let own =
                variable(&format!("AWS_ENDPOINT_URL_{}", self.service.to_uppercase())).or(session.endpoint);
            own.map_or_else(
                || format!("https://{}.{}.{domain}", self.service, session.region),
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

pub(crate) fn connect(
    settings: &Settings,
    name: String,
    profile: &Profile,
) -> Result<(Bucket, Ec2), NotMade> {
    let (client, rate) = (settings.client()?, settings.rate(profile)?);
    let sessions = Arc::new(Sessions::new(settings.get("region"), None, client.clone()));
    let api = |service, option| {
        let endpoint = match settings.require(option) {
            Ok(url) => Ok(plain_url(&url).map_err(|why| NotMade::Options(format!("{option}: {why}")))?),
            missing => missing,
        };
        Ok::<_, NotMade>(Api::new(
            client.clone(),
            endpoint,
            Signer { sessions: Arc::clone(&sessions), service },
            &DIALECT,
            rate,
        ))
    };
    Ok((
        Bucket { api: api("s3", "endpoint")?, name, scheme: "s3", only_new: ("if-none-match", "*") },
        Ec2(api("ec2", "compute-endpoint")?),
    ))
}

pub(crate) struct Ec2(Api);

impl Ec2 {
    async fn call(&self, action: &str, fields: &[(&str, &str)]) -> Result<Reply, Error> {
        let request = Request::post("/")
            .named(action)
            .form(&[&[("Action", action), ("Version", "2016-11-15")], fields].concat());
        let request = if action.starts_with("Describe") { request.reading() } else { request };
        let other = request.unanswered("the reply is not from EC2");
        Some(self.0.send(request).await?)
            .filter(|it| xml::texts(it, &format!("{action}Response"), "").is_some())
            .ok_or(other)
    }

    async fn image(&self, name: &str) -> Result<Reply, Error> {
        self.call(
            "DescribeImages",
            &[("Owner.1", "self"), ("Filter.1.Name", "name"), ("Filter.1.Value.1", name)],
        )
        .await
    }
}

fn vm_import_format(format: &str) -> Result<&'static str, Error> {
    match format {
        "raw" => Ok("RAW"),
        "vmdk" => Ok("VMDK"),
        "vpc" => Ok("VHD"),
        other => Err(refused(
            "Register.Source",
            format!("EC2 cannot import a disk in the format {other}"),
            "use `linuxkit build --format aws`, or `qemu-img convert -O raw`",
        )),
    }
}

#[async_trait]
impl Registry for Ec2 {
    fn check(&self, format: &str, _: &[u8]) -> Result<(), Error> {
        vm_import_format(format).map(drop)
    }

    async fn register(&self, upload: &Upload<'_>, settings: &Register) -> Result<Option<String>, Error> {
        let image = self.image(upload.name).await?;
        match xml::text(&image, "imageState").as_deref() {
            None => {}
            Some("available") => return Ok(xml::text(&image, "imageId")),
            Some("pending") => return Ok(None),
            Some(other) => return Err(Error::internal(format!("the AMI has the state `{other}`"))),
        }
        // With the same token, the call returns the same task.
        let disk = [
            ("DiskContainer.UserBucket.S3Bucket", upload.bucket),
            ("DiskContainer.UserBucket.S3Key", &upload.key),
        ];
        let others = [
            ("ClientToken", upload.uuid.as_str()),
            ("Description", upload.name),
            ("DiskContainer.Format", vm_import_format(upload.format)?),
        ];
        let task =
            xml::text(&self.call("ImportSnapshot", &[&disk[..], &others].concat()).await?, "importTaskId")
                .unwrap_or_default();
        let task = self.call("DescribeImportSnapshotTasks", &[("ImportTaskId.1", &task)]).await?;
        let field = |name| xml::text(&task, name).unwrap_or_default();
        match field("status").as_str() {
            "completed" => {}
            "deleting" | "deleted" => {
                return Err(Error::internal(format!(
                    "the import of the disk failed: {}",
                    field("statusMessage")
                )));
            }
            _ => return Ok(None),
        }
        let fields = [
            ("Name", upload.name),
            ("Architecture", if settings.arm { "arm64" } else { "x86_64" }),
            ("BootMode", if settings.uefi || settings.arm { "uefi" } else { "legacy-bios" }),
            ("VirtualizationType", "hvm"),
            ("EnaSupport", "true"),
            ("RootDeviceName", ROOT_DEVICE),
            ("BlockDeviceMapping.1.DeviceName", ROOT_DEVICE),
            ("BlockDeviceMapping.1.Ebs.SnapshotId", &field("snapshotId")),
            ("BlockDeviceMapping.1.Ebs.DeleteOnTermination", "true"),
        ];
        self.call("RegisterImage", &fields).await.map(|_| None)
    }

    async fn deregister(&self, name: &str) -> Result<bool, Error> {
        let Some(id) = xml::text(&self.image(name).await?, "imageId") else { return Ok(true) };
        unless_missing(
            self.call("DeregisterImage", &[("ImageId", &id), ("DeleteAssociatedSnapshots", "true")]).await,
        )
        .map(|_| true)
    }
}
