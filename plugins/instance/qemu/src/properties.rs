//! The properties of a virtual machine. The names that HyperKit had mean the same.

use std::path::PathBuf;

use images::Boot;
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::{Opaque, Problem};

/// The virtual machine to create for each instance. At least one of `boot`, `image`, `kernel` and `iso` is
/// required. All paths are absolute paths on the plugin's host.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Written {
    /// A boot image whose content is part of the group's revision. The machine gets its boot data on a CD-ROM.
    /// Cannot be combined with `image`, `kernel`, `initrd`, `cmdline` or `iso`.
    #[serde(default)]
    pub(crate) boot: Option<Boot>,
    /// Whether the machine loads `boot` and its boot data over the network, with iPXE. Requires the plugin's
    /// option `netboot-listen`.
    #[serde(default)]
    network_boot: bool,
    /// The absolute path of the firmware, such as `/usr/share/ovmf/OVMF.fd` for images that need UEFI. By
    /// default, the machine has QEMU's BIOS.
    #[serde(default)]
    firmware: Option<PathBuf>,
    /// The absolute path of a disk image, in any format that QEMU supports. Each machine gets a copy-on-write
    /// disk backed by this image, so the image must stay in place. If the member has a fixed identity
    /// (`Allocation.LogicalIDs`), the disk is retained and reused by its replacement.
    #[serde(default)]
    image: Option<PathBuf>,
    /// The absolute path of a kernel to boot directly, without a boot loader.
    #[serde(default)]
    kernel: Option<PathBuf>,
    /// The absolute path of an initial RAM disk for the kernel. Requires `kernel`.
    #[serde(default)]
    initrd: Option<PathBuf>,
    /// The kernel command line. Used only if `kernel` is set.
    #[serde(default)]
    cmdline: String,
    /// The number of virtual CPUs.
    #[serde(default)]
    #[schemars(range(min = 1), extend("default" = 1))]
    cpus: Option<u32>,
    /// The memory size in MiB.
    #[serde(default)]
    #[schemars(range(min = 1), extend("default" = 1024))]
    memory: Option<u32>,
    /// The size of the disk in MiB. Defaults to the size of `image` and cannot be smaller. Without `image`,
    /// this creates an empty disk; if neither is set, the machine has no disk.
    #[serde(default)]
    disk_size: Option<u64>,
    /// TCP ports of the guest to forward. Each is forwarded from a free port on the host's 127.0.0.1, shown
    /// under `ports` in the instance's properties. Cannot be combined with `bridge`.
    #[serde(default)]
    ports: Vec<u16>,
    /// The name of a host bridge to connect the machine to. By default, the machine uses QEMU's user-mode
    /// (NAT) network. Cannot be combined with `ports`.
    #[serde(default)]
    bridge: Option<String>,
    /// The QEMU machine type: `pc`, `q35` or `microvm`.
    #[serde(default)]
    #[schemars(extend("enum" = ["pc", "q35", "microvm", null], "default" = "pc"))]
    machine: Option<String>,
    /// The absolute path of an ISO image to attach as a bootable CD-ROM.
    #[serde(default)]
    iso: Option<PathBuf>,
    /// The system UUID that the guest sees. By default, the UUID is derived from the instance ID.
    #[serde(default)]
    uuid: Option<String>,
    /// Adds a vsock device, so that programs on the host can connect to the guest without a network. Requires
    /// `/dev/vhost-vsock` on the host.
    #[serde(default)]
    vsock: bool,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "disk", default)]
    _disk: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "console", default)]
    _console: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "vpnkit_sock", default)]
    _vpnkit_sock: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "vpnkit_key", default)]
    _vpnkit_key: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "hyperkit", default)]
    _hyperkit: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "state_dir", default)]
    _state_dir: Unused,
    /// Ignored. Accepted for compatibility with the HyperKit plugin of Docker's InfraKit.
    #[serde(rename = "Checksum", default)]
    _checksum: Unused,
}

/// What stored specs may have and nothing is done with.
type Unused = Option<serde_json::Value>;

/// In MiB: more than any file system of this time has in one file.
const LARGEST_DISK: u64 = 1 << 40;

