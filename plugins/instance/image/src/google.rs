//! Google Cloud Storage, and the registration of Compute Engine images.

use bucket::Bucket;
use bucket::xml;
use cloud::auth::Session;
use cloud::google::{Credentials, DIALECT};
use cloud::json::{compact, text};
use cloud::settings::plain_url;
use cloud::{Api, Profile, Request, Settings, async_trait, refused, segment};
use serde_json::json;
use spi::{Error, NotMade};

use crate::properties::Register;
use crate::registry::{Import, Registry, Upload};

const STORAGE: &str = "https://storage.googleapis.com";

pub(crate) fn connect(
    settings: &Settings,
    name: String,
    profile: &Profile,
) -> Result<(Bucket, Compute), NotMade> {
    let session = || Session::new(Credentials { file: settings.get("credentials") });
    let storage = settings.api(Ok(STORAGE.into()), session(), &xml::DIALECT, profile)?;
    let url = settings
        .get("compute-endpoint")
        .unwrap_or_else(|| "https://compute.googleapis.com/compute/v1".into());
    let url = plain_url(&url).map_err(|why| NotMade::Options(format!("compute-endpoint: {why}")))?;
    let endpoint = settings.require("project").map(|it| format!("{url}/projects/{}/global", segment(&it)));
    let api = Api::new(settings.client()?, endpoint, session(), &DIALECT, settings.rate(profile)?);
    let bucket = Bucket { api: storage, name, scheme: "gs", only_new: ("x-goog-if-generation-match", "0") };
    Ok((bucket, Compute { api, project: settings.require("project") }))
}

pub(crate) struct Compute {
    api: Api,
    project: Result<String, Error>,
}

#[async_trait]
impl Registry for Compute {
    fn check(&self, _: &str, header: &[u8]) -> Result<(), Error> {
        self.project.as_ref().map_err(|it| Error::invalid(&it.message))?;
        match header.starts_with(b"\x1f\x8b") {
            true => Ok(()),
            false => Err(refused(
                "Register.Source",
                "Compute Engine imports only a .tar.gz file that contains disk.raw",
                "use `linuxkit build --format gcp`",
            )),
        }
    }

    async fn register(
        &self,
        upload: &Upload<'_>,
        settings: &Register,
        _: &mut Import,
    ) -> Result<Option<String>, Error> {
        let image = self.api.item(Request::get(format!("/images/{}", upload.name)), "", "status").await?;
        if image.is_some_and(|it| it["status"] == "READY") {
            return Ok(Some(format!("projects/{}/global/images/{}", self.project.clone()?, upload.name)));
        }
        // Every Arm machine needs both features.
        let features: Vec<_> = [("UEFI_COMPATIBLE", settings.uefi), ("GVNIC", settings.gvnic)]
            .into_iter()
            .filter(|(_, is_set)| *is_set || settings.arm)
            .map(|(name, _)| json!({"type": name}))
            .collect();
        let body = compact(json!({
            "name": upload.name,
            "architecture": if settings.arm { "ARM64" } else { "X86_64" },
            "guestOsFeatures": features,
            "rawDisk": {"source": format!("{STORAGE}/{}/{}", upload.bucket, upload.key)},
        }));
        // With the same request ID, the call returns the same operation in its current state.
        let operation =
            self.api.json(Request::post("/images").query("requestId", &upload.uuid).json(&body)).await?;
        match &operation["error"]["errors"][0] {
            first if first.is_object() => Err(DIALECT.failure(
                "the import of the disk",
                &text(&first["code"]),
                &text(&first["message"]),
            )),
            _ => Ok(None),
        }
    }

    async fn deregister(&self, name: &str, _: &mut Import) -> Result<bool, Error> {
        let path = format!("/images/{}", segment(name));
        let Some(image) = self.api.item(Request::get(&path), "", "status").await? else { return Ok(true) };
        if image["status"] != "DELETING" {
            self.api.json(Request::delete(path)).await?;
        }
        Ok(false)
    }
}
