//! A local volume on a worker, to which a pinned workload appends a numbered row every second.
//!
//! A row counts as acknowledged once the drill has read it. Each row also has a random part, so a workload that has started again on an
//! empty volume does not write the same rows.

use model::Description;

use crate::failure::Failure;
use crate::wording::counted;

/// Runs in the workload's container.
pub(crate) const APPEND_ROWS: &str =
    "touch /data/rows; while sleep 1; do echo `wc -l </data/rows` $RANDOM$RANDOM >>/data/rows; done";

pub(crate) struct LocalVolume {
    /// Also the name of its workload.
    pub(crate) name: String,
    pub(crate) worker: Description,
    pub(crate) rows: Rows,
    /// The drill has passed `--allow-data-loss` since the last check.
    pub(crate) is_expendable: bool,
}

/// The acknowledged rows.
#[derive(Default)]
pub(crate) struct Rows(Vec<String>);

impl Rows {
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Compares the volume's content with the acknowledged rows, and acknowledges the new rows.
    pub(crate) fn acknowledge(&mut self, content: &str) -> Result<(), Failure> {
        let found = Vec::from_iter(content.lines().map(str::to_owned));
        let kept = self.0.iter().zip(&found).take_while(|(old, new)| old == new).count();
        if kept < self.count() {
            let lost = counted(self.count() - kept, "acknowledged row");
            return Err(Failure::new(format!("the test workload's local volume lost {lost}")));
        }
        self.0 = found;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_shorter_or_rewritten_volume_has_lost_rows() {
        let mut rows = Rows::default();
        rows.acknowledge("0 17\n").unwrap();
        rows.acknowledge("0 17\n1 4\n").unwrap();
        for (content, lost) in [("", 2), ("0 17\n", 1), ("0 9\n1 3\n2 8\n", 2)] {
            let failure = rows.acknowledge(content).unwrap_err();
            assert!(failure.what.contains(&format!("lost {lost} ")), "{content:?}: {}", failure.what);
        }
        assert_eq!(rows.count(), 2);
    }
}
