//! A file in which the agent remembers what it has done. Every later release must read it.

use std::io;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, cannot_use};

pub(super) struct Stored<T> {
    pub(super) path: PathBuf,
    value: T,
    /// What the file has.
    saved: T,
}

impl<T: Clone + Default + PartialEq + Serialize + DeserializeOwned> Stored<T> {
    /// The user data deletes every `step-*` file that an image has from another machine, so the name begins like that.
    pub(super) fn open(path: PathBuf) -> Result<Self, Error> {
        let value: T = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => T::default(),
            bytes => {
                serde_json::from_slice(&bytes.map_err(cannot_use(&path))?).map_err(Error::DamagedAgentData)?
            }
        };
        Ok(Self { path, saved: value.clone(), value })
    }

    pub(super) fn save(&mut self) -> io::Result<()> {
        if self.value != self.saved {
            spi::write_atomically(&self.path, serde_json::to_vec(&self.value)?, 0o600)?;
            self.saved = self.value.clone();
        }
        Ok(())
    }
}

impl<T> Deref for Stored<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Stored<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}
