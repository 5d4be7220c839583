//! The connection to the managers, and the calls that several operations make.

pub mod connect;
pub mod contexts;
pub mod feature_level;
pub mod following;
pub mod growth;
pub mod members;
pub mod requests;
pub mod temporary;
pub mod token_login;
pub mod validation;
