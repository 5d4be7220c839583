//! Scripts and templates from elsewhere: files and URLs, as far as the operator of a plugin allows them.

mod metadata;
mod place;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use data_encoding::HEXLOWER;
use jiff::tz::TimeZone;
use rand::Rng;
use sha2::{Digest, Sha256};
use template::{Budget, Cost, Host, Rendered, Scope, Template, Value, Wish, Zone};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::directory::Directory;
use crate::error::Error;
use crate::file::read_limited;
use crate::http::{self, Response, Trust};
use crate::interface::flavor::Source;
use crate::secrets;

/// The largest script that is read, in bytes.
pub const LARGEST_SCRIPT: usize = 1 << 20;

/// How long a server may take to give one.
const LONGEST_FETCH: Duration = Duration::from_secs(10);

const MAX_REDIRECTS: usize = 5;

/// After this time, a plugin's rendering may read nothing more. Its caller has given up long before.
const RENDER_TIMEOUT: Duration = Duration::from_secs(60);
const SMALL_RENDERING: Cost = Cost { steps: 20_000, written: 256 << 10, handled: 2 << 20 };

/// Where scripts may come from. By default from nowhere: anybody who commits a group could read the files of the machine
/// on which a plugin runs, and what its network answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scripts {
    /// From these directories and URL prefixes, and what they have below them; with what to do when it is not enough.
    Below(Vec<String>, &'static str),
    /// From anywhere, with the environment of this process: for whoever could read all that without us.
    Anywhere,
}

impl Default for Scripts {
    fn default() -> Self {
        Scripts::Below(Vec::new(), OF_A_PLUGIN)
    }
}

const OF_A_PLUGIN: &str = "to allow it, start the plugin with --set scripts=DIR_OR_URL[,DIR_OR_URL]";

impl Scripts {
    /// From the places that an option lists, separated by commas.
    pub fn below(places: &str) -> Self {
        let places = places.split(',').map(str::trim).filter(|it| !it.is_empty());
        Scripts::Below(places.map(str::to_owned).collect(), OF_A_PLUGIN)
    }

    /// The text at a URL: `http://`, `https://`, `file://`, a path, or `str://` with the text itself.
    pub async fn fetch(&self, url: &str) -> Result<String, Error> {
        self.fetch_with(url, &[]).await
    }

    async fn fetch_with(&self, url: &str, headers: &[(String, String)]) -> Result<String, Error> {
        if let Some(text) = url.strip_prefix("str://") {
            return Ok(text.to_owned());
        }
        let bytes = match http::is_url(url) {
            true => {
                let download = tokio::time::timeout(LONGEST_FETCH, self.download(url, headers)).await;
                download
                    .map_err(|_| Error::internal(format!("{url}: no response within {LONGEST_FETCH:?}")))??
            }
            false => self.read_file(url)?,
        };
        let text =
            types::document::decode_text(&bytes).map_err(|why| Error::invalid(format!("{url}: {why}")))?;
        Ok(text.into_owned())
    }

    /// The boot script at a URL, with LF line ends, and the record of it for [`Source::tags`].
    pub async fn fetch_with_sources(&self, url: &str) -> Result<(String, Vec<Source>), Error> {
        let text = self.fetch(url).await?;
        let sources = Vec::from_iter((!url.starts_with("str://")).then(|| source(url, &text)));
        Ok((LineEnds::Lf.apply(text), sources))
    }

    /// Whether this URL or path may be read.
    pub fn allows(&self, url: &str) -> bool {
        let Scripts::Below(places, _) = self else { return true };
        if http::is_url(url) {
            return places.iter().any(|it| place::contains(it, url));
        }
        // Resolved first, so that neither `..` nor a link leads out of an allowed directory. A missing file is judged by its
        // nearest directory, so that the error does not reveal which files exist elsewhere.
        let path = std::path::absolute(path_of(url)).unwrap_or_default();
        let nearest = path.ancestors().find_map(|it| it.canonicalize().ok()).unwrap_or_default();
        places.iter().any(|it| path_of(it).canonicalize().is_ok_and(|place| nearest.starts_with(place)))
    }

    fn check(&self, url: &str) -> Result<(), Error> {
        match self {
            Scripts::Below(_, remedy) if !self.allows(url) => {
                Err(Error::invalid(format!("{url}: this location is not allowed; {remedy}")))
            }
            _ => Ok(()),
        }
    }

