//! What a machine boots from: the files that its properties name, an image in the store, or the network.

use std::path::{Path, PathBuf};

use images::netboot::{self, Netboot};
use images::{Disk, Image, Images};
use spi::{Error, InstanceSpec, NotMade, Setup};
use types::{InstanceId, LogicalId};

use crate::network;
use crate::properties::Properties;

/// What QEMU needs to boot one machine.
#[derive(Default)]
pub(crate) struct BootSource {
    pub(crate) kernel: Option<PathBuf>,
    pub(crate) initrd: Option<PathBuf>,
    pub(crate) cmdline: String,
    pub(crate) iso: Option<PathBuf>,
    /// The base of a root disk that never outlives the machine.
    pub(crate) disk: Option<Disk>,
    /// The machine's iPXE script, as the guest reaches it from QEMU's user-mode network.
    pub(crate) script_url: Option<String>,
}

pub(crate) struct BootSources {
    pub(crate) images: Images,
    netboot: Netboot,
}

impl BootSources {
    pub(crate) fn open(setup: &Setup, home: &Path) -> Result<Self, NotMade> {
        let images = Images::open(setup, Some(home.join("images")))?;
        Ok(Self { netboot: Netboot::start(setup, &images)?, images })
    }

    pub(crate) async fn check(&self, properties: &Properties) -> Result<(), Error> {
        match &properties.boot {
            Some(boot) if properties.network_boot => self.netboot.check(boot).await,
            Some(boot) => self.images.get(boot).await.map(drop),
            None => Ok(()),
        }
    }

    /// Prepares the next start of a machine that is not running. Its image is retained until [`release`](Self::release).
    pub(crate) async fn acquire(
        &self,
        id: &InstanceId,
        spec: &InstanceSpec,
        properties: &Properties,
    ) -> Result<BootSource, Error> {
        let key = id.as_str();
        let Some(boot) = &properties.boot else {
            return Ok(BootSource {
                kernel: properties.kernel.clone(),
                initrd: properties.initrd.clone(),
                cmdline: properties.cmdline.clone(),
                iso: properties.iso.clone(),
                ..BootSource::default()
            });
        };
        if !properties.network_boot {
            let Image { kernel, initrd, cmdline, iso, disk, .. } = self.images.acquire(key, boot).await?;
            return Ok(BootSource { kernel, initrd, cmdline, iso, disk, script_url: None });
        }
        // Only on a bridge does the machine look up its script by its MAC address.
        let macs = Vec::from_iter(properties.bridge.as_ref().map(|_| network::mac(id)));
        let hostname = spec.logical_id.as_ref().map_or(key, LogicalId::as_str);
        let machine = netboot::Machine { key, hostname, macs: &macs, boot, user_data: &spec.init };
        let url = self.netboot.register(machine).await?;
        self.netboot.offer_again(key)?;
        // The user-mode network maps this address to the host's loopback address.
        Ok(BootSource {
            script_url: Some(url.replacen("//127.0.0.1:", "//10.0.2.2:", 1)),
            ..BootSource::default()
        })
    }

    pub(crate) fn release(&self, id: &InstanceId) -> Result<(), Error> {
        self.netboot.forget(id.as_str())
    }
}
