//! `infrakit util fileserver`: the files of a folder over HTTP, such as scripts for machines that boot.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use clap::Args;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use tokio::net::TcpListener;
use tower_http::services::ServeFile;
use tower_http::services::fs::ServeFileSystemResponseBody as Body;

use crate::commands::start_logging;
use crate::global::Global;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct FileserverArgs {
    /// Directory to serve
    #[arg(value_name = "DIR")]
    path: PathBuf,
    /// Address to listen on: HOST:PORT, or :PORT for all interfaces
    #[arg(short, long, default_value = ":8080", value_name = "ADDRESS")]
    listen: String,
}

pub(super) async fn run(args: FileserverArgs, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    let folder = Folder::open(&args.path).map_err(|error| {
        Failure::usage(format!("cannot serve {}", args.path.display())).cause(error.to_string())
    })?;
    let listener = listen(&args.listen).await.map_err(|error| {
        Failure::new(format!("cannot listen on {}", args.listen)).cause(error.to_string())
    })?;
    let address = listener.local_addr().map(|it| it.to_string()).unwrap_or_default();
    tracing::info!(folder = %args.path.display(), %address, "serving files without authentication");
    serve(listener, folder).await;
    Ok(0)
}

async fn listen(address: &str) -> io::Result<TcpListener> {
    let Some(port) = address.strip_prefix(':') else { return TcpListener::bind(address).await };
    match TcpListener::bind(format!("[::]:{port}")).await {
        // Without IPv6.
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            TcpListener::bind(format!("0.0.0.0:{port}")).await
        }
        bound => bound,
    }
}

/// Further clients wait in the listen queue.
const MAX_CONNECTIONS: usize = 1024;

async fn serve(listener: TcpListener, folder: Folder) {
    let folder = std::sync::Arc::new(folder);
    let mut listener = spi::listener::Listener::public(listener, MAX_CONNECTIONS);
    loop {
        let (stream, peer) = listener.accept().await;
        let folder = folder.clone();
        tokio::spawn(async move {
            let folder = &*folder;
            let service = service_fn(move |request: Request<Incoming>| async move {
                let (method, path) = (request.method().clone(), request.uri().path().to_owned());
                let response = folder.answer(request).await?;
                tracing::info!(%peer, %method, path, status = response.status().as_u16(), "served");
                Ok::<_, io::Error>(response)
            });
            let mut server = hyper::server::conn::http1::Builder::new();
            // With it, a head that does not arrive ends the connection after 30 s.
            let connection = server.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
            // The error of a client that disconnects is of no interest.
            let _ = connection.await;
        });
    }
}

/// The kernel keeps every path and link inside this folder. `ServeDir` would follow a link out of it.
struct Folder(File);

impl Folder {
    fn open(path: &Path) -> io::Result<Self> {
        let folder = File::open(path)?;
        if !folder.metadata()?.is_dir() {
            return Err(io::Error::other("it is not a directory"));
        }
        let folder = Self(folder);
        // Where the kernel cannot do that, nothing is served.
        folder.find(".")?;
        Ok(folder)
    }

    fn find(&self, path: &str) -> io::Result<File> {
        // Without waiting: a pipe has no end.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let inside = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
        Ok(openat2(&self.0, path, flags, Mode::empty(), inside)?.into())
    }

    async fn answer(&self, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let path = percent_decode_str(request.uri().path().trim_start_matches('/')).decode_utf8_lossy();
        let status = match self.find(&path) {
            _ if ![Method::GET, Method::HEAD].contains(request.method()) => StatusCode::METHOD_NOT_ALLOWED,
            Ok(file) if file.metadata()?.is_file() => {
                let mut response =
                    ServeFile::new(format!("/proc/self/fd/{}", file.as_raw_fd())).try_call(request).await?;
                // That path does not show the file's type, so the client has to guess.
                response.headers_mut().remove(hyper::header::CONTENT_TYPE);
                return Ok(response);
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => StatusCode::FORBIDDEN,
            _ => StatusCode::NOT_FOUND,
        };
        Response::builder().status(status).body(Body::default()).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use std::os::unix::fs::symlink;

    use spi::http::{self, Trust};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn files_of_the_folder_are_served_and_nothing_else_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let folder = dir.path().join("folder");
        std::fs::create_dir_all(folder.join("inner")).expect("a folder");
        std::fs::write(dir.path().join("secret"), "secret").expect("a file");
        std::fs::write(folder.join("boot.sh"), "#!/bin/sh").expect("a file");
        let link = |to: &str, name: &str| symlink(to, folder.join(name)).expect("a link");
        link("../boot.sh", "inner/fine");
        link("../secret", "relative");
        link(&dir.path().join("secret").display().to_string(), "absolute");
        link("..", "up");
        link("/proc/self/root", "magic");
        let listener = listen("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let serving = tokio::spawn(serve(listener, Folder::open(&folder).expect("a folder")));
        for (path, status) in [
            ("boot.sh", 200),
            ("inner/fine", 200),
            ("inner/../boot.sh", 200),
            ("nosuch", 404),
            ("relative", 404),
            ("absolute", 404),
            ("up/secret", 404),
            ("magic/etc/passwd", 404),
            ("../secret", 404),
            ("%2e%2e/secret", 404),
            ("inner/..%2f..%2fsecret", 404),
            ("", 404),
        ] {
            let url = format!("http://{address}/{path}");
            let answer = http::get(&url, Trust::System, 100, Duration::from_secs(10)).await;
            let answer = answer.unwrap_or_else(|why| panic!("{path}: {why}"));
            assert_eq!(answer.status, status, "{path}");
            let text = if status == 200 { "#!/bin/sh" } else { "" };
            assert_eq!(answer.body, text.as_bytes(), "{path}");
        }
        let url = format!("http://{address}/boot.sh");
        for (range, status, text) in
            [("bytes=2-", 206, "/bin/sh"), ("bytes=20-", 416, ""), ("bytes=0-1", 206, "#!")]
        {
            let headers = [("Range".to_owned(), range.to_owned())];
            let answer = http::get_with(&url, &headers, Trust::System, 100, Duration::from_secs(10)).await;
            let answer = answer.expect("an answer");
            assert_eq!((answer.status, answer.body.as_slice()), (status, text.as_bytes()), "{range}");
        }
        serving.abort();
        assert!(Folder::open(&folder.join("boot.sh")).is_err());
    }
}
