use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use serde_json::json;
use spi::{Class, Setup};
use tempfile::TempDir;
use types::Opaque;

use crate::{Boot, Image, Images};

const HOUR: Duration = Duration::from_secs(3600);

/// A directory with the output of a build, and a store.
pub(crate) struct Lab(TempDir);

impl Lab {
    pub(crate) fn with_build(version: &str) -> Self {
        let lab = Self(TempDir::new().expect("a directory"));
        lab.build(version);
        lab
    }

    pub(crate) fn build(&self, version: &str) {
        self.write("os-kernel", b"kernel");
        self.write("os-initrd.img", format!("build {version}").as_bytes());
        self.write("os-cmdline", b"console=ttyS0\n");
    }

    /// Writes a file with an old modification time, as reproducible builds do.
    pub(crate) fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.0.path().join(name);
        let mut file = File::create(&path).expect("a file");
        file.write_all(content)
            .and_then(|()| file.set_modified(SystemTime::now() - HOUR))
            .expect("it is written");
        path
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn boot(&self) -> Boot {
        Boot { prefix: Some(self.path("os")), ..Boot::default() }
    }

    pub(crate) fn setup(&self, options: &[(&str, &str)]) -> Setup {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Setup { name: "test".to_owned(), directory: self.0.path().to_owned(), options }
    }

    pub(crate) fn images(&self) -> Images {
        self.images_in("store")
    }

    fn images_in(&self, dir: &str) -> Images {
        Images::open(&self.setup(&[]), Some(self.path(dir).into())).expect("the options are valid")
    }

    fn stored(&self) -> usize {
        fs::read_dir(self.path("store/sha256")).map_or(0, Iterator::count)
    }
}

fn pinned(boot: &Boot, image: &Image) -> Boot {
    Boot { digest: Some(image.digest.to_string()), ..boot.clone() }
}

fn initrd(image: &Image) -> String {
    fs::read_to_string(image.initrd.as_ref().expect("it has an initrd")).expect("the store has it")
}

#[tokio::test]
async fn the_digest_is_that_of_the_checksums_of_the_files() {
    let lab = Lab::with_build("1");
    let image =
        lab.images().get(&Boot { cmdline: "quiet".to_owned(), ..lab.boot() }).await.expect("an image");
    assert_eq!(image.cmdline, "console=ttyS0 quiet");
    let dir = image.kernel.as_ref().and_then(|it| it.parent()).expect("it has a kernel");
    let sum = Command::new("sh")
        .args(["-c", "sha256sum cmdline initrd kernel | sha256sum"])
        .current_dir(dir)
        .output();
    assert_eq!(
        String::from_utf8_lossy(&sum.expect("sh runs").stdout),
        format!("{}  -\n", image.digest.hex())
    );
}

