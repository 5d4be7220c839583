//! Reads and replaces files.

use std::fs::File;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// An [`AtomicFile`] is called `NAME~RANDOM.partial` until it is committed.
const RANDOM_MARK: &str = "~";
const UNFINISHED: &str = ".partial";

/// A file that gets its name only when it is complete and on the disk. A crash leaves the old file or the new one, and dropping it
/// leaves the old one.
#[derive(Debug)]
pub struct AtomicFile {
    unfinished: NamedTempFile,
    path: PathBuf,
}

impl AtomicFile {
    /// The file gets `mode` less the umask, whatever the mode of the file that it replaces. Its directory must exist.
    pub fn create(path: &Path, mode: u32) -> Result<Self> {
        let path = std::path::absolute(path)?;
        let mut prefix = path.file_name().unwrap_or_default().to_owned();
        prefix.push(RANDOM_MARK);
        // Unlike `tempfile_in`, this keeps the temporary name out of errors.
        let open = |name: &Path| File::options().write(true).create_new(true).mode(mode).open(name);
        let directory = path.with_file_name("");
        let unfinished =
            tempfile::Builder::new().prefix(&prefix).suffix(UNFINISHED).make_in(directory, open)?;
        Ok(Self { unfinished, path })
    }

    /// The file to write to.
    pub fn file(&self) -> &File {
        self.unfinished.as_file()
    }

    /// Replaces whatever has the name.
    pub fn commit(self) -> Result<()> {
        self.finish(|file, path| Ok(file.persist(path)?))
    }

    /// Fails if something has the name already.
    pub fn commit_new(self) -> Result<()> {
        self.finish(|file, path| Ok(file.persist_noclobber(path)?))
    }

    fn finish(self, rename: fn(NamedTempFile, &Path) -> Result<File>) -> Result<()> {
        self.file().sync_all()?;
        rename(self.unfinished, &self.path)?;
        File::open(self.path.with_file_name(""))?.sync_all()
    }

    /// Removes what a crash has left of the files whose final names are selected. No such file may be being written.
    pub fn remove_unfinished(directory: &Path, selects: impl Fn(&str) -> bool) -> Result<()> {
        for entry in std::fs::read_dir(directory)? {
            let name = entry?.file_name();
            let Some(stem) = name.to_str().and_then(|it| it.strip_suffix(UNFINISHED)) else { continue };
            if selects(stem.rsplit_once(RANDOM_MARK).map_or(stem, |(target, _)| target)) {
                std::fs::remove_file(directory.join(name))?;
            }
        }
        Ok(())
    }
}

/// Writes an [`AtomicFile`] with this content.
pub fn write_atomically(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
    let new = AtomicFile::create(path, mode)?;
    new.file().write_all(content.as_ref())?;
    new.commit()
}

/// [`write_atomically`] with the usual mode of a new file.
pub fn replace_file(path: &Path, text: &str) -> Result<()> {
    write_atomically(path, text, 0o666)
}

/// Reads a text file that a user may have written, in any encoding that [`types::document::decode_text`] accepts.
pub fn read_text(path: &Path) -> Result<String> {
    let bytes = std::fs::read(path)?;
    let text = types::document::decode_text(&bytes)
        .map_err(|it| Error::new(ErrorKind::InvalidData, it.to_string()))?;
    Ok(text.into_owned())
}

/// Reads a file, but at most one byte more than `limit`, by which the caller sees that the file is too large. A device such as
/// `/dev/zero` has no end.
pub fn read_limited(path: &Path, limit: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_changes_only_by_a_commit_and_gets_the_new_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        replace_file(&path, "old").unwrap();
        let first = AtomicFile::create(&path, 0o600).unwrap();
        first.file().write_all(b"first").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        write_atomically(&path, "second", 0o600).unwrap();
        assert_eq!(first.commit_new().unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn only_the_selected_leftovers_of_a_crash_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let [selected, other] = ["key", "other"].map(|it| AtomicFile::create(&path(it), 0o600).unwrap());
        fs::write(path("key"), "").unwrap();
        fs::write(path("key.partial"), "").unwrap();
        AtomicFile::remove_unfinished(directory.path(), |name| name == "key").unwrap();
        assert!(path("key").exists() && !path("key.partial").exists());
        assert!(selected.commit().is_err() && other.commit().is_ok());
    }
}