/// Properties that are right by themselves.
#[derive(Debug)]
pub(crate) struct Properties {
    pub(crate) boot: Option<Boot>,
    pub(crate) network_boot: bool,
    pub(crate) firmware: Option<PathBuf>,
    pub(crate) image: Option<PathBuf>,
    pub(crate) kernel: Option<PathBuf>,
    pub(crate) initrd: Option<PathBuf>,
    pub(crate) cmdline: String,
    pub(crate) cpus: u32,
    pub(crate) memory: u32,
    /// In bytes.
    pub(crate) disk_size: Option<u64>,
    pub(crate) ports: Vec<u16>,
    pub(crate) bridge: Option<String>,
    pub(crate) machine: String,
    pub(crate) iso: Option<PathBuf>,
    pub(crate) uuid: Option<String>,
    pub(crate) vsock: bool,
}

pub(crate) fn read(properties: &Opaque) -> Result<Properties, Error> {
    let mut written: Written = spi::properties::read_opaque("qemu", properties)?;
    // Go writes what was not given as an empty text.
    written.iso = written.iso.filter(|it| !it.as_os_str().is_empty());
    written.uuid = written.uuid.filter(|it| !it.is_empty());
    let mut problems = Vec::new();
    let mut problem = |path: &str, what: String, remedy: &str| {
        problems.push(Problem { place: None, path: path.to_owned(), what, remedy: remedy.to_owned() });
    };
    let names_file = written.image.is_some() || written.kernel.is_some() || written.iso.is_some();
    if written.boot.is_none() && !names_file {
        problem("", "there is nothing to boot".to_owned(), "set `boot`, `image`, `kernel` or `iso`");
    }
    if written.boot.is_some() && (names_file || !written.cmdline.is_empty()) {
        let what = "`boot` cannot be combined with `image`, `kernel`, `cmdline` or `iso`";
        problem("boot", what.to_owned(), "move them into `boot`, where `image` is called `disk`");
    }
    if written.network_boot && written.boot.is_none() {
        problem("network_boot", "`network_boot` requires `boot`".to_owned(), "name the image in `boot`");
    }
    if written.network_boot && written.machine.as_deref() == Some("microvm") {
        problem(
            "network_boot",
            "a microvm has no network boot firmware".to_owned(),
            "set `machine` to pc or q35",
        );
    }
    let files = [
        ("image", &written.image),
        ("kernel", &written.kernel),
        ("initrd", &written.initrd),
        ("iso", &written.iso),
        ("firmware", &written.firmware),
    ];
    for (name, path) in files {
        let Some(path) = path else { continue };
        let shown = path.display();
        // A pipe would keep whoever opens it.
        match std::fs::metadata(path) {
            _ if !path.is_absolute() => {
                problem(
                    name,
                    format!("`{shown}` is not an absolute path"),
                    "use a path that starts with `/`",
                );
            }
            Err(error) => problem(
                name,
                format!("{shown}: {error}"),
                "the file must exist on the host where the plugin runs",
            ),
            Ok(it) if it.is_dir() => {
                problem(name, format!("{shown} is a directory"), "use the path of a file")
            }
            Ok(_) => {}
        }
    }
    if written.initrd.is_some() && written.kernel.is_none() {
        problem("initrd", "`initrd` requires `kernel`".to_owned(), "set `kernel`, or remove `initrd`");
    }
    if written.ports.contains(&0) {
        problem("ports", "0 is not a valid port".to_owned(), "list the ports that the guest listens on");
    }
    if written.disk_size.is_some_and(|it| it > LARGEST_DISK) {
        problem("disk_size", format!("the maximum is {LARGEST_DISK} MiB"), "write a smaller size");
    }
    for (name, number) in [("cpus", written.cpus), ("memory", written.memory)] {
        if number == Some(0) {
            problem(name, "0 is not allowed".to_owned(), "write at least 1, or leave it out");
        }
    }
    let machine = written.machine.unwrap_or_else(|| "pc".to_owned());
    if !["pc", "q35", "microvm"].contains(&machine.as_str()) {
        problem("machine", format!("unknown machine type `{machine}`"), "write pc, q35 or microvm");
    }
    if !written.ports.is_empty() && written.bridge.is_some() {
        problem(
            "ports",
            "ports cannot be forwarded for a bridged machine, which has its own address".to_owned(),
            "remove `ports` or `bridge`",
        );
    }
    // The name becomes part of an option of QEMU, and of the command line of its bridge helper.
    let is_interface = |name: &str| {
        (1..16).contains(&name.len())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@+".contains(c))
    };
    if let Some(bridge) = written.bridge.as_ref().filter(|it| !is_interface(it)) {
        let remedy = "write up to 15 letters, digits and `-_.@+`, as `ip link` shows it";
        problem("bridge", format!("`{bridge}` is not the name of a network interface"), remedy);
    }
    if let Some(uuid) = written.uuid.as_ref().filter(|it| !is_uuid(it)) {
        problem(
            "uuid",
            format!("`{uuid}` is not a UUID"),
            "write one as `uuidgen` prints it, or leave it out",
        );
    }
    if !problems.is_empty() {
        return Err(Error::in_properties("qemu", problems));
    }
    Ok(Properties {
        boot: written.boot,
        network_boot: written.network_boot,
        firmware: written.firmware,
        image: written.image,
        kernel: written.kernel,
        initrd: written.initrd,
        cmdline: written.cmdline,
        cpus: written.cpus.unwrap_or(1),
        memory: written.memory.unwrap_or(1024),
        disk_size: written.disk_size.filter(|it| *it > 0).map(|it| it << 20),
        ports: written.ports,
        bridge: written.bridge,
        machine,
        iso: written.iso,
        uuid: written.uuid,
        vsock: written.vsock,
    })
}