#[tokio::test]
async fn pinning_adds_the_digest_and_changes_nothing_else() {
    let lab = Lab::with_build("1");
    let images = lab.images();
    let pin = async |text: &str| images.pin(&Opaque::from_json(text)).await.expect(text).as_json().to_owned();
    let text = |digest: &str| {
        format!(
            r#"{{"z": 1.50, "Boot" : {{ "Prefix": {}{digest}}}, "a": {{"boot": {{}}}}}}"#,
            json!(lab.path("os"))
        )
    };
    let first = text(&format!(r#","digest":"{}""#, images.get(&lab.boot()).await.expect("an image").digest));
    for unpinned in ["", r#","digest":"""#, r#","digest":null"#] {
        assert_eq!(pin(&text(unpinned)).await, first);
    }
    lab.build("1");
    assert_eq!(pin(&text("")).await, first, "the same content is the same image");
    lab.build("2");
    assert_ne!(pin(&text("")).await, first);
    for unchanged in
        [first.as_str(), r#"{"kernel": "/os-kernel"}"#, r#"{"boot": {"kernl": 1}}"#, r#"{"boot": null}"#, "3"]
    {
        assert_eq!(pin(unchanged).await, unchanged);
    }
}

#[tokio::test]
async fn a_pinned_image_outlives_its_source_and_another_host_verifies_the_source() {
    let lab = Lab::with_build("1");
    let first = pinned(&lab.boot(), &lab.images().get(&lab.boot()).await.expect("an image"));
    assert_eq!(
        initrd(&lab.images_in("second host").get(&first).await.expect("the source has it")),
        "build 1"
    );
    lab.build("2");
    let error = lab.images_in("third host").get(&first).await.expect_err("the source has changed");
    assert!(
        error.class == Class::InvalidSpec && error.message.contains("has no copy of the image"),
        "{error}"
    );
    fs::remove_file(lab.path("os-kernel")).expect("it exists");
    assert_eq!(initrd(&lab.images().get(&first).await.expect("the store has it")), "build 1");
}

#[tokio::test]
async fn an_unusable_image_is_refused_with_its_field_and_nothing_is_stored() {
    let lab = Lab::with_build("1");
    let file = |name, content: &[u8]| lab.write(name, content).display().to_string();
    let iso = crate::iso::user_data("a", "a", "echo").expect("an ISO image");
    let mut kernel = vec![0; 2048];
    kernel[0x1f1] = 3;
    kernel[0x1f4] = 100;
    kernel[0x202..0x208].copy_from_slice(b"HdrS\x0f\x02");
    for (boot, expected) in [
        (json!({}), "boot: there is nothing to boot"),
        (json!({"prefix": "os"}), "boot.prefix: `os` is neither an absolute path nor a valid URL"),
        (json!({"prefix": "/os", "kernel": "/k"}), "boot.prefix: `prefix` already names a kernel"),
        (json!({"iso": "/i", "cmdline": "quiet"}), "boot.cmdline: an ISO or disk image has its own"),
        (json!({"iso": "/i", "digest": "sha256:../x"}), "boot.digest: `sha256:../x` is not a digest"),
        (json!({"iso": "https://a:b@a.test/i"}), "boot.iso: a user name or password"),
        (json!({"prefix": lab.path("other")}), "other-kernel does not exist; build the image first"),
        (json!({"disk": lab.path("")}), "is not a regular file"),
        (json!({"disk": file("empty", b"")}), "empty is empty"),
        (
            json!({"disk": file("overlay", b"QFI\xfb\0\0\0\x03\0\0\0\0\0\0\x02\x10")}),
            "depends on another file",
        ),
        (json!({"kernel": file("half-kernel", &kernel)}), "it has 2048 bytes, but its header declares 3632"),
        (json!({"iso": file("half.iso", &iso[..36 << 10])}), "half.iso is incomplete"),
    ] {
        let boot: Boot = serde_json::from_value(boot).expect("the fields are known");
        let error = lab.images().get(&boot).await.expect_err(expected);
        assert!(error.class == Class::InvalidSpec && error.message.contains(expected), "{error}");
    }
    assert_eq!(lab.stored(), 0);
    let whole = Boot { iso: Some(file("whole.iso", &iso)), ..Boot::default() };
    assert!(lab.images().get(&whole).await.is_ok_and(|it| it.iso.is_some() && it.kernel.is_none()));
}

#[tokio::test]
async fn an_image_that_is_still_being_written_is_refused() {
    let lab = Lab::with_build("1");
    let (images, boot) = (lab.images(), lab.boot());
    let append = || File::options().append(true).open(lab.path("os-initrd.img")).expect("it exists");
    let writer = append();
    let error = images.get(&boot).await.expect_err("it is open");
    assert!(
        error.message.contains(&format!("process {} has it open for writing", std::process::id())),
        "{error}"
    );
    drop(writer);

    // A writer on another host is visible only by its changes.
    append().write_all(b".").expect("it is written");
    let keep_writing = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(50));
        while append().write_all(b".").is_ok() {
            ticks.tick().await;
        }
    };
    tokio::select! {
        result = images.get(&boot) => assert!(result.is_err_and(|it| it.message.contains("is still being written"))),
        () = keep_writing => panic!("the file cannot be written"),
    }
    assert_eq!(lab.stored(), 0);
    assert!(initrd(&images.get(&boot).await.expect("it has settled")).starts_with("build 1.."));
}

#[tokio::test]
async fn a_sparse_copy_has_the_content_of_its_source() {
    let lab = Lab::with_build("1");
    let mut disk = vec![0; 3 << 20];
    disk[1 << 20] = 7;
    let boot = Boot { disk: Some(lab.write("disk", &disk).display().to_string()), ..Boot::default() };
    let copy = lab.images().get(&boot).await.expect("an image").disk.expect("a disk");
    assert!(copy.format == "raw" && fs::read(copy.path).is_ok_and(|it| it == disk));
}

#[tokio::test]
async fn pruning_spares_held_images_and_those_that_a_rollback_may_need() {
    let lab = Lab::with_build("held");
    let (images, boot) = (lab.images(), lab.boot());
    let held = images.acquire("a", &boot).await.expect("an image");
    lab.build("previous");
    let previous = images.acquire("b", &boot).await.expect("an image");
    images.release("b").expect("it is released");
    for build in 0..13 {
        lab.build(&build.to_string());
        images.get(&boot).await.expect("an image");
    }
    assert_eq!((lab.stored(), initrd(&previous)), (12, "build previous".to_owned()));

    for image in [&held, &previous] {
        let origin = image.kernel.as_ref().expect("a kernel").with_file_name("origin");
        File::open(origin).and_then(|it| it.set_modified(SystemTime::now() - 721 * HOUR)).expect("it exists");
    }
    lab.build("next");
    images.get(&boot).await.expect("an image");
    assert_eq!(initrd(&held), "build held");
    assert!(images.get(&pinned(&boot, &previous)).await.is_err(), "it has expired");
}

/// A web server with one file, which counts the requests for the whole file.
struct WebServer {
    url: String,
    /// The headers and the body of the file, and the number of downloads.
    state: Arc<Mutex<(String, String, usize)>>,
}

impl WebServer {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let state = Arc::new(Mutex::new((String::new(), String::new(), 0)));
        let shared = state.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let request = lines.take_while(|it| !it.is_empty()).collect::<Vec<_>>().join("\n");
                let (headers, body, downloads) = &mut *shared.lock().expect("no thread panics");
                let response = if request.starts_with("GET /latest") {
                    "302 Found\r\nLocation: /disk\r\n\r\n".to_owned()
                } else if request.starts_with("GET /disk") {
                    *downloads += usize::from(!request.contains("range:"));
                    format!("200 OK\r\n{headers}\r\n\r\n{body}")
                } else {
                    "404 Not Found\r\n\r\n".to_owned()
                };
                let _ = write!(stream, "HTTP/1.1 {response}");
            }
        });
        Self { url, state }
    }

    fn publish(&self, headers: &str, body: &str) {
        *self.state.lock().expect("no thread panics") = (headers.to_owned(), body.to_owned(), 0);
    }

    fn boot(&self, path: &str) -> Boot {
        Boot { disk: Some(format!("{}/{path}?signature=hidden", self.url)), watch: true, ..Boot::default() }
    }
}

