//! The vSphere Web Services API: sessions, faults, tasks and the property collector.

use std::time::Duration;

use cloud::auth::{Login, Ticket, exchange_in, unavailable};
use cloud::{Api, Dialect, Progress, Request, Settings, async_trait};
use kit::http;
use spi::Error;
use tokio::time::{Instant, sleep};

use crate::xml::{Xml, object, reference, value};

/// Each machine includes its boot data.
const PAGE_SIZE: u32 = 100;
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A task is not read with less time than this left.
const READ_TIME: Duration = Duration::from_secs(3);

pub(crate) const DIALECT: Dialect = Dialect {
    capacity: &[
        "InsufficientResourcesFault",
        "InsufficientCpuResourcesFault",
        "InsufficientMemoryResourcesFault",
        "InsufficientHostCapacityFault",
        "InsufficientHostCpuCapacityFault",
        "InsufficientHostMemoryCapacityFault",
        "InsufficientFailoverResourcesFault",
        "InsufficientStorageSpace",
        "NoDiskSpace",
    ],
    conflict: &["DuplicateName", "InvalidPowerState", "InvalidState", "TaskInProgress"],
    missing: &["ManagedObjectNotFound"],
    signed_out: &["NotAuthenticated", "InvalidLogin"],
    refuses_with_500: true,
    ..Dialect::new(|reply| {
        let envelope = Xml::parse(&reply.text())?;
        let fault = Some(envelope.at("Body/Fault")).filter(|it| it.exists())?;
        let code = fault.at("detail").children.first().map(|it| it.kind.clone());
        Some((code.unwrap_or_default(), fault.at("faultstring").text.clone()))
    })
};

fn request(url: &str, method: &str, this: &Xml, arguments: Vec<Xml>) -> Request {
    let arguments: String = [this.named("_this")].iter().chain(&arguments).map(Xml::written).collect();
    let namespaces = r#"xmlns:s="http://schemas.xmlsoap.org/soap/envelope/" xmlns:xsd="http://www.w3.org/2001/XMLSchema" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance""#;
    let body = format!(
        r#"<s:Envelope {namespaces}><s:Body><{method} xmlns="urn:vim25">{arguments}</{method}></s:Body></s:Envelope>"#
    );
    let request = Request::post(url)
        .named(method)
        .header("soapaction", "urn:vim25/6.5")
        .body("text/xml; charset=utf-8", body);
    if method.ends_with("_Task") || method.ends_with("Guest") { request } else { request.reading() }
}

pub(crate) struct Password {
    pub(crate) url: Result<String, Error>,
    pub(crate) settings: Settings,
}

#[async_trait]
impl Login for Password {
    async fn login(&self, client: &http::Client) -> Result<Ticket, Error> {
        let arguments = vec![
            value("userName", self.settings.require("username")?),
            value("password", self.settings.require("password")?),
        ];
        let manager = reference("", "SessionManager", "SessionManager");
        let reply =
            exchange_in(&DIALECT, client, request(&self.url.clone()?, "Login", &manager, arguments)).await?;
        Ticket::until_rejected(
            "cookie",
            reply.header("set-cookie").split(';').next().unwrap_or_default().to_owned(),
        )
    }
}

/// What to read of the objects of one type.
pub(crate) type Wanted<'a> = (&'a str, &'a [&'a str]);

/// The IDs of the singletons, such as `propertyCollector`, are the same in every vCenter.
pub(crate) struct Vcenter(pub(crate) Api);

impl Vcenter {
    /// Calls a method, and returns its result, which may be missing.
    pub(crate) async fn call(&self, method: &str, this: &Xml, arguments: Vec<Xml>) -> Result<Xml, Error> {
        let request = request("", method, this, arguments);
        let other = request.unanswered(
            "the reply is not from vCenter; check that the plugin's URL points to a \
             vCenter server",
        );
        let envelope = Xml::parse(&self.0.send(request).await?.text()).unwrap_or_default();
        let response = envelope.at("Body").at(&format!("{method}Response"));
        if response.exists() { Ok(response.at("returnval").clone()) } else { Err(other) }
    }

