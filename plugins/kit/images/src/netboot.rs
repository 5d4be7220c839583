//! The network boot server. It gives each registered machine an iPXE script, its image and its boot data over HTTP. DHCP and TFTP
//! are left to dnsmasq.
//!
//! | Path | Content |
//! |---|---|
//! | `/boot.ipxe` | A script for all machines, which continues with the script for the machine's MAC address. |
//! | `/52-54-00-00-00-01.ipxe` | The machine's script, if the request comes from that MAC address. |
//! | `/TOKEN.ipxe` | The same script, for providers that pass a URL to the machine. |
//! | `/TOKEN/kernel`, `/TOKEN/initrd` | The image. |
//! | `/TOKEN/boot-data` | The boot data as a second initrd, once. |
//!
//! The token is random, and only the machine's script and its provider know it.

mod cpio;
mod mac;
mod registry;
mod routes;
mod script;
mod server;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use kit::http::Uri;
use spi::{Error, KindOption, NotMade, Setup};
use tokio::task::JoinSet;

use crate::boot::Boot;
use crate::library::Images;
use crate::store::Image;
pub use mac::Mac;
use registry::{BootData, Registration, Registry};
use routes::Routes;

/// The option that turns the server on.
pub const LISTEN: KindOption = KindOption {
    key: "netboot-listen",
    summary: "IP:PORT on which to serve iPXE scripts, images and boot data [default: no network boot]",
    variable: None,
};

/// The option for the server's URL.
pub const URL: KindOption = KindOption {
    key: "netboot-url",
    summary: "URL at which the machines reach netboot-listen [default: http:// and that address]",
    variable: None,
};

/// The option that admits machines on other networks.
pub const ROUTED: KindOption = KindOption {
    key: "netboot-routed",
    summary: "set to true to trust the unverified MAC address that a machine behind a router reports [default: false]",
    variable: None,
};

/// The key of the registration that applies to all other machines.
const ANY_MACHINE: &str = "*";

/// A machine that is about to boot.
#[derive(Debug, Clone, Copy)]
pub struct Machine<'a> {
    /// Identifies the registration, such as the instance ID.
    pub key: &'a str,
    /// The host name in the machine's `meta-data`.
    pub hostname: &'a str,
    /// The MAC addresses that the machine may boot from. Empty if it is given the URL of its script.
    pub macs: &'a [String],
    /// Its image.
    pub boot: &'a Boot,
    /// Its boot data, as the flavor wrote it.
    pub user_data: &'a str,
}

/// The network boot server of a plugin. It stops when the last clone is dropped.
#[derive(Clone)]
pub struct Netboot {
    images: Images,
    running: Option<Arc<Running>>,
}

struct Running {
    url: String,
    _task: JoinSet<()>,
}

impl Netboot {
    /// Starts the server if the option [`LISTEN`] is set. It serves the machines that earlier processes have registered.
    pub fn start(setup: &Setup, images: &Images) -> Result<Self, NotMade> {
        Self::listen(setup, images, true)
    }

    /// Like [`start`](Self::start), for a plugin whose machines get the server's URL from the user's DHCP server. Such a plugin
    /// may listen on all addresses without the option [`URL`].
    pub fn start_for_dhcp(setup: &Setup, images: &Images) -> Result<Self, NotMade> {
        Self::listen(setup, images, false)
    }

    fn listen(setup: &Setup, images: &Images, needs_url: bool) -> Result<Self, NotMade> {
        let option = |it: KindOption| setup.options.get(it.key).map(String::as_str);
        let invalid = |it: KindOption, remedy: &str| {
            NotMade::Options(format!(
                "{}: `{}` is not valid; {remedy}",
                it.key,
                option(it).unwrap_or_default()
            ))
        };
        let Some(listen) = option(LISTEN) else {
            return match [URL, ROUTED].into_iter().find(|it| option(*it).is_some()) {
                Some(it) => {
                    Err(NotMade::Options(format!("{} requires --set {}=IP:PORT", it.key, LISTEN.key)))
                }
                None => Ok(Self { images: images.clone(), running: None }),
            };
        };
        let address: SocketAddr =
            listen.parse().map_err(|_| invalid(LISTEN, "write IP:PORT, such as 10.0.0.1:8080"))?;
        let trusts_routed = option(ROUTED)
            .map_or(Ok(false), str::parse)
            .map_err(|_| invalid(ROUTED, "write true or false"))?;
        match option(URL) {
            Some(url) if !is_base_url(url) => {
                return Err(invalid(URL, "write a URL such as http://10.0.0.1:8080"));
            }
            None if needs_url && address.ip().is_unspecified() => {
                return Err(invalid(
                    LISTEN,
                    "write the address that the machines connect to, or also set netboot-url",
                ));
            }
            Some(_) | None => {}
        }
        let no_store = |_| NotMade::Options(format!("{} requires --set image-dir=DIRECTORY", LISTEN.key));
        let store = images.store().map_err(no_store)?.clone();
        let (listener, bound) = bind(address).map_err(|error| {
            NotMade::Failed(format!(
                "cannot listen on {address} for network boot: {error}; choose another address or port"
            ))
        })?;
        let url =
            option(URL).map_or_else(|| format!("http://{bound}"), |it| it.trim_end_matches('/').to_owned());
        let routes = Routes {
            store,
            trusts_routed,
            any_machine: images.id_of(ANY_MACHINE),
            arp_table: mac::ARP_TABLE.into(),
        };
        let mut task = JoinSet::new();
        task.spawn(server::serve(listener, routes));
        Ok(Self { images: images.clone(), running: Some(Arc::new(Running { url, _task: task })) })
    }

