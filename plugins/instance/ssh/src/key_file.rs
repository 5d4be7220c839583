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
    pub(crate) fn read(file: &str) -> Result<Self, NotMade> {
        let invalid = |why: String| NotMade::Options(format!("key-file: {why}"));
        let bytes = spi::read_limited(file.as_ref(), MAX_KEY_BYTES)
            .map_err(|it| invalid(format!("cannot read {file}: {it}")))?;
        let key = PrivateKeyFile::parse(&bytes)
            .and_then(|it| if it.has_passphrase { Err(KeyError::Passphrase) } else { Ok(it) })
            .map_err(|it| invalid(format!("{file} {it}")))?;
        if key.text.as_bytes() != bytes {
            return Self::in_memory(&key.text).map_err(|it| invalid(format!("cannot copy {file}: {it}")));
        }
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
