//! What this machine stores about a cluster. Once the cluster runs, `cluster login` can write all of it again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::exit;
use crate::failure::Failure;
use crate::managers::contexts::{self, write_privately};

const RECORD: &str = "cluster.json";

/// How far the last command has got. Each value is stored before the first action that it permits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredPhase {
    #[default]
    Absent,
    /// A restore has no seed. It destroys the seed of an earlier attempt, or an old control plane whose hosts it needs.
    Fencing,
    /// The temporary manager may run. It runs in no other phase.
    Creating,
    /// The seed exists. In a creation its manager may run, but no machine has joined. In a restore it has no state yet.
    Seeded,
    /// The seed may have been released, and then continues by itself.
    HandingOver,
    Running,
    /// No machine has joined the seed, and what the attempt has created is being removed.
    Discarding,
    Deleting,
}

impl StoredPhase {
    /// Whether a restore's seed, if it exists, is certain not to have the state.
    pub(crate) fn is_before_hand_over(self) -> bool {
        matches!(self, Self::Fencing | Self::Creating | Self::Seeded)
    }

    /// Whether the provider has created the seed of the current attempt.
    pub(crate) fn has_created_seed(self) -> bool {
        matches!(self, Self::Seeded | Self::HandingOver | Self::Running)
    }

    /// Whether a command was interrupted, and so may have requested something that the provider does not list yet.
    pub(crate) fn is_unfinished(self) -> bool {
        !matches!(self, Self::Absent | Self::Running)
    }
}

/// This is a stored format: add only fields that have a default.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub phase: StoredPhase,
    /// The ID of the managers' cluster, which its instances have as their owner.
    pub id: String,
    /// The file's properties when the creation began.
    pub properties: Value,
    pub seed: String,
    /// The IDs of earlier attempts whose seed had a blocked address. Their machines stay until another seed has booted, so that the
    /// provider does not give it one of their addresses.
    pub abandoned: Vec<String>,
    /// The backup of an unfinished restore.
    pub restores: Option<String>,
    /// The lineage of that restore's temporary manager, which is part of its seed's token.
    pub lineage: u32,
    /// The old control-plane machines that the operator has agreed to replace in that restore.
    pub replaces: Vec<String>,
    /// Those of them that it destroys rather than retires, once it has begun to do so.
    pub destroys: Option<Vec<String>>,
    /// Whether each machine had volumes that the backup does not know, when that restore last asked the old managers.
    pub has_newer_volumes: BTreeMap<String, bool>,
    /// The objects (`KIND/NAME`) and members that the provider's tags showed as protected before that restore.
    pub protected_objects: BTreeSet<String>,
    pub protected_members: BTreeSet<String>,
    /// The name of the InfraKit context.
    pub context: Option<String>,
    pub kubeconfig: Option<PathBuf>,
    pub identities: Vec<PathBuf>,
    /// The local ports for the managers and for Kubernetes, if only SSH is reachable.
    pub tunnel: Option<[u16; 2]>,
}

pub(crate) fn cannot_use(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(format!("cannot use {}", path.display())).cause(error.to_string())
}

/// The directory of a cluster.
pub fn directory(name: &str) -> Result<PathBuf, Failure> {
    let path = contexts::config_dir()?.join("clusters").join(name);
    std::path::absolute(&path).map_err(cannot_use(&path))
}

/// Has one directory for each drill whose copy may still exist.
pub(crate) fn drills() -> Result<PathBuf, Failure> {
    let path = contexts::config_dir()?.join("drills");
    std::path::absolute(&path).map_err(cannot_use(&path))
}

pub(crate) fn is_drill(name: &str) -> bool {
    drills().is_ok_and(|it| it.join(name).exists())
}

pub(crate) fn create_directory(path: &Path) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(cannot_use(path))
}

pub(crate) fn remove_directory(path: &Path) -> Result<(), Failure> {
    match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot_use(path)(error)),
        _ => Ok(()),
    }
}

/// A missing file counts as empty.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        other => other.map_err(cannot_use(path)),
    }
}

/// A missing file counts as empty.
pub fn read(path: &Path) -> Result<String, Failure> {
    let bytes = read_bytes(path)?;
    let text = model::draft::decode_text(&bytes)
        .map_err(|it| cannot_use(path)(io::Error::other(it.what)).remedy(it.remedy))?;
    Ok(text.into_owned())
}

/// A link may point to a file that does not exist yet.
fn link_target(path: &Path) -> PathBuf {
    let target = path.canonicalize().or_else(|_| path.read_link().map(|it| path.with_file_name("").join(it)));
    target.unwrap_or_else(|_| path.to_owned())
}

/// Fails unless this user may change the file or the directory, or may create it if it is missing.
pub(super) fn check_writable(path: &Path) -> io::Result<()> {
    let target = std::path::absolute(link_target(path))?;
    let is_missing = |it: &Path| it.metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
    let existing = target.ancestors().find(|it| !is_missing(it)).unwrap_or(&target);
    Ok(rustix::fs::access(existing, rustix::fs::Access::WRITE_OK)?)
}

