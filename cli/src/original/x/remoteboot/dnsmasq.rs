//! Runs dnsmasq for the DHCP and TFTP flags of `infrakit x remoteboot`.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use clap::Args;
use tokio::process::Command;

use crate::report::{self, Failure, INVALID_FILE};

/// The name under which TFTP serves the file of `--iPXEPath`.
const LOADER: &str = "undionly.kpxe";
/// The loader for x86-64 UEFI, which cannot run the one for BIOS.
const UEFI_LOADER: &str = "snponly.efi";

#[derive(Args)]
#[command(next_help_heading = "DHCP and TFTP, by dnsmasq")]
pub(super) struct DnsmasqArgs {
    /// Run dnsmasq as the DHCP server of --adapter; requires root
    #[arg(long = "enableDHCP", requires_all = ["adapter", "start"])]
    dhcp: bool,
    /// Also serve iPXE by TFTP, for firmware that does not include it
    #[arg(long = "enableTFTP", requires = "dhcp")]
    tftp: bool,
    /// Network interface to serve DHCP on, such as eth1
    #[arg(long, value_name = "INTERFACE", value_parser = interface)]
    adapter: Option<String>,
    /// First IP address to lease
    #[arg(long = "startAddress", value_name = "IP")]
    start: Option<Ipv4Addr>,
    /// Number of addresses to lease
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    leasecount: u16,
    /// This host's address on --adapter [default: the one from which it reaches --startAddress]
    #[arg(long = "addressDHCP", value_name = "IP")]
    address_dhcp: Option<Ipv4Addr>,
    /// TFTP server to announce [default: this host]
    #[arg(long = "addressTFTP", value_name = "IP")]
    address_tftp: Option<Ipv4Addr>,
    /// Router to announce [default: this host]
    #[arg(long, value_name = "IP")]
    gateway: Option<Ipv4Addr>,
    /// DNS server to announce [default: none]
    #[arg(long, value_name = "IP")]
    dns: Option<Ipv4Addr>,
    /// The iPXE boot loader for --enableTFTP; UEFI machines get snponly.efi from the same directory
    #[arg(long = "iPXEPath", default_value = LOADER, value_name = "FILE")]
    loader: PathBuf,
}

/// dnsmasq would read a comma or an asterisk as several interfaces.
fn interface(name: &str) -> Result<String, &'static str> {
    let is_valid = (1..16).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@".contains(c));
    is_valid.then(|| name.to_owned()).ok_or("write the name of one interface, as `ip link` shows it")
}

impl DnsmasqArgs {
    /// This host's address on the machines' network.
    pub(super) fn own_address(&self) -> Result<IpAddr, Failure> {
        // Connecting a UDP socket selects a route, and sends nothing.
        let towards = |first| {
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
            socket.connect((first, 68)).and_then(|()| socket.local_addr()).ok().map(|it| it.ip())
        };
        self.address_dhcp.map(IpAddr::from).or_else(|| towards(self.start?)).ok_or_else(|| {
            Failure::usage("cannot tell at which address the machines reach this host")
                .remedy("set --addressHTTP to this host's address on the machines' network")
        })
    }

    /// Starts dnsmasq, if DHCP is enabled. The future completes if dnsmasq exits, and dropping it stops dnsmasq.
    pub(super) fn run(
        &self,
        script_url: &str,
        dir: &Path,
    ) -> Result<impl Future<Output = Failure> + use<>, Failure> {
        let mut child = None;
        if let (true, Some(adapter), Some(first)) = (self.dhcp, &self.adapter, self.start) {
            let mut command = Command::new("dnsmasq");
            command.args(self.arguments(adapter, first, script_url)).stdin(Stdio::null()).kill_on_drop(true);
            if self.tftp {
                command.arg("--enable-tftp").arg(format!("--tftp-root={}", self.tftp_root(dir)?.display()));
            }
            child = Some(command.spawn().map_err(|error| {
                let failure = Failure::new("cannot start dnsmasq").cause(error.to_string());
                failure.remedy("install it (dnsmasq-base on Debian), or leave out --enableDHCP and use your own DHCP server")
            })?);
        }
        Ok(async move {
            let Some(mut child) = child else { return std::future::pending().await };
            let status = child.wait().await.map_or_else(|error| error.to_string(), |it| it.to_string());
            let failure = Failure::new("dnsmasq has stopped").cause(status);
            failure.remedy(
                "see its message above; it needs root, and no other DHCP server may use the interface",
            )
        })
    }

