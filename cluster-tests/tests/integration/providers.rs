//! Managers with real providers.

mod killed_plugins;
mod terraform_state;
