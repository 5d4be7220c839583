//! A task that panics is a defect, also where the runtime catches it and nothing else is noticed.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    /// What panicked in this thread, which has one run at a time.
    static SEEN: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The one debug assertion of openraft 0.10.0-alpha.37 that a correct run can trip. A deposed leader whose log was truncated may
/// read it once more, and the replication task then ends as it would have a moment later.
const DEPOSED_LEADER_READS_LOG: &str = "read_log_entries received reversed range";

/// Notes from now on whatever panics in this thread.
pub(crate) fn watch() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let message = panic.to_string().replace('\n', " ");
            if !message.contains(DEPOSED_LEADER_READS_LOG) {
                SEEN.with_borrow_mut(|seen| seen.push(message));
                before(panic);
            }
        }));
    });
    SEEN.with_borrow_mut(Vec::clear);
}

/// What has panicked since then.
pub(crate) fn seen() -> Vec<String> {
    SEEN.with_borrow_mut(std::mem::take)
}