    /// The object at an inventory path.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Xml>, Error> {
        let index = reference("", "SearchIndex", "SearchIndex");
        Ok(Some(self.call("FindByInventoryPath", &index, vec![value("inventoryPath", path)]).await?)
            .filter(Xml::exists))
    }

    /// Reads an object or, with `through`, the objects that this property of it refers to.
    pub(crate) async fn read(
        &self,
        start: &Xml,
        through: Option<&str>,
        wanted: &[Wanted<'_>],
    ) -> Result<Vec<Xml>, Error> {
        let properties = |(kind, paths): &Wanted| {
            object(
                "propSet",
                "",
                [value("type", kind)].into_iter().chain(paths.iter().map(|it| value("pathSet", it))),
            )
        };
        let traversal = through.map(|path| {
            object("selectSet", "TraversalSpec", [value("type", &start.kind), value("path", path)])
        });
        let objects = object(
            "objectSet",
            "",
            [start.named("obj"), value("skip", through.is_some())].into_iter().chain(traversal),
        );
        let filter = object("specSet", "", wanted.iter().map(properties).chain([objects]));
        let collector = reference("", "PropertyCollector", "propertyCollector");
        let options = object("options", "", [value("maxObjects", PAGE_SIZE)]);
        let mut page = self.call("RetrievePropertiesEx", &collector, vec![filter, options]).await?;
        let mut found: Vec<Xml> = page.all("objects").cloned().collect();
        // The token names a cursor, and can be the same for every page. The call's deadline ends a list that has no end.
        while page.at("token").exists() {
            page =
                self.call("ContinueRetrievePropertiesEx", &collector, vec![page.at("token").clone()]).await?;
            found.extend(page.all("objects").cloned());
        }
        // Without a session or a permission, the collector succeeds, and lists the properties as missing.
        let faults = found.iter().flat_map(|it| it.all("missingSet")).map(|it| &it.at("fault/fault").kind);
        if let Some(fault) = faults.into_iter().find(|it| *it != "ManagedObjectNotFound") {
            return Err(unavailable(format!(
                "vCenter cannot read an object ({fault}); check the account's permissions"
            )));
        }
        Ok(found)
    }

    /// Reads all objects of these types in a datacenter.
    pub(crate) async fn read_all(&self, datacenter: &Xml, wanted: &[Wanted<'_>]) -> Result<Vec<Xml>, Error> {
        let arguments = [datacenter.named("container")]
            .into_iter()
            .chain(wanted.iter().map(|it| value("type", it.0)))
            .chain([value("recursive", true)]);
        let view = self
            .call("CreateContainerView", &reference("", "ViewManager", "ViewManager"), arguments.collect())
            .await?;
        let found = self.read(&view, Some("view"), wanted).await;
        // At the latest, the view ends with the session.
        let _ = self.call("DestroyView", &view, Vec::new()).await;
        found
    }

    pub(crate) async fn progress(&self, task: &str) -> Result<Progress, Error> {
        let task = self
            .read(&reference("", "Task", task), None, &[("Task", &["info"])])
            .await?
            .pop()
            .unwrap_or_default();
        let info = task.property("info");
        Ok(match info.at("state").text.as_str() {
            "success" => Progress::Done,
            "error" => Progress::Failed(DIALECT.failure(
                &info.at("descriptionId").text,
                &info.at("error/fault").kind,
                &info.at("error/localizedMessage").text,
            )),
            _ => Progress::Pending,
        })
    }

    /// Begins a task, and waits for its end while the call or step has time.
    pub(crate) async fn run(&self, method: &str, this: &Xml, arguments: Vec<Xml>) -> Result<Progress, Error> {
        let task = self.call(method, this, arguments).await?.text;
        let mut backoff = spi::Backoff::new(FIRST_POLL_INTERVAL, MAX_POLL_INTERVAL);
        while Instant::now() + READ_TIME < cloud::current_deadline() {
            match self.progress(&task).await.map_err(Error::unsure)? {
                Progress::Done => return Ok(Progress::Done),
                Progress::Failed(error) => return Err(error),
                Progress::Pending => sleep(backoff.next_pause()).await,
            }
        }
        Ok(Progress::Pending)
    }
}
