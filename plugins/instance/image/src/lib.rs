//! Boot images in Amazon S3 or Google Cloud Storage, which can be registered as an AMI or a Compute Engine image.
//!
//! An instance is a directory of the bucket with the image's files, and a record beside it. The record is created first, under a name
//! that follows from the token and only if it does not exist, so the plugin has class B.

mod amazon;
mod google;
mod properties;
mod registry;
mod uploads;

use std::sync::Arc;

use cloud::settings::option;
use cloud::{Profile, Settings};
use images::Images;
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("store", None, "s3 or google; required"),
    option("container", None, "name of the bucket; required"),
    option("region", None, "AWS region [default: as for the AWS CLI]"),
    option("project", Some("GOOGLE_CLOUD_PROJECT"), "Google project in which images are registered"),
    option(
        "credentials",
        Some("GOOGLE_APPLICATION_CREDENTIALS"),
        "JSON file with Google credentials [default: gcloud's file, then the metadata server]"
    ),
    option(
        "endpoint",
        None,
        "URL of the storage service, such as another one with S3's API [default: the cloud's]"
    ),
    option("compute-endpoint", None, "URL of EC2 or Compute Engine [default: the cloud's]"),
    images::IMAGE_DIR,
    images::IMAGE_RETENTION,
    images::IMAGE_SOURCES,
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "image",
    summary: "uploads boot images to S3 or Google Cloud Storage, and registers them",
    options: OPTIONS,
    schema: cloud::schema::<properties::ImageProperties>("1.1.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// Both stores are consistent. A listing reads every record.
const PROFILE: Profile = Profile { has_power: false, ..Profile::new(PluginClass::B, 1, 50.0, 501) };

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS);
    let required = |key| settings.require(key).map_err(|it| NotMade::Options(it.message));
    let (store, name) = (required("store")?, required("container")?);
    let (bucket, registry): (_, Box<dyn registry::Registry>) = match store.as_str() {
        "s3" => amazon::connect(&settings, name, &PROFILE).map(|(bucket, it)| (bucket, Box::new(it) as _))?,
        "google" => {
            google::connect(&settings, name, &PROFILE).map(|(bucket, it)| (bucket, Box::new(it) as _))?
        }
        other => {
            return Err(NotMade::Options(format!("store: `{other}` is not supported; use s3 or google")));
        }
    };
    let uploads = uploads::Uploads {
        store,
        bucket: Arc::new(bucket),
        registry,
        images: Images::open(setup, None)?,
        running: Default::default(),
        errors: kit::memo::Memo::new(uploads::ERROR_TIME),
        editing: Default::default(),
        stepping: Default::default(),
        namespace: kit::tags::namespace(setup)?,
    };
    cloud::plugin(setup, &PROFILE, uploads)
}
