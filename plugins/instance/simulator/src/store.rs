//! The store of simulated instances.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use spi::{Changes, Error, InstanceSpec, Journal};
use types::tags::{self, Tags};
use types::{Description, InstanceId, InstanceState, Opaque};

use crate::states;

/// Instances in memory, optionally with a file for each.
#[derive(Default)]
pub(crate) struct Store {
    kept: BTreeMap<InstanceId, Kept>,
    /// Instances whose files cannot be read, and why: they are there, and nothing else is known of them.
    unreadable: BTreeMap<InstanceId, String>,
    /// Instances by token.
    tokens: BTreeMap<String, InstanceId>,
    dir: Option<PathBuf>,
    journal: Journal,
    /// The states that the lab gave when it was last read.
    given: BTreeMap<InstanceId, InstanceState>,
}

#[derive(Clone, Copy)]
pub(crate) enum Power {
    On,
    Off,
}

/// The extension of an empty file beside that of a stopped instance, which keeps it stopped when the plugin restarts.
const STOPPED: &str = "stopped";

/// An instance: its spec, with its current tags.
pub(crate) struct Kept {
    pub(crate) spec: InstanceSpec,
    /// The whole spec as JSON, which listings show as properties.
    shown: Opaque,
    state: InstanceState,
}

impl Kept {
    pub(crate) fn new(id: &InstanceId, spec: InstanceSpec) -> Self {
        let json = spi::instance_spec_to_json(&spec);
        let fields = json.strip_suffix('}').expect("a spec is a JSON object");
        let shown = Opaque::from_json(format!(r#"{fields},"Addresses":["{}"]}}"#, address(id, &spec)));
        let state = states::initial(&spec.properties).unwrap_or_else(|_| states::running());
        Self { spec, shown, state }
    }
}

/// The logical ID if it is an IP address. Otherwise a loopback address, so that no tool reaches a real machine by it.
fn address(id: &InstanceId, spec: &InstanceSpec) -> IpAddr {
    let named = spec.logical_id.as_ref().and_then(|it| it.as_str().parse().ok());
    let hash = id.as_str().bytes().fold(0u32, |hash, byte| hash.wrapping_mul(16_777_619) ^ u32::from(byte));
    let [_, a, b, c] = hash.to_be_bytes();
    named.unwrap_or([127, a.max(1), b, c.clamp(1, 254)].into())
}

fn remove_file(path: &Path) -> Result<(), Error> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::unsure(format!("{}: {error}", path.display())))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Store {
    pub(crate) fn memory() -> Self {
        Self::default()
    }

    /// Loads existing instances. One whose file cannot be read hides no other.
    pub(crate) fn files(dir: &Path) -> std::io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let mut store = Self { dir: Some(dir.to_owned()), ..Self::memory() };
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            let id = path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
            let text = spi::read_text(&path).map_err(|error| error.to_string());
            match text.and_then(|text| spi::instance_spec_from_json(&text).map_err(|error| error.to_string()))
            {
                Ok(spec) => {
                    let mut instance = Kept::new(&id.as_str().into(), spec);
                    if path.with_extension(STOPPED).exists() {
                        instance.state = states::stopped();
                    }
                    store.keep(id.into(), instance);
                }
                Err(error) => drop(store.unreadable.insert(id.into(), error)),
            }
        }
        store.unreadable.keys().for_each(|id| store.journal.changed(id));
        Ok(store)
    }

    pub(crate) fn len(&self) -> usize {
        self.kept.len()
    }

    pub(crate) fn by_token(&self, token: &str) -> Option<InstanceId> {
        self.tokens.get(token).cloned()
    }

    fn keep(&mut self, id: InstanceId, kept: Kept) {
        if let Some(token) = kept.spec.tags.get(tags::INTENT) {
            self.tokens.insert(token.clone(), id.clone());
        }
        self.journal.changed(&id);
        self.kept.insert(id, kept);
    }

    pub(crate) fn insert(&mut self, id: InstanceId, kept: Kept) -> Result<(), Error> {
        self.write(&id, &kept)?;
        self.keep(id, kept);
        Ok(())
    }

    pub(crate) fn label(&mut self, id: &InstanceId, labels: &Tags) -> Result<(), Error> {
        let Some(kept) = self.kept.get(id) else {
            return Err(Error::not_found(format!("not found {id}")));
        };
        let mut spec = kept.spec.clone();
        spec.tags.extend(labels.clone());
        let state = kept.state.clone();
        self.insert(id.clone(), Kept { state, ..Kept::new(id, spec) })
    }

    pub(crate) fn set_power(&mut self, id: &InstanceId, power: Power) -> Result<(), Error> {
        let marker = self.path(id).map(|it| it.with_extension(STOPPED));
        let Some(instance) = self.kept.get_mut(id) else {
            return Err(Error::not_found(format!("instance `{id}` not found")));
        };
        match (marker, power) {
            (None, _) => {}
            (Some(marker), Power::On) => remove_file(&marker)?,
            (Some(marker), Power::Off) => std::fs::write(&marker, "")
                .map_err(|error| Error::internal(format!("{}: {error}", marker.display())))?,
        }
        instance.state = match power {
            Power::On => states::running(),
            Power::Off => states::stopped(),
        };
        self.journal.changed(id);
        Ok(())
    }

    pub(crate) fn has(&self, id: &InstanceId) -> bool {
        self.kept.contains_key(id) || self.unreadable.contains_key(id)
    }

    pub(crate) fn remove(&mut self, id: &InstanceId) -> Result<Option<Kept>, Error> {
        if let Some(path) = self.path(id) {
            remove_file(&path.with_extension(STOPPED))?;
            remove_file(&path)?;
        }
        self.journal.gone(id);
        self.unreadable.remove(id);
        let gone = self.kept.remove(id);
        if let Some(token) = gone.as_ref().and_then(|kept| kept.spec.tags.get(tags::INTENT)) {
            self.tokens.remove(token);
        }
        Ok(gone)
    }

    /// Every instance that has all these tags with exactly these values.
    pub(crate) fn matching(&self, wanted: &Tags) -> Vec<Description> {
        let matches = |kept: &&Kept| wanted.iter().all(|(key, value)| kept.spec.tags.get(key) == Some(value));
        let kept = self.kept.iter().filter(|(_, kept)| matches(kept)).map(|(id, _)| id);
        // They are not known to have any tag.
        let unreadable = self.unreadable.keys().filter(|_| wanted.is_empty());
        kept.chain(unreadable).filter_map(|id| self.describe(id)).collect()
    }

    /// The simulated console: a trace of the boot script, and the exit code if the instance has one.
    pub(crate) fn console(&self, id: &InstanceId) -> Option<String> {
        let kept = self.kept.get(id)?;
        let mut lines = vec![format!("{id}: booting")];
        lines.extend(kept.spec.init.lines().map(|line| format!("+ {line}")));
        let state = self.given.get(id).unwrap_or(&kept.state);
        lines.extend(state.exit_code.map(|code| format!("{id}: exited with code {code}")));
        Some(lines.join("\n") + "\n")
    }

    pub(crate) fn changes(&self, cursor: &str) -> Changes {
        self.journal.since(cursor, |id| self.describe(id))
    }

    pub(crate) fn describe(&self, id: &InstanceId) -> Option<Description> {
        let (logical_id, tags, properties, state) = match self.kept.get(id) {
            Some(it) => {
                (it.spec.logical_id.clone(), it.spec.tags.clone(), Some(it.shown.clone()), it.state.clone())
            }
            None => (None, Tags::new(), None, states::unreadable(self.unreadable.get(id)?)),
        };
        let state = Some(self.given.get(id).cloned().unwrap_or(state));
        Some(Description { id: id.clone(), logical_id, tags, properties, state })
    }

    /// These instances have these states from now on, and all others their own.
    pub(crate) fn give(&mut self, states: BTreeMap<InstanceId, InstanceState>) {
        for id in self.given.keys().chain(states.keys()) {
            if self.given.get(id) != states.get(id) && self.has(id) {
                self.journal.changed(id);
            }
        }
        self.given = states;
    }

    fn path(&self, id: &InstanceId) -> Option<PathBuf> {
        self.dir.as_ref().map(|dir| dir.join(format!("{id}.json")))
    }

    fn write(&self, id: &InstanceId, kept: &Kept) -> Result<(), Error> {
        let Some(path) = self.path(id) else { return Ok(()) };
        spi::replace_file(&path, kept.shown.as_json())
            .map_err(|error| Error::internal(format!("{}: {error}", path.display())))
    }
}
