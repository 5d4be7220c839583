//! Makes and destroys machines: in rounds, as Terraform changes a state for one at a time. A round looks at the files, and does all
//! that they ask for at once.
//!
//! Terraform would do more than is asked: replace a machine whose image has a newer version, or destroy one whose file is lost. So
//! each plan is for the resources that are meant, is read, and is only carried out if it does nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::InstanceId;
use spi::{Class, Error};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::configuration::{Configuration, Resources, addresses};
use crate::directory::{Directory, Entry};
use crate::lineage;
use crate::machine::TERRAFORM_DATA;
use crate::program::{LOCK, Terraform, Turn};
use crate::state::State;
use crate::told::{Step, Told};

const PLAN: &str = "infrakit.plan";
/// How many refusals are remembered.
const MOST_REFUSED: usize = 1000;
/// Why a machine leaves whose place another takes: what may be taken over stays. The first is the word of the protocol.
const SUCCEEDED: [&str; 2] = ["rolling_update", GIVEN_UP];
/// Its making has failed.
const GIVEN_UP: &str = "given up";

pub(crate) struct Workshop {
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
}

#[derive(Default)]
struct Rounds {
    begun: u64,
    ended: u64,
    /// The last that somebody waits for.
    wanted: u64,
}

impl Workshop {
    pub(crate) fn new(directory: Directory, terraform: Terraform, refresh: Option<Duration>) -> Self {
        Self {
            terraform,
            directory,
            changing: tokio::sync::Mutex::default(),
            state: watch::Sender::new(Err(Error::new(
                Class::Unavailable,
                "terraform: it has not told its state yet",
            ))),
            refused: Mutex::default(),
            labelled: Mutex::default(),
            rounds: watch::Sender::new(Rounds { wanted: 1, ..Rounds::default() }),
            refresh,
        }
    }

