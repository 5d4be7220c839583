//! Takes a running cluster under management, and lets any cluster go again. Neither restarts a workload.

pub mod adopt;
mod compare;
mod describe;
mod discovery;
mod facts;
pub mod init;
mod managers;
pub mod release;
mod scripts;
mod support;
#[cfg(test)]
mod tests;
