//! Makes and destroys machines: in rounds, as Terraform changes a state for one at a time. A round looks at the files, and does all
//! that they ask for at once.
//!
//! Terraform would do more than is asked: replace a machine whose image has a newer version, or destroy one whose file is lost. So
//! each plan is for the resources that are meant, is read, and is only carried out if it does nothing else.

mod create;
mod destroy;
mod plan;
mod refresh;
mod settle;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::operations::Operations;
use parking_lot::Mutex;
use spi::{Class, Error};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use types::InstanceId;

use crate::configuration::{Configuration, Resources, addresses};
use crate::directory::{Directory, Entry};
use crate::program::{Terraform, Turn};
use crate::run_log::{Diagnostic, asks_for_init};
use crate::state::State;

/// How many refusals are remembered.
const MOST_REFUSED: usize = 1000;
/// Why a machine leaves whose place another takes: what may be taken over stays. The first is the word of the protocol.
const SUCCEEDED: [&str; 2] = ["rolling_update", GIVEN_UP];
/// Its making has failed.
const GIVEN_UP: &str = "given up";

pub(crate) struct Applier {
    pub(crate) directory: Directory,
    pub(crate) terraform: Terraform,
    /// Held while files of machines are read and changed.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// As it was at the end of the last round, or why it was never read.
    state: watch::Sender<Result<Arc<State>, Error>>,
    /// Why machines were not made, or not destroyed.
    refused: Mutex<BTreeMap<InstanceId, Error>>,
    /// Whose tags have changed since their providers got them.
    labelled: Mutex<BTreeSet<InstanceId>>,
    rounds: watch::Sender<Rounds>,
    /// How often providers are asked what is still there.
    refresh: Option<Duration>,
    /// How many refreshes in a row have failed, and the last error.
    failed_refreshes: Mutex<Option<(u32, Error)>>,
    validations: Operations<Vec<Diagnostic>>,
}

#[derive(Default)]
struct Rounds {
    begun: u64,
    ended: u64,
    /// The last that somebody waits for.
    wanted: u64,
}

/// Terraform's text may quote secrets, which only the managers can redact.
fn log_failure(what: &str, why: &dyn std::fmt::Display) {
    tracing::warn!("{what}; the cause is reported to the managers and logged at debug level");
    tracing::debug!("{why}");
}

impl Applier {
    pub(crate) fn new(directory: Directory, terraform: Terraform, refresh: Option<Duration>) -> Self {
        Self {
            terraform,
            directory,
            changing: tokio::sync::Mutex::default(),
            state: watch::Sender::new(Err(Error::new(
                Class::Unavailable,
                "terraform: the state has not been read yet",
            ))),
            refused: Mutex::default(),
            labelled: Mutex::default(),
            rounds: watch::Sender::new(Rounds { wanted: 1, ..Rounds::default() }),
            refresh,
            failed_refreshes: Mutex::default(),
            validations: Operations::reusing_results(),
        }
    }

    /// Works for as long as anybody has the applier.
    pub(crate) async fn work(self: Arc<Self>) {
        let mut wanted = self.rounds.subscribe();
        let mut refreshed = Instant::now();
        loop {
            let due = self.refresh.map(|every| refreshed + every);
            let asked = wanted.wait_for(|it| it.wanted > it.begun);
            let is_due = match due {
                None => asked.await.is_err(),
                Some(due) => timeout_at(due, asked).await.is_err() || Instant::now() >= due,
            };
            self.rounds.send_modify(|it| it.begun += 1);
            if let Err(error) = self.round(is_due).await {
                log_failure("Terraform could not be run", &error);
                self.turn_away(&error).await;
                self.state.send_modify(|it| *it = it.clone().or(Err(error)));
            }
            if is_due {
                refreshed = Instant::now();
            }
            self.rounds.send_modify(|it| it.ended = it.begun);
        }
    }

