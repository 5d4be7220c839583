//! Managers with real providers.

mod killed_plugins;
#[cfg(target_arch = "x86_64")]
mod qemu_images;
mod terraform_state;
