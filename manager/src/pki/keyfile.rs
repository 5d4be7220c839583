//! The file with the encryption key of a data directory, readable by its user only. The key may be locked:
//! then the manager needs an unlock key to start.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use model::access::Secret;
use raft::Key;
use spi::AtomicFile;

/// The name of the file. It holds 64 hexadecimal digits, or `locked` and more of them.
pub(crate) const FILE: &str = "key";

/// The name of the copy of the cluster's backup key in a data directory.
pub(crate) const BACKUP_KEY: &str = "cluster-backup.key";

/// The prefix of a locked key.
const LOCKED: &str = "locked ";

/// The prefix of an unlock key.
const UNLOCK: &str = "IKUNLOCK-1-";

/// The remedy for a missing or unusable key.
pub(crate) const REMEDY: &str = "restore the file `key` of this data directory, readable by this user \
                                 only; without it the data cannot be read, and the manager must join again \
                                 with an empty --data-dir";

/// The remedy for a locked key.
pub(crate) const UNLOCK_REMEDY: &str = "pass the unlock key that `infrakit manager lock` printed, with \
                                        --unlock-key-file FILE or INFRAKIT_UNLOCK_KEY; nothing was changed";

/// The key of the database in this directory; generated if `new` is set and there is none.
pub(crate) fn key(dir: &Path, new: bool, unlock: Option<&Secret>) -> io::Result<Key> {
    let path = dir.join(FILE);
    let what = |why: &str| io::Error::new(io::ErrorKind::ResourceBusy, format!("{}: {why}", path.display()));
    match read(&path)? {
        Stored::Nothing if new => {
            let key = Key::draw();
            write_new(&path, &key)?;
            Ok(key)
        }
        Stored::Nothing => {
            Err(io::Error::new(io::ErrorKind::NotFound, format!("{}: No such file", path.display())))
        }
        Stored::Plain(key) => Ok(key),
        Stored::Locked(locked) => {
            let given = unlock.ok_or_else(|| what("the key is locked, and no unlock key was given"))?;
            let unlocking = parse(given)
                .ok_or_else(|| what("the key is locked, and the given text is not an unlock key"))?;
            unlocking.unlock(&locked).ok_or_else(|| {
                what("the key is locked with another unlock key, not with the one that was given")
            })
        }
    }
}

/// Locks the key in this directory, and returns the new unlock key, which is stored nowhere. A running
/// manager is not affected.
pub fn lock(dir: &Path, unlock: Option<&Secret>) -> io::Result<String> {
    let key = key(dir, false, unlock)?;
    let unlocking = Key::draw();
    let locked = data_encoding::HEXLOWER.encode(&unlocking.lock(&key));
    // A crash may have left a copy of a key that is not locked.
    AtomicFile::remove_unfinished(dir, |name| [FILE, BACKUP_KEY].contains(&name))?;
    spi::write_atomically(&dir.join(FILE), format!("{LOCKED}{locked}\n"), 0o600)?;
    // The backup key opens the same state. If it cannot be removed, the unlock key must still be returned.
    if let Err(error) = std::fs::remove_file(dir.join(BACKUP_KEY))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "cannot remove {BACKUP_KEY} from the data directory; delete the file manually, because it decrypts the cluster's backups without the unlock key");
    }
    Ok(format!("{UNLOCK}{}", data_encoding::BASE32_NOPAD.encode(unlocking.expose())))
}

/// Removes the lock of the key in this directory.
pub fn unlock(dir: &Path, unlock: Option<&Secret>) -> io::Result<()> {
    let key = key(dir, false, unlock)?;
    let text = format!("{}\n", data_encoding::HEXLOWER.encode(key.expose()));
    spi::write_atomically(&dir.join(FILE), text, 0o600)
}

/// Parses an unlock key.
fn parse(given: &Secret) -> Option<Key> {
    let text = std::str::from_utf8(given.expose()).ok()?.trim().strip_prefix(UNLOCK)?;
    let bytes = data_encoding::BASE32_NOPAD.decode(text.as_bytes()).ok()?;
    bytes.try_into().ok().map(Key::new)
}

/// The key in this file, which is never locked; generated if `new` is set and there is none.
pub(crate) fn key_in(path: &Path, new: bool) -> io::Result<Key> {
    match read(path)? {
        Stored::Plain(key) => Ok(key),
        Stored::Nothing if new => {
            let key = Key::draw();
            write_new(path, &key)?;
            Ok(key)
        }
        Stored::Nothing => Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("{}: the file does not exist", path.display()),
        )),
        Stored::Locked(_) => {
            Err(io::Error::new(io::ErrorKind::NotFound, format!("{}: not a valid key", path.display())))
        }
    }
}

