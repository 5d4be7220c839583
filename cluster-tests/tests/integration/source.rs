//! Rules for the source tree.

mod architecture;
mod circles;
mod glossary;
mod provider_selection;
