//! With the real QEMU. The machines have an empty disk, which is enough to run.

use rustix::process::{Signal, kill_process};
use spi::conformance;
use tempfile::TempDir;
use types::LogicalId;
use types::plugin::PluginClass;

use super::*;

fn open(home: PathBuf) -> Machines {
    let program = format!("qemu-system-{}", std::env::consts::ARCH).into();
    let setup = Setup { name: "qemu".to_owned(), directory: home.clone(), options: Default::default() };
    let sources = BootSources::open(&setup, &home).expect("there are no options");
    Machines::open(home, Qemu { program, accel: "tcg".into() }, sources).expect("a directory")
}

fn bed() -> (TempDir, Machines, String) {
    let dir = TempDir::new().expect("a directory");
    let image = dir.path().join("empty, and odd.img");
    std::fs::File::create(&image).and_then(|it| it.set_len(1 << 20)).expect("an image");
    let machines = open(dir.path().join("machines"));
    let properties = json!({"image": image, "iso": image, "memory": 16, "ports": [22]}).to_string();
    (dir, machines, properties)
}

fn spec(properties: &str, token: &str, logical_id: Option<&str>) -> InstanceSpec {
    InstanceSpec {
        properties: Opaque::from_json(properties),
        tags: Tags::from([(types::tags::INTENT.to_owned(), token.to_owned())]),
        init: "#!/bin/sh\necho hello\n".to_owned(),
        logical_id: logical_id.map(LogicalId::from),
        attachments: vec![],
    }
}

