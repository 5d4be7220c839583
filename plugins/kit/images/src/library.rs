//! The images of one plugin: finds the image that a `boot` property names, in the store or at its source.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::operations::{CALL_TIMEOUT, Operations};
use parking_lot::{Mutex, MutexGuard};
use spi::{Error, Finding, InstanceSpec, KindOption, NotMade, Preflight, Scripts, Setup};
use tokio::time::Instant;
use types::Opaque;

use crate::boot::Boot;
use crate::digest::{Digest, sha256};
use crate::download::Downloader;
use crate::import::{Importer, Verdict};
use crate::pin;
use crate::source::{Defect, Source, Stamp, problem};
use crate::store::{Image, Store};

/// The option that names the store's directory.
pub const IMAGE_DIR: KindOption = KindOption {
    key: "image-dir",
    summary: "directory for the plugin's copies of boot images [default: images in the plugin's dir, if it has one]",
    variable: None,
};

/// The option that limits how long unused images are retained.
pub const IMAGE_RETENTION: KindOption = KindOption {
    key: "image-retention",
    summary: "how long to keep a boot image that no machine uses, or `never` for no time limit [default: 720h]",
    variable: None,
};

/// The option that restricts where images come from.
pub const IMAGE_SOURCES: KindOption = KindOption {
    key: "image-sources",
    summary: "directories and URL prefixes, separated by commas, that boot images may come from [default: any]",
    variable: None,
};

const DEFAULT_RETENTION: Duration = Duration::from_secs(720 * 3600);
/// With more sources than this, the cache of digests starts again. That costs one more copy of each image.
const MAX_CACHED_SOURCES: usize = 1024;

/// The boot images of a plugin. Clones share their state.
#[derive(Clone)]
pub struct Images(Arc<Shared>);

struct Shared {
    store: Option<Store>,
    importer: Arc<Importer>,
    /// Copying a large image outlasts a plugin call.
    imports: Operations<Digest>,
    cache: Arc<Cache>,
}

/// For each set of sources, the versions of its files at the last import, and the result. A watch thus reads no unchanged file.
#[derive(Default)]
struct Cache(Mutex<BTreeMap<String, (String, Verdict)>>);

impl Cache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (String, Verdict)>> {
        self.0.lock()
    }

    fn get(&self, key: &str, versions: &str) -> Option<Verdict> {
        self.lock().get(key).filter(|(cached, _)| cached == versions).map(|(_, verdict)| verdict.clone())
    }

    fn insert(&self, key: String, versions: String, verdict: Verdict) {
        let mut all = self.lock();
        if all.len() >= MAX_CACHED_SOURCES {
            all.clear();
        }
        all.insert(key, (versions, verdict));
    }
}

/// Unlike an origin, it includes the queries of URLs.
fn cache_key(sources: &[Source]) -> String {
    sha256(&format!("{sources:?}"))
}

impl Images {
    /// Reads the options [`IMAGE_DIR`], [`IMAGE_SOURCES`] and [`IMAGE_RETENTION`]. The directory is created on first use. Without a directory, every
    /// `boot` property is refused.
    pub fn open(setup: &Setup, default_dir: Option<PathBuf>) -> Result<Self, NotMade> {
        let retention = setup.period(IMAGE_RETENTION.key, DEFAULT_RETENTION)?;
        let dir = setup.options.get(IMAGE_DIR.key).map(PathBuf::from).or(default_dir);
        let dir = dir.map(std::path::absolute).transpose();
        let dir =
            dir.map_err(|error| NotMade::Options(format!("{}: {error}; name a directory", IMAGE_DIR.key)))?;
        let allowed = setup.options.get(IMAGE_SOURCES.key).map_or(Scripts::Anywhere, |it| Scripts::below(it));
        Ok(Self(Arc::new(Shared {
            store: dir.map(|dir| Store { dir, retention }),
            importer: Arc::new(Importer { plugin: setup.name.clone(), downloader: Downloader::new(allowed) }),
            imports: Operations::default(),
            cache: Arc::default(),
        })))
    }

