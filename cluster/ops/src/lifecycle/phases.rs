//! The phases of a creation, a restore and a recovery, and the order of each.

mod completion;
mod first_machine;
mod quorum;
mod rebuild;

use super::run::Run;
use super::runner::Phase;

/// A creation also completes a restore that was interrupted after its data was back.
pub(crate) const CREATION: &[Phase<Run>] = &[
    first_machine::DISCARD_EARLIER_ATTEMPT,
    first_machine::CREATE,
    first_machine::BOOT,
    first_machine::HAND_OVER,
    first_machine::REMOVE_ABANDONED,
    completion::LOG_IN,
    rebuild::END_RESTORE,
    completion::SAVE_BACKUP_KEY,
    completion::AWAIT_MACHINES,
    rebuild::PROTECT_WORKERS,
    rebuild::RESTORE_LABELS,
    completion::SAVE_ACCESS,
    completion::TEST,
    completion::BACK_UP,
];

pub(crate) const RESTORE: &[Phase<Run>] = &[
    rebuild::PREPARE_STATE,
    first_machine::CREATE,
    first_machine::BOOT,
    rebuild::END_OLD_CONTROL_PLANE,
    rebuild::INSPECT_SURVIVORS,
    first_machine::HAND_OVER,
    first_machine::REMOVE_ABANDONED,
    completion::LOG_IN,
    rebuild::RECONNECT_WORKERS,
    rebuild::END_RESTORE,
    completion::SAVE_BACKUP_KEY,
    completion::AWAIT_MACHINES,
    rebuild::PROTECT_WORKERS,
    rebuild::RESTORE_LABELS,
    completion::SAVE_ACCESS,
    completion::TEST,
    completion::BACK_UP,
    completion::AWAIT_SERVICES,
];

pub(crate) const RECOVERY: &[Phase<Run>] = &[
    quorum::REMOVE_OTHERS,
    quorum::REPAIR,
    quorum::LOG_IN,
    completion::AWAIT_MACHINES,
    completion::SAVE_ACCESS,
    completion::TEST,
    completion::AWAIT_SERVICES,
];

/// For a cluster that has its quorums, as after an interrupted recovery.
pub(crate) const END_OF_RECOVERY: &[Phase<Run>] = RECOVERY.split_at(2).1;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::home::Record;
    use crate::lifecycle::runner::tests::example_file;
    use crate::lifecycle::runner::{Progress, pending};

    /// The pending phases of a creation that come before the login.
    fn before_login(stored_phase: &str, has_replaced_seed: bool) -> Vec<&'static str> {
        // These are the fields that InfraKit 0.5.0 wrote.
        let record = serde_json::json!({
            "phase": stored_phase, "id": "c1", "properties": {}, "seed": "i-1", "restores": null, "context": null,
            "kubeconfig": null, "identities": [], "tunnel": null,
        });
        let record: Record = serde_json::from_value(record).unwrap();
        let file = example_file("digitalocean");
        let progress = Progress { has_replaced_seed, ..Progress::new(&file, &record, None) };
        let mut titles = pending(CREATION, &progress);
        titles.truncate(titles.iter().position(|title| *title == "logging in").unwrap());
        titles
    }

    #[test]
    fn a_creation_continues_from_each_stored_phase() {
        let all = [
            "removing the earlier attempt",
            "preparing the first machine",
            "connecting to the first machine",
            "finishing the boot of the first machine",
        ];
        assert_eq!(before_login("Discarding", false), all);
        assert_eq!(before_login("Absent", false), all[1..]);
        assert_eq!(before_login("Creating", false), all[1..]);
        assert_eq!(before_login("Seeded", false), all[2..]);
        assert_eq!(before_login("HandingOver", false), all[2..]);
        assert!(before_login("HandingOver", true).is_empty());
        assert!(before_login("Running", false).is_empty());
    }
}
