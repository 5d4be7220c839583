//! With the real libvirt and QEMU, in a session of its own; and with the driver that libvirt has for tests.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use spi::conformance;
use tempfile::TempDir;
use types::plugin::PluginClass;

use super::*;
use crate::converted;

/// A libvirt of its own, which ends with this.
struct Lab {
    dir: TempDir,
    daemon: Child,
}

impl Drop for Lab {
    fn drop(&mut self) {
        let machines = Connect::open(Some(&self.uri())).and_then(|it| it.list_all_domains(0));
        for machine in machines.into_iter().flatten() {
            let _ = machine.destroy();
        }
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}

impl Lab {
    fn start() -> Self {
        let dir = TempDir::new().expect("a directory");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/libvirt-session");
        let mut command = Command::new(script);
        command.arg(dir.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let daemon = command.spawn().expect("the script is there");
        let lab = Self { dir, daemon };
        let began = Instant::now();
        let host = loop {
            match Connect::open(Some(&lab.uri())) {
                Ok(host) => break host,
                Err(error) => {
                    assert!(began.elapsed() < Duration::from_secs(30), "libvirtd does not answer: {error}")
                }
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        let pool = lab.dir.path().join("pool");
        let xml = format!(
            "<pool type='dir'><name>default</name><target><path>{}</path></target></pool>",
            pool.display()
        );
        StoragePool::create_xml(&host, &xml, 0).expect("a pool");
        lab
    }

    fn uri(&self) -> String {
        format!("qemu+unix:///session?socket={}", self.dir.path().join("run/libvirt/libvirt-sock").display())
    }

    fn volumes(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.dir.path().join("pool")).expect("a directory");
        files.map(|it| it.expect("a file").file_name().to_string_lossy().into_owned()).collect()
    }
}

/// A machine with an empty disk, which is enough to run.
const MACHINE: &str = "<domain type='qemu'><memory unit='MiB'>16</memory><os><type>hvm</type></os></domain>";

fn properties() -> Opaque {
    Opaque::from_json(json!({"XML": MACHINE, "Disk": {"Size": 1}}).to_string())
}

fn spec(properties: &Opaque, token: &str, logical_id: Option<&str>) -> InstanceSpec {
    InstanceSpec {
        properties: properties.clone(),
        tags: Tags::from([(types::tags::INTENT.to_owned(), token.to_owned())]),
        init: "#!/bin/sh\necho hello\n".to_owned(),
        logical_id: logical_id.map(LogicalId::from),
        attachments: vec![],
    }
}

fn machines(uri: &str) -> Machines {
    machines_with_images(uri, None)
}

fn machines_with_images(uri: &str, image_dir: Option<std::path::PathBuf>) -> Machines {
    let setup = Setup { name: "libvirt".to_owned(), directory: "/".into(), options: Default::default() };
    let images = Images::open(&setup, image_dir).expect("there are no options");
    Machines { host: Host::new(uri.to_owned()), images, making: Making::default() }
}

async fn status(machines: &Machines) -> Vec<RunStatus> {
    let all = machines.describe(&Tags::new(), true).await.expect("a listing");
    all.iter().map(|it| it.state.as_ref().expect("it is told").status).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn it_keeps_the_contract_and_leaves_nothing() {
    let lab = Lab::start();
    let plugin = Plugin::default().with_instances("", Arc::new(machines(&lab.uri()))).knowing_tokens();
    let plugins = lab.dir.path().join("plugins");
    let _running = spi::serve(&plugins, "libvirt", plugin).expect("it is served");
    let client = spi::Directory::new(&plugins).find(&"libvirt".into()).expect("found").client();
    let report = conformance::instances(&client, "", &properties()).await;
    assert!(report.passed(), "{report}");
    assert_eq!(report.class, Some(PluginClass::A), "{report}");
    let left = lab.volumes();
    assert!(left.iter().all(|it| it.starts_with("infrakit-")), "only disks of logical ids stay: {left:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn a_machine_outlives_its_end_and_keeps_its_labels() {
    let lab = Lab::start();
    let machines = machines(&lab.uri());
    let id = machines
        .provision(&spec(&properties(), "t-1", Some("db")), &Call::default())
        .await
        .expect("it is made");
    assert_eq!(
        machines.provision(&spec(&properties(), "t-1", Some("db")), &Call::default()).await,
        Ok(id.clone())
    );
    let host = Connect::open(Some(&lab.uri())).expect("it is there");
    let domain = Domain::lookup_by_name(&host, id.as_str()).expect("it is there");
    let xml = domain.get_xml_desc(0).expect("its XML");
    assert_eq!(xml.matches("<disk type='file'").count(), 2, "AppArmor grants access only to paths: {xml}");
    // As the controllers of Docker's InfraKit wrote it.
    let old =
        format!("<infrakit xmlns='{MISSPELLED}'><tag><key>colour</key><value>red</value></tag></infrakit>");
    let places = sys::VIR_DOMAIN_AFFECT_CONFIG | sys::VIR_DOMAIN_AFFECT_LIVE;
    let kind = sys::VIR_DOMAIN_METADATA_ELEMENT as i32;
    domain.set_metadata(kind, Some(&old), Some("old"), Some(MISSPELLED), places).expect("it is written");
    machines
        .label(
            &id,
            &Tags::from([("size".into(), "<3".into()), ("blank".into(), " \t".into())]),
            &Call::default(),
        )
        .await
        .expect("it is labelled");
    domain.destroy().expect("it runs");
    assert_eq!(status(&machines).await, [RunStatus::Stopped]);
    machines.start(&id).await.expect("it is started");
    machines.restart(&id).await.expect("it is restarted");
    domain.suspend().expect("it runs");
    assert_eq!(status(&machines).await, [RunStatus::Paused]);
    machines.start(&id).await.expect("it goes on");
    let all = machines.describe(&Tags::new(), false).await.expect("a listing");
    let tags = &all[0].tags;
    assert_eq!(tags["blank"], " \t");
    assert_eq!(
        (tags["colour"].as_str(), tags["size"].as_str(), all[0].logical_id.clone()),
        ("red", "<3", Some("db".into()))
    );
    machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert!(status(&machines).await.is_empty());
    assert_eq!(lab.volumes(), ["infrakit-db-disk"], "the disk of a logical id stays");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn what_libvirt_refuses_leaves_nothing() {
    let lab = Lab::start();
    let machines = machines(&lab.uri());
    let refused = async |properties: serde_json::Value| {
        let properties = Opaque::from_json(properties.to_string());
        let error = machines.provision(&spec(&properties, "t-1", Some("db")), &Call::default()).await;
        let error = error.expect_err("it is wrong");
        assert!(error.class.is_refusal(), "{error:?}");
        assert!(lab.volumes().is_empty(), "{error}: {:?}", lab.volumes());
        error.message
    };
    let misspelled = MACHINE.replace("memory", "memry");
    let why = refused(json!({"XML": misspelled, "Disk": {"Size": 1}})).await;
    assert!(why.contains("schema"), "{why}");
    for odd in [
        json!({"XML": MACHINE, "Disk": {"Size": 1, "StoragePool": "fast"}}),
        json!({"XML": MACHINE, "Disk": {"Size": 1}, "MetadataStoragePool": "fast"}),
    ] {
        let why = refused(odd).await;
        assert!(why.contains("pool-list"), "{why}");
    }
    let image = lab.dir.path().join("image.qcow2").display().to_string();
    let made = Command::new("qemu-img").args(["create", "-q", "-f", "qcow2", &image, "3M"]).status();
    assert!(made.is_ok_and(|it| it.success()), "there is qemu-img beside libvirt");
    let why = refused(json!({"XML": MACHINE, "Disk": {"Size": 2, "Image": image}})).await;
    assert!(why.contains("the size of the image, 3 MiB"), "{why}");
    let why = refused(json!({"XML": MACHINE, "Disk": {"Size": 1, "Image": "/nosuch.img"}})).await;
    assert!(why.contains("/nosuch.img"), "{why}");
    // A name that somebody else has.
    let id = spec(&properties(), "t-1", None).name(&Call::default());
    let host = Connect::open(Some(&lab.uri())).expect("it is there");
    let other = MACHINE.replace("<memory", &format!("<name>{id}</name><memory"));
    Domain::define_xml(&host, &other).expect("it is defined");
    let why = refused(json!({"XML": MACHINE})).await;
    assert!(why.contains("already exists"), "{why}");
    assert!(status(&machines).await.is_empty(), "it is not ours");
    machines.destroy(&id, "terminate", &Call::default()).await.expect("there is none of ours");
    Domain::lookup_by_name(&host, id.as_str()).expect("it stays");
}

/// As Docker's InfraKit took it, of both generations of libvirt-go-xml.
#[test]
fn domains_of_old_specs_are_what_libvirt_expects() {
    let old = json!({
        "XMLName": {"Space": "", "Local": ""},
        "Type": "test",
        "Name": "old",
        "Metadata": {"XML": "<a:b xmlns:a='http://a.example'/>"},
        "QEMUCommandline": {"Args": [{"Value": "-s"}], "Envs": [{"Name": "A", "Value": "b"}]},
        "Memory": {"Value": 64, "Unit": "MiB"},
        "CurrentMemory": {"Value": 64, "Unit": "MiB"},
        "VCPU": {"Value": 2, "Placement": "static"},
        "OS": {
            "Type": {"Arch": "i686", "Type": "hvm"},
            "Kernel": "/vmlinuz", "Initrd": "/initrd", "Cmdline": "console=ttyS0",
            "BootDevices": [{"Dev": "hd"}]
        },
        "Features": {"ACPI": {}, "APIC": {}, "PAE": {}},
        "OnPoweroff": "destroy", "OnReboot": "restart", "OnCrash": "destroy",
        "Devices": {
            "Emulator": "",
            "Disks": [
                {"Type": "file", "Device": "disk", "Driver": {"Name": "qemu", "Type": "qcow2", "Cache": ""},
                 "Source": {"File": "/disk"}, "Target": {"Dev": "sda", "Bus": "scsi"}, "Serial": "s-1"},
                {"Device": "cdrom", "Source": {"File": {"File": "/cd"}, "StartupPolicy": ""},
                 "Target": {"Dev": "sdb", "Bus": "scsi"}, "ReadOnly": {}}
            ],
            "Interfaces": [
                {"Type": "network", "Source": {"Network": "default"}, "Model": {"Type": "virtio"}},
                {"Source": {"User": {}}, "MAC": null},
                {"Source": {"Network": {"Network": "default"}}, "MAC": {"Address": "52:54:00:00:00:01"}}
            ],
            "Consoles": [{"Type": "pty", "Target": {"Type": "virtio", "Port": 0}}],
            "Graphics": [{"VNC": {"Port": -1, "AutoPort": "yes"}}],
            "RNGs": [
                {"Model": "virtio", "Rate": {"Bytes": 2048}, "Backend": {"Model": "random", "Device": "/dev/urandom"}},
                {"Model": "virtio", "Backend": {"Random": {"Device": "/dev/random"}}}
            ]
        }
    });
    let domain = converted::domain(old.as_object().expect("an object"));
    let xml = domain::written(&domain).expect("it can be written");
    let host = Connect::open(Some("test:///default")).expect("a driver in this process");
    let made = Domain::define_xml_flags(&host, &xml, sys::VIR_DOMAIN_DEFINE_VALIDATE);
    let told = made.unwrap_or_else(|error| panic!("{error}: {xml}")).get_xml_desc(0).expect("it is told");
    for part in [
        "<memory unit='KiB'>65536</memory>",
        "<vcpu placement='static'>2</vcpu>",
        "<kernel>/vmlinuz</kernel>",
        "<boot dev='hd'/>",
        "<acpi/>",
        "<on_reboot>restart</on_reboot>",
        "<source file='/disk'/>",
        "<source file='/cd'/>",
        "<readonly/>",
        "<serial>s-1</serial>",
        "<source network='default'/>",
        "52:54:00:00:00:01",
        "<graphics type='vnc'",
        "<backend model='random'>/dev/urandom</backend>",
        "<console type='pty'>",
    ] {
        assert!(told.contains(part), "{part} is missing in {told}");
    }
}

/// Creates a domain in libvirt's test driver, which checks the XML against libvirt's schema and starts no guest.
async fn simulated(machines: &Machines, token: &str, devices: &str) -> InstanceId {
    let xml = format!(
        "<domain type='test'><memory>16384</memory><os><type>hvm</type></os><devices>{devices}</devices></domain>"
    );
    let properties = Opaque::from_json(json!({"XML": xml}).to_string());
    let spec = InstanceSpec { init: String::new(), ..spec(&properties, token, None) };
    machines.provision(&spec, &Call::default()).await.expect("it is created")
}

#[tokio::test]
async fn a_stopped_machine_stays_listed_and_can_be_started() {
    let machines = machines("test:///default");
    let id = simulated(&machines, "stopped", "").await;
    let status = async || {
        let all = machines.describe(&Tags::new(), false).await.expect("a listing");
        all.into_iter().find(|it| it.id == id).and_then(|it| Some(it.state?.status))
    };
    for _ in 0..2 {
        machines.stop(&id).await.expect("it stops, or is stopped already");
        assert_eq!(status().await, Some(RunStatus::Stopped));
    }
    machines.start(&id).await.expect("it starts");
    assert_eq!(status().await, Some(RunStatus::Running));
}

#[tokio::test]
async fn a_pci_host_device_reaches_the_domain() {
    let machines = machines("test:///default");
    let address = "<address domain='0x0000' bus='0x65' slot='0x00' function='0x0'/>";
    let device =
        format!("<hostdev mode='subsystem' type='pci' managed='yes'><source>{address}</source></hostdev>");
    let id = simulated(&machines, "hostdev", &device).await;
    let xml = machines.host.ask(move |host| known(host, &id)?.0.get_xml_desc(0).map_err(told)).await;
    let xml = xml.expect("it is defined");
    assert!(
        xml.contains("<hostdev mode='subsystem' type='pci' managed='yes'>") && xml.contains(address),
        "{xml}"
    );
}

#[test]
fn what_is_wrong_is_said_with_its_place() {
    for (properties, said) in [
        ("{}", "no domain is defined; set `XML`"),
        (r#"{"XML": "<domain>"}"#, "XML: "),
        (r#"{"XML": "<network/>"}"#, "is `network`, not `domain`"),
        (r#"{"XML": "<domain/>", "Domain": {}}"#, "keep one of them"),
        (r#"{"XML": "<domain/>", "Disc": {}}"#, "did you mean `Disk`?"),
        (r#"{"XML": "<domain/>", "Disk": {}}"#, "Disk.Size: an empty disk needs a size"),
    ] {
        let error = properties::read(&Opaque::from_json(properties)).expect_err(properties);
        assert!(error.message.contains(said), "{properties}: {error}");
    }
    for (uris, said) in [
        ("lab", "write a URI"),
        ("=qemu:///system", "write a URI"),
        ("a=qemu:///system,a=qemu:///session", "duplicate host name"),
    ] {
        let options = [("uris".to_owned(), uris.to_owned())].into();
        let setup = Setup { name: "libvirt".into(), directory: "/plugins".into(), options };
        assert!(make(&setup).err().expect(uris).to_string().contains(said), "{uris}");
    }
}

/// It accepts a call and says nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_does_not_answer_delays_no_other() {
    let dir = TempDir::new().expect("a directory");
    let socket = dir.path().join("mute");
    let _mute = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");
    let (mute, good) =
        (machines(&format!("qemu+unix:///session?socket={}", socket.display())), machines("test:///default"));
    let all = Tags::new();
    let (silent, listed) = tokio::join!(mute.describe(&all, false), good.describe(&all, false));
    assert!(silent.expect_err("it is silent").message.contains("is not responding"));
    listed.expect("it answers");
}

/// The first call goes on when its caller has left.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn a_call_that_is_repeated_too_early_spoils_nothing() {
    let lab = Lab::start();
    let machines = machines(&lab.uri());
    let (spec, call) = (spec(&properties(), "t-1", None), Call::default());
    let both = tokio::join!(machines.provision(&spec, &call), machines.provision(&spec, &call));
    let is_unsure = |it: &Result<InstanceId, Error>| it.as_ref().is_err_and(|it| it.class == Class::Unsure);
    assert!([&both.0, &both.1].into_iter().all(|it| it.is_ok() || is_unsure(it)), "{both:?}");
    let id = machines.provision(&spec, &call).await.expect("it is made");
    assert_eq!(status(&machines).await, [RunStatus::Running]);
    assert_eq!(lab.volumes().len(), 2, "its disk and its boot script");
    machines.destroy(&id, "terminate", &call).await.expect("it is destroyed");
    assert!(lab.volumes().is_empty());
}

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn the_console_log_can_be_read_and_goes_with_its_machine() {
    let lab = Lab::start();
    let machines = machines(&lab.uri());
    let xml = MACHINE.replace("</type>", "</type><bios useserial='yes'/>");
    let properties = Opaque::from_json(json!({"XML": xml, "ConsoleLog": true}).to_string());
    let id =
        machines.provision(&spec(&properties, "t-1", None), &Call::default()).await.expect("it is created");
    let began = Instant::now();
    while !machines.logs(&id, "").await.expect("a log").text.contains("SeaBIOS") {
        assert!(began.elapsed() < Duration::from_secs(60), "the firmware prints nothing");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert_eq!(lab.volumes(), [""; 0]);
}

#[tokio::test]
async fn image_sources_covers_the_disk_and_the_files_of_the_domain() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = [("image-sources".to_owned(), dir.path().display().to_string())].into();
    let setup = Setup { name: "libvirt".to_owned(), directory: "/".into(), options };
    let images = Images::open(&setup, None).expect("the option is valid");
    let machines = Machines { images, ..machines("test:///default") };
    for (path, is_allowed) in
        [(format!("{}/a", dir.path().display()), true), ("/elsewhere/a".to_owned(), false)]
    {
        let disk = format!("<devices><disk><source file='{path}'/></disk></devices></domain>");
        for properties in [
            json!({"XML": MACHINE, "Disk": {"Image": path}}),
            json!({"XML": MACHINE.replace("</os>", &format!("<kernel>{path}</kernel></os>"))}),
            json!({"XML": MACHINE.replace("</domain>", &disk)}),
        ] {
            let properties = Opaque::from_json(properties.to_string());
            assert_eq!(machines.validate(&properties).await.is_ok(), is_allowed, "{properties:?}");
            if !is_allowed {
                let created = machines.provision(&spec(&properties, "t-1", None), &Call::default()).await;
                assert!(created.expect_err("it is refused").message.contains("image-sources"));
            }
        }
    }
}

#[tokio::test]
async fn a_boot_image_requires_a_directory_for_images() {
    let properties = Opaque::from_json(json!({"XML": MACHINE, "Boot": {"prefix": "/os"}}).to_string());
    let error = machines("test:///default").validate(&properties).await.expect_err("there is none");
    assert!(error.message.contains("--set image-dir=DIRECTORY"), "{error}");
}

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn a_boot_image_is_uploaded_for_each_machine_and_deleted_with_it() {
    let lab = Lab::start();
    let machines = machines_with_images(&lab.uri(), Some(lab.dir.path().join("images")));
    let file = |name: &str, mut content: Vec<u8>| {
        content.resize(1 << 20, 0);
        std::fs::write(lab.dir.path().join(name), content).expect("a file");
        lab.dir.path().join(name)
    };
    // Both programs write `!` to the serial port and halt. The kernel has a Multiboot header.
    let (magic, flags, at) = (0x1bad_b002_u32, 1 << 16, 1 << 20);
    let header = [magic, flags, 0u32.wrapping_sub(magic + flags), at, at, 0, 0, at + 32];
    let program = b"\xba\xf8\x03\xb0!\xee\xf4\xeb\xfd";
    let kernel = file("kernel", [&header.map(u32::to_le_bytes).concat(), &b"\x66"[..], program].concat());
    let disk = file("disk", [&program[..], &[0; 501], b"\x55\xaa"].concat());
    let (host, console) =
        (Connect::open(Some(&lab.uri())).expect("a connection"), lab.dir.path().join("console"));
    let serial = format!(
        "<devices><serial type='file'><source path='{}'/></serial></devices></domain>",
        console.display()
    );
    for (token, boot, expected, boots) in [
        (
            "t-1",
            json!({"kernel": kernel, "initrd": disk, "cmdline": "a<b"}),
            "<cmdline>a&lt;b</cmdline>",
            true,
        ),
        ("t-2", json!({"disk": disk}), "-root'", true),
        ("t-3", json!({"iso": disk}), "<boot dev='cdrom'/>", false),
    ] {
        let properties =
            json!({"XML": MACHINE.replace("</domain>", &serial), "Boot": boot, "Disk": {"Size": 1}});
        let spec = spec(&Opaque::from_json(properties.to_string()), token, None);
        let id = machines.provision(&spec, &Call::default()).await.expect(token);
        let xml =
            Domain::lookup_by_name(&host, id.as_str()).and_then(|it| it.get_xml_desc(0)).expect("its XML");
        assert!(xml.contains(expected), "{xml}");
        let began = Instant::now();
        while boots && !std::fs::read(&console).is_ok_and(|it| it.ends_with(b"!")) {
            assert!(began.elapsed() < Duration::from_secs(60), "it does not boot: {xml}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
        std::fs::remove_file(&console).expect("the machine had a console");
        assert_eq!(lab.volumes(), [""; 0]);
    }
}
