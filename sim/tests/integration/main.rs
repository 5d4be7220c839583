//! The model checks and the seeded runs, in one binary so that it is linked once.

mod protocol;
mod seeds;