    fn read_file(&self, url: &str) -> Result<Vec<u8>, Error> {
        let not_read = |why: &dyn std::fmt::Display| Error::invalid(format!("{url}: {why}"));
        let path = std::path::absolute(path_of(url)).map_err(|error| not_read(&error))?;
        self.check(url)?;
        // Opening a pipe waits for a writer.
        let metadata = std::fs::metadata(&path).map_err(|error| not_read(&error))?;
        if !metadata.is_file() && *self != Scripts::Anywhere {
            return Err(not_read(&"not a regular file"));
        }
        let bytes = read_limited(&path, LARGEST_SCRIPT).map_err(|error| not_read(&error))?;
        if bytes.len() > LARGEST_SCRIPT { Err(not_read(&"the file is larger than 1 MiB")) } else { Ok(bytes) }
    }

    /// Follows redirects, each of which must be allowed too.
    async fn download(&self, url: &str, mut headers: &[(String, String)]) -> Result<Vec<u8>, Error> {
        let mut url = url.to_owned();
        for _ in 0..=MAX_REDIRECTS {
            self.check(&url)?;
            let failed = |why: String| Error::internal(format!("{url}: {why}"));
            let exchange = http::exchange("GET", &url, headers, Vec::new(), Trust::System, LARGEST_SCRIPT);
            let next = match exchange.await.map_err(failed)? {
                (Response { status: 200, body }, _) => return Ok(body),
                (Response { status: 301..=303 | 307 | 308, .. }, Some(location)) => {
                    place::redirect(&url, &location).map_err(failed)?
                }
                (Response { status, .. }, _) => return Err(failed(format!("status {status}"))),
            };
            // Headers may hold credentials for the first server.
            if place::origin(&next) != place::origin(&url) {
                headers = &[];
            }
            url = next;
        }
        Err(Error::internal(format!("{url}: more than {MAX_REDIRECTS} redirects")))
    }

    /// The text at a URL, rendered as a template. What it includes has to be allowed as well.
    pub async fn render(&self, url: &str, scope: Scope) -> Result<Rendered, Error> {
        let url = &located(url);
        let text = self.fetch(url).await?;
        self.render_text(url, text, scope).await
    }

    /// A template that is there already; what it includes by a relative path is beside `url`.
    pub async fn render_text(&self, url: &str, text: String, scope: Scope) -> Result<Rendered, Error> {
        self.render_noting(url, text, scope, Arc::default(), LineEnds::Unchanged).await
    }

    /// The template at a URL and all that it reads, in the order in which it does.
    pub async fn sources(&self, url: &str, scope: Scope) -> Result<Vec<Source>, Error> {
        Ok(self.render_with_sources(url, scope).await?.1)
    }

    /// Renders a boot script, whose files are read with LF line ends, and returns its [`sources`](Self::sources) too.
    pub async fn render_with_sources(
        &self,
        url: &str,
        scope: Scope,
    ) -> Result<(Rendered, Vec<Source>), Error> {
        let url = &located(url);
        let text = self.fetch(url).await?;
        let read: Read = Arc::new(Mutex::new(vec![source(url, &text)]));
        let rendered = self.render_noting(url, text, scope, Arc::clone(&read), LineEnds::Lf).await?;
        let read = std::mem::take(&mut *read.lock().expect("nobody panics while holding this"));
        // What is written in the template itself is not from elsewhere.
        let mut seen = BTreeSet::new();
        let is_new = |it: &Source| !it.url.starts_with("str://") && seen.insert(it.url.clone());
        Ok((rendered, read.into_iter().filter(is_new).collect()))
    }

    async fn render_noting(
        &self,
        url: &str,
        text: String,
        scope: Scope,
        read: Read,
        line_ends: LineEnds,
    ) -> Result<Rendered, Error> {
        let text = line_ends.apply(text);
        let outside = || self.noting(read.clone(), line_ends);
        // A plan renders many scripts concurrently. The few that need much memory start again, in turn.
        static LARGE: Semaphore = Semaphore::const_new(1);
        let small = Budget::new(SMALL_RENDERING);
        let first =
            Self::render_once(url, text.clone(), scope.clone().budget(small.clone()), outside(), None).await;
        if small.share_used() < 1.0 {
            return first;
        }
        // The time limit begins after the wait.
        let permit = LARGE.acquire().await.ok();
        Self::render_once(url, text, scope, outside(), permit).await
    }

