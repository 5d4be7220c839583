//! The integration tests of the plugin protocol, in one binary so that it is linked once.

mod foreign;
mod minimal;
mod recorded;
mod served;