    /// Applies [`IMAGE_SOURCES`] to a file that another property than `boot` names.
    pub fn check_allowed(&self, path: &std::path::Path) -> Result<(), Error> {
        let allowed = &self.0.importer.downloader.allowed;
        let is_dependent = || {
            path.is_file()
                && std::fs::File::open(path).and_then(crate::backing::depends_on_other_file).unwrap_or(false)
        };
        let problem = if !allowed.allows(&path.to_string_lossy()) {
            "is not an allowed location; add it to the plugin's option image-sources"
        } else if *allowed != Scripts::Anywhere && is_dependent() {
            "depends on another file, which image-sources may not allow; flatten it with `qemu-img convert`"
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("{}: {} {problem}", self.plugin(), path.display())))
    }

    pub(crate) fn plugin(&self) -> &str {
        &self.0.importer.plugin
    }

    pub(crate) fn store(&self) -> Result<&Store, Error> {
        self.0.store.as_ref().ok_or_else(|| {
            let remedy = "start the plugin with --set image-dir=DIRECTORY";
            self.refused("", "the plugin has no directory for boot images".to_owned(), remedy)
        })
    }

    pub(crate) fn refused(&self, field: &str, what: String, remedy: &str) -> Error {
        Error::in_properties(self.plugin(), vec![problem(field, what, remedy)])
    }

    /// Sets `boot.digest` to the digest of the image as it is now. A digest that is already set stays, because a rollback or a
    /// saved plan must get its own image. Invalid properties are returned unchanged, and left to the validation.
    pub async fn pin(&self, properties: &Opaque) -> Result<Opaque, Error> {
        // The validation sees the value of a secret, and would accept it.
        if let Some(boot) = pin::boot_of(properties)
            && [&boot.prefix, &boot.kernel, &boot.initrd, &boot.iso, &boot.disk]
                .into_iter()
                .flatten()
                .any(|it| it.contains("secret://"))
        {
            boot.check(self.plugin())?;
        }
        let is_unpinned = |boot: &Boot| boot.wanted("").is_ok_and(|it| it.digest.is_none());
        let Some(boot) = pin::boot_of(properties).filter(is_unpinned) else { return Ok(properties.clone()) };
        Ok(pin::with_digest(properties, &self.get(&boot).await?.digest))
    }

    /// The image that `boot` names. If the store lacks it, it is copied from its source, which must then still have that digest.
    pub async fn get(&self, boot: &Boot) -> Result<Image, Error> {
        let (wanted, store) = (boot.wanted(self.plugin())?, self.store()?);
        if let Some(digest) = &wanted.digest
            && store.touch(digest)?
        {
            return store.image(digest, &boot.cmdline);
        }
        let current = self.current(store, wanted.sources, boot.watch).await?;
        if let Some(digest) = wanted.digest.filter(|it| *it != current) {
            let what =
                format!("the plugin has no copy of the image {digest}, and its source now has other content");
            let remedy = "apply the spec without `digest` to use the current image, or copy the old image from the \
                          image-dir of the host that has it";
            return Err(self.refused("digest", what, remedy));
        }
        store.image(&current, &boot.cmdline)
    }

    /// Like [`get`](Self::get), and protects the image from pruning until [`release`](Self::release) is called with the same key.
    pub async fn acquire(&self, key: &str, boot: &Boot) -> Result<Image, Error> {
        let image = self.get(boot).await?;
        self.store()?.hold(&self.id_of(key), &image.digest)?;
        Ok(image)
    }

    /// Ends the protection of the image that was acquired with this key, if there is one.
    pub fn release(&self, key: &str) -> Result<(), Error> {
        self.0.store.as_ref().map_or(Ok(()), |store| store.release(&self.id_of(key)))
    }

    /// A file name for a key. It differs between plugins that share a directory.
    pub(crate) fn id_of(&self, key: &str) -> String {
        sha256(&format!("{}/{key}", self.plugin()))[..24].to_owned()
    }

    /// The digest of what the sources contain now. The store has that image afterwards.
    async fn current(&self, store: &Store, sources: Vec<Source>, is_watched: bool) -> Result<Digest, Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        let stamps = self.0.importer.stamps(&sources).await?;
        let origin = sha256(
            &sources.iter().map(|it| format!("{} {}\n", it.role.name(), it.location)).collect::<String>(),
        );
        let versions =
            sources.iter().zip(&stamps).map(|(source, it)| format!("{source:?} {:?}\n", it.version));
        let versions: String = versions.collect();
        match stamps.iter().position(|it| it.version.is_none()) {
            Some(file) if is_watched => return Err(sources[file].refused(self.plugin(), Defect::Unversioned)),
            Some(_) => {}
            None => {
                if let Some(digest) = self.0.cache.get(&cache_key(&sources), &versions).transpose()?
                    && store.touch(&digest)?
                {
                    return Ok(digest);
                }
            }
        }
        let what = format!("{}: copying the boot image {}", self.plugin(), sources[0].location);
        let import = self.import(store.clone(), sources, stamps, origin, versions.clone());
        self.0.imports.run(&versions, &what, until, import).await
    }

    fn import(
        &self,
        store: Store,
        sources: Vec<Source>,
        stamps: Vec<Stamp>,
        origin: String,
        versions: String,
    ) -> impl Future<Output = Result<Digest, Error>> + Send + use<> {
        let (importer, cache) = (self.0.importer.clone(), self.0.cache.clone());
        async move {
            let copy = store.partial()?;
            let verdict = importer.import(&sources, &stamps, copy.path()).await?;
            if let Ok(digest) = verdict.clone() {
                let add = move || {
                    store.add(copy, &digest, &origin)?;
                    if let Err(error) = store.prune() {
                        tracing::warn!(%error, "cannot remove unused boot images");
                    }
                    Ok::<_, Error>(())
                };
                tokio::task::spawn_blocking(add).await.map_err(Error::internal)??;
            }
            cache.insert(cache_key(&sources), versions, verdict.clone());
            verdict
        }
    }
}

/// For a plugin that has no other preflight checks.
#[async_trait]
impl Preflight for Images {
    async fn resolve(&self, _: &str, properties: &Opaque) -> Result<Opaque, Error> {
        self.pin(properties).await
    }

    async fn check(&self, _: &str, _: &InstanceSpec) -> Result<(), Error> {
        Ok(())
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        Ok(Vec::new())
    }
}
