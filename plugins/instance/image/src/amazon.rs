//! S3, and the registration of AMIs in EC2.

use std::sync::Arc;

use aws_session::Sessions;
use bucket::xml::{self, DIALECT};
use bucket::{Bucket, Signer};
use cloud::settings::plain_url;
use cloud::{Api, Profile, Reply, Request, Settings, async_trait, refused, unless_missing};
use spi::{Error, NotMade};

use crate::properties::Register;
use crate::registry::{Import, Registry, Upload};

const ROOT_DEVICE: &str = "/dev/sda1";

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

    /// With the same token, EC2 returns the same task.
    async fn begin_import(&self, upload: &Upload<'_>) -> Result<String, Error> {
        let fields = [
            ("ClientToken", upload.uuid.as_str()),
            ("Description", upload.name),
            ("DiskContainer.Format", vm_import_format(upload.format)?),
            ("DiskContainer.UserBucket.S3Bucket", upload.bucket),
            ("DiskContainer.UserBucket.S3Key", upload.key.as_str()),
        ];
        xml::text(&self.call("ImportSnapshot", &fields).await?, "importTaskId")
            .ok_or_else(|| Error::unsure("EC2's reply to ImportSnapshot has no import task ID"))
    }

    async fn task(&self, id: &str) -> Result<Task, Error> {
        let reply =
            unless_missing(self.call("DescribeImportSnapshotTasks", &[("ImportTaskId.1", id)]).await)?;
        let field = |name: &str| reply.as_ref().and_then(|it| xml::text(it, name)).unwrap_or_default();
        Ok(match field("status").as_str() {
            "" => Task::Missing,
            "completed" => Task::Completed { snapshot: field("snapshotId") },
            "deleting" | "deleted" => Task::Failed(field("statusMessage")),
            _ => Task::Active,
        })
    }

    async fn delete_snapshot(&self, id: &str) -> Result<(), Error> {
        let result = unless_missing(self.call("DeleteSnapshot", &[("SnapshotId", id)]).await);
        result
            .map(drop)
            .map_err(|it| Error { message: format!("the snapshot {id} remains: {}", it.message), ..it })
    }
}

/// The state of an import.
enum Task {
    Active,
    Completed { snapshot: String },
    Failed(String),
    Missing,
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
    fn check(&self, format: &str, header: &[u8]) -> Result<(), Error> {
        // Bit 16 of the flags at offset 8 marks compressed data, which only the stream-optimized form has.
        if format == "vmdk" && header.get(10).is_some_and(|it| it & 1 == 0) {
            return Err(refused(
                "Register.Source",
                "EC2 imports a VMDK file only in the stream-optimized form",
                "use `qemu-img convert -O vmdk -o subformat=streamOptimized`",
            ));
        }
        vm_import_format(format).map(drop)
    }

    async fn register(
        &self,
        upload: &Upload<'_>,
        settings: &Register,
        import: &mut Import,
    ) -> Result<Option<String>, Error> {
        let image = self.image(upload.name).await?;
        match xml::text(&image, "imageState").as_deref() {
            None => {}
            Some("available") => return Ok(xml::text(&image, "imageId")),
            Some("pending") => return Ok(None),
            Some(other) => {
                return Err(Error::internal(format!(
                    "EC2 reports the new AMI as `{other}` instead of `available`; check Register.Source"
                )));
            }
        }
        let task = match &import.task {
            Some(known) => known.clone(),
            None => self.begin_import(upload).await?,
        };
        import.task = Some(task.clone());
        let snapshot = match self.task(&task).await? {
            Task::Active => return Ok(None),
            Task::Completed { snapshot } => snapshot,
            Task::Failed(why) => {
                return Err(Error::internal(format!("the import of the disk failed: {why}")));
            }
            // The task has expired, or is not visible yet. Its token covers the second case.
            Task::Missing => {
                import.task = None;
                return Ok(None);
            }
        };
        import.snapshot = Some(snapshot.clone());
        let fields = [
            ("Name", upload.name),
            ("Architecture", if settings.arm { "arm64" } else { "x86_64" }),
            ("BootMode", if settings.uefi || settings.arm { "uefi" } else { "legacy-bios" }),
            ("VirtualizationType", "hvm"),
            ("EnaSupport", "true"),
            ("RootDeviceName", ROOT_DEVICE),
            ("BlockDeviceMapping.1.DeviceName", ROOT_DEVICE),
            ("BlockDeviceMapping.1.Ebs.SnapshotId", snapshot.as_str()),
            ("BlockDeviceMapping.1.Ebs.DeleteOnTermination", "true"),
        ];
        self.call("RegisterImage", &fields).await.map(|_| None)
    }

    async fn deregister(&self, name: &str, import: &mut Import) -> Result<bool, Error> {
        let image = self.image(name).await?;
        if let Some(id) = xml::text(&image, "imageId") {
            // A record of 0.4.0 lacks the snapshot, which must be stored while the AMI still names it.
            if import.snapshot.is_none()
                && let Some(snapshot) = xml::text(&image, "snapshotId")
            {
                import.snapshot = Some(snapshot);
                return Ok(false);
            }
            let fields = [("ImageId", id.as_str()), ("DeleteAssociatedSnapshots", "true")];
            let reply = unless_missing(self.call("DeregisterImage", &fields).await)?;
            // The call succeeds even if the snapshot remains. EC2 skips a snapshot that another AMI uses.
            let result = reply.and_then(|it| xml::text(&it, "returnCode"));
            if matches!(result.as_deref(), Some("success" | "skipped")) {
                *import = Import::default();
            }
        }
        if import.snapshot.is_none()
            && let Some(task) = import.task.clone()
        {
            match self.task(&task).await? {
                Task::Active => {
                    return self
                        .call("CancelImportTask", &[("ImportTaskId", task.as_str())])
                        .await
                        .map(|_| false);
                }
                Task::Completed { snapshot } => import.snapshot = Some(snapshot),
                Task::Failed(_) | Task::Missing => {}
            }
        }
        if let Some(snapshot) = &import.snapshot {
            self.delete_snapshot(snapshot).await?;
        }
        Ok(true)
    }
}
