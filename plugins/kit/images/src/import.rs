//! Copies the files of an image from their sources, and makes sure that they did not change meanwhile.

use std::io::{self, SeekFrom};
use std::path::Path;
use std::time::Duration;

use data_encoding::HEXLOWER;
use futures_util::future::join_all;
use hyper::body::Incoming;
use kit::http::Bytes;
use kit::state::failed;
use ring::digest::{Context, SHA256};
use spi::Error;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use crate::digest::Digest;
use crate::download::{self, Downloader};
use crate::source::{Defect, Location, Role, Source, Stamp};
use crate::{backing, format, local};

/// No file of an image may have changed for this long. A build writes its files one after the other, so an image that is read too
/// early could combine the new kernel with the old initrd. It also exceeds the resolution of `Last-Modified`.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
const CHUNK_SIZE: usize = 256 << 10;
static ZEROS: [u8; CHUNK_SIZE] = [0; CHUNK_SIZE];

/// The digest of a copy, or why its content is not an image. Both hold until a source changes.
pub(crate) type Verdict = Result<Digest, Error>;

pub(crate) struct Importer {
    /// The plugin's name, for errors.
    pub(crate) plugin: String,
    pub(crate) downloader: Downloader,
}

enum Reader {
    File(File),
    Body(Incoming),
}

impl Reader {
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Defect> {
        match self {
            Self::Body(body) => download::next_chunk(body).await,
            Self::File(file) => {
                let mut chunk = Vec::with_capacity(CHUNK_SIZE);
                let read = file.read_buf(&mut chunk).await.map_err(|error| local::defect(&error))?;
                Ok((read > 0).then(|| chunk.into()))
            }
        }
    }
}

impl Importer {
    pub(crate) async fn stamps(&self, sources: &[Source]) -> Result<Vec<Stamp>, Error> {
        let stamps = join_all(sources.iter().map(|source| self.stamp(source))).await;
        stamps.into_iter().collect()
    }

    async fn stamp(&self, source: &Source) -> Result<Stamp, Error> {
        let stamp = match &source.location {
            Location::Path(path) if !self.downloader.allowed.allows(&path.to_string_lossy()) => {
                Err(Defect::NotAllowed)
            }
            Location::Path(path) => local::stamp(path).await,
            Location::Url(url) => self.downloader.stamp(url).await,
        };
        stamp.map_err(|defect| source.refused(&self.plugin, defect))
    }

    /// Copies the sources, which had these stamps, into a directory.
    pub(crate) async fn import(
        &self,
        sources: &[Source],
        stamps: &[Stamp],
        into: &Path,
    ) -> Result<Verdict, Error> {
        let youngest = stamps.iter().map(|it| it.age).min().unwrap_or_default();
        tokio::time::sleep(QUIET_PERIOD.saturating_sub(youngest)).await;
        self.require_unchanged(sources, stamps).await?;
        for source in sources {
            self.require_no_writer(source).await?;
        }
        let (mut hashes, mut defect) = (Vec::new(), None);
        for source in sources {
            let (hash, content) = self.copy(source, &into.join(source.role.name())).await?;
            hashes.push((source.role.name(), hash));
            defect = defect.or(content.err().map(|it| source.refused(&self.plugin, it)));
        }
        self.require_unchanged(sources, stamps).await?;
        Ok(defect.map_or_else(|| Ok(Digest::of_files(hashes)), Err))
    }

    async fn require_unchanged(&self, sources: &[Source], before: &[Stamp]) -> Result<(), Error> {
        let now = self.stamps(sources).await?;
        let Some(changed) = before.iter().zip(&now).position(|(a, b)| a.version != b.version) else {
            return Ok(());
        };
        let defect = Defect::BeingWritten("it changed while the plugin was reading it".to_owned());
        Err(sources[changed].refused(&self.plugin, defect))
    }

    async fn require_no_writer(&self, source: &Source) -> Result<(), Error> {
        let Location::Path(path) = source.location.clone() else { return Ok(()) };
        let writer =
            tokio::task::spawn_blocking(move || local::writer(&path)).await.map_err(Error::internal)?;
        let Some(process) = writer else { return Ok(()) };
        Err(source.refused(
            &self.plugin,
            Defect::BeingWritten(format!("process {process} has it open for writing")),
        ))
    }

    /// Returns the hash of the file, and whether its content is acceptable.
    async fn copy(&self, source: &Source, path: &Path) -> Result<(String, Result<(), Defect>), Error> {
        let refused = |defect| source.refused(&self.plugin, defect);
        let unwritable = |error: io::Error| {
            failed(
                path,
                format!("{error}; make room for the image, or choose another directory with --set image-dir"),
            )
        };
        let mut reader = match &source.location {
            Location::Path(from) => {
                Reader::File(File::open(from).await.map_err(|it| refused(local::defect(&it)))?)
            }
            Location::Url(url) => Reader::Body(self.downloader.open(url).await.map_err(refused)?),
        };
        let mut file =
            File::options().write(true).create_new(true).mode(0o444).open(path).await.map_err(unwritable)?;
        let (mut hash, mut header, mut size) = (Context::new(&SHA256), Vec::new(), 0);
        while let Some(chunk) = reader.next_chunk().await.map_err(refused)? {
            hash.update(&chunk);
            header.extend_from_slice(&chunk[..chunk.len().min(format::HEADER_SIZE - header.len())]);
            size += chunk.len() as u64;
            // Raw disk images are mostly empty, so the copy is sparse.
            if ZEROS.starts_with(&chunk) {
                file.seek(SeekFrom::Start(size)).await.map_err(unwritable)?;
            } else {
                file.write_all(&chunk).await.map_err(unwritable)?;
            }
        }
        file.flush().await.map_err(unwritable)?;
        file.set_len(size).await.map_err(unwritable)?;
        file.sync_all().await.map_err(unwritable)?;
        let is_dependent = source.role == Role::Disk
            && std::fs::File::open(path)
                .and_then(backing::depends_on_other_file)
                .map_err(|it| failed(path, it))?;
        let content = if is_dependent {
            Err(Defect::HasBackingFile)
        } else {
            format::check(source.role, &header, size)
        };
        Ok((HEXLOWER.encode(hash.finish().as_ref()), content))
    }
}
