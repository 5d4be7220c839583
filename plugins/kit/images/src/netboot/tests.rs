use std::net::IpAddr;
use std::time::Duration;

use kit::http::{Bytes, Client, Config, Method, Request};
use tokio::time::Instant;

use super::routes::Reply;
use super::*;
use crate::tests::Lab;

const MAC: &str = "52:54:00:AA:00:01";
const BY_MAC: &str = "/52-54-00-aa-00-01.ipxe";

fn serve(lab: &Lab) -> Netboot {
    let setup = lab.setup(&[("netboot-listen", "127.0.0.1:0")]);
    Netboot::start(&setup, &lab.images()).expect("the server starts")
}

async fn register(netboot: &Netboot, lab: &Lab, key: &str) -> String {
    let (macs, user_data) = (&[MAC.to_owned()], &format!("echo secret of {key}"));
    let machine = Machine { key, hostname: "db-1", macs, boot: &lab.boot(), user_data };
    netboot.register(machine).await.expect("it is registered")
}

async fn request(method: Method, url: &str) -> (u16, String) {
    let request = Request::builder().method(method).uri(url).body(Bytes::new()).expect("a request");
    let client = Client::new(&Config::default()).expect("a client");
    let response =
        client.send(request, 1 << 20, Instant::now() + Duration::from_secs(30)).await.expect("a response");
    (response.status().as_u16(), String::from_utf8_lossy(response.body()).into_owned())
}

async fn get(url: &str) -> (u16, String) {
    request(Method::GET, url).await
}

fn file(script_url: &str, name: &str) -> String {
    script_url.replace(".ipxe", &format!("/{name}"))
}

fn token(script_url: &str) -> &str {
    script_url.rsplit('/').next().and_then(|it| it.strip_suffix(".ipxe")).expect("the URL of a script")
}

#[tokio::test]
async fn a_machine_gets_its_own_image_and_its_boot_data_once() {
    let lab = Lab::with_build("1");
    let netboot = serve(&lab);
    let url = register(&netboot, &lab, "a").await;
    lab.build("2");
    let token = token(&url);
    let expected = format!(
        "#!ipxe\nkernel {token}/kernel initrd=initrd initrd=boot-data console=ttyS0\n\
         initrd {token}/initrd\ninitrd {token}/boot-data\nboot\n"
    );
    assert_eq!(get(&url).await, (200, expected));
    assert_eq!(get(&file(&url, "kernel")).await, (200, "kernel".to_owned()));
    assert_eq!(get(&file(&url, "initrd")).await, (200, "build 1\0".to_owned()));
    assert_eq!(request(Method::HEAD, &file(&url, "boot-data")).await.0, 405);
    assert_eq!(netboot.fetched("a"), Ok(false));

    let data = file(&url, "boot-data");
    let replies = futures_util::future::join_all((0..8).map(|_| get(&data))).await;
    let delivered: Vec<_> = replies.iter().filter(|(status, _)| *status == 200).collect();
    assert_eq!(delivered.len(), 1, "{replies:?}");
    assert!(
        delivered[0].1.contains("infrakit/user-data\0\0\0\0#!/bin/sh\necho secret of a"),
        "{delivered:?}"
    );
    assert_eq!(netboot.fetched("a"), Ok(true));
    assert_eq!(register(&netboot, &lab, "a").await, url);
    assert!(!get(&url).await.1.contains("boot-data"), "a reboot must not fail on the missing data");

    netboot.offer_again("a").expect("it is offered");
    assert_eq!((get(&data).await.0, get(&data).await.0), (200, 403));
    netboot.forget("a").and_then(|()| netboot.forget("a")).expect("it is idempotent");
    assert_eq!((get(&url).await.0, get(&file(&url, "kernel")).await.0), (404, 404));
}

#[tokio::test]
async fn a_registration_and_its_delivery_survive_a_restart() {
    let lab = Lab::with_build("1");
    let token = token(&register(&serve(&lab), &lab, "a").await).to_owned();
    for expected in [200, 403] {
        let netboot = serve(&lab);
        assert_eq!(get(&format!("{}/{token}/boot-data", netboot.url().expect("it is on"))).await.0, expected);
    }
}

#[tokio::test]
async fn a_wrong_token_or_file_name_gets_nothing() {
    let lab = Lab::with_build("1");
    let netboot = serve(&lab);
    let url = register(&netboot, &lab, "a").await;
    let (base, token) = (netboot.url().expect("it is on"), token(&url));
    let guessed = format!("{}{}", &token[..token.len() - 32], "0".repeat(32));
    for path in [
        format!("{guessed}.ipxe"),
        format!("{guessed}/boot-data"),
        format!("{token}/origin"),
        format!("{token}/../lock"),
    ] {
        assert_eq!(get(&format!("{base}/{path}")).await.0, 404, "{path}");
    }
    let (status, why) = get(&format!("{base}{BY_MAC}")).await;
    assert!(status == 403 && why.contains("netboot-routed=true"), "{why}");
    assert_eq!(netboot.fetched("a"), Ok(false));
}

