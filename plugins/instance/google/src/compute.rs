//! The calls of the Compute Engine API.

mod operations;
mod references;
mod target_pools;

use std::time::Duration;

use cloud::google::{Credentials, metadata};
use cloud::json::{items, text};
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Properties, Provider, Request, Settings};
use cloud::{async_trait, paging, refused, segment, unless_missing};
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::Error;
use tokio::sync::OnceCell;
use types::Opaque;
use types::tags::Tags;

use crate::instance;
use crate::properties::{InstanceProperties, TAGS_KEY};

/// Each instance includes its boot data, so the largest page of 500 could exceed the limit for a reply.
const PAGE_SIZE: u32 = 200;
/// Longer than a deletion takes.
const DELETION_MEMORY: Duration = Duration::from_secs(3600);

pub(crate) struct Compute {
    api: Api,
    settings: Settings,
    credentials: Credentials,
    /// The project and the zone.
    place: OnceCell<(String, String)>,
    /// The operations of the running deletions, by instance.
    deletions: Memo<String>,
}

impl Compute {
    pub(crate) fn new(api: Api, settings: Settings, credentials: Credentials) -> Self {
        Self { api, settings, credentials, place: OnceCell::new(), deletions: Memo::new(DELETION_MEMORY) }
    }

    async fn place(&self) -> Result<&(String, String), Error> {
        let of_this_machine = async |option: &str, path: &str| match metadata(path).await {
            Ok(reply) => Ok(reply.text().rsplit('/').next().unwrap_or_default().to_owned()),
            Err(_) => self.settings.require(option),
        };
        let find = async || {
            let in_file =
                self.credentials.document()?.and_then(|it| it["project_id"].as_str().map(str::to_owned));
            let project = match self.settings.get("project").or(in_file) {
                Some(project) => project,
                None => of_this_machine("project", "project/project-id").await?,
            };
            match self.settings.get("zone") {
                Some(zone) => Ok((project, zone)),
                None => Ok((project, of_this_machine("zone", "instance/zone").await?)),
            }
        };
        self.place.get_or_try_init(find).await
    }

    async fn in_zone(&self, rest: &str) -> Result<String, Error> {
        let (project, zone) = self.place().await?;
        Ok(format!("/projects/{}/zones/{}/{rest}", segment(project), segment(zone)))
    }

    async fn of_instance(&self, name: &str, rest: &str) -> Result<String, Error> {
        self.in_zone(&format!("instances/{}{rest}", segment(name))).await
    }

    async fn in_region(&self, rest: &str) -> Result<String, Error> {
        let (project, zone) = self.place().await?;
        Ok(format!("/projects/{}/regions/{}/{rest}", segment(project), segment(instance::region_of(zone))))
    }

    async fn request_id(&self, order: &Order) -> Result<String, Error> {
        let (_, zone) = self.place().await?;
        Ok(order.uuid(&format!(" {zone} {}", self.settings.get("namespace").unwrap_or_default())))
    }

    /// The latest image of a family, given as `projects/P/global/images/family/F` or `family/F`.
    async fn latest_image(&self, family: &str) -> Result<Option<String>, Error> {
        let (project, name) = match family.split('/').collect::<Vec<_>>()[..] {
            [.., "projects", project, "global", "images", "family", name] => (project, name),
            ["global", "images", "family", name] | ["family", name] => (self.place().await?.0.as_str(), name),
            _ => return Ok(None),
        };
        let path = format!("/projects/{}/global/images/family/{}", segment(project), segment(name));
        let missing = || {
            refused(
                "Disks",
                format!("there is no image family `{family}`"),
                "see `gcloud compute images list`",
            )
        };
        let image = unless_missing(self.api.json(Request::get(path)).await)?.ok_or_else(missing)?;
        Ok(Some(format!("projects/{project}/global/images/{}", text(&image["name"]))))
    }
}

/// Compute Engine answers a name of another form with 400 instead of 404.
fn is_name(text: &str) -> bool {
    text.len() < 64 && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
}

#[async_trait]
impl Provider for Compute {
    fn check(&self, order: &Order) -> Result<(), Error> {
        instance::request(order, &order.properties()?, "", &[]).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: InstanceProperties = order.properties()?;
        self.verify_references(&properties).await
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: InstanceProperties = order.properties()?;
        for pool in &properties.target_pools {
            self.check_pool(pool).await?;
        }
        let mut existing = Vec::new();
        for at in (0..properties.disks.len()).filter(|at| properties.disks[*at].reuse_existing) {
            let path =
                self.in_zone(&format!("disks/{}", instance::disk_name(order, &properties, at)?)).await?;
            existing.extend(unless_missing(self.api.json(Request::get(path)).await)?.map(|_| at));
        }
        let body = instance::request(order, &properties, &self.place().await?.1, &existing)?;
        let request = Request::post(self.in_zone("instances").await?)
            .query("requestId", self.request_id(order).await?)
            .json(&body);
        Ok(Created { id: text(&body["name"]), operation: Some(text(&self.api.json(request).await?["name"])) })
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        self.get(&order.name(&order.properties::<InstanceProperties>()?.name_prefix)).await
    }

