//! The properties of an image. `Sources` and `Options` are those of Docker's InfraKit.

use std::collections::BTreeMap;

use cloud::{Properties, refused};
use images::Boot;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use spi::Error;

/// The files of an image, and how to register it.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ImageProperties {
    /// The files to upload. Each key is a name in the bucket, and each value an absolute path on the plugin's host, or a URL.
    pub(crate) sources: BTreeMap<String, String>,
    /// Registers one of the files as an AMI or a Compute Engine image. Without this field, the files are only uploaded.
    pub(crate) register: Option<Register>,
    /// The beginning of the image's name. Defaults to the name of the group, or `instance`.
    #[serde(default)]
    pub(crate) name_prefix: String,
    /// The digest of each file. The managers fill it in when a group is committed, so that a rebuilt file starts a rollout.
    #[serde(default)]
    pub(crate) digests: BTreeMap<String, String>,
    /// Optional. Names the store and the bucket for the upload. The spec is refused if the plugin was started with other ones.
    #[serde(default)]
    pub(crate) options: Options,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Register {
    /// The key in `Sources` of the disk: a raw, VHD or stream-optimized VMDK file for EC2, or a .tar.gz file with
    /// `disk.raw` for Compute Engine.
    pub(crate) source: String,
    /// Whether the image boots by UEFI.
    #[serde(default, rename = "UEFI")]
    pub(crate) uefi: bool,
    /// Whether the image is for 64-bit Arm. This implies `UEFI` and `GVNIC`.
    #[serde(default)]
    pub(crate) arm: bool,
    /// Whether the image has the driver for Google's virtual NIC, which Compute Engine requires from the third generation of
    /// machines on. It has no effect on EC2.
    // Earlier releases also read the record in the bucket, and refuse unknown fields.
    #[serde(default, rename = "GVNIC", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) gvnic: bool,
}

#[derive(Default, Deserialize, Serialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Options {
    /// The storage service: `s3` or `google`. If set, it must match the plugin's option `store`.
    pub(crate) store: String,
    /// The name of the bucket.
    pub(crate) container: String,
    /// Not supported, because credentials do not belong in a spec.
    config: BTreeMap<String, String>,
}

impl ImageProperties {
    /// A source as a boot image of one file.
    pub(crate) fn boot(&self, name: &str) -> Boot {
        let location = self.sources.get(name).map(|it| it.strip_prefix("file://").unwrap_or(it).to_owned());
        Boot { disk: location, digest: self.digests.get(name).cloned(), ..Boot::default() }
    }
}

/// The error of a boot image names the property `boot`, which this plugin does not have.
pub(crate) fn of_source(name: &str, error: Error) -> Error {
    match error.problems.first() {
        Some(it) => refused(
            &format!("Sources.{name}"),
            it.what.replace("`digest`", "`Digests`"),
            &it.remedy.replace("`digest`", "`Digests`"),
        ),
        None => error,
    }
}

impl Properties for ImageProperties {
    const KIND: &'static str = "image";

    fn check(&self) -> Result<(), Error> {
        if self.sources.is_empty() {
            return Err(refused("Sources", "there is nothing to upload", "add a file"));
        }
        for name in self.sources.keys() {
            if !name.starts_with(|c: char| c.is_ascii_alphanumeric())
                || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
            {
                return Err(refused(
                    &format!("Sources.{name}"),
                    "the name is not valid",
                    "use letters, digits, and `-_.` after the first character",
                ));
            }
            self.boot(name).check(Self::KIND).map_err(|it| of_source(name, it))?;
        }
        if self.register.as_ref().is_some_and(|it| !self.sources.contains_key(&it.source)) {
            return Err(refused("Register.Source", "Sources has no such key", "name one of its keys"));
        }
        match self.options.config.is_empty() {
            true => Ok(()),
            false => Err(refused(
                "Options.Config",
                "credentials do not belong in a spec",
                "remove this field, and give the plugin the cloud's usual credentials",
            )),
        }
    }
}