    async fn render_once(
        url: &str,
        text: String,
        scope: Scope,
        outside: Outside,
        permit: Option<SemaphorePermit<'static>>,
    ) -> Result<Rendered, Error> {
        let url = if url.contains("://") { url.to_owned() } else { format!("file://{}", absolute(url)) };
        let rendering = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let text = secrets::decode_words(&text);
            let scope = match secrets::is_in(&text) {
                true => scope.filter_literals(secrets::decode).filter_text(secrets::decode),
                false => scope,
            };
            Template::parse(&url, &text, &scope.names())?.render(&scope, &outside)
        });
        let rendered =
            rendering.await.map_err(|_| Error::internal("the template renderer crashed; this is a bug"))?;
        rendered.map_err(|error| Error::invalid(error.to_string()))
    }

    /// What playbooks get from outside, as far as these allow it, with LF line ends. Only for threads that may wait; it has
    /// to be called within a runtime.
    pub fn host(&self) -> impl Host + Send + Sync + use<> {
        self.noting(Arc::default(), LineEnds::Lf)
    }

    /// Like [`Scripts::host`], for a script that a user runs: `metadata` reaches the plugins in `plugins`, and there is no
    /// deadline, because the script may wait for the user's answers.
    pub fn interactive_host(&self, plugins: Option<Directory>) -> impl Host + Send + Sync + use<> {
        Outside { plugins, deadline: None, ..self.noting(Arc::default(), LineEnds::Lf) }
    }

    fn noting(&self, read: Read, line_ends: LineEnds) -> Outside {
        let is_trusted = *self == Scripts::Anywhere;
        let plugins = Directory::by_environment(|name| std::env::var(name).ok(), std::env::home_dir());
        Outside {
            scripts: self.clone(),
            runtime: Handle::current(),
            read,
            line_ends,
            deadline: (!is_trusted).then(|| Instant::now() + RENDER_TIMEOUT),
            plugins: plugins.filter(|_| is_trusted).map(Directory::new),
            has_warned: AtomicBool::new(false),
        }
    }
}

/// A URL with its secrets decoded, unless it is the template itself.
fn located(url: &str) -> String {
    if url.starts_with("str://") { url.to_owned() } else { secrets::decode(url) }
}

fn path_of(url: &str) -> PathBuf {
    let path = url.strip_prefix("file://").unwrap_or(url);
    PathBuf::from(path.strip_prefix("localhost").filter(|rest| rest.starts_with('/')).unwrap_or(path))
}

fn absolute(path: &str) -> String {
    std::path::absolute(path).map_or_else(|_| path.to_owned(), |path| path.display().to_string())
}

/// What was read.
type Read = Arc<Mutex<Vec<Source>>>;

fn source(url: &str, text: &str) -> Source {
    let sha256 = HEXLOWER.encode(&Sha256::digest(text));
    Source { url: url.to_owned(), bytes: text.len() as u64, sha256 }
}

/// The line ends with which files are read.
#[derive(Clone, Copy)]
enum LineEnds {
    /// For specs: an included file can become a value, and another value would replace the group's members.
    Unchanged,
    /// For scripts: a shell takes the CR of a CRLF as part of the line's last word.
    Lf,
}

impl LineEnds {
    fn apply(self, text: String) -> String {
        match self {
            Self::Unchanged => text,
            Self::Lf => text.replace("\r\n", "\n"),
        }
    }
}

/// What templates get from outside.
struct Outside {
    scripts: Scripts,
    runtime: Handle,
    read: Read,
    line_ends: LineEnds,
    /// When reading files and URLs stops being allowed.
    deadline: Option<Instant>,
    /// The plugins that `metadata` reaches.
    plugins: Option<Directory>,
    /// Whether an ignored metadata write has been logged.
    has_warned: AtomicBool,
}

impl Host for Outside {
    fn fetch(&self, url: &str, headers: &[(String, String)]) -> Result<String, String> {
        if self.deadline.is_some_and(|deadline| Instant::now() > deadline) {
            return Err(format!("rendering has exceeded its time limit of {RENDER_TIMEOUT:?}"));
        }
        // Templates are rendered on threads that may wait.
        let text = self.runtime.block_on(self.scripts.fetch_with(url, headers));
        let text = text.map_err(|error| error.message)?;
        self.read.lock().expect("nobody panics while holding this").push(source(url, &text));
        Ok(self.line_ends.apply(text))
    }

