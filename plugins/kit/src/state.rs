//! The directory in which a plugin stores its instances. Every error names its file.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use spi::Error;

/// The prefix of an entry that is not complete yet, or is being removed.
pub const PARTIAL: &str = ".part-";

/// The error of an operation on a file.
pub fn failed(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::internal(format!("{}: {error}", path.display()))
}

/// Creates a directory if it is missing, and returns its canonical path. Only the owner can read a new directory, because
/// boot data contains secrets.
pub fn open(path: &Path) -> Result<PathBuf, Error> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.and_then(|()| path.canonicalize()).map_err(|error| failed(path, error))
}

/// The names in a directory, sorted.
pub fn names(directory: &Path) -> Result<Vec<String>, Error> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| failed(directory, error))?;
    let mut names: Vec<String> =
        entries.iter().map(|it| it.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// The text of a file, or `None` if there is no such file.
pub fn read(path: &Path) -> Result<Option<String>, Error> {
    match fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        text => text.map(Some).map_err(|error| failed(path, error)),
    }
}

/// Replaces a file atomically and durably.
pub fn write(path: &Path, text: &str) -> Result<(), Error> {
    spi::replace_file(path, text).map_err(|error| failed(path, error))
}

/// Removes a file or a directory tree, if it exists.
pub fn remove(path: &Path) -> Result<(), Error> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The name under which an entry is built or removed.
pub fn partial(path: &Path) -> PathBuf {
    path.with_file_name(format!("{PARTIAL}{}", path.file_name().unwrap_or_default().to_string_lossy()))
}

/// Removes a directory so that a crash never leaves a part of it under its name.
pub fn remove_atomically(directory: &Path) -> Result<(), Error> {
    let renamed = partial(directory);
    remove(&renamed)?;
    fs::rename(directory, &renamed).map_err(|error| failed(directory, error))?;
    remove(&renamed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_new_directory_is_private_and_a_missing_file_is_no_error() {
        let temporary = tempfile::tempdir().expect("a directory");
        let home = open(&temporary.path().join("a/b")).expect("it is created");
        assert_eq!(home.metadata().expect("it exists").permissions().mode() & 0o777, 0o700);
        let file = open(&home.join("instance")).expect("it is created").join("spec");
        assert_eq!((read(&file), remove(&file)), (Ok(None), Ok(())));
        write(&file, "text").expect("it is written");
        assert_eq!(read(&file), Ok(Some("text".to_owned())));
        assert!(read(&home).expect_err("a directory").message.starts_with(&*home.to_string_lossy()));
        remove_atomically(&home.join("instance")).expect("it is removed");
        assert_eq!(names(&home), Ok(vec![]));
    }
}