    async fn advance(
        &self,
        order: &Order,
        operation: &str,
        machine: Option<&Machine>,
    ) -> Result<Progress, Error> {
        let properties: InstanceProperties = order.properties()?;
        let name = order.name(&properties.name_prefix);
        let progress = match operation {
            "" => self.insertion(&name).await?,
            _ => self.zone_operation(operation).await?,
        };
        if !matches!(progress, Progress::Done) {
            return Ok(progress);
        }
        let Some(machine) = machine else {
            // The instance was read before its operation, so only another read proves that it is gone.
            if operation.is_empty() || self.get(&name).await?.is_some() {
                return Ok(Progress::Pending);
            }
            return Ok(Progress::Failed(Error::internal(format!(
                "the instance `{name}` was deleted or preempted right after its creation"
            ))));
        };
        for pool in &properties.target_pools {
            match self.join_pool(pool, machine).await? {
                Progress::Done => {}
                other => return Ok(other),
            }
        }
        Ok(Progress::Done)
    }

    async fn outcome(&self, _: &Order, id: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        Ok(match self.insertion(id).await? {
            // Google may be removing the instance.
            Progress::Done if machine.is_some_and(|it| it.phase == Phase::Stopping) => Progress::Pending,
            progress => progress,
        })
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let first = Request::get(self.in_zone("instances").await?).query("maxResults", PAGE_SIZE);
        paging::by_marker(|marker| async {
            let page = self.api.json(first.clone().optional_query("pageToken", marker)).await?;
            // An empty list has no `items`.
            if page["kind"] != "compute#instanceList" {
                return Err(Error::internal("the provider's reply is not a list of instances"));
            }
            Ok((
                items(&page["items"]).iter().cloned().map(instance::machine).collect(),
                Some(text(&page["nextPageToken"])),
            ))
        })
        .await
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        if !is_name(id) {
            return Ok(None);
        }
        Ok(self
            .api
            .item(Request::get(self.of_instance(id, "").await?), "", "name")
            .await?
            .map(instance::machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let mut all = instance::metadata_of(&machine.raw);
        all.insert(TAGS_KEY.into(), json!(machine.tags_with(added)).to_string());
        let body = json!({"fingerprint": machine.raw["metadata"]["fingerprint"], "items": instance::metadata_items(&all)?});
        match self
            .change(Request::post(self.of_instance(&machine.id, "/setMetadata").await?).json(&body))
            .await?
        {
            true => Ok(()),
            false => Err(Error::unsure(format!(
                "the change of the tags of `{}` {}",
                machine.id,
                spi::STILL_RUNNING
            ))),
        }
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        match self.deletion(&machine.id).await? {
            Progress::Done => {}
            other => return Ok(other),
        }
        // An instance that is being deleted has the same status as one that is being stopped, and both will change.
        if machine.phase == Phase::Stopping {
            return Ok(Progress::Pending);
        }
        let request = match instance::endangered_disk(machine) {
            Some(device) => Request::post(self.of_instance(&machine.id, "/setDiskAutoDelete").await?)
                .query("deviceName", device)
                .query("autoDelete", false),
            None => Request::delete(self.of_instance(&machine.id, "").await?),
        };
        let operation = self.api.json(request).await?;
        self.deletions.insert(&machine.id, text(&operation["name"]));
        Ok(Progress::Pending)
    }

    async fn after_deletion(&self, id: &str) -> Result<Progress, Error> {
        self.deletion(id).await
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let has_local_ssd = items(&machine.raw["disks"]).iter().any(|it| it["type"] == "SCRATCH");
        let verb = match change {
            Power::Start if machine.phase == Phase::Paused => "/resume",
            Power::Start => "/start",
            Power::Stop if has_local_ssd => "/stop?discardLocalSsd=true",
            Power::Stop => "/stop",
            Power::Restart => "/reset",
        };
        let request = Request::post(self.of_instance(&machine.id, verb).await?);
        // Only a start can fail for lack of capacity, which its operation reports.
        if change == Power::Start {
            self.change(request).await.map(drop)
        } else {
            self.api.json(request).await.map(drop)
        }
    }

    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        let output = self.api.json(Request::get(self.of_instance(&machine.id, "/serialPort").await?)).await?;
        Ok(text(&output["contents"]).into_bytes())
    }

    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        // Properties that cannot be read are left to the validation.
        let Ok(read) = InstanceProperties::read(properties) else { return Ok(properties.clone()) };
        let mut resolved = properties.as_json().to_owned();
        for disk in &read.disks {
            if let Some(image) = self.latest_image(&disk.image).await? {
                resolved = resolved
                    .replace(&Value::from(disk.image.as_str()).to_string(), &Value::from(image).to_string());
            }
        }
        Ok(Opaque::from_json(resolved))
    }
}