    /// Has the files looked at, without waiting for it.
    pub(crate) fn wake(&self) -> u64 {
        let mut number = 0;
        self.rounds.send_modify(|it| {
            number = it.begun + 1;
            it.wanted = number;
        });
        number
    }

    /// Has the provider of a machine get its tags.
    pub(crate) fn label(&self, id: &InstanceId) {
        self.labelled.lock().insert(id.clone());
        self.wake();
    }

    /// Waits until all that the files ask for now was done, or was not. False when that takes longer.
    pub(crate) async fn done(&self, until: Instant) -> bool {
        let number = self.wake();
        let mut rounds = self.rounds.subscribe();
        timeout_at(until, rounds.wait_for(|it| it.ended >= number)).await.is_ok()
    }

    /// The state at the end of the last round.
    pub(crate) async fn state(&self, until: Instant) -> Result<Arc<State>, Error> {
        let mut state = self.state.subscribe();
        if state.borrow().is_err() {
            // What kept it from being read may be over.
            self.wake();
        }
        drop(timeout_at(until, state.wait_for(Result::is_ok)).await);
        self.state.borrow().clone()
    }

    /// Why it was not made, or not destroyed.
    pub(crate) fn refusal(&self, id: &InstanceId) -> Option<Error> {
        self.refused.lock().get(id).cloned()
    }

    pub(crate) fn forgive(&self, id: &InstanceId) {
        self.refused.lock().remove(id);
    }

    fn refuse(&self, id: &InstanceId, error: Error) {
        log_failure(&format!("failed to create or destroy {id}"), &error);
        let mut refused = self.refused.lock();
        if refused.len() >= MOST_REFUSED {
            refused.clear();
        }
        refused.insert(id.clone(), error);
    }

    /// Nothing could be done: whoever is waiting for a machine may ask again, and it is not made behind his back.
    async fn turn_away(&self, error: &Error) {
        let _changing = self.changing.lock().await;
        for entry in self.directory.all().unwrap_or_default() {
            if entry.is_ordered && self.directory.forget(&entry.id, &BTreeSet::new()).is_ok() {
                self.refuse(&entry.id, error.clone());
            } else if entry.leaving.is_some() {
                // The next round tries again.
                self.refuse(&entry.id, Error::unsure(error));
            }
        }
    }

    pub(crate) async fn round(&self, refresh: bool) -> Result<(), Error> {
        let begun = self.begin_round(refresh).await;
        if let (true, Err(error)) = (refresh, &begun) {
            self.note_refresh(Err(error.clone()));
        }
        let (mut turn, mut state) = begun?;
        state = self.remove(&mut turn, state).await?;
        if self.make(&mut turn, &state).await? {
            state = self.look().await?;
            self.settle(&mut turn, &state, true).await?;
            state = self.remove(&mut turn, state).await?;
        }
        self.relabel(&mut turn, &state).await
    }

    async fn begin_round(&self, refresh: bool) -> Result<(Turn, Arc<State>), Error> {
        let mut turn = self.terraform.turn().await?;
        let mut state = self.look().await?;
        self.settle(&mut turn, &state, false).await?;
        if refresh {
            state = self.refresh_state(&mut turn, state).await?;
        }
        Ok((turn, state))
    }

    /// What Terraform's state has.
    pub(crate) async fn look(&self) -> Result<Arc<State>, Error> {
        let failed = |why: &str| Error::new(Class::Unavailable, format!("terraform state pull: {why}"));
        if let Some(state) = self.directory.state() {
            return Ok(self.saw(state));
        }
        let answer = self.ask(&["state", "pull", "-no-color"]).await?;
        if !answer.is_yes {
            return Err(failed(answer.errors.trim()));
        }
        // Terraform 1.11 rewrites a local state in place, so a full disk or a power failure can leave the file empty. `state pull`
        // and `plan` accept an empty state with exit code 0 and would create everything again.
        let file = self.directory.path().join("terraform.tfstate");
        if std::fs::metadata(&file).is_ok_and(|it| it.len() == 0) && !self.directory.known()?.is_empty() {
            let why = format!("{} is empty; restore it from terraform.tfstate.backup", file.display());
            return Err(failed(&why));
        }
        let is_new = answer.said.trim().is_empty();
        Ok(self.saw(if is_new {
            State::default()
        } else {
            State::read(&answer.said).map_err(|why| failed(&why))?
        }))
    }