    fn now(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    fn zone(&self, name: &str, at: i64) -> Option<Zone> {
        let zone = match name {
            "" | "UTC" => return Some(Zone::utc()),
            "Local" => TimeZone::system(),
            name => TimeZone::get(name).ok()?,
        };
        let there = zone.to_offset_info(jiff::Timestamp::from_second(at).ok()?);
        Some(Zone { abbreviation: there.abbreviation().to_owned(), offset_seconds: there.offset().seconds() })
    }

    fn env(&self, name: &str) -> Option<String> {
        // A template of a group has nothing to seek in the environment of a plugin.
        std::env::var(name).ok().filter(|_| self.scripts == Scripts::Anywhere)
    }

    fn random(&self, buffer: &mut [u8]) {
        rand::rng().fill_bytes(buffer);
    }

    fn metadata(&self, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String> {
        if let Some(plugins) = &self.plugins {
            return self.runtime.block_on(metadata::ask(plugins, path, wish));
        }
        // An error would stop a committed group from replacing its members.
        if matches!(wish, Wish::Write(_)) && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!("ignored a `metadata` write: templates rendered here have no access to metadata");
        }
        Ok(None)
    }

    fn variable(&self, _: &str) -> Option<Value> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server that answers `/allowed/to/PATH` with a redirect to `/PATH`, and any other path with that path.
    async fn redirecting_server() -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let length = stream.read(&mut request).await.expect("a request");
                let request = String::from_utf8_lossy(&request[..length]);
                let path = request.split(' ').nth(1).expect("a path");
                let response = match path.strip_prefix("/allowed/to") {
                    Some(next) => format!("HTTP/1.1 302 Found\r\nLocation: {next}\r\n\r\n"),
                    None => format!("HTTP/1.1 200 OK\r\n\r\n{path}"),
                };
                stream.write_all(response.as_bytes()).await.expect("a response");
            }
        });
        url
    }

    #[tokio::test]
    async fn a_redirect_is_followed_only_within_the_allowed_places() {
        let url = redirecting_server().await;
        let scripts = Scripts::below(&format!("{url}/allowed"));
        assert_eq!(scripts.fetch(&format!("{url}/allowed/to/allowed/a")).await.as_deref(), Ok("/allowed/a"));
        let error = scripts.fetch(&format!("{url}/allowed/to/other")).await.expect_err("it leaves");
        assert!(error.message.contains("/other: this location is not allowed"), "{error}");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_encoded_secret_is_inserted_after_parsing() {
        let value = "a'\"{{ add 1 2 }}";
        let url = format!("str://{0} {{{{ shellquote \"{0}\" }}}}", secrets::encode(value));
        let rendered = Scripts::default().render(&url, Scope::default()).await.expect("it is rendered");
        assert_eq!(rendered.text, format!("{value} {}", template::shell_quote(value)));
        let url = format!("str://{{{{ add {} 1 }}}}", secrets::encode("80"));
        assert_eq!(Scripts::default().render(&url, Scope::default()).await.expect("a word").text, "81");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_script_from_windows_is_the_same_script() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = |name: &str| dir.path().join(name).display().to_string();
        let part = "\u{feff}echo é\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(path("part"), Vec::from_iter(part)).expect("a file");
        std::fs::write(path("boot"), "\u{feff}#!/bin/sh\r\n{{ include `part` }}").expect("a file");
        let scripts = Scripts::below(&path(""));
        let (rendered, _) = scripts.render_with_sources(&path("boot"), Scope::default()).await.expect("text");
        assert_eq!(rendered.text, "#!/bin/sh\necho é\n");
        assert_eq!(scripts.fetch_with_sources(&path("part")).await.expect("text").0, "echo é\n");
        let spec = scripts.render(&path("boot"), Scope::default()).await.expect("text");
        assert_eq!(spec.text, "#!/bin/sh\r\necho é\r\n");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_template_includes_only_what_its_plugin_may_read() {
        let (dir, other) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
        let write = |dir: &tempfile::TempDir, name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).expect("it can be written");
            dir.path().join(name).display().to_string()
        };
        let secret = write(&other, "secret", "hidden");
        let good = write(&dir, "good", "{{ include `part` }} {{ NAME }} {{ env `PATH` }}.");
        write(&dir, "part", "part {{ add 1 2 }}");
        let bad = write(&dir, "bad", &format!("{{{{ include `file://{secret}` }}}}"));
        std::os::unix::fs::symlink(&secret, dir.path().join("link")).expect("a link");
        let scripts = Scripts::below(&dir.path().display().to_string());
        let scope = || Scope::default().function("NAME", |_| Ok("n1".into()));
        let rendered = scripts.render(&good, scope()).await.expect("it is allowed");
        assert_eq!(rendered.text, "part 3 n1 .");
        let sources = scripts.sources(&good, scope()).await.expect("it is allowed");
        let shown: Vec<(&str, u64)> =
            sources.iter().map(|it| (it.url.rsplit('/').next().unwrap_or_default(), it.bytes)).collect();
        assert_eq!(shown, [("good", 49), ("part", 18)]);
        // As `sha256sum` says.
        assert_eq!(sources[1].sha256, "a1a29739d8e26057467add2bc2b3abdbd2ba6365a5d2621bd3b773f4d687ee06");
        for refused in
            [bad, format!("{secret}-missing"), secret, dir.path().join("link").display().to_string()]
        {
            let error = scripts.render(&refused, scope()).await.expect_err(&refused);
            assert!(error.message.contains("is not allowed"), "{error}");
        }
    }
}
