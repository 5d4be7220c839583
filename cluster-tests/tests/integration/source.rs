//! Rules for the source tree.

mod architecture;
mod circles;
mod provider_selection;
mod words;