/// Changes a file of another program, and keeps its mode, its owner and the links to it.
pub(super) fn replace(path: &Path, text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let text = text.as_ref();
    let target = link_target(path);
    let Ok(old) = target.metadata() else { return write_privately(&target, text) };
    let is_only_ours = old.nlink() == 1 && old.uid() == rustix::process::geteuid().as_raw();
    // Nothing can be renamed over a mount point, as in a development container, or within a read-only directory.
    if is_only_ours && write_privately(&target, text).is_ok() {
        // Some file systems have no modes.
        let _ = std::fs::set_permissions(&target, old.permissions());
        return Ok(());
    }
    overwrite(&target, text).map_err(cannot_use(path))
}

/// Unlike after a truncation, the file is a whole old or new text between the steps, even if the disk is full. Its formats all
/// allow empty lines at the end.
fn overwrite(path: &Path, text: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let old_length = file.metadata()?.len();
    let padding = |length: u64| b"\n".repeat(length as usize);
    let new_length = text.len() as u64;
    file.write_all_at(&padding(new_length.saturating_sub(old_length)), old_length)?;
    file.write_all_at(&[text, &padding(old_length.saturating_sub(new_length))].concat(), 0)?;
    file.set_len(new_length)?;
    file.sync_all()
}

pub(crate) fn in_home(path: &str) -> Result<PathBuf, Failure> {
    let home = std::env::home_dir()
        .ok_or_else(|| Failure::new("cannot find your home directory").remedy("set HOME"))?;
    Ok(home.join(path))
}

/// `NAME`, `NAME-2`, `NAME-3` and so on: the first that is usable.
pub(crate) fn first_name(name: &str, is_usable: impl Fn(&str) -> bool) -> String {
    let mut names = std::iter::once(name.to_owned()).chain((2..1000).map(|it| format!("{name}-{it}")));
    names.find(|it| is_usable(it)).unwrap_or_else(|| format!("{name}-{:x}", rand::random::<u64>()))
}

/// How kubectl and ssh start this program. A path on the `PATH` outlasts an upgrade, even if it is a link to a versioned directory.
pub(super) fn own_program() -> PathBuf {
    let own = std::env::current_exe().unwrap_or_else(|_| "infrakit".into());
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut installed = std::env::split_paths(&path).map(|it| it.join("infrakit"));
    installed
        .find(|it| it.is_absolute() && it.canonicalize().is_ok_and(|target| target == own))
        .unwrap_or(own)
}

/// The value of `XDG_CONFIG_HOME` with which that program finds the cluster.
pub(super) fn config_home(name: &str) -> Result<PathBuf, Failure> {
    Ok(directory(name)?.ancestors().nth(3).unwrap_or(Path::new("/")).to_owned())
}

/// Keeps other commands on this machine from creating or deleting the cluster.
pub fn lock(name: &str) -> Result<File, Failure> {
    let path = directory(name)?.with_extension("lock");
    create_directory(&path.with_file_name(""))?;
    let file = File::create(&path).map_err(cannot_use(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(cannot_use(&path)(error)),
        Err(TryLockError::WouldBlock) => {
            Err(Failure::new(format!("another command is working on cluster `{name}`"))
                .remedy("wait for it, or interrupt it; nothing was changed")
                .exit(exit::CONFLICT))
        }
    }
}

impl Record {
    pub fn load(name: &str) -> Result<Self, Failure> {
        let path = directory(name)?.join(RECORD);
        match read(&path)?.as_str() {
            "" => Ok(Self::default()),
            text => serde_json::from_str(text).map_err(|it| {
                cannot_use(&path)(it.into()).remedy("remove the file, and run `infrakit cluster login`")
            }),
        }
    }

    pub(crate) fn has_abandoned(&self, owner: &str) -> bool {
        self.abandoned.iter().any(|it| it == owner)
    }

    /// No workload has run in an unfinished creation, and an unfinished deletion has passed the check before it stopped the managers.
    pub(crate) fn may_be_protected(&self) -> bool {
        let is_unfinished =
            matches!(self.phase, StoredPhase::Creating | StoredPhase::Seeded | StoredPhase::Discarding);
        !(is_unfinished && self.restores.is_none() || self.phase == StoredPhase::Deleting)
    }

    /// Whether a restore has found protections that the restored managers do not have yet.
    pub(crate) fn has_pending_protections(&self) -> bool {
        !self.protected_objects.is_empty() || !self.protected_members.is_empty()
    }

    /// Stores the record with this phase.
    pub fn enter(&mut self, name: &str, phase: StoredPhase) -> Result<(), Failure> {
        self.phase = phase;
        self.save(name)
    }

    pub fn save(&self, name: &str) -> Result<(), Failure> {
        let directory = directory(name)?;
        create_directory(&directory)?;
        let path = directory.join(RECORD);
        let bytes = serde_json::to_vec_pretty(self).map_err(io::Error::from);
        bytes.and_then(|it| spi::write_atomically(&path, it, 0o600)).map_err(cannot_use(&path))
    }
}
