//! Random choices, which the run's seed decides.

pub(crate) fn one_in(n: u64) -> bool {
    raft::between(1, n) == 1
}

pub(crate) fn one_of<T: Clone>(choices: &[T]) -> T {
    choices[raft::between(0, choices.len() as u64 - 1) as usize].clone()
}
