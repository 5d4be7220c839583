//! What earlier releases stored and offered keeps working.

mod deployment;
mod json_keys;
mod metrics;
mod old_data;
mod old_objects;
mod upgrade;