    /// The URL that DHCP gives to iPXE.
    pub fn entry_url(&self) -> Result<String, Error> {
        Ok(format!("{}/boot.ipxe", self.url()?))
    }

    /// Checks that the image is available and can be booted over the network.
    pub async fn check(&self, boot: &Boot) -> Result<(), Error> {
        self.bootable(boot).await.map(drop)
    }

    /// Lets a machine boot, and returns the secret URL of its script. A repeated call returns the same URL, and does not offer the
    /// boot data again. An earlier registration of one of the MAC addresses loses that address.
    pub async fn register(&self, machine: Machine<'_>) -> Result<String, Error> {
        let parse = |text: &String| {
            text.parse().map_err(|why| Error::invalid(format!("{}: {why}", self.images.plugin())))
        };
        let macs = machine.macs.iter().map(parse).collect::<Result<_, _>>()?;
        let data = BootData {
            user_data: kit::boot::user_data(machine.user_data),
            meta_data: kit::boot::meta_data(machine.key, machine.hostname),
        };
        self.add(machine.key, machine.boot, macs, Some(data)).await
    }

    /// Lets every machine that is not registered boot this image, without boot data.
    pub async fn register_any(&self, boot: &Boot) -> Result<(), Error> {
        self.add(ANY_MACHINE, boot, Vec::new(), None).await.map(drop)
    }

    /// Whether the machine has fetched its boot data.
    pub fn fetched(&self, key: &str) -> Result<bool, Error> {
        let Ok(store) = self.images.store() else { return Ok(false) };
        Ok(Registry(store).read(&self.images.id_of(key))?.is_some_and(|it| it.fetched))
    }

    /// Whether the machine has booted by its MAC address again since it fetched its boot data, and so runs without that data.
    pub fn has_rebooted(&self, key: &str) -> Result<bool, Error> {
        let Ok(store) = self.images.store() else { return Ok(false) };
        Ok(Registry(store).read(&self.images.id_of(key))?.is_some_and(|it| it.fetched && it.rebooted))
    }

    /// Offers the boot data once more. Call it before restarting a machine, which has lost everything that was in its memory.
    pub fn offer_again(&self, key: &str) -> Result<(), Error> {
        let Ok(store) = self.images.store() else { return Ok(()) };
        Registry(store)
            .update(&self.images.id_of(key), |it| (it.fetched, it.client) = (false, None))
            .map(drop)
    }

    /// Runs the restart of a machine with its boot data on offer. If the restart is refused, the offer is withdrawn.
    pub async fn restarting(
        &self,
        key: &str,
        restart: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let was_fetched = self.fetched(key)?;
        self.offer_again(key)?;
        let result = restart.await;
        if was_fetched && result.as_ref().is_err_and(|it| it.class.is_refusal()) {
            Registry(self.images.store()?).update(&self.images.id_of(key), |it| it.fetched = true)?;
        }
        result
    }

    /// Removes a machine's registration, if it has one, and releases its image.
    pub fn forget(&self, key: &str) -> Result<(), Error> {
        let Ok(store) = self.images.store() else { return Ok(()) };
        Registry(store).remove(&self.images.id_of(key))?;
        self.images.release(key)
    }

    fn url(&self) -> Result<&str, Error> {
        self.running.as_ref().map(|it| it.url.as_str()).ok_or_else(|| {
            let remedy = "start the plugin with --set netboot-listen=IP:PORT";
            self.images.refused("", "the plugin's network boot server is off".to_owned(), remedy)
        })
    }

    async fn bootable(&self, boot: &Boot) -> Result<Image, Error> {
        self.url()?;
        let unsupported = |field| {
            let remedy = "set only `prefix`, or `kernel` and `initrd`";
            self.images.refused(
                field,
                "network boot supports only a kernel with an initrd".to_owned(),
                remedy,
            )
        };
        // Do not copy a large image only to refuse it.
        if let Some(field) = boot.iso.as_ref().map(|_| "iso").or(boot.disk.as_ref().map(|_| "disk")) {
            return Err(unsupported(field));
        }
        let image = self.images.get(boot).await?;
        if image.initrd.is_none() {
            return Err(unsupported("initrd"));
        }
        match script::special_in(&image.cmdline) {
            None => Ok(image),
            Some(special) => {
                let what = format!(
                    "the kernel command line contains {special}, which iPXE would not pass on unchanged"
                );
                Err(self.images.refused("cmdline", what, "remove it, or move the value into the boot data"))
            }
        }
    }

    async fn add(
        &self,
        key: &str,
        boot: &Boot,
        macs: Vec<Mac>,
        data: Option<BootData>,
    ) -> Result<String, Error> {
        let (url, store, id) = (self.url()?, self.images.store()?, self.images.id_of(key));
        let registration = match Registry(store).read(&id)? {
            Some(existing) => existing,
            None => {
                let image = self.bootable(boot).await?;
                store.hold(&id, &image.digest)?;
                Registry(store).insert(Registration::new(&id, key, &image, macs, data)?)?
            }
        };
        Ok(format!("{url}/{}.ipxe", registration.token))
    }
}

fn bind(address: SocketAddr) -> std::io::Result<(tokio::net::TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let bound = listener.local_addr()?;
    Ok((tokio::net::TcpListener::from_std(listener)?, bound))
}

/// The URL ends up in scripts and in options of other programs, so it may have no character that those interpret.
fn is_base_url(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c))
        && text.parse::<Uri>().is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")))
}

#[cfg(test)]
mod tests;