    /// Works for as long as anybody has the workshop.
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
                tracing::warn!("{error}");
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
        self.labelled.lock().expect("nobody panics while holding this").insert(id.clone());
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
        self.refused.lock().expect("nobody panics while holding this").get(id).cloned()
    }

    pub(crate) fn forgive(&self, id: &InstanceId) {
        self.refused.lock().expect("nobody panics while holding this").remove(id);
    }

    fn refuse(&self, id: &InstanceId, error: Error) {
        tracing::warn!(instance = %id, "{error}");
        let mut refused = self.refused.lock().expect("nobody panics while holding this");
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

    async fn round(&self, refresh: bool) -> Result<(), Error> {
        let mut turn = self.terraform.turn().await?;
        let mut state = self.look().await?;
        self.settle(&mut turn, &state, false).await?;
        if refresh && state.can_be_refreshed() {
            self.terraform
                .run(&mut turn, &["apply", "-refresh-only", "-auto-approve", "-json", LOCK])
                .await?;
            state = self.look().await?;
            self.settle(&mut turn, &state, false).await?;
        }
        state = self.remove(&mut turn, state).await?;
        if self.make(&mut turn, &state).await? {
            state = self.look().await?;
            self.settle(&mut turn, &state, true).await?;
            state = self.remove(&mut turn, state).await?;
        }
        self.relabel(&mut turn, &state).await
    }

    /// What Terraform's state has.
    pub(crate) async fn look(&self) -> Result<Arc<State>, Error> {
        let failed = |why: &str| Error::new(Class::Unavailable, format!("terraform show: {why}"));
        if let Some(state) = self.directory.state() {
            return Ok(self.saw(state));
        }
        let answer = self.ask(&["show", "-json"]).await?;
        if !answer.is_yes {
            return Err(failed(answer.errors.trim()));
        }
        // Terraform 1.11 rewrites a local state in place, so a full disk or a power failure can leave the file empty. `show`
        // and `plan` accept an empty state with exit code 0 and would create everything again.
        let file = self.directory.path().join("terraform.tfstate");
        if std::fs::metadata(&file).is_ok_and(|it| it.len() == 0) && !self.directory.known()?.is_empty() {
            let why = format!("{} is empty; put terraform.tfstate.backup in its place", file.display());
            return Err(failed(&why));
        }
        let state = State::read(&answer.said)
            .map_err(|why| failed(&format!("the answer is not valid JSON: {why}")))?;
        Ok(self.saw(state))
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
        let wants = |text: &str| ["terraform init", "tofu init"].iter().any(|it| text.contains(it));
        if answer.is_yes || !wants(&answer.said) && !wants(&answer.errors) {
            return Ok(answer);
        }
        let init = self.terraform.ask(path, &["init", "-no-color"]).await?;
        if !init.is_yes {
            let why = init.errors.split_whitespace().collect::<Vec<_>>().join(" ");
            return Err(Error::new(Class::Unavailable, format!("terraform init: {why}")));
        }
        self.terraform.ask(path, words).await
    }

    /// Finds what has become of machines that Terraform was given, by its state and by what the last run has told. With `tried`, that
    /// was to make all of them: what it has not begun then, it does not make.
    async fn settle(&self, turn: &mut Turn, state: &State, tried: bool) -> Result<(), Error> {
        let told = self.terraform.told(turn)?;
        let _changing = self.changing.lock().await;
        let known = self.directory.known()?;
        let all = self.directory.all()?;
        lineage::check(&self.directory, &self.terraform, state, &all, &known).await?;
        let mut now = BTreeSet::new();
        for entry in all {
            let (id, is_known) = (&entry.id, known.contains(entry.id.as_str()));
            let Some(address) = entry.address().filter(|_| !entry.is_ordered) else { continue };
            // What Docker's InfraKit has made counts as whole, and so does what was whole once.
            let is_ours = entry.configuration.as_ref().is_ok_and(|it| it.note.is_some());
            let whole = if is_ours && !is_known { self.resources(&entry)? } else { Resources::new() };
            let whole: BTreeSet<String> = addresses(&whole).chain([address.clone()]).collect();
            let lacks: Vec<&String> = whole.iter().filter(|it| !state.is_made(it)).collect();
            if state.has(&address) && (is_known || lacks.is_empty()) {
                now.insert(id.to_string());
            }
            if entry.leaving.is_some() {
                continue;
            }
            let Some(first) = lacks.first() else {
                self.directory.doubt(id, None)?;
                continue;
            };
            if entry.doubt.is_some() {
                continue;
            }
            if is_known && !state.has(&address) {
                tracing::warn!(instance = %id, "its provider does not have it any more");
                match addresses(&self.resources(&entry)?).any(|it| state.has(&it)) {
                    true => self.directory.leave(id, Some(GIVEN_UP))?,
                    false => self.directory.set_aside(id)?,
                }
                continue;
            }
            let is_lost = |it: &&&String| match told.step(it) {
                // Before its provisioners, nothing of it is anywhere else.
                Some(Step::Asked) => !it.starts_with(TERRAFORM_DATA),
                Some(Step::Provisioned | Step::Made) => true,
                Some(Step::Failed) | None => false,
            };
            let has_failed = |it: &&&String| state.has(it) || told.step(it) == Some(Step::Failed);
            if let Some(lost) = lacks.iter().filter(|it| !state.has(it)).find(is_lost) {
                self.directory.doubt(id, Some(&doubt(lost, id)))?;
            } else if let Some(failed) = lacks.iter().find(has_failed).or(tried.then_some(first)) {
                // What there is of it goes.
                self.refuse(id, Error::new(Class::Exhausted, format!("terraform: {}", told.why(failed))));
                self.directory.leave(id, Some(GIVEN_UP))?;
            }
        }
        if now != known || !now.is_empty() && lineage::remembered(&self.directory).is_none() {
            lineage::remember(&self.directory, &self.terraform).await?;
            self.directory.know(&now)?;
        }
        self.terraform.heed(turn)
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

    /// Makes all that is ordered. False when there is nothing to do.
    async fn make(&self, turn: &mut Turn, state: &State) -> Result<bool, Error> {
        // Each time around, a file is refused or the plan is carried out.
        loop {
            let wanted = self.give_all().await?;
            if wanted.is_empty() {
                return Ok(false);
            }
            let targets: BTreeSet<String> = wanted.values().flat_map(|it| it.resources.clone()).collect();
            let may = |_: &str, action: &str| !["delete", "replace", "remove"].contains(&action);
            let mut problem = match self.plan(&targets, &[], may).await? {
                Ok(()) => {
                    self.carry_out(turn).await?;
                    return Ok(true);
                }
                Err(problem) => problem,
            };
            let is_at_fault = |it: &Wanted| {
                problem.file.as_ref().is_some_and(|file| it.files.contains(file))
                    || problem.address.as_ref().is_some_and(|address| it.resources.contains(address))
            };
            let mut refused: Vec<&InstanceId> =
                wanted.iter().filter(|(_, it)| is_at_fault(it)).map(|(id, _)| id).collect();
            if refused.is_empty() {
                // It is nobody's spec that is wrong.
                problem.class =
                    if problem.class == Class::InvalidSpec { Class::Unavailable } else { problem.class };
                refused = wanted.keys().collect();
            }
            let _changing = self.changing.lock().await;
            for id in refused {
                self.refuse(id, Error::new(problem.class, format!("terraform: {}", problem.why)));
                for name in self.only_of(id)? {
                    if !addresses(&self.directory.shared(&name)?).any(|it| state.has(&it)) {
                        self.directory.restore(&name)?;
                    }
                }
                // An earlier run may have made a part of it.
                let own = self.directory.find(id)?.and_then(|it| it.configuration.ok()).unwrap_or_default();
                match addresses(&own.resource).any(|it| state.has(&it)) {
                    true => self.directory.leave(id, Some(GIVEN_UP))?,
                    false => self.directory.forget(id, &BTreeSet::new())?,
                }
            }
        }
    }

    /// Gives Terraform whatever is ordered; the resources of all that it is to make, by the machine.
    async fn give_all(&self) -> Result<BTreeMap<InstanceId, Wanted>, Error> {
        let _changing = self.changing.lock().await;
        let known = self.directory.known()?;
        let mut wanted = BTreeMap::new();
        for mut entry in self.directory.all()? {
            let is_open =
                entry.leaving.is_none() && entry.doubt.is_none() && !known.contains(entry.id.as_str());
            let Ok(configuration) = &mut entry.configuration else { continue };
            if !is_open {
                continue;
            }
            if entry.is_ordered {
                self.directory.give(&entry.id, configuration)?;
            }
            let files = configuration.attached().into_iter().chain([entry.id.to_string()]);
            let files = files.map(|it| format!("{it}.tf.json")).collect();
            let resources = addresses(&self.resources(&entry)?).collect();
            wanted.insert(entry.id.clone(), Wanted { files, resources });
        }
        Ok(wanted)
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

    /// Destroys the machines that are to leave.
    async fn remove(&self, turn: &mut Turn, mut state: Arc<State>) -> Result<Arc<State>, Error> {
        let mut batches = vec![self.leaving(&state).await?];
        while let Some(batch) = batches.pop() {
            if batch.is_empty() {
                continue;
            }
            let targets: BTreeSet<String> = batch.iter().flat_map(|it| it.there.clone()).collect();
            let outcome = match self.untaint(&targets, &state).await? {
                Ok(()) => self.plan(&targets, &["-destroy"], |address, _| targets.contains(address)).await?,
                refused => refused,
            };
            let outcome = match outcome {
                Ok(()) => Ok(self.carry_out(turn).await?),
                // It may be the fault of one.
                Err(_) if batch.len() > 1 => {
                    batches.extend(batch.into_iter().map(|it| vec![it]));
                    continue;
                }
                Err(problem) => Err(problem),
            };
            state = self.look().await?;
            let _changing = self.changing.lock().await;
            for Leaving { id, shared, there, given_up } in batch {
                let Some(left) = there.iter().find(|it| state.has(it)) else {
                    self.directory.forget(&id, &shared)?;
                    continue;
                };
                let (class, why) = match &outcome {
                    // Some of it may be gone, so the next round goes on.
                    Ok(told) => (Class::Unsure, told.why(left)),
                    Err(problem) => (problem.class, problem.why.clone()),
                };
                self.refuse(&id, Error::new(class, format!("terraform: {left} is still there: {why}")));
                if outcome.is_err() && !given_up {
                    self.directory.leave(&id, None)?;
                }
            }
        }
        Ok(state)
    }

    /// Provisioners that clean up do not run for what is tainted.
    async fn untaint(
        &self,
        targets: &BTreeSet<String>,
        state: &State,
    ) -> Result<Result<(), Unplanned>, Error> {
        for address in targets.iter().filter(|it| state.has(it) && !state.is_made(it)) {
            let answer = self.ask(&["untaint", "-no-color", LOCK, address]).await?;
            if !answer.is_yes {
                let why = answer.errors.split_whitespace().collect::<Vec<_>>().join(" ");
                return Ok(Err(Unplanned { class: Class::Unavailable, why, address: None, file: None }));
            }
        }
        Ok(Ok(()))
    }

    /// Those that are to leave and of which there is something. The others are forgotten.
    async fn leaving(&self, state: &State) -> Result<Vec<Leaving>, Error> {
        let _changing = self.changing.lock().await;
        let mut all = Vec::new();
        for entry in self.directory.all()? {
            let Some(reason) = &entry.leaving else { continue };
            let stays = SUCCEEDED.contains(&reason.as_str());
            let shared = if stays { BTreeSet::new() } else { self.only_of(&entry.id)? };
            // A file that cannot be read has lost its resources, but not their names.
            let mut there: BTreeSet<String> = state.named(entry.id.as_str()).cloned().collect();
            if let Ok(configuration) = &entry.configuration {
                there.extend(addresses(&configuration.resource));
            }
            for name in &shared {
                there.extend(addresses(&self.directory.shared(name)?));
            }
            there.retain(|it| state.has(it));
            if !there.is_empty() {
                all.push(Leaving { id: entry.id, shared, there, given_up: reason == GIVEN_UP });
            } else if let Some(doubt) = &entry.doubt {
                self.refuse(&entry.id, Error::unsure(doubt));
                self.directory.leave(&entry.id, None)?;
            } else {
                self.directory.forget(&entry.id, &shared)?;
            }
        }
        Ok(all)
    }

    /// Gives providers the tags that have changed. They are in the files anyway, so nobody waits for it.
    async fn relabel(&self, turn: &mut Turn, state: &State) -> Result<(), Error> {
        let labelled = std::mem::take(&mut *self.labelled.lock().expect("nobody panics while holding this"));
        let mut targets = BTreeSet::new();
        for id in labelled {
            let entry = self.directory.find(&id)?;
            targets.extend(entry.and_then(|it| it.address()).filter(|it| state.has(it)));
        }
        if targets.is_empty() {
            return Ok(());
        }
        let may = |_: &str, action: &str| ["update", "noop", "read"].contains(&action);
        match self.plan(&targets, &[], may).await? {
            Ok(()) => self.carry_out(turn).await.map(drop),
            Err(problem) => {
                tracing::warn!("providers have tags as they were: {}", problem.why);
                Ok(())
            }
        }
    }

    /// Plans something with these resources. It is an error if the plan has anything that may not be done.
    async fn plan(
        &self,
        targets: &BTreeSet<String>,
        words: &[&str],
        may: impl Fn(&str, &str) -> bool,
    ) -> Result<Result<(), Unplanned>, Error> {
        let out = format!("-out={PLAN}");
        let targets: Vec<String> = targets.iter().map(|it| format!("-target={it}")).collect();
        // It ends with the plugin, and would leave the state locked. A plan of a state that has changed is not applied.
        let mut all = vec!["plan", "-json", "-refresh=false", "-lock=false", &out];
        all.extend(words);
        all.extend(targets.iter().map(String::as_str));
        let answer = self.ask(&all).await?;
        let told = Told::read(&answer.said);
        if let Some((address, action)) = told.planned.iter().find(|(address, action)| !may(address, action)) {
            let why = format!(
                "it would {action} {address}, which nobody has asked for; `terraform plan` in {} says why",
                self.directory.path().display()
            );
            let address = Some(address.clone());
            return Ok(Err(Unplanned { class: Class::Conflict, why, address, file: None }));
        }
        if answer.is_yes {
            return Ok(Ok(()));
        }
        let Some(problem) = told.problems.first() else {
            let why = format!("{} {}", told.why(""), answer.errors.trim());
            return Ok(Err(Unplanned { class: Class::Unavailable, why, address: None, file: None }));
        };
        let is_invalid = problem.file().is_some();
        Ok(Err(Unplanned {
            class: if is_invalid { Class::InvalidSpec } else { Class::Unavailable },
            why: problem.what(),
            address: problem.address.clone(),
            file: problem.file().map(str::to_owned),
        }))
    }

    async fn carry_out(&self, turn: &mut Turn) -> Result<Told, Error> {
        let told = self.terraform.run(turn, &["apply", "-json", LOCK, PLAN]).await;
        // It has the values of all variables.
        let _ = std::fs::remove_file(self.directory.path().join(PLAN));
        told
    }

    /// What Terraform has against a configuration that is not among its files.
    pub(crate) async fn check(
        &self,
        configuration: &Configuration,
    ) -> Result<Vec<crate::told::Problem>, Error> {
        let copy = self.directory.copy()?;
        let write = |name: &str, resource: &Resources| {
            let path = copy.path().join(format!("{name}.tf.json"));
            let text = serde_json::json!({ "resource": resource }).to_string();
            // In the copy it is a link to the file itself.
            let _ = std::fs::remove_file(&path);
            std::fs::write(&path, text)
                .map_err(|error| Error::internal(format!("{}: {error}", path.display())))
        };
        write("machine", &configuration.resource)?;
        for (name, resource) in configuration.note.iter().flat_map(|it| &it.beside) {
            write(name, resource)?;
        }
        let answer = self.terraform.ask(copy.path(), &["validate", "-json"]).await?;
        crate::told::validated(&answer.said).map_err(|_| {
            Error::new(Class::Unavailable, format!("terraform validate: {}", answer.errors.trim()))
        })
    }
}

/// A machine that is to leave.
struct Leaving {
    id: InstanceId,
    /// The files that only it has.
    shared: BTreeSet<String>,
    /// What there is of it, by address.
    there: BTreeSet<String>,
    /// Its making has failed, so it goes in any case.
    given_up: bool,
}

/// A machine that is to be made.
struct Wanted {
    files: BTreeSet<String>,
    /// The addresses of all that belongs to it.
    resources: BTreeSet<String>,
}

/// Why something is not planned, and whose fault that is.
struct Unplanned {
    class: Class,
    why: String,
    address: Option<String>,
    file: Option<String>,
}

fn doubt(address: &str, id: &InstanceId) -> String {
    format!(
        "terraform was killed while it made {address}, and only its provider knows whether it is there. If it is, run \
         `terraform import {address} ID`; if not, remove the file {id}.unsure"
    )
}
