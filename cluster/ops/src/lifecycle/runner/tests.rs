use std::sync::Arc;

use model::draft::{self, Yaml};
use parking_lot::Mutex;

use super::*;
use crate::console::StepDisplay;

/// The file of a Swarm. `provider` is the plugin's name, and may be followed by more fields of `Provider`.
pub(crate) fn example_file(provider: &str) -> ClusterFile {
    let text = format!(
        "kind: cluster\nmetadata: {{name: prod}}\nproperties:\n  Swarm: {{}}\n  Provider: {{Plugin: {provider}}}\n  Access: {{SSHKey: key.pub}}"
    );
    ClusterFile::new("f", &draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap().objects[0]).unwrap()
}

/// Everything that an operation has stored, shown and done, in order.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<Vec<String>>>);

impl Events {
    fn add(&self, event: String) {
        self.0.lock().push(event);
    }
}

impl StepDisplay for Events {
    fn done(&self, what: &str) {
        self.add(format!("report {what}"));
    }

    fn waits(&mut self, what: &str, _: &str) {
        self.add(format!("show {what}"));
    }

    fn explains(&mut self, what: &str, why: &str) {
        self.waits(what, why);
    }
}

struct Fake {
    file: ClusterFile,
    record: Record,
    events: Events,
    steps: Steps,
    /// Each error is returned once, by the action of that name.
    errors: Vec<(&'static str, PhaseError)>,
    spare_attempts: usize,
    is_disk_full: bool,
}

impl Fake {
    fn at(phase: StoredPhase) -> Self {
        let events = Events::default();
        Self {
            file: example_file("digitalocean"),
            record: Record { phase, ..Record::default() },
            steps: Box::new(events.clone()),
            events,
            errors: Vec::new(),
            spare_attempts: 0,
            is_disk_full: false,
        }
    }

    fn failing(mut self, action: &'static str, error: fn(Failure) -> PhaseError) -> Self {
        self.errors.push((action, error(Failure::new(action))));
        self
    }

    async fn act(&mut self, action: &str) -> PhaseResult {
        self.events.add(format!("act {action}"));
        let position = self.errors.iter().position(|(name, _)| *name == action);
        position.map_or(Ok(()), |position| Err(self.errors.remove(position).1))
    }

    fn actions(&self) -> Vec<String> {
        self.events
            .0
            .lock()
            .iter()
            .filter_map(|event| event.strip_prefix("act "))
            .map(str::to_owned)
            .collect()
    }
}

impl Operation for Fake {
    fn progress(&self) -> Progress<'_> {
        Progress::new(&self.file, &self.record, None)
    }

    fn steps(&mut self) -> &mut Steps {
        &mut self.steps
    }

    fn store(&mut self, phase: StoredPhase) -> Result<(), Failure> {
        if self.is_disk_full {
            return Err(Failure::new("the disk is full"));
        }
        self.events.add(format!("store {phase:?}"));
        self.record.phase = phase;
        Ok(())
    }

    fn begin_next_attempt(&mut self) -> Result<bool, Failure> {
        if self.spare_attempts == 0 {
            return Ok(false);
        }
        self.spare_attempts -= 1;
        self.store(StoredPhase::Absent).map(|()| true)
    }

    async fn discard(&mut self) -> Result<(), Failure> {
        self.events.add("act discard".to_owned());
        Ok(())
    }
}

const PHASES: [Phase<Fake>; 3] = [
    Phase::<Fake>::new("create", |fake| Box::pin(fake.act("create")))
        .done_if(|progress| progress.record.phase.has_created_seed())
        .stores_after(StoredPhase::Seeded)
        .reports(|progress| format!("{:?}", progress.record.phase)),
    Phase::<Fake>::new("boot", |fake| Box::pin(fake.act("boot")))
        .done_if(|progress| progress.record.phase == StoredPhase::Running)
        .stores_before(StoredPhase::HandingOver)
        .stores_after(StoredPhase::Running),
    Phase::<Fake>::new("test", |fake| Box::pin(fake.act("test"))),
];

#[tokio::test]
async fn progress_is_stored_before_an_action_and_before_its_report() {
    let mut fake = Fake::at(StoredPhase::Absent);
    run(&PHASES, &mut fake).await.unwrap();
    assert_eq!(
        fake.events.0.lock().join(", "),
        "show create, act create, store Seeded, report Seeded, \
         store HandingOver, show boot, act boot, store Running, show test, act test"
    );
}

#[tokio::test]
async fn a_run_resumes_with_the_phase_that_failed() {
    let all = ["create", "boot", "test"];
    for (position, action) in all.into_iter().enumerate() {
        let mut first = Fake::at(StoredPhase::Absent).failing(action, PhaseError::Failed);
        assert_eq!(run(&PHASES, &mut first).await.unwrap_err().what, action);
        assert_eq!(first.actions(), all[..=position]);

        let mut second = Fake::at(first.record.phase);
        run(&PHASES, &mut second).await.unwrap();
        assert_eq!(second.actions(), all[position..]);
    }
}

#[tokio::test]
async fn a_repeated_run_acts_only_in_the_phases_that_are_never_done() {
    let mut fake = Fake::at(StoredPhase::Absent);
    run(&PHASES, &mut fake).await.unwrap();
    run(&PHASES, &mut fake).await.unwrap();
    assert_eq!(fake.actions(), ["create", "boot", "test", "test"]);
}

#[tokio::test]
async fn a_phase_that_cannot_be_stored_does_not_act() {
    let mut fake = Fake { is_disk_full: true, ..Fake::at(StoredPhase::Seeded) };
    assert_eq!(run(&PHASES, &mut fake).await.unwrap_err().what, "the disk is full");
    assert!(fake.actions().is_empty());
}

#[tokio::test]
async fn a_retry_begins_again_until_no_attempt_is_left() {
    let fake =
        || Fake { spare_attempts: 1, ..Fake::at(StoredPhase::Absent) }.failing("boot", PhaseError::Retry);
    let mut blocked_once = fake();
    run(&PHASES, &mut blocked_once).await.unwrap();
    assert_eq!(blocked_once.actions(), ["create", "boot", "create", "boot", "test"]);

    let mut blocked_twice = fake().failing("boot", PhaseError::Retry);
    assert_eq!(run(&PHASES, &mut blocked_twice).await.unwrap_err().what, "boot");
    assert_eq!(blocked_twice.actions(), ["create", "boot", "create", "boot", "discard"]);
}

#[tokio::test]
async fn a_discarded_attempt_is_not_retried() {
    let mut fake =
        Fake { spare_attempts: 1, ..Fake::at(StoredPhase::Absent) }.failing("boot", PhaseError::Discard);
    assert_eq!(run(&PHASES, &mut fake).await.unwrap_err().what, "boot");
    assert_eq!(fake.actions(), ["create", "boot", "discard"]);
}

#[test]
fn a_dry_run_lists_the_pending_phases_and_neither_acts_nor_stores() {
    let fake = Fake::at(StoredPhase::Seeded);
    assert_eq!(dry_run(&PHASES, &fake.progress(), "the plan\n"), "the plan\n\nPhases:\n  boot\n  test");
    assert!(fake.events.0.lock().is_empty());
}
