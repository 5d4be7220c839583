//! The lines that a controller adds to a plan.

use std::ops::Deref;

use crate::budget;

/// What one byte of a plan is charged as, because the reply is copied and encoded.
const REPLY_COST: usize = 4;
/// Roughly the bytes of a line without its text, with the name of its object.
const LINE_OVERHEAD: usize = 64;

/// Every line is charged to the request's budget. Lines beyond the budget are dropped, because the request is then refused.
#[derive(Debug, Default)]
pub(crate) struct Lines(Vec<String>);

impl Lines {
    pub(super) fn push(&mut self, line: String) {
        self.extend([line]);
    }

    pub(super) fn extend(&mut self, lines: impl IntoIterator<Item = String>) {
        let fits = |it: &String| budget::charge_processed((it.len() + LINE_OVERHEAD) * REPLY_COST).is_ok();
        self.0.extend(lines.into_iter().take_while(fits));
    }

    pub(crate) fn into_vec(self) -> Vec<String> {
        self.0
    }
}

impl Deref for Lines {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn endless_lines_exceed_the_budget() {
        let (result, _) = budget::within(async {
            Lines::default().extend(std::iter::repeat_with(|| "x".repeat(1000)));
        })
        .await;
        assert!(result.is_err());
    }
}
