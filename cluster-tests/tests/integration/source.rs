//! Rules for the source tree.

mod architecture;
mod check_runner;
mod circles;
mod glossary;
mod machine_scripts;
