//! The property `boot`.

use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

use crate::digest::Digest;
use crate::source::{Location, Role, Source, problem};

/// The names that `linuxkit build --format kernel+initrd` gives its files.
const SUFFIXES: [(Role, &str); 3] =
    [(Role::Kernel, "-kernel"), (Role::Initrd, "-initrd.img"), (Role::Cmdline, "-cmdline")];

/// A boot image. The digest of its content is part of the group's revision, so committing the spec after a rebuild starts a
/// rollout. Each location is an absolute path on the plugin's host, or an `http://` or `https://` URL. At least one of `prefix`,
/// `kernel`, `iso` and `disk` is required.
#[derive(Deserialize, JsonSchema, Debug, Clone, Default, PartialEq, Eq)]
pub struct Boot {
    /// The path or URL prefix of the files `PREFIX-kernel`, `PREFIX-initrd.img` and `PREFIX-cmdline`, which LinuxKit writes for its
    /// format `kernel+initrd`. Cannot be combined with `kernel` or `initrd`.
    #[serde(default)]
    pub prefix: Option<String>,
    /// The location of a kernel to boot directly, without a boot loader.
    #[serde(default)]
    pub kernel: Option<String>,
    /// The location of an initial RAM disk. Requires `kernel`.
    #[serde(default)]
    pub initrd: Option<String>,
    /// The kernel command line. With `prefix`, it is appended to the content of `PREFIX-cmdline`. Requires `prefix` or `kernel`.
    #[serde(default)]
    pub cmdline: String,
    /// The location of an ISO image, which is attached as the first CD-ROM.
    #[serde(default)]
    pub iso: Option<String>,
    /// The location of a disk image in the format raw, qcow2, VMDK, VHD or VHDX. Each machine starts with a fresh copy as its first
    /// disk.
    #[serde(default)]
    pub disk: Option<String>,
    /// Whether the managers check the image every five seconds, and start a rollout when its content has changed.
    #[serde(default)]
    pub watch: bool,
    /// The digest of the image, as `sha256:` and 64 hexadecimal digits. The managers fill it in when the spec is committed. Set it
    /// yourself to require one particular build.
    #[serde(default)]
    pub digest: Option<String>,
}

/// A valid `boot` property.
#[derive(Debug, Clone)]
pub(crate) struct Wanted {
    pub(crate) sources: Vec<Source>,
    pub(crate) digest: Option<Digest>,
}

impl Boot {
    /// Checks the fields without reading the image. `plugin` names the plugin in the error.
    pub fn check(&self, plugin: &str) -> Result<(), Error> {
        self.wanted(plugin).map(drop)
    }

    pub(crate) fn wanted(&self, plugin: &str) -> Result<Wanted, Error> {
        let (mut sources, mut problems) = (Vec::new(), self.conflicts());
        let prefixed = self.prefix.iter().flat_map(|prefix| {
            // The suffix belongs to a URL's path, not to its query.
            let query = prefix.find('?').filter(|_| !prefix.starts_with('/'));
            let (path, query) = prefix.split_at(query.unwrap_or(prefix.len()));
            SUFFIXES.map(|(role, suffix)| (role, "prefix", format!("{path}{suffix}{query}")))
        });
        let named = [
            (Role::Kernel, &self.kernel),
            (Role::Initrd, &self.initrd),
            (Role::Iso, &self.iso),
            (Role::Disk, &self.disk),
        ];
        let named = named.into_iter().filter_map(|(role, text)| Some((role, role.name(), text.clone()?)));
        match self.prefix.as_deref().map(Location::parse) {
            Some(Err((what, remedy))) => problems.push(problem("prefix", what, remedy)),
            Some(Ok(_)) | None => {
                for (role, field, text) in prefixed.chain(named) {
                    match Location::parse(&text) {
                        Ok(location) => sources.push(Source { role, field, location }),
                        Err((what, remedy)) => problems.push(problem(field, what, remedy)),
                    }
                }
            }
        }
        let written = self.digest.as_deref().filter(|it| !it.is_empty());
        let digest = written.and_then(Digest::parse);
        if let (Some(written), None) = (written, &digest) {
            let remedy = "write `sha256:` and 64 lower-case hexadecimal digits, or remove `digest`";
            problems.push(problem("digest", format!("`{written}` is not a digest"), remedy));
        }
        if problems.is_empty() {
            Ok(Wanted { sources, digest })
        } else {
            Err(Error::in_properties(plugin, problems))
        }
    }

    fn conflicts(&self) -> Vec<types::Problem> {
        let has_kernel = self.prefix.is_some() || self.kernel.is_some();
        [
            (
                !has_kernel && self.iso.is_none() && self.disk.is_none(),
                ("", "there is nothing to boot", "set `prefix`, `kernel`, `iso` or `disk`"),
            ),
            (
                self.prefix.is_some() && (self.kernel.is_some() || self.initrd.is_some()),
                (
                    "prefix",
                    "`prefix` already names a kernel and an initrd",
                    "remove `prefix`, or `kernel` and `initrd`",
                ),
            ),
            (
                !has_kernel && self.initrd.is_some(),
                ("initrd", "`initrd` requires `kernel`", "set `kernel`, or remove `initrd`"),
            ),
            (
                !has_kernel && !self.cmdline.is_empty(),
                (
                    "cmdline",
                    "an ISO or disk image has its own command line",
                    "set `kernel`, or remove `cmdline`",
                ),
            ),
            (
                self.cmdline.contains(char::is_control),
                ("cmdline", "it contains a line break or another control character", "write it on one line"),
            ),
        ]
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, (field, what, remedy))| problem(field, what, remedy))
        .collect()
    }
}
