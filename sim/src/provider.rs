//! The simulated provider. It does to its callers what real providers do, and keeps the ground truth by which a run is judged:
//! which instances exist, which of them serve, and which disk holds which data.

mod creation;
mod effects;
mod faults;
mod instance;
mod limits;
mod listing;
mod local_data;
mod nodes;
mod orchestrator;
mod site;
mod state;
mod volumes;
mod zones;

pub(crate) use self::faults::Fate;
pub(crate) use self::instance::{Behaviour, Instance};
pub(crate) use self::limits::{GRACE, Limits};
pub(crate) use self::listing::class;
pub(crate) use self::local_data::LocalData;
pub(crate) use self::nodes::NODES;
pub(crate) use self::orchestrator::Orchestrator;
pub(crate) use self::site::Site;
pub(crate) use self::state::{Call, Provider, refused};
pub(crate) use self::zones::{SELECTOR, ZONES, template, version_of, zone_name};
pub(crate) use volumes::{BROKEN_TYPE, VOLUMES, change_method};
