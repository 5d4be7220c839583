//! The declared machines, and the calls of their BMCs.

use std::collections::BTreeSet;
use std::time::Duration;

use cloud::auth::{Fixed, basic, unavailable};
use cloud::json::text;
use cloud::settings::plain_url;
use cloud::{Api, Dialect, Request, Settings};
use model::Opaque;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::{Class, Error, NotMade};

/// A BMC that hangs must not use up the time of a listing.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
/// Requests per second, once a BMC has throttled one.
const RATE: f64 = 5.0;

const DIALECT: Dialect = Dialect {
    conflict: &["InvalidOperationForSystemState", "NoOperation"],
    ..Dialect::new(|reply| {
        let error = &reply.body["error"];
        let details = &error["@Message.ExtendedInfo"][0];
        let message = details["Message"].as_str().or(error["message"].as_str())?;
        Some((
            text(&details["MessageId"]).rsplit('.').next().unwrap_or_default().to_owned(),
            message.to_owned(),
        ))
    })
};

/// An entry of the file `machines`.
#[derive(Deserialize)]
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
    path: String,
}

pub(crate) fn declared(file: &str, settings: &Settings) -> Result<Vec<Bmc>, NotMade> {
    let invalid = |why: String| NotMade::Options(format!("machines: {why}"));
    let bytes = std::fs::read(file).map_err(|it| invalid(format!("cannot read {file}: {it}")))?;
    let json = model::draft::to_json(file, &bytes, model::draft::Yaml::Unsaid)
        .map_err(|it| invalid(it.to_string()))?
        .json;
    let all: Vec<Declaration> =
        spi::properties::read_opaque(file, &Opaque::from_json(json)).map_err(|it| invalid(it.message))?;
    let (client, mut seen) = (settings.client()?, BTreeSet::new());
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
        Ok(Bmc { api, path: url[at..].to_owned(), machine })
    };
    all.into_iter().map(connect).collect()
}

impl Bmc {
    /// Names the machine. That a BMC does not know a URL says nothing about the member.
    fn own(&self, error: Error) -> Error {
        let class = if error.class == Class::NotFound { Class::Unavailable } else { error.class };
        Error { class, message: format!("{}: {}", self.machine.name, error.message), ..error }
    }

    pub(crate) async fn system(&self) -> Result<Value, Error> {
        let found = cloud::at_most(READ_TIMEOUT, self.api.item(Request::get(&self.path), "", "PowerState"))
            .await
            .map_err(|it| self.own(it))?;
        found.ok_or_else(|| {
            self.own(unavailable(format!("the BMC has no {}; correct the file `machines`", self.path)))
        })
    }

    pub(crate) async fn reset(&self, system: &Value, kind: &str) -> Result<(), Error> {
        let target = system["Actions"]["#ComputerSystem.Reset"]["target"].as_str();
        let target =
            target.map_or_else(|| format!("{}/Actions/ComputerSystem.Reset", self.path), str::to_owned);
        self.api
            .send(Request::post(target).json(&json!({"ResetType": kind})))
            .await
            .map(drop)
            .map_err(|it| self.own(it))
    }

    /// Makes every boot a network boot, or restores the machine's own boot order.
    pub(crate) async fn set_network_boot(&self, system: &Value, is_on: bool) -> Result<(), Error> {
        let (enabled, target) = if is_on { ("Continuous", "Pxe") } else { ("Disabled", "None") };
        let body =
            json!({"Boot": {"BootSourceOverrideEnabled": enabled, "BootSourceOverrideTarget": target}});
        let request =
            Request::patch(&self.path).header("if-match", system["@odata.etag"].as_str().unwrap_or("*"));
        self.api.send(request.json(&body)).await.map(drop).map_err(|it| self.own(it))
    }
}