async fn status(machines: &Machines) -> Vec<RunStatus> {
    let all = machines.describe(&Tags::new(), true).await.expect("a listing");
    all.iter().map(|it| it.state.as_ref().expect("it is told").status).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn it_keeps_the_contract_and_leaves_nothing() {
    let (dir, machines, properties) = bed();
    let home = machines.home.clone();
    let plugin = Plugin::default().with_instances("", Arc::new(machines)).knowing_tokens();
    let plugins = dir.path().join("plugins");
    let _running = spi::serve(&plugins, "qemu", plugin).expect("it is served");
    let client = spi::Directory::new(&plugins).find(&"qemu".into()).expect("found").client();
    let report = conformance::instances(&client, "", &Opaque::from_json(&properties)).await;
    assert!(report.passed(), "{report}");
    assert_eq!(report.class, Some(PluginClass::A), "{report}");
    let left = std::fs::read_dir(home).expect("a directory").map(|it| it.expect("an entry").file_name());
    let left: std::collections::BTreeSet<_> = left.collect();
    assert_eq!(left.into_iter().collect::<Vec<_>>(), ["disks", "lock"], "the disk of a logical id stays");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn a_machine_runs_without_its_plugin_and_is_started_again() {
    let (_dir, machines, properties) = bed();
    let spec = spec(&properties, "t-1", Some("10.0.0.9"));
    let id = machines.provision(&spec, &Call::default()).await.expect("it is made");
    let process = || machines.find(&id).expect("it can be read").expect("it is there").process();
    let first = process().expect("it runs");
    // Another plugin process on the same directory, at the same time.
    let next = open(machines.home.clone());
    assert_eq!(next.provision(&spec, &Call::default()).await, Ok(id.clone()));
    assert_eq!((process(), status(&next).await), (Some(first), vec![RunStatus::Running]));
    kill_process(first, Signal::KILL).expect("it is there");
    let began = std::time::Instant::now();
    while process().is_some() {
        assert!(began.elapsed() < Duration::from_secs(10), "it does not end");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(status(&machines).await, [RunStatus::Stopped]);
    machines.start(&id).await.expect("it is started");
    let second = process().expect("it runs");
    machines.restart(&id).await.expect("it is restarted");
    assert!(process().is_some_and(|it| it != second));
    for _ in 0..2 {
        machines.stop(&id).await.expect("it stops, or is stopped already");
        assert_eq!(status(&machines).await, [RunStatus::Stopped]);
    }
    machines.start(&id).await.expect("it is started");
    // Its disk is the next one's.
    let disk = machines.home.join("disks/10.0.0.9");
    let before = std::fs::metadata(&disk).expect("it has a disk").modified().expect("a time");
    machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert!(status(&machines).await.is_empty());
    assert_eq!(std::fs::metadata(&disk).expect("it stays").modified().expect("a time"), before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn what_cannot_be_started_leaves_nothing() {
    let (dir, machines, properties) = bed();
    let odd = properties.replace("\"ports\":[22]", "\"bridge\":\"nosuch\"");
    assert_ne!(odd, properties);
    let error = machines.provision(&spec(&odd, "t-1", None), &Call::default()).await.expect_err("no bridge");
    assert!(error.class.is_refusal() && error.message.contains("bridge"), "{error}");
    assert!(status(&machines).await.is_empty());
    machines.provision(&spec(&odd, "t-3", Some("db")), &Call::default()).await.expect_err("no bridge");
    assert!(!machines.home.join("disks/db").exists(), "nor does a disk of what was wrong");
    let small = properties.replace("\"memory\"", "\"disk_size\":1,\"memory\"");
    std::fs::File::options()
        .write(true)
        .open(dir.path().join("empty, and odd.img"))
        .and_then(|it| it.set_len(3 << 20))
        .expect("it is there");
    let error =
        machines.provision(&spec(&small, "t-5", None), &Call::default()).await.expect_err("it would be cut");
    assert!(error.message.contains("the size of the image, 3 MiB"), "{error}");
    // A kernel and a disk, which are both booted from.
    let kernel = json!({"kernel": machines.qemu.program, "disk_size": 1}).to_string();
    let error =
        machines.provision(&spec(&kernel, "t-4", None), &Call::default()).await.expect_err("no program");
    assert!(!error.message.contains("bootindex"), "{error}");
    let error = machines.provision(&spec(&properties, "t-2", Some("../a")), &Call::default()).await;
    assert!(error.expect_err("it is no name").message.contains("cannot be used as a disk name"));
    assert!(status(&machines).await.is_empty());
}

/// A boot sector that prints `R`, waits for ACPI's power button, prints `D`, and switches the machine off.
#[cfg(target_arch = "x86_64")]
const GUEST: [&[u8]; 5] = [
    b"\xfa\xba\x02\x06\xb8\x00\x01\xef",     // cli; PM1_EN = PWRBTN
    b"\xba\xf8\x03\xb0R\xee",                // COM1 = 'R'
    b"\xba\x00\x06\xed\xf6\xc4\x01\x74\xfa", // until PM1_STS & PWRBTN
    b"\xba\xf8\x03\xb0D\xee",                // COM1 = 'D'
    b"\xba\x04\x06\xb8\x00\x20\xef\xf4",     // PM1_CNT = SLP_EN; hlt
];

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn a_guest_that_is_halted_does_not_run_and_one_whose_disk_stays_may_shut_down() {
    let (dir, machines, _) = bed();
    let (image, mut disk) = (dir.path().join("guest.img"), GUEST.concat());
    disk.resize(1 << 20, 0);
    disk[510..512].copy_from_slice(b"\x55\xaa");
    std::fs::write(&image, disk).expect("an image");
    let spec = spec(&json!({"image": image, "memory": 16}).to_string(), "t-1", Some("db"));
    let id = machines.provision(&spec, &Call::default()).await.expect("it is made");
    let (place, console) = (machines.home.join(id.as_str()), dir.path().join("console"));
    std::fs::hard_link(place.join("console"), &console).expect("it is there");
    let (began, printed) = (std::time::Instant::now(), || std::fs::read(&console).expect("a file"));
    while !printed().ends_with(b"R") {
        assert!(began.elapsed() < Duration::from_secs(60), "it does not boot");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for (command, then) in [("stop", RunStatus::Paused), ("cont", RunStatus::Running)] {
        qmp::execute(&place, command).await.expect("it answers");
        assert_eq!(status(&machines).await, [then]);
    }
    machines.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert!(printed().ends_with(b"RD"));
}

/// A kernel by the Multiboot specification, with its addresses in its header, that writes a line to the serial port.
#[cfg(target_arch = "x86_64")]
fn kernel_that_says(line: &str) -> Vec<u8> {
    let (magic, flags, at) = (0x1bad_b002_u32, 1 << 16, 1 << 20);
    let header = [magic, flags, 0u32.wrapping_sub(magic + flags), at, at, 0, 0, at + 32];
    let mut kernel: Vec<u8> = header.into_iter().flat_map(u32::to_le_bytes).collect();
    // mov dx, 0x3f8; for each byte: mov al, BYTE; out dx, al; and then hlt for ever.
    kernel.extend([0x66, 0xba, 0xf8, 0x03]);
    kernel.extend(line.bytes().flat_map(|byte| [0xb0, byte, 0xee]));
    kernel.extend([0xf4, 0xeb, 0xfd]);
    kernel.resize(8192, 0);
    kernel
}

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn a_kernel_is_booted_directly_on_every_kind_of_machine() {
    let (dir, machines, _) = bed();
    let kernel = dir.path().join("kernel");
    std::fs::write(&kernel, kernel_that_says("booted\n")).expect("a file");
    for machine in ["pc", "q35", "microvm"] {
        let properties = json!({"kernel": kernel, "machine": machine, "memory": 32}).to_string();
        let id =
            machines.provision(&spec(&properties, machine, None), &Call::default()).await.expect(machine);
        let booted = async {
            while !machines.logs(&id, "").await.is_ok_and(|it| it.text.contains("booted")) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let booted = tokio::time::timeout(Duration::from_secs(60), booted).await;
        machines.destroy(&id, "terminate", &Call::default()).await.expect("it goes");
        booted.unwrap_or_else(|_| panic!("the kernel says nothing on a {machine}"));
    }
}

/// A disk whose boot sector prints a line to the serial port.
#[cfg(target_arch = "x86_64")]
fn disk_that_says(line: &str) -> Vec<u8> {
    // mov dx, 0x3f8; for each byte: mov al, BYTE; out dx, al; and then hlt for ever.
    let mut disk = vec![0xba, 0xf8, 0x03];
    disk.extend(line.bytes().flat_map(|byte| [0xb0, byte, 0xee]));
    disk.extend([0xf4, 0xeb, 0xfd]);
    disk.resize(1 << 20, 0);
    disk[510..512].copy_from_slice(b"\x55\xaa");
    disk
}

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn a_machine_keeps_its_boot_image_and_its_successor_gets_the_new_one() {
    let (dir, machines, _) = bed();
    let (file, call) = (dir.path().join("os"), Call::default());
    let printed = async |id: &InstanceId| {
        let began = std::time::Instant::now();
        loop {
            let text = machines.logs(id, "").await.expect("a console").text;
            if text.ends_with('\n') || began.elapsed() > Duration::from_secs(60) {
                return text;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    for (field, build) in [("disk", disk_that_says as fn(&str) -> Vec<u8>), ("kernel", kernel_that_says)] {
        let properties = json!({"boot": {field: file}, "disk_size": 1, "memory": 32}).to_string();
        std::fs::write(&file, build("old\n")).expect("a file");
        let first = machines.provision(&spec(&properties, "t-1", Some("db")), &call).await.expect(field);
        std::fs::write(&file, build("new\n")).expect("a file");
        machines.restart(&first).await.expect("it is restarted");
        let before = printed(&first).await;
        machines.known(&first).expect("it exists").stop().await.expect("it stops");
        machines.destroy(&first, "rolling_update", &call).await.expect("it is destroyed");
        let second = machines.provision(&spec(&properties, "t-2", Some("db")), &call).await.expect(field);
        let after = printed(&second).await;
        machines.known(&second).expect("it exists").stop().await.expect("it stops");
        machines.destroy(&second, "terminate", &call).await.expect("it is destroyed");
        assert_eq!((before.as_str(), after.as_str()), ("old\n", "new\n"), "{field}");
    }
    assert_eq!(state::names(&machines.home.join("images/holds")), Ok(vec![]));
}

#[tokio::test]
async fn no_machine_is_created_from_a_missing_boot_image() {
    let (dir, machines, _) = bed();
    let properties = json!({"boot": {"prefix": dir.path().join("os")}}).to_string();
    let error =
        machines.provision(&spec(&properties, "t-1", None), &Call::default()).await.expect_err("no image");
    assert!(error.class.is_refusal() && error.message.contains("os-kernel does not exist"), "{error}");
    assert_eq!(state::names(&machines.home), Ok(vec!["lock".to_owned()]));
}
