//! `infrakit x remoteboot`: boots machines over the network, without a cluster.

mod dnsmasq;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use images::netboot::{self, Mac, Netboot};
use images::{Boot, Images};

use crate::commands::start_logging;
use crate::global::Global;
use crate::output;
use crate::report::{Failure, INVALID_FILE};
use dnsmasq::DnsmasqArgs;

/// Boot data is stored and sent in one piece.
const MAX_BOOT_DATA: usize = 1 << 20;

#[derive(Args)]
pub(crate) struct RemotebootArgs {
    /// Path or URL of the kernel; without INITRD, the prefix of LinuxKit's files PREFIX-kernel, PREFIX-initrd.img and
    /// PREFIX-cmdline
    kernel: String,
    /// Path or URL of the initrd
    initrd: Option<String>,
    /// Kernel command line
    cmdline: Option<String>,
    /// IP address to serve HTTP on [default: that of --addressDHCP]
    #[arg(long = "addressHTTP", value_name = "IP")]
    address: Option<IpAddr>,
    /// TCP port to serve HTTP on
    #[arg(long, default_value_t = 80)]
    port: u16,
    /// Boot only the machine with this MAC address, and give it the boot data in FILE once (repeatable) [default: boot every
    /// machine, without boot data]
    #[arg(long = "machine", value_name = "MAC[=FILE]")]
    machines: Vec<String>,
    /// Trust the MAC address that a machine reports when a router prevents verifying it
    #[arg(long)]
    routed: bool,
    /// Has no effect, because HTTP is always served
    #[arg(long = "enableHTTP")]
    _enable_http: bool,
    #[command(flatten)]
    dnsmasq: DnsmasqArgs,
}

pub(super) async fn run(args: RemotebootArgs, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    let mut stopped = std::pin::pin!(spi::stop_signal());
    let machines = args.machines.iter().map(|it| machine(it)).collect::<Result<Vec<_>, _>>()?;
    let address = args.address.map_or_else(|| args.dnsmasq.own_address(), Ok)?;
    let dir = tempfile::Builder::new().prefix("infrakit-remoteboot-").tempdir();
    let dir =
        dir.map_err(|error| Failure::new("cannot create a temporary directory").cause(error.to_string()))?;
    let (images, netboot) = start(SocketAddr::new(address, args.port), args.routed, dir.path().to_owned())?;
    let boot = args.boot()?;
    tokio::select! {
        registered = register(&images, &netboot, boot, &machines) => registered?,
        () = &mut stopped => return Ok(0),
    }
    let url = netboot.entry_url()?;
    let dnsmasq = args.dnsmasq.run(&url, dir.path())?;
    output::done(global.output, &format!("serving {url}; press Ctrl-C to stop"))?;
    tokio::select! {
        // Ctrl-C also reaches dnsmasq, and its exit is no failure then.
        biased;
        () = stopped => Ok(0),
        failure = dnsmasq => Err(failure),
    }
}

impl RemotebootArgs {
    fn boot(&self) -> Result<Boot, Failure> {
        let location = |text: &String| match text.contains("://") {
            true => Ok(text.clone()),
            false => std::path::absolute(text)
                .map(|path| path.display().to_string())
                .map_err(|error| Failure::usage(format!("`{text}` is not a path")).cause(error.to_string())),
        };
        let (first, cmdline) = (Some(location(&self.kernel)?), self.cmdline.clone().unwrap_or_default());
        Ok(match &self.initrd {
            Some(initrd) => {
                Boot { kernel: first, initrd: Some(location(initrd)?), cmdline, ..Boot::default() }
            }
            None => Boot { prefix: first, ..Boot::default() },
        })
    }
}

/// The MAC address and the boot data of one `--machine`.
fn machine(argument: &str) -> Result<(Mac, String), Failure> {
    let (mac, file) = argument.split_once('=').map_or((argument, None), |(mac, file)| (mac, Some(file)));
    let mac = mac.parse().map_err(|why| Failure::usage(format!("--machine: {why}")))?;
    let Some(file) = file else { return Ok((mac, String::new())) };
    let unusable = |cause: String| {
        let failure =
            Failure::new(format!("--machine: cannot use the boot data in {file}")).exit(INVALID_FILE);
        failure.cause(cause).remedy("name a text file of at most 1 MiB")
    };
    let bytes =
        spi::read_limited(file.as_ref(), MAX_BOOT_DATA).map_err(|error| unusable(error.to_string()))?;
    if bytes.len() > MAX_BOOT_DATA {
        return Err(unusable("the file is too large".to_owned()));
    }
    let text = model::draft::decode_text(&bytes).map_err(|error| unusable(error.to_string()))?;
    Ok((mac, text.replace("\r\n", "\n")))
}

fn start(address: SocketAddr, routed: bool, dir: PathBuf) -> Result<(Images, Netboot), Failure> {
    if address.ip().is_unspecified() {
        let what = format!("machines cannot connect to the address {}", address.ip());
        return Err(Failure::usage(what).remedy("set --addressHTTP to this host's address on their network"));
    }
    let options = [(netboot::LISTEN, address.to_string()), (netboot::ROUTED, routed.to_string())];
    let options = BTreeMap::from(options.map(|(option, value)| (option.key.to_owned(), value)));
    let setup = spi::Setup { name: "remoteboot".to_owned(), directory: dir.clone(), options };
    let started = Images::open(&setup, Some(dir))
        .and_then(|images| Netboot::start(&setup, &images).map(|it| (images, it)));
    started.map_err(|error| Failure::new(error.to_string()))
}

async fn register(
    images: &Images,
    netboot: &Netboot,
    boot: Boot,
    machines: &[(Mac, String)],
) -> Result<(), spi::Error> {
    // Each call waits for some seconds, and a large image takes longer to copy.
    let image = loop {
        match images.get(&boot).await {
            Err(error) if error.is_still_running() => {}
            result => break result?,
        }
    };
    let boot = &Boot { digest: Some(image.digest.to_string()), ..boot };
    for (mac, user_data) in machines {
        let name = mac.to_string().replace(':', "-");
        let macs = &[mac.to_string()];
        netboot.register(netboot::Machine { key: &name, hostname: &name, macs, boot, user_data }).await?;
    }
    if machines.is_empty() { netboot.register_any(boot).await } else { Ok(()) }
}
