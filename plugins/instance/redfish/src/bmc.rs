//! The declared machines, and the calls of their BMCs.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use cloud::auth::{Fixed, basic, unavailable};
use cloud::settings::plain_url;
use cloud::{Api, Dialect, Reply, Request, Settings};
use kit::http::Config;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::{Class, Error, NotMade};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// A request must end before the listing that it is part of.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(80);
/// One plugin call has time to probe two BMCs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// Requests per second, once a BMC has throttled one.
const RATE: f64 = 5.0;

const DIALECT: Dialect = Dialect {
    conflict: &[
        "InvalidOperationForSystemState",
        "NoOperation",
        "PreconditionRequired",
        "ResourceInStandby",
        "UnableToModifyDuringSystemPOST",
    ],
    missing: &["Redirect"],
    ..Dialect::new(|reply| {
        if reply.status.is_redirection() {
            return Some((
                "Redirect".to_owned(),
                format!("the BMC redirects to {}", reply.header("location")),
            ));
        }
        let error = &reply.body["error"];
        let details = &error["@Message.ExtendedInfo"][0];
        let message = details["Message"].as_str().or(error["message"].as_str())?;
        // iLO 4 uses the second spelling.
        let id = details["MessageId"].as_str().or(details["MessageID"].as_str()).unwrap_or_default();
        Some((id.rsplit('.').next().unwrap_or_default().to_owned(), message.to_owned()))
    })
};

/// An entry of the `machines` file.
#[derive(Deserialize, schemars::JsonSchema)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    /// The URL of the computer system.
    bmc: String,
    pub(crate) mac: String,
    #[serde(default)]
    pub(crate) address: String,
    #[serde(default)]
    pub(crate) zone: String,
    #[serde(default)]
    pub(crate) pool: String,
    username: Option<String>,
    password: Option<String>,
}

pub(crate) struct Bmc {
    pub(crate) machine: Declaration,
    api: Api,
    /// The system's path, without a final slash.
    path: String,
    timeout: Duration,
    /// iLO 4 redirects every path that has no final slash.
    needs_slash: AtomicBool,
    /// Whether the latest read succeeded, but took so long that a probe might time out.
    is_slow: AtomicBool,
}

fn timeout(settings: &Settings) -> Result<Duration, NotMade> {
    let Some(text) = settings.get("bmc-timeout") else { return Ok(DEFAULT_TIMEOUT) };
    let parsed = types::Millis::parse_go(&text).ok().map(|it| Duration::from_millis(it.0));
    parsed.filter(|it| TIMEOUTS.contains(it)).ok_or_else(|| {
        NotMade::Options(format!("bmc-timeout: `{text}` is not valid; write a duration from 5s to 80s"))
    })
}

pub(crate) fn declared(file: &str, settings: &Settings) -> Result<Vec<Bmc>, NotMade> {
    let invalid = |why: String| NotMade::Options(format!("machines: {why}"));
    let bytes = std::fs::read(file).map_err(|it| invalid(format!("cannot read {file}: {it}")))?;
    let schema = spi::json_schema::<Vec<Declaration>>();
    let all: Vec<Declaration> = spi::properties::read_file(file, &bytes, &schema, &|_, _| None)
        .map_err(|it| invalid(it.to_string()))?;
    let (timeout, mut seen) = (timeout(settings)?, BTreeSet::new());
    // The TLS handshake of a BMC can take seconds.
    let client =
        settings.client_with(|tls| Config { connect_timeout: Some(timeout / 4), ..Config::for_api(tls) })?;
    let connect = |machine: Declaration| {
        let refuse = |why: &str| invalid(format!("{file}: `{}`: {why}", machine.name));
        if machine.name.is_empty() || !machine.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Err(refuse("the name is not valid; use letters, digits and hyphens"));
        }
        let url = plain_url(&machine.bmc).map_err(refuse)?;
        let at = url.find("/redfish/").ok_or_else(|| {
            refuse("bmc is not the URL of a system; write it like https://HOST/redfish/v1/Systems/1")
        })?;
        if ![&machine.name, &url, &machine.mac].iter().all(|it| seen.insert(it.to_lowercase())) {
            return Err(refuse("another machine has the same name, bmc or mac; declare each machine once"));
        }
        let given = |own: &Option<String>, key| own.clone().map_or_else(|| settings.require(key), Ok);
        let auth = given(&machine.username, "username")
            .and_then(|user| Ok(basic(&user, &given(&machine.password, "password")?)));
        let api = Api::new(client.clone(), Ok(url[..at].to_owned()), Fixed(auth), &DIALECT, RATE);
        Ok(Bmc {
            api,
            path: url[at..].to_owned(),
            machine,
            timeout,
            needs_slash: false.into(),
            is_slow: false.into(),
        })
    };
    all.into_iter().map(connect).collect()
}