pub(crate) fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_is_said_with_its_place_before_anything_is_made() {
        for (properties, said) in [
            ("{}", "there is nothing to boot; set `boot`, `image`, `kernel` or `iso`"),
            (r#"{"boot": {"prefix": "/os"}, "image": "/dev/null"}"#, "boot: `boot` cannot be combined"),
            (r#"{"boot": {"prefx": "/os"}}"#, "boot.prefx: unknown field `prefx`; did you mean `prefix`?"),
            (r#"{"image": "/dev/null", "network_boot": true}"#, "`network_boot` requires `boot`"),
            (r#"{"kernel": "vmlinuz"}"#, "kernel: `vmlinuz` is not an absolute path"),
            (r#"{"image": "/nosuch.img"}"#, "image: /nosuch.img: No such file"),
            (r#"{"image": "/dev/null", "cpus": 0}"#, "cpus: 0 is not allowed"),
            (r#"{"image": "/dev/null", "machine": "mac"}"#, "machine: unknown machine type `mac`; write pc"),
            (r#"{"image": "/dev/null", "memry": 1}"#, "did you mean `memory`?"),
            (r#"{"image": "/dev/null", "initrd": "/dev/null"}"#, "initrd: `initrd` requires `kernel`"),
            (r#"{"iso": "/nosuch.iso"}"#, "iso: /nosuch.iso: No such file"),
            (r#"{"image": "/dev/null", "ports": [0]}"#, "ports: 0 is not a valid port"),
            (r#"{"image": "/dev", "disk_size": 99999999999999}"#, "the maximum is"),
            (r#"{"image": "/dev/null", "ports": [22], "bridge": "br0"}"#, "has its own address"),
            (r#"{"image": "/dev/null", "bridge": "b,helper=/x"}"#, "not the name of a network interface"),
            (r#"{"image": "/dev/null", "uuid": "1,a"}"#, "uuid: `1,a` is not a UUID"),
        ] {
            let error = read(&Opaque::from_json(properties)).expect_err(properties);
            assert!(error.message.contains(said), "{properties}: {error}");
        }
        let read =
            read(&Opaque::from_json(r#"{"Kernel": "/dev/null", "DISK_SIZE": 3}"#)).expect("it is valid");
        assert_eq!((read.cpus, read.memory, read.disk_size), (1, 1024, Some(3 << 20)));
        // As Docker's InfraKit kept those of HyperKit.
        let old = r#"{"hyperkit": "", "state_dir": "/vms", "vpnkit_sock": "auto", "vpnkit_key": "", "uuid": "", "disk": "", "iso": "",
                      "vsock": false, "kernel": "/dev/null", "initrd": "/dev/null", "cpus": 1, "memory": 512, "disk_size": 0,
                      "console": 1, "cmdline": "console=ttyS0", "Checksum": "1"}"#;
        assert_eq!(super::read(&Opaque::from_json(old)).expect("it is valid").uuid, None);
    }
}
