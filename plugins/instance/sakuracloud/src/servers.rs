//! The calls of the Sakura Cloud API.

use cloud::json::{compact, items, strings, text};
use cloud::paging::{Numbered, array};
use cloud::tags::pack;
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait, refused,
    segment, unless_missing,
};
use serde_json::{Value, json};
use spi::Error;
use types::tags::Tags;

use crate::documents::{self, MAX_DESCRIPTION, OWN_DISK, machine, reference};
use crate::properties::{DiskMode, ServerProperties};

const SERVERS: Numbered = Numbered { size: 100, items: "/Servers", total: Some("/Total"), id: "ID" };
const CLOUD_INIT: &str = "cloud-init";

pub(crate) const DIALECT: Dialect = Dialect {
    throttled: &["too_many_request"],
    quota: &[
        "limit_count_in_account",
        "limit_count_in_zone",
        "limit_memory_in_account",
        "limit_size_in_account",
    ],
    capacity: &["hosts_runs_out", "storage_runs_out", "ip_pool_is_empty"],
    conflict: &["still_creating", "busy"],
    ..Dialect::new(|reply| {
        Some((reply.body["error_code"].as_str()?.to_owned(), text(&reply.body["error_msg"])))
    })
};

pub(crate) struct Servers(pub(crate) Api);

/// The whole query is a JSON document.
fn search(collection: &str, conditions: &Value) -> Request {
    Request::get(format!("/{collection}?{}", segment(&conditions.to_string())))
}

/// A filter for Sakura's own archives with all of these tags. An account's copies can have the same tags.
fn public_archives(tags: &[&str]) -> Value {
    json!({"Scope": ["shared"], "Tags.Name": [tags]})
}

impl Servers {
    /// The IDs of the disks that were created for a server. A repeated request can have created a second one.
    async fn own_disks(&self, server: &Value) -> Result<Vec<String>, Error> {
        let is_tagged = |it: &Value| strings(&it["Tags"]).iter().any(|it| it == OWN_DISK);
        let mut own = Vec::new();
        if !is_tagged(server) {
            return Ok(own);
        }
        let mut disks = items(&server["Disks"]).to_vec();
        disks.sort_by_key(|it| it["ConnectionOrder"].as_u64());
        for (at, disk) in disks.iter().enumerate() {
            let id = text(&disk["ID"]);
            let details = Request::get(format!("/disk/{}", segment(&id)));
            if disk["Name"] == server["Name"] && (at == 0 || is_tagged(&self.0.json(details).await?["Disk"]))
            {
                own.push(id);
            }
        }
        Ok(own)
    }

    /// The ID of the archive for the new disk, or 0. Only an archive with cloud-init reads boot data.
    async fn archive(&self, order: &Order, properties: &ServerProperties) -> Result<u64, Error> {
        let has_data = documents::user_data(order, properties)?.is_some();
        let (field, filter) = match (properties.source_archive, properties.os_type.as_str()) {
            (0, "") => return Ok(0),
            (0, name) => (
                "OSType",
                public_archives(&[
                    &format!("distro-{name}"),
                    if has_data { CLOUD_INIT } else { "current-stable" },
                ]),
            ),
            (id, _) => ("SourceArchiveID", json!({"ID": [id.to_string()]})),
        };
        let found = array(
            &self.0.json(search("archive", &json!({"Filter": filter, "Sort": ["-ID"]}))).await?,
            "/Archives",
        )?;
        let usable =
            found.iter().find(|it| !has_data || strings(&it["Tags"]).iter().any(|it| it == CLOUD_INIT));
        usable.and_then(|it| text(&it["ID"]).parse().ok()).ok_or_else(|| match has_data {
            true => refused(
                field,
                "there is no such archive with the tag `cloud-init`, which boot data needs",
                "see `usacloud archive list --tags cloud-init`",
            ),
            false => refused(field, "there is no such archive", "see `usacloud archive list`"),
        })
    }

    /// The next request for a new server whose disks are ready. The last one starts it.
    async fn next_step(&self, order: &Order, machine: &Machine) -> Result<Request, Error> {
        let (properties, server, id) = (order.properties::<ServerProperties>()?, &machine.raw, &machine.id);
        let (has_disk, interface) = (!items(&server["Disks"]).is_empty(), &server["Interfaces"][0]);
        Ok(if !has_disk && properties.disk_mode == DiskMode::Create {
            Request::post("/disk").json(&documents::disk(
                order,
                &properties,
                id,
                self.archive(order, &properties).await?,
            ))
        } else if !has_disk && properties.disk_mode == DiskMode::Connect {
            Request::put(format!("/disk/{}/to/server/{id}", properties.disk))
        } else if properties.iso_image > 0 && server["Instance"]["CDROM"].is_null() {
            Request::put(format!("/server/{id}/cdrom"))
                .json(&json!({"CDROM": reference(properties.iso_image)}))
        } else if properties.packet_filter > 0 && interface.is_object() && interface["PacketFilter"].is_null()
        {
            Request::put(format!(
                "/interface/{}/to/packetfilter/{}",
                segment(&text(&interface["ID"])),
                properties.packet_filter
            ))
        } else {
            let variables =
                documents::user_data(order, &properties)?.map(|it| json!({"CloudInit": {"UserData": it}}));
            Request::put(format!("/server/{id}/power"))
                .json(&compact(json!({"UserBootVariables": variables})))
        })
    }
}