impl Bmc {
    /// Names the machine. That a BMC does not know a URL says nothing about the member.
    pub(crate) fn own(&self, error: Error) -> Error {
        let message = error.message.replace("the option `endpoint`", "the `machines` file");
        let message = format!("{}: {message}", self.machine.name);
        match error.class {
            Class::NotFound => unavailable(format!("{message}; correct the `machines` file")),
            _ => Error { message, ..error },
        }
    }

    pub(crate) fn system_path(&self) -> String {
        format!("{}{}", self.path, if self.needs_slash.load(Relaxed) { "/" } else { "" })
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Reply, Error> {
        cloud::at_most(self.timeout, self.api.send(request)).await
    }

    /// Reads a resource. Its `@odata.etag` is that of the header, because some BMCs have none in the body.
    pub(crate) async fn read(&self, path: &str) -> Result<Value, Error> {
        let mut reply = self.send(Request::get(path)).await?;
        let etag = reply.header("etag").to_owned();
        if reply.body.is_object() && !etag.is_empty() {
            reply.body["@odata.etag"] = etag.into();
        }
        Ok(reply.body)
    }

    pub(crate) async fn system(&self) -> Result<Value, Error> {
        let began = Instant::now();
        let mut result = self.read(&self.system_path()).await;
        if result.as_ref().is_err_and(|it| it.class == Class::NotFound) {
            result = self.read(&format!("{}/", self.path)).await;
            self.needs_slash.store(result.is_ok(), Relaxed);
        }
        if result.as_ref().is_ok_and(|it| it["PowerState"].is_null()) {
            result = Err(Request::get(&self.path)
                .unanswered("the reply is not a Redfish ComputerSystem, because it has no PowerState"));
        }
        self.is_slow.store(result.is_ok() && began.elapsed() > PROBE_TIMEOUT / 2, Relaxed);
        result.map_err(|it| self.own(it))
    }

    /// Checks quickly that the BMC answers. For a slow BMC, its answer to the latest listing counts.
    pub(crate) async fn probe(&self) -> Result<(), Error> {
        if self.is_slow.load(Relaxed) {
            return Ok(());
        }
        cloud::at_most(PROBE_TIMEOUT, self.system()).await.map(drop)
    }

    pub(crate) async fn reset(&self, system: &Value, kind: &str) -> Result<(), Error> {
        let target = system["Actions"]["#ComputerSystem.Reset"]["target"].as_str();
        let target =
            target.map_or_else(|| format!("{}/Actions/ComputerSystem.Reset", self.path), str::to_owned);
        let Err(error) = self.send(Request::post(target).json(&json!({"ResetType": kind}))).await else {
            return Ok(());
        };
        // BMCs refuse a power state that the machine has reached in the meantime, and have no common code for that.
        let wanted = if kind == "On" { ["On", "PoweringOn"] } else { ["Off", "PoweringOff"] };
        let is_reached = kind != "ForceRestart"
            && matches!(error.class, Class::Internal | Class::Conflict)
            && self.system().await.is_ok_and(|now| wanted.iter().any(|it| now["PowerState"] == *it));
        if is_reached { Ok(()) } else { Err(self.own(error)) }
    }
}
