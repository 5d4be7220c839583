//! `why`, `doctor` and inventories, computed from replies of the public API.
//!
//! The managers run this code to answer the services `Diagnostics` and `Discovery`. The CLI runs it for `inventory`, and for
//! `doctor` while there is no leader.

pub mod doctor;
pub mod inventory;
pub mod order;
pub mod phrases;
pub mod reads;
pub mod why;