/// Routes on a host whose neighbors are the registered machine, at 10.0.0.1, and another machine at 10.0.0.2.
fn routes(lab: &Lab, trusts_routed: bool) -> impl Fn(&str, &str) -> Result<String, &'static str> + use<> {
    let table = "IP address HW type Flags HW address Mask Device\n10.0.0.1 0x1 0x2 52:54:00:aa:00:01 * br0\n\
                 10.0.0.2 0x1 0x2 52:54:00:aa:00:02 * br0\n";
    let images = lab.images();
    let (store, any_machine) = (images.store().expect("a store").clone(), images.id_of(ANY_MACHINE));
    let routes = Routes { store, trusts_routed, any_machine, arp_table: lab.write("arp", table.as_bytes()) };
    move |path, client| match routes
        .reply(path, client.parse::<IpAddr>().expect("an address"))
        .expect("a reply")
    {
        Reply::Bytes(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Reply::Forbidden(why) => Err(why),
        Reply::NotFound | Reply::File { .. } => Err("not found"),
    }
}

#[tokio::test]
async fn only_the_owner_of_a_mac_address_gets_its_script_and_boot_data() {
    let lab = Lab::with_build("1");
    let netboot = serve(&lab);
    let url = register(&netboot, &lab, "a").await;
    let (reply, data) = (routes(&lab, true), format!("/{}/boot-data", token(&url)));
    assert_eq!(reply(BY_MAC, "10.0.0.2"), Err("the request comes from another MAC address"));
    assert!(reply(BY_MAC, "10.9.0.1").is_ok(), "the first routed client is believed");
    assert_eq!(reply(BY_MAC, "10.9.0.2"), Err("another client has already claimed this MAC address"));
    assert!(
        reply(BY_MAC, "10.0.0.1").is_ok_and(|it| it.contains(token(&url))),
        "a verified client takes over"
    );
    assert_eq!(reply(&data, "10.9.0.1"), Err("the boot data belongs to another machine"));
    assert!(reply(&data, "10.0.0.1").is_ok_and(|it| it.contains("secret of a")));
}

#[tokio::test]
async fn a_client_is_not_taken_for_a_routed_one_if_the_arp_table_cannot_be_read() {
    let lab = Lab::with_build("1");
    let (netboot, images) = (serve(&lab), lab.images());
    register(&netboot, &lab, "a").await;
    let (store, any_machine) = (images.store().expect("a store").clone(), images.id_of(ANY_MACHINE));
    let arp_table = lab.write("arp", b"").with_extension("missing");
    let routes = Routes { store, trusts_routed: true, any_machine, arp_table };
    let error = routes.reply(BY_MAC, [10, 0, 0, 2].into()).expect_err("no script");
    assert!(error.message.contains("arp.missing"), "{error}");
}

#[tokio::test]
async fn a_mac_address_belongs_to_its_latest_registration() {
    let lab = Lab::with_build("1");
    let (netboot, reply) = (serve(&lab), routes(&lab, false));
    register(&netboot, &lab, "first tenant").await;
    let url = register(&netboot, &lab, "second tenant").await;
    register(&netboot, &lab, "first tenant").await;
    assert!(reply(BY_MAC, "10.0.0.1").is_ok_and(|it| it.contains(token(&url))));
    netboot.forget("second tenant").expect("it is removed");
    assert_eq!(reply(BY_MAC, "10.0.0.1"), Err("not found"));
    netboot.register_any(&lab.boot()).await.expect("it is registered");
    assert!(reply(BY_MAC, "10.0.0.1").is_ok_and(|it| it.contains("/initrd") && !it.contains("boot-data")));
}

#[tokio::test]
async fn what_ipxe_would_interpret_is_refused() {
    let lab = Lab::with_build("1");
    let netboot = serve(&lab);
    for cmdline in
        ["a || shell", "a && b", "a ; b", "a #b", "a=${mac}", "a\\", "a\nshell", "a=\"b  c\"", "a=é"]
    {
        let error =
            netboot.check(&Boot { cmdline: cmdline.to_owned(), ..lab.boot() }).await.expect_err(cmdline);
        assert_eq!(error.problems[0].path, "boot.cmdline", "{error}");
    }
    let harmless = Boot { cmdline: "ds=nocloud;s=x  a=\"b c\" b=$c d=e#f".to_owned(), ..lab.boot() };
    assert_eq!(netboot.check(&harmless).await, Ok(()));
    let iso = Boot { iso: Some("/os.iso".to_owned()), ..Boot::default() };
    assert!(netboot.check(&iso).await.is_err_and(|it| it.message.contains("only a kernel with an initrd")));
}

#[tokio::test]
async fn wrong_options_are_refused_with_a_remedy() {
    let lab = Lab::with_build("1");
    let listen = ("netboot-listen", "127.0.0.1:0");
    for (options, expected) in [
        (&[("netboot-listen", "8080")][..], "write IP:PORT"),
        (&[("netboot-listen", "0.0.0.0:0")], "also set netboot-url"),
        (&[("netboot-url", "http://a.test")], "requires --set netboot-listen"),
        (&[listen, ("netboot-url", "http://a.test/${x}")], "write a URL"),
        (&[listen, ("netboot-routed", "yes")], "write true or false"),
    ] {
        let error = Netboot::start(&lab.setup(options), &lab.images()).err().expect(expected);
        assert!(error.to_string().contains(expected), "{error}");
    }
    let off = Netboot::start(&lab.setup(&[]), &lab.images()).expect("the server is optional");
    assert!(off.check(&lab.boot()).await.is_err_and(|it| it.message.contains("--set netboot-listen")));
}