    fn saw(&self, state: State) -> Arc<State> {
        let state = Arc::new(state);
        self.state.send_modify(|it| *it = Ok(Arc::clone(&state)));
        state
    }

    /// Asks Terraform, and initializes its directory if it says that this is needed.
    pub(crate) async fn ask(&self, words: &[&str]) -> Result<crate::program::Answer, Error> {
        let path = self.directory.path();
        let answer = self.terraform.ask(path, words).await?;
        if answer.is_yes || !asks_for_init(&answer.said) && !asks_for_init(&answer.errors) {
            return Ok(answer);
        }
        self.init().await?;
        self.terraform.ask(path, words).await
    }

    async fn init(&self) -> Result<(), Error> {
        let init = self.terraform.ask(self.directory.path(), &["init", "-no-color"]).await?;
        let why = init.errors.split_whitespace().collect::<Vec<_>>().join(" ");
        if init.is_yes {
            Ok(())
        } else {
            Err(Error::new(Class::Unavailable, format!("terraform init: {why}")))
        }
    }

    /// All that belongs to a machine.
    fn resources(&self, entry: &Entry) -> Result<Resources, Error> {
        let Ok(configuration) = &entry.configuration else { return Ok(Resources::new()) };
        let mut resources = configuration.resource.clone();
        for name in configuration.attached() {
            for (kind, named) in self.directory.shared(&name)? {
                resources.entry(kind).or_default().extend(named);
            }
        }
        Ok(resources)
    }

    /// The addresses that belong to a machine and to no other: all but those of a named scope.
    fn exclusive_addresses(&self, entry: &Entry) -> Result<BTreeSet<String>, Error> {
        let Ok(configuration) = &entry.configuration else { return Ok(BTreeSet::new()) };
        let mut all: BTreeSet<String> = addresses(&configuration.resource).collect();
        for name in configuration.attached().iter().filter(|it| !it.ends_with("_global")) {
            all.extend(addresses(&self.directory.shared(name)?));
        }
        Ok(all)
    }

    /// The shared files that only this machine has.
    pub(crate) fn only_of(&self, id: &InstanceId) -> Result<BTreeSet<String>, Error> {
        let (mut own, mut others) = (BTreeSet::new(), BTreeSet::new());
        for entry in self.directory.all()? {
            let attached = entry.configuration.as_ref().map(Configuration::attached).unwrap_or_default();
            if entry.id == *id { own = attached } else { others.extend(attached) }
        }
        Ok(own.difference(&others).cloned().collect())
    }

    /// Gives providers the tags that have changed. They are in the files anyway, so nobody waits for it.
    async fn relabel(&self, turn: &mut Turn, state: &State) -> Result<(), Error> {
        let labelled = std::mem::take(&mut *self.labelled.lock());
        let mut targets = BTreeSet::new();
        for id in labelled {
            let entry = self.directory.find(&id)?;
            targets.extend(entry.and_then(|it| it.address()).filter(|it| state.has(it)));
        }
        if targets.is_empty() {
            return Ok(());
        }
        let may = |address: &str, action: &str| match action {
            "update" => targets.contains(address),
            _ => ["noop", "read"].contains(&action),
        };
        match self.plan(&targets, &[], may).await? {
            Ok(()) => self.carry_out(turn).await.map(drop),
            Err(problem) => {
                log_failure("cannot update the tags at the provider", &problem.why);
                Ok(())
            }
        }
    }
}
