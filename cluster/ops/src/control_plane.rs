//! Examines, repairs and removes the machines of a control plane that is being replaced.

pub(crate) mod managers_view;
pub(crate) mod newer_volumes;
pub(crate) mod old_machines;
pub(crate) mod protection;
pub(crate) mod repair;