    fn arguments(&self, adapter: &str, first: Ipv4Addr, script_url: &str) -> Vec<String> {
        let last = Ipv4Addr::from_bits(first.to_bits().saturating_add(u32::from(self.leasecount) - 1));
        let fixed = "--no-daemon --conf-file=/dev/null --port=0 --bind-interfaces --except-interface=lo --leasefile-ro \
                     --dhcp-userclass=set:ipxe,iPXE";
        let mut arguments: Vec<String> = fixed.split(' ').map(str::to_owned).collect();
        arguments.push(format!("--interface={adapter}"));
        arguments.push(format!("--dhcp-range={first},{last},2h"));
        arguments.push(format!("--dhcp-boot=tag:ipxe,{script_url}"));
        if self.tftp || self.address_tftp.is_some() {
            let server = self.address_tftp.map(|it| format!(",,{it}")).unwrap_or_default();
            // Firmware uses both of these values of option 93 for x86-64 UEFI.
            arguments.extend([7, 9].map(|it| format!("--dhcp-match=set:uefi,option:client-arch,{it}")));
            arguments.push(format!("--dhcp-boot=tag:!ipxe,tag:!uefi,{LOADER}{server}"));
            arguments.push(format!("--dhcp-boot=tag:!ipxe,tag:uefi,{UEFI_LOADER}{server}"));
        }
        arguments.extend(self.gateway.map(|it| format!("--dhcp-option=option:router,{it}")));
        arguments.extend(self.dns.map(|it| format!("--dhcp-option=option:dns-server,{it}")));
        arguments
    }

    /// A directory with only the boot loaders, because TFTP serves all files in its root.
    fn tftp_root(&self, dir: &Path) -> Result<PathBuf, Failure> {
        let root = dir.join("tftp");
        std::fs::create_dir(&root).and_then(|()| std::fs::copy(&self.loader, root.join(LOADER))).map_err(
            |error| {
                let failure = Failure::new(format!("--iPXEPath: cannot read {}", self.loader.display()))
                    .exit(INVALID_FILE);
                failure
                    .cause(error.to_string())
                    .remedy("Debian's package ipxe has it as /usr/lib/ipxe/undionly.kpxe")
            },
        )?;
        // --iPXEPath may itself name a UEFI program.
        let is_uefi = std::fs::read(&self.loader).is_ok_and(|it| it.starts_with(b"MZ"));
        let uefi = if is_uefi { self.loader.clone() } else { self.loader.with_file_name(UEFI_LOADER) };
        if let Err(error) = std::fs::copy(&uefi, root.join(UEFI_LOADER)) {
            report::warn(&format!(
                "UEFI machines will not boot: cannot read {}: {error}; Debian's package ipxe has it in /usr/lib/ipxe",
                uefi.display()
            ));
        }
        Ok(root)
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn uefi_firmware_gets_its_own_loader() {
        let command = DnsmasqArgs::augment_args(clap::Command::new("x"));
        let args = DnsmasqArgs::from_arg_matches(&command.get_matches_from(["x", "--addressTFTP=192.0.2.1"]));
        let line = args.expect("valid flags").arguments("eth1", Ipv4Addr::LOCALHOST, "").join(" ");
        for part in ["set:uefi,option:client-arch,7", "tag:uefi,snponly.efi", "tag:!uefi,undionly.kpxe"] {
            assert!(line.contains(part), "{line}");
        }
    }
}