#[tokio::test]
async fn a_url_is_downloaded_once_for_each_version() {
    let (lab, server) = (Lab::with_build("1"), WebServer::start());
    let images = lab.images();
    for version in ["one", "two"] {
        server.publish(&format!("ETag: \"{version}\"\r\nContent-Length: 3"), version);
        for _ in 0..3 {
            let disk = images.get(&server.boot("latest")).await.expect("an image").disk.expect("a disk");
            assert_eq!(fs::read_to_string(disk.path).expect("the store has it"), version);
        }
        assert_eq!(server.state.lock().expect("no thread panics").2, 1);
    }
}

#[tokio::test]
async fn urls_that_differ_in_their_query_are_each_downloaded_once() {
    let (lab, server) = (Lab::with_build("1"), WebServer::start());
    let images = lab.images();
    server.publish("ETag: \"one\"\r\nContent-Length: 3", "one");
    for path in ["disk?a", "disk?b", "disk?a", "disk?b"] {
        images.get(&server.boot(path)).await.expect("an image");
    }
    assert_eq!(server.state.lock().expect("no thread panics").2, 2);
}

#[tokio::test]
async fn files_that_are_renamed_one_after_the_other_are_never_mixed() {
    let lab = Lab::with_build("1");
    let next = [lab.write("next-kernel", b"next"), lab.write("next-initrd", b"build 2")];
    let images = lab.images();
    fs::rename(&next[0], lab.path("os-kernel")).expect("it is renamed");
    let (boot, rename) = (lab.boot(), async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        fs::rename(&next[1], lab.path("os-initrd.img")).expect("it is renamed");
    });
    match tokio::join!(images.get(&boot), rename).0 {
        Ok(image) => assert_eq!(initrd(&image), "build 2"),
        Err(error) => assert!(error.message.contains("still being written"), "{error}"),
    }
}

#[tokio::test]
async fn a_secret_as_a_location_is_refused_instead_of_left_unpinned() {
    let properties = Opaque::from_json(json!({"boot": {"prefix": "secret://place"}}).to_string());
    let error = Lab::with_build("1").images().pin(&properties).await.expect_err("it is refused");
    assert_eq!(error.class, Class::InvalidSpec);
}

#[tokio::test]
async fn a_failed_download_is_refused_without_showing_the_query() {
    let (lab, server) = (Lab::with_build("1"), WebServer::start());
    for (path, headers, class, expected) in [
        ("other", "", Class::InvalidSpec, "does not exist: the server answered 404"),
        ("disk", "Content-Length: 4", Class::InvalidSpec, "neither ETag nor Last-Modified"),
        ("disk", "ETag: \"1\"\r\nContent-Length: 9", Class::Internal, "cannot be downloaded"),
    ] {
        server.publish(headers, "half");
        let error = lab.images().get(&server.boot(path)).await.expect_err(expected);
        assert!(
            error.class == class && error.message.contains(expected) && !error.message.contains("hidden"),
            "{error}"
        );
    }
    assert_eq!(lab.stored(), 0);
}

#[tokio::test]
async fn images_come_only_from_the_allowed_locations() {
    let (lab, other) = (Lab::with_build("1"), Lab::with_build("2"));
    let images =
        Images::open(&lab.setup(&[("image-sources", &lab.path(""))]), Some(lab.path("store").into()))
            .unwrap();
    std::os::unix::fs::symlink(other.path("os-kernel"), lab.path("link")).unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    for disk in [
        other.path("os-kernel"),
        other.path("missing"),
        lab.path("link"),
        format!("http://{}/a", server.local_addr().unwrap()),
    ] {
        let error = images.get(&Boot { disk: Some(disk), ..Boot::default() }).await.unwrap_err();
        assert!(error.message.contains("image-sources"), "{error}");
    }
    assert!(images.get(&lab.boot()).await.is_ok());

    assert!(images.check_allowed(&lab.write("flat", b"QFI\xfb")).is_ok());
    assert!(images.check_allowed(&lab.write("overlay", b"QFI\xfb\0\0\0\x0312345678")).is_err());
}
