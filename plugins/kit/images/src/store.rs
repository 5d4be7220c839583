//! The content-addressed store of images. Several processes may share its directory.
//!
//! ```text
//! sha256/HEX/kernel ...   the files of an image, read-only
//! sha256/HEX/origin       a hash of the locations that the image came from; its modification time is the image's last use
//! sha256/HEX/booted       exists if a machine has used the image
//! holds/ID                the digest of the image that one machine uses
//! lock                    locked while holds change or images are removed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kit::state::{self, failed};
use spi::Error;
use tempfile::TempDir;

use crate::digest::Digest;
use crate::format;
use crate::source::Role;

/// How many unused images of one origin are retained. The managers store as many revisions of a group. Images that were only
/// planned are counted separately, so that they cannot displace the image that a rollback needs.
const MAX_UNUSED_PER_ORIGIN: usize = types::limits::MOST_REVISIONS;
/// An older partial copy belongs to a process that was killed.
const PARTIAL_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// An image in the store. Its files never change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The identity of its content.
    pub digest: Digest,
    /// The kernel to boot directly.
    pub kernel: Option<PathBuf>,
    /// The kernel's initial RAM disk.
    pub initrd: Option<PathBuf>,
    /// The image's own command line, followed by that of the property.
    pub cmdline: String,
    /// The ISO image.
    pub iso: Option<PathBuf>,
    /// The disk image.
    pub disk: Option<Disk>,
}

/// A disk image in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// Its file.
    pub path: PathBuf,
    /// Its format, by QEMU's name, such as `raw` or `qcow2`.
    pub format: &'static str,
}

#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub(crate) dir: PathBuf,
    /// How long an unused image is retained. `None` is for ever.
    pub(crate) retention: Option<Duration>,
}

impl Store {
    fn dir_of(&self, digest: &Digest) -> PathBuf {
        self.dir.join("sha256").join(digest.hex())
    }

    /// Excludes other threads and processes until the file is dropped. Nothing slow may happen meanwhile.
    pub(crate) fn lock(&self) -> Result<File, Error> {
        let path = state::open(&self.dir)?.join("lock");
        File::create(&path).and_then(|file| file.lock().map(|()| file)).map_err(|error| failed(&path, error))
    }

    /// An empty directory in the store, which is removed when it is dropped.
    pub(crate) fn partial(&self) -> Result<TempDir, Error> {
        let images = state::open(&self.dir.join("sha256"))?;
        TempDir::with_prefix_in(state::PARTIAL, &images).map_err(|error| failed(&images, error))
    }

    /// Turns a complete copy into an image, unless the store has that image already.
    pub(crate) fn add(&self, copy: TempDir, digest: &Digest, origin: &str) -> Result<(), Error> {
        state::write(&copy.path().join("origin"), origin)?;
        let (_lock, dir) = (self.lock()?, self.dir_of(digest));
        if self.touch(digest)? {
            return Ok(());
        }
        fs::rename(copy.path(), &dir).map_err(|error| failed(&dir, error))
    }

    /// Records a use of an image, and returns whether the store has it.
    pub(crate) fn touch(&self, digest: &Digest) -> Result<bool, Error> {
        let path = self.dir_of(digest).join("origin");
        match File::options().write(true).open(&path).and_then(|it| it.set_modified(SystemTime::now())) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(failed(&path, error)),
        }
    }

    /// An image, with `arguments` appended to its command line.
    pub(crate) fn image(&self, digest: &Digest, arguments: &str) -> Result<Image, Error> {
        let dir = self.dir_of(digest);
        let names = state::names(&dir)?;
        let file = |role: Role| names.iter().find(|it| *it == role.name()).map(|it| dir.join(it));
        let read = |path: PathBuf| spi::read_text(&path).map_err(|error| failed(&path, error));
        let own = file(Role::Cmdline).map(read).transpose()?.unwrap_or_default();
        let parts = own.lines().chain([arguments]).map(str::trim).filter(|it| !it.is_empty());
        let disk = |path: PathBuf| {
            let header = spi::read_limited(&path, 8).map_err(|error| failed(&path, error))?;
            Ok::<_, Error>(Disk { format: format::of_disk(&header), path })
        };
        Ok(Image {
            digest: digest.clone(),
            kernel: file(Role::Kernel),
            initrd: file(Role::Initrd),
            cmdline: parts.collect::<Vec<_>>().join(" "),
            iso: file(Role::Iso),
            disk: file(Role::Disk).map(disk).transpose()?,
        })
    }

    /// Protects an image from pruning. `holder` is a file name.
    pub(crate) fn hold(&self, holder: &str, digest: &Digest) -> Result<(), Error> {
        let _lock = self.lock()?;
        // This fails if another process has just pruned the image.
        let booted = self.dir_of(digest).join("booted");
        File::create(&booted).map_err(|error| failed(&booted, error))?;
        state::write(&state::open(&self.dir.join("holds"))?.join(holder), digest.hex())
    }

    pub(crate) fn release(&self, holder: &str) -> Result<(), Error> {
        let path = self.dir.join("holds").join(holder);
        let Some(held) = state::read(&path)? else { return Ok(()) };
        let _lock = self.lock()?;
        if let Some(digest) = Digest::from_hex(&held) {
            self.touch(&digest)?;
        }
        state::remove(&path)
    }

    /// Removes the images that no machine holds and that are too old or too many.
    pub(crate) fn prune(&self) -> Result<(), Error> {
        // Deleting large files is slow, so they are moved here and deleted after the lock is released.
        let trash = self.partial()?;
        let _lock = self.lock()?;
        let (images, held) = (self.dir.join("sha256"), self.held()?);
        let mut unused: BTreeMap<_, Vec<(Duration, String)>> = BTreeMap::new();
        let mut doomed = Vec::new();
        for name in state::names(&images)?.into_iter().filter(|it| !held.contains(it)) {
            let dir = images.join(&name);
            if name.starts_with(state::PARTIAL) {
                doomed.extend((age(&dir) > PARTIAL_LIFETIME).then_some(name));
            } else if let Some(origin) = state::read(&dir.join("origin"))? {
                let class = (origin, dir.join("booted").exists());
                unused.entry(class).or_default().push((age(&dir.join("origin")), name));
            }
        }
        for mut class in unused.into_values() {
            class.sort();
            for (rank, (age, name)) in class.into_iter().enumerate() {
                let is_expired = self.retention.is_some_and(|it| age > it);
                doomed.extend((is_expired || rank >= MAX_UNUSED_PER_ORIGIN).then_some(name));
            }
        }
        for name in doomed {
            let dir = images.join(&name);
            fs::rename(&dir, trash.path().join(name)).map_err(|error| failed(&dir, error))?;
        }
        Ok(())
    }

    fn held(&self) -> Result<BTreeSet<String>, Error> {
        let holds = state::open(&self.dir.join("holds"))?;
        // No holder would ever release such a file.
        spi::AtomicFile::remove_unfinished(&holds, |_| true).map_err(|error| failed(&holds, error))?;
        state::names(&holds)?.iter().filter_map(|name| state::read(&holds.join(name)).transpose()).collect()
    }
}

fn age(path: &Path) -> Duration {
    path.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok()).unwrap_or_default()
}
