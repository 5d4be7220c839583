use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\nretry-after: 7\r\n\r\nhi";

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

/// Reads the head of one request, and answers it.
async fn answer(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), response: &str) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a request"));
    }
    stream.write_all(response.as_bytes()).await.expect("the client waits");
    stream.flush().await.expect("the client waits");
    String::from_utf8(head).expect("text").to_lowercase()
}

async fn get(client: &Client, url: &str, max_body: usize) -> Result<Response<Bytes>, Error> {
    let request = Request::get(url).body(Bytes::new()).expect("a request");
    client.send(request, max_body, Instant::now() + Duration::from_secs(60)).await
}

#[tokio::test]
async fn a_request_that_may_have_arrived_is_told_apart_from_one_that_was_not_sent() {
    let (listener, address) = listen().await;
    let (client, url) = (Client::new(&Config::default()).expect("a client"), format!("http://{address}/"));
    for (response, max_body) in [("", 9), (&OK[..OK.len() - 1], 9), (OK, 1)] {
        let server = async { answer(&mut listener.accept().await.expect("a client").0, response).await };
        let (result, _) = tokio::join!(get(&client, &url, max_body), server);
        assert!(matches!(result, Err(Error::Unanswered(_))), "{response:?}: {result:?}");
    }
    drop(listener);
    assert!(matches!(get(&client, &url, 9).await, Err(Error::NotSent(_))));
}

#[tokio::test]
async fn a_plain_request_goes_to_the_proxy_with_its_url_but_never_for_a_local_address() {
    let ((proxy, proxy_address), (local, local_address)) = (listen().await, listen().await);
    let proxies = Proxies::all(&format!("http://u:p@{proxy_address}"));
    let client = Client::new(&Config { proxies, ..Config::default() }).expect("a client");
    let server = async { answer(&mut proxy.accept().await.expect("a client").0, OK).await };
    let (response, head) = tokio::join!(get(&client, "http://api.invalid/x", 9), server);
    assert!(head.starts_with("get http://api.invalid/x ") && head.contains("proxy-authorization"), "{head}");
    assert_eq!(retry_after(response.expect("a response").headers()), Some(Duration::from_secs(7)));

    let server = async { answer(&mut local.accept().await.expect("a client").0, OK).await };
    let url = format!("http://{local_address}/x");
    let (_, head) = tokio::join!(get(&client, &url, 9), server);
    assert!(head.starts_with("get /x ") && !head.contains("proxy-authorization"), "{head}");
}

#[tokio::test]
async fn a_failed_connection_says_whether_it_went_through_the_proxy() {
    let (_, closed) = listen().await;
    let config = Config { proxies: Proxies::all(&format!("http://u:secret@{closed}")), ..Config::default() };
    let client = Client::new(&config).expect("a client");
    let error = get(&client, "https://api.invalid/", 9).await.expect_err("no proxy").to_string();
    assert!(error.ends_with(&format!("(through the proxy {closed})")), "{error}");
    let error = get(&client, &format!("http://{closed}/"), 9).await.expect_err("no server").to_string();
    assert!(error.contains("never reached through the proxy"), "{error}");
}

#[tokio::test]
async fn a_unix_socket_is_reached_directly_and_gets_no_credentials_of_the_proxy() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("socket");
    let listener = tokio::net::UnixListener::bind(&path).expect("a socket");
    let (_proxy, address) = listen().await;
    let proxies = Proxies::all(&format!("http://u:p@{address}"));
    let client =
        Client::new(&Config { unix_socket: Some(path), proxies, ..Config::default() }).expect("a client");
    let server = async { answer(&mut listener.accept().await.expect("a client").0, OK).await };
    let (_, head) = tokio::join!(get(&client, "http://api.invalid/x", 9), server);
    assert!(head.starts_with("get /x ") && !head.contains("proxy-authorization"), "{head}");
}

#[tokio::test]
async fn https_is_tunnelled_and_verified_against_the_ca_file_on_one_pooled_connection() {
    let own = rcgen::generate_simple_self_signed(["api.invalid".to_owned()]).expect("a certificate");
    let ca_file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&ca_file, own.cert.pem()).expect("a file");
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(crate::crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS12])
        .and_then(|it| it.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key));
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.expect("a server")));
    let (proxy, address) = listen().await;
    let tunnel = async || {
        let mut stream = proxy.accept().await.expect("a client").0;
        let head = answer(&mut stream, "HTTP/1.1 200 OK\r\n\r\n").await;
        assert!(
            head.starts_with("connect api.invalid:443 ") && head.contains("proxy-authorization"),
            "{head}"
        );
        acceptor.accept(stream).await
    };
    let mut config =
        Config { proxies: Proxies::all(&format!("http://u:p@{address}")), pools: true, ..Config::default() };
    let client = Client::new(&config).expect("a client");
    let (untrusted, _) = tokio::join!(get(&client, "https://api.invalid/", 9), tunnel());
    assert!(matches!(&untrusted, Err(Error::NotSent(why)) if why.contains("certificate")), "{untrusted:?}");

    config.tls.ca_file =
        Some(crate::PemFile { path: ca_file.path().to_owned(), decode: String::from_utf8_lossy });
    let client = Client::new(&config).expect("a client");
    let requests = async {
        for _ in 0..2 {
            assert_eq!(get(&client, "https://api.invalid/", 9).await.expect("a response").body(), "hi");
        }
    };
    let server = async {
        let mut stream = tunnel().await.expect("a handshake");
        for _ in 0..2 {
            assert!(!answer(&mut stream, OK).await.contains("proxy-authorization"));
        }
    };
    tokio::join!(requests, server);
}