const MAX_FILE_BYTES: usize = 4096;

/// The content of a key file.
enum Stored {
    Nothing,
    Plain(Key),
    Locked(Vec<u8>),
}

fn read(path: &Path) -> io::Result<Stored> {
    let what = |kind, why: String| io::Error::new(kind, format!("{}: {why}", path.display()));
    let text = match spi::read_limited(path, MAX_FILE_BYTES) {
        Ok(bytes) if bytes.len() > MAX_FILE_BYTES => {
            return Err(what(io::ErrorKind::InvalidData, "the file is too large to be a key".into()));
        }
        Ok(bytes) => model::draft::decode_text_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Stored::Nothing),
        Err(error) => return Err(what(error.kind(), error.to_string())),
    };
    let mode = std::fs::metadata(path)?.mode();
    if mode & 0o077 != 0 {
        return Err(what(
            io::ErrorKind::PermissionDenied,
            format!("the file is readable by other users (mode {:o})", mode & 0o777),
        ));
    }
    let text = text.trim();
    let digits = |text: &str| data_encoding::HEXLOWER.decode(text.as_bytes()).ok();
    let kept = match text.strip_prefix(LOCKED) {
        Some(locked) => digits(locked).map(Stored::Locked),
        None => digits(text).and_then(|it| it.try_into().ok()).map(|it| Stored::Plain(Key::new(it))),
    };
    kept.ok_or_else(|| what(io::ErrorKind::NotFound, "not a valid key".into()))
}

/// Syncs it to the disk before anything is encrypted with it.
fn write_new(path: &Path, key: &Key) -> io::Result<()> {
    let new = AtomicFile::create(path, 0o600)?;
    writeln!(new.file(), "{}", data_encoding::HEXLOWER.encode(key.expose()))?;
    new.commit_new()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_file_may_come_from_windows() {
        let dir = tempfile::tempdir().expect("a directory");
        let text = format!("\u{feff}{}\r\n", "07".repeat(32));
        let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        spi::write_atomically(&dir.path().join(FILE), bytes, 0o600).expect("it is written");
        assert_eq!(key(dir.path(), false, None).expect("a key").expose(), &[7; 32]);
    }

    #[test]
    fn a_key_is_drawn_once_and_kept_to_one_user() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(key(dir.path(), false, None).expect_err("there is none").kind(), io::ErrorKind::NotFound);
        let first = key(dir.path(), true, None).expect("it is drawn");
        assert_eq!(key(dir.path(), true, None).expect("it is read").expose(), first.expose());
        assert_eq!(key(dir.path(), false, None).expect("it is read").expose(), first.expose());
        let path = dir.path().join(FILE);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("it is ours");
        let error = key(dir.path(), false, None).expect_err("others may read it");
        assert!(error.to_string().contains("readable by other users"), "{error}");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("it is ours");
        std::fs::write(&path, "rubbish").expect("it is ours");
        assert!(key(dir.path(), true, None).is_err(), "it is never drawn anew");
    }

    #[test]
    fn a_missing_or_endless_key_file_is_named_as_such() {
        let error = |path: &str| key_in(Path::new(path), false).expect_err("it is no key").to_string();
        assert!(error("/nonexistent/key").contains("does not exist"));
        assert!(error("/dev/zero").contains("too large"));
    }

    #[test]
    fn a_locked_key_is_read_with_its_unlock_key_and_with_no_other() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = key(dir.path(), true, None).expect("it is drawn");
        let secret = |text: &str| Secret::new(text.as_bytes());
        let unlocking = secret(&lock(dir.path(), None).expect("it is locked"));
        let said =
            |given: Option<&Secret>| key(dir.path(), true, given).expect_err("it is locked").to_string();
        assert!(said(None).contains("no unlock key was given"));
        assert!(said(Some(&secret("rubbish"))).contains("is not an unlock key"));
        let other = format!("{UNLOCK}{}", data_encoding::BASE32_NOPAD.encode(Key::draw().expose()));
        assert!(said(Some(&secret(&other))).contains("another unlock key"));
        assert_eq!(key(dir.path(), false, Some(&unlocking)).expect("it opens").expose(), first.expose());
        // Locked anew: the first unlock key opens nothing any more.
        let next = secret(&lock(dir.path(), Some(&unlocking)).expect("it is locked anew"));
        assert!(said(Some(&unlocking)).contains("another unlock key"));
        unlock(dir.path(), Some(&next)).expect("it is unlocked");
        assert_eq!(key(dir.path(), false, None).expect("it opens").expose(), first.expose());
    }
}
