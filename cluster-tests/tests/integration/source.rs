//! Rules for the source tree.

mod architecture;
mod circles;
mod words;
