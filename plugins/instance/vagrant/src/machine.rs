//! One machine of Vagrant: a directory.
//!
//! ```text
//! instance-N/Vagrantfile    what Vagrant reads
//! instance-N/boot.sh        the boot script, which Vagrant runs in the machine
//! instance-N/machine.json   what was asked for
//! instance-N/up             what `vagrant up` tells; locked as long as it runs, whoever has begun it
//! instance-N/ended          its exit code, once it has ended
//! instance-N/destroy        the same two of `vagrant destroy`
//! instance-N/destroyed
//! ```
//!
//! Docker's InfraKit called it `infrakit-N`, and wrote `tags` and `ip` once the machine was up. Those are read, too.
//!
//! Vagrant itself says of a machine whose boot script was broken off that it was provisioned: only `ended` tells.

use std::fs;
use std::path::{Path, PathBuf};

use kit::state::{self, failed};
use spi::{Class, Error, InstanceSpec};
use tokio::time::Instant;
use types::{InstanceId, Opaque};

use crate::job::{Job, Progress};

/// The file in which Docker's InfraKit kept the tags.
const OLD_TAGS: &str = "tags";

pub(crate) struct Machine {
    pub(crate) id: InstanceId,
    pub(crate) dir: PathBuf,
    pub(crate) spec: InstanceSpec,
}

impl Machine {
    /// Reads the machine in a directory; none if there is no such machine.
    pub(crate) fn read(id: &InstanceId, dir: PathBuf) -> Result<Option<Self>, Error> {
        let (ours, old) = (dir.join("machine.json"), dir.join(OLD_TAGS));
        let spec = if let Some(text) = state::read(&ours)? {
            spi::instance_spec_from_json(&text).map_err(|error| failed(&ours, error))?
        } else if let Some(tags) = state::read(&old)? {
            let tags: Option<_> = serde_json::from_str(&tags).map_err(|error| failed(&old, error))?;
            InstanceSpec {
                properties: Opaque::null(),
                tags: tags.unwrap_or_default(),
                init: String::new(),
                logical_id: state::read(&dir.join("ip"))?.map(|it| it.trim().into()),
                attachments: Vec::new(),
            }
        } else {
            return Ok(None);
        };
        Ok(Some(Self { id: id.clone(), dir, spec }))
    }

    /// Writes all that belongs to a new machine, which is there at once or not at all.
    pub(crate) fn write(
        id: &InstanceId,
        home: &Path,
        spec: &InstanceSpec,
        file: &str,
    ) -> Result<Self, Error> {
        let dir = home.join(id.as_str());
        let part = state::partial(&dir);
        state::remove(&part)?;
        state::open(&part)?;
        // Vagrant runs plain lines with the shell of the guest, so they need no interpreter line.
        let init = if spec.init.is_empty() { "#!/bin/sh\n" } else { &spec.init };
        for (name, text) in [("Vagrantfile", file), ("boot.sh", init)] {
            fs::write(part.join(name), text).map_err(|error| failed(&part.join(name), error))?;
        }
        let made = Self { id: id.clone(), dir: part.clone(), spec: spec.clone() };
        made.keep()?;
        fs::rename(&part, &dir).map_err(|error| failed(&dir, error))?;
        Ok(Self { dir, ..made })
    }

    /// Writes down what it is.
    pub(crate) fn keep(&self) -> Result<(), Error> {
        state::write(&self.dir.join("machine.json"), &spi::instance_spec_to_json(&self.spec))
    }

    fn up(&self) -> Job<'_> {
        Job { dir: &self.dir, verb: "up", ended: "ended" }
    }

    pub(crate) fn making(&self) -> Result<Progress, Error> {
        if self.dir.join(OLD_TAGS).exists() && self.id.as_str().starts_with("infrakit-") {
            return Ok(Progress::Done);
        }
        self.up().progress().map_err(|error| failed(&self.dir, error))
    }

    /// Has Vagrant make it, unless somebody else does.
    pub(crate) fn begin(&self, vagrant: &Path, provider: Option<&str>) -> Result<(), Error> {
        let option = provider.map(|it| format!("--provider={it}"));
        self.up().begin(vagrant, option.as_deref()).map_err(|error| {
            Error::new(Class::Unavailable, format!("cannot run `{}`: {error}", vagrant.display()))
        })
    }

    /// Waits until nobody makes it any more.
    pub(crate) async fn made(&self, until: Instant) -> Result<Progress, Error> {
        self.up().wait(until).await.map_err(|error| failed(&self.dir, error))
    }

    fn down(&self) -> Job<'_> {
        Job { dir: &self.dir, verb: "destroy", ended: "destroyed" }
    }

    /// How far its destruction is, which goes on when no call waits for it.
    pub(crate) fn destruction(&self) -> Result<Progress, Error> {
        self.down().progress().map_err(|error| failed(&self.dir, error))
    }

    /// Destroys it, with what was left half made. False when that takes longer: it goes on, and the next call waits for it.
    pub(crate) async fn destroy(&self, vagrant: &Path, until: Instant) -> Result<bool, Error> {
        if self.made(until).await? == Progress::UnderWay {
            return Ok(false);
        }
        let job = self.down();
        let unsure = |error| Error::unsure(failed(&self.dir, error));
        // Without this, Vagrant has nothing of it.
        while self.dir.join(".vagrant").exists() {
            match job.wait(until).await.map_err(unsure)? {
                Progress::Done => break,
                Progress::NotBegun if Instant::now() < until => {
                    job.begin(vagrant, Some("--force")).map_err(unsure)?;
                }
                Progress::NotBegun | Progress::UnderWay => return Ok(false),
                Progress::Failed(why) => {
                    job.forget().map_err(unsure)?;
                    return Err(Error::unsure(format!("vagrant: cannot destroy {}: {why}", self.id)));
                }
            }
        }
        state::remove_atomically(&self.dir).map(|()| true)
    }
}