#[async_trait]
impl Provider for Servers {
    fn check(&self, order: &Order) -> Result<(), Error> {
        let properties = order.properties()?;
        documents::server(order, &properties).and(documents::user_data(order, &properties)).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: ServerProperties = order.properties()?;
        // The flavor's boot data is unknown here, so any archive of the distribution counts.
        if !properties.os_type.is_empty() {
            let tag = format!("distro-{}", properties.os_type);
            let request = search("archive", &json!({"Filter": public_archives(&[&tag])}));
            if array(&self.0.json(request).await?, "/Archives")?.is_empty() {
                return Err(refused(
                    "OSType",
                    format!("no public archive has the tag `{tag}`"),
                    "see `usacloud archive list`",
                ));
            }
        }
        for (field, kind, id) in [
            ("SourceArchiveID", "archive", properties.source_archive),
            ("SourceDiskID", "disk", properties.source_disk),
            ("DiskID", "disk", properties.disk),
            ("ISOImageID", "cdrom", properties.iso_image),
            ("SwitchID", "switch", properties.switch),
        ] {
            if id > 0 && unless_missing(self.0.json(Request::get(format!("/{kind}/{id}"))).await)?.is_none() {
                return Err(refused(
                    field,
                    format!("there is no {kind} {id} in this zone"),
                    &format!("see `usacloud {kind} list`"),
                ));
            }
        }
        let (cores, memory) = (properties.core.unwrap_or(1), u64::from(properties.memory.unwrap_or(1)));
        let reply = self.0.json(search("product/server", &json!({"Count": 1000}))).await?;
        let plans = array(&reply, "/ServerPlans")?;
        if reply["Total"] == plans.len()
            && !plans.iter().any(|it| it["CPU"] == cores && it["MemoryMB"] == memory * 1024)
        {
            let what = format!("there is no plan with Core {cores} and Memory {memory}");
            return Err(refused("Core", what, "see `usacloud server-plan list`"));
        }
        Ok(())
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties = order.properties()?;
        self.archive(order, &properties).await?;
        let reply =
            self.0.json(Request::post("/server").json(&documents::server(order, &properties)?)).await?;
        Ok(Created::with_steps(Created::complete(&reply["Server"]["ID"])?.id))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let filter =
            json!({"Filter": {"Name": order.name(&order.properties::<ServerProperties>()?.name_prefix)}});
        Ok(array(&self.0.json(search("server", &filter)).await?, SERVERS.items)?
            .into_iter()
            .map(machine)
            .find(|it| it.has_token(&order.token)))
    }

    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine else { return Ok(Progress::Pending) };
        let disks = items(&machine.raw["Disks"]);
        if let Phase::Failed(why) = &machine.phase {
            Ok(Progress::Failed(DIALECT.failure("the creation", "", why)))
        } else if !documents::is_new(&machine.raw) {
            Ok(Progress::Done)
        } else if disks.iter().any(|it| it["Availability"] == "failed") {
            Ok(Progress::Failed(Error::internal(
                "the copy of the disk has failed at Sakura Cloud, so the new server cannot \
                 start; check the source archive or disk",
            )))
        } else if disks.iter().any(|it| it["Availability"] != "available") {
            Ok(Progress::Pending)
        } else {
            Progress::after(async { self.0.send(self.next_step(order, machine).await?).await }.await)
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let page = |number| {
            search("server", &json!({"From": number * SERVERS.size, "Count": SERVERS.size, "Sort": ["ID"]}))
        };
        Ok(SERVERS.read(&self.0, page).await?.into_iter().map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Ok(id) = id.parse::<u64>() else { return Ok(None) };
        Ok(self.0.item(Request::get(format!("/server/{id}")), "/Server", "ID").await?.map(machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let body = json!({"Server": {"Description": pack(&machine.tags_with(added), MAX_DESCRIPTION)?}});
        self.0.json(Request::put(format!("/server/{}", machine.id)).json(&body)).await.map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let (path, server) = (format!("/server/{}", machine.id), &machine.raw);
        let request = match server["Instance"]["Status"].as_str() {
            Some("cleaning") => return Ok(Progress::Pending),
            Some("up") => Request::delete(path + "/power").json(&json!({"Force": true})),
            _ => {
                let disks = self.own_disks(server).await?;
                Request::delete(path).json(&json!({"WithDisk": disks}))
            }
        };
        self.0.json(request).await.map(|_| Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let path = |rest: &str| format!("/server/{}/{rest}", machine.id);
        let request = change.named(
            Request::put(path("power")),
            Request::delete(path("power")),
            Request::put(path("reset")),
        );
        self.0.json(request).await.map(drop)
    }
}
