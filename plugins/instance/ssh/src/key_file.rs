//! The option `key-file`.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use rustix::fs::{MemfdFlags, memfd_create};
use spi::NotMade;
use spi::ssh_keys::{KeyError, PrivateKeyFile};

/// Several times the size of an RSA key with 16,384 bits.
const MAX_KEY_BYTES: usize = 64 << 10;

/// A private key that `ssh` can use without a prompt.
pub(crate) struct KeyFile {
    pub(crate) path: PathBuf,
    /// If ssh cannot read the line ends or the encoding of the user's file, `path` leads to this copy in memory.
    _copy: Option<File>,
}

impl KeyFile {
    /// ssh also offers a certificate that lies beside the key, unless `is_alone` is set.
    pub(crate) fn read(file: &str, is_alone: bool) -> Result<Self, NotMade> {
        let invalid = |why: String| NotMade::Options(format!("key-file: {why}"));
        let bytes = spi::read_limited(file.as_ref(), MAX_KEY_BYTES)
            .map_err(|it| invalid(format!("cannot read {file}: {it}")))?;
        let key = PrivateKeyFile::parse(&bytes)
            .and_then(|it| if it.has_passphrase { Err(KeyError::Passphrase) } else { Ok(it) })
            .map_err(|it| invalid(format!("{file} {it}")))?;
        if is_alone || key.text.as_bytes() != bytes {
            return Self::in_memory(&key.text).map_err(|it| invalid(format!("cannot copy {file}: {it}")));
        }
        PrivateKeyFile::check_mode(file.as_ref()).map_err(|it| invalid(format!("{file} {it}")))?;
        if file.contains(['%', '$']) {
            return Err(invalid(format!("ssh would expand the `%` or `$` in {file}; use another path")));
        }
        Ok(Self { path: file.into(), _copy: None })
    }

    fn in_memory(text: &str) -> io::Result<Self> {
        let mut copy = File::from(memfd_create("key-file", MemfdFlags::CLOEXEC)?);
        copy.set_permissions(Permissions::from_mode(0o600))?;
        copy.write_all(text.as_bytes())?;
        Ok(Self { path: kit::process::path_for_children(&copy)?, _copy: Some(copy) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_others_can_read_is_named_and_a_key_alone_has_no_neighbour() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let mut generate = std::process::Command::new("ssh-keygen");
        assert!(generate.args(["-qN", "", "-t", "ed25519", "-f"]).arg(&path).status().unwrap().success());
        let read = |is_alone| KeyFile::read(path.to_str().unwrap(), is_alone);
        assert_eq!(read(false).unwrap().path, path);
        let alone = read(true).unwrap();
        assert!(!alone.path.starts_with(directory.path()));
        assert_eq!(std::fs::read(&alone.path).unwrap(), std::fs::read(&path).unwrap());

        std::fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(read(false), Err(NotMade::Options(why)) if why.contains("has the mode 0644")));
    }
}
