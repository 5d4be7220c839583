//! Decides what a client gets for a path.

use std::fs::File;
use std::net::IpAddr;
use std::path::PathBuf;

use kit::state::failed;
use spi::Error;

use super::mac::{self, Mac};
use super::registry::{Registration, Registry};
use super::{cpio, script};
use crate::digest::Digest;
use crate::store::Store;

/// The directory in which a machine finds its boot data.
const BOOT_DATA_DIR: &str = "infrakit";

pub(super) struct Routes {
    pub(super) store: Store,
    /// Whether a client that is not in the ARP table is believed.
    pub(super) trusts_routed: bool,
    /// The ID of the registration for all other machines.
    pub(super) any_machine: String,
    pub(super) arp_table: PathBuf,
}

#[derive(Debug)]
pub(super) enum Reply {
    Bytes(Vec<u8>),
    /// A file, followed by some zero bytes.
    File {
        file: File,
        size: u64,
        padding: u64,
    },
    NotFound,
    Forbidden(&'static str),
}

impl Routes {
    pub(super) fn reply(&self, path: &str, client: IpAddr) -> Result<Reply, Error> {
        let path = path.trim_start_matches('/');
        // Docker's InfraKit used the second name.
        if ["boot.ipxe", "infrakit.ipxe"].contains(&path) {
            return Ok(Reply::Bytes(script::ENTRY.into()));
        }
        let registry = Registry(&self.store);
        if let Some(name) = path.strip_suffix(".ipxe") {
            return match name.parse() {
                Ok(mac) => self.script_by_mac(&mac, client),
                Err(_) => Ok(registry.by_token(name)?.map_or(Reply::NotFound, |it| script_of(&it, client))),
            };
        }
        let (token, file) = path.split_once('/').unwrap_or_default();
        match registry.by_token(token)? {
            Some(machine) if file == "boot-data" => self.boot_data(&machine, client),
            Some(machine) => self.image_file(&machine, file),
            None => Ok(Reply::NotFound),
        }
    }

    /// Anyone can guess a MAC address, and the script contains the token. The client must therefore have that address.
    fn script_by_mac(&self, mac: &Mac, client: IpAddr) -> Result<Reply, Error> {
        let registry = Registry(&self.store);
        let Some(machine) = registry.by_mac(mac)? else {
            let any = registry.read(&self.any_machine)?;
            if any.is_none() {
                tracing::info!(%mac, %client, "a machine that is not registered tried to boot");
            }
            return Ok(any.map_or(Reply::NotFound, |it| script_of(&it, client)));
        };
        let table = std::fs::read_to_string(&self.arp_table).map_err(|it| failed(&self.arp_table, it))?;
        let is_verified = match mac::of_neighbor(&table, client) {
            Some(actual) if machine.macs.contains(&actual) => true,
            Some(_) => return Ok(Reply::Forbidden("the request comes from another MAC address")),
            None if self.trusts_routed => false,
            None => {
                return Ok(Reply::Forbidden(
                    "the client is not on this server's network, so its MAC address cannot be verified; to accept it, set \
                     netboot-routed=true",
                ));
            }
        };
        let claim = |it: &mut Registration| {
            if !is_verified && it.client.is_some_and(|first| first != client) {
                return Reply::Forbidden("another client has already claimed this MAC address");
            }
            (it.client, it.rebooted) = (Some(client), it.fetched);
            script_of(it, client)
        };
        Ok(registry.update(&machine.id, claim)?.unwrap_or(Reply::NotFound))
    }

    /// The delivery is recorded before the data is sent, so a crash cannot cause a second delivery.
    fn boot_data(&self, machine: &Registration, client: IpAddr) -> Result<Reply, Error> {
        let take = |it: &mut Registration| match &it.data {
            None => Reply::NotFound,
            Some(_) if it.client.is_some_and(|own| own != client) => {
                Reply::Forbidden("the boot data belongs to another machine")
            }
            Some(_) if it.fetched => Reply::Forbidden("the boot data has already been delivered"),
            Some(data) => {
                it.fetched = true;
                tracing::info!(machine = it.key, %client, "delivering boot data");
                let files = [("user-data", data.user_data.as_str()), ("meta-data", &data.meta_data)];
                Reply::Bytes(cpio::archive(BOOT_DATA_DIR, &files))
            }
        };
        Ok(Registry(&self.store).update(&machine.id, take)?.unwrap_or(Reply::NotFound))
    }

    fn image_file(&self, machine: &Registration, name: &str) -> Result<Reply, Error> {
        let Some(digest) = Digest::from_hex(&machine.digest) else { return Ok(Reply::NotFound) };
        let image = self.store.image(&digest, "")?;
        // The kernel finds the boot data after the initrd only at a multiple of four bytes, and not every loader aligns it.
        let (path, alignment) = match (name, image.kernel, image.initrd) {
            ("kernel", Some(path), _) => (path, 1),
            ("initrd", _, Some(path)) => (path, 4),
            _ => return Ok(Reply::NotFound),
        };
        let file = File::open(&path).map_err(|error| failed(&path, error))?;
        let size = file.metadata().map_err(|error| failed(&path, error))?.len();
        Ok(Reply::File { file, size, padding: size.next_multiple_of(alignment) - size })
    }
}

/// A machine that reboots by itself gets its image again, but no boot data.
fn script_of(machine: &Registration, client: IpAddr) -> Reply {
    let has_boot_data = machine.data.is_some() && !machine.fetched;
    tracing::info!(machine = machine.key, %client, has_boot_data, "serving an iPXE script");
    Reply::Bytes(script::of_machine(&machine.token, &machine.cmdline, has_boot_data).into())
}
