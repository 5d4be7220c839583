//! What earlier releases stored and offered keeps working.

mod deployment;
mod json_api;
mod json_keys;
mod legacy_api;
mod names;
mod old_data;
mod old_objects;
mod upgrade;
