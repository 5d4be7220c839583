//! The calls of the Compute Engine API.

use std::time::Duration;

use cloud::google::{Credentials, DIALECT, metadata};
use cloud::json::{items, text};
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Properties, Provider, Request, Settings};
use cloud::{async_trait, paging, refused, segment, unless_missing};
use model::Opaque;
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;
use tokio::sync::OnceCell;

use crate::instance;
use crate::properties::{InstanceProperties, TAGS_KEY};

/// Each instance includes its boot data, so the largest page of 500 could exceed the limit for a reply.
const PAGE_SIZE: u32 = 200;
const OPERATION_POLLS: u32 = 12;
const OPERATION_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Compute {
    api: Api,
    settings: Settings,
    credentials: Credentials,
    /// The project and the zone.
    place: OnceCell<(String, String)>,
}

impl Compute {
    pub(crate) fn new(api: Api, settings: Settings, credentials: Credentials) -> Self {
        Self { api, settings, credentials, place: OnceCell::new() }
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

    async fn target_pool(&self, name: &str) -> Result<String, Error> {
        let (project, zone) = self.place().await?;
        let [project, region, name] = [project, instance::region_of(zone), name].map(segment);
        Ok(format!("/projects/{project}/regions/{region}/targetPools/{name}"))
    }

    async fn operation(&self, name: &str) -> Result<Progress, Error> {
        let operation = self
            .api
            .json(Request::get(self.in_zone(&format!("operations/{}", segment(name))).await?))
            .await?;
        Ok(match items(&operation["error"]["errors"]).first() {
            Some(it) => Progress::Failed(DIALECT.failure(
                &text(&operation["operationType"]),
                &text(&it["code"]),
                &text(&it["message"]),
            )),
            None if operation["status"] == "DONE" => Progress::Done,
            None => Progress::Pending,
        })
    }

    /// Sends a change, and waits a few seconds for its operation. Returns whether the operation has finished.
    async fn change(&self, request: Request) -> Result<bool, Error> {
        let name = text(&self.api.json(request).await?["name"]);
        for _ in 0..OPERATION_POLLS {
            match self.operation(&name).await.map_err(Error::unsure)? {
                Progress::Done => return Ok(true),
                Progress::Failed(error) => return Err(error),
                Progress::Pending => tokio::time::sleep(OPERATION_POLL_INTERVAL).await,
            }
        }
        Ok(false)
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

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: InstanceProperties = order.properties()?;
        for pool in &properties.target_pools {
            let missing = || {
                refused(
                    "TargetPools",
                    format!("there is no target pool `{pool}` in the region"),
                    "create it first",
                )
            };
            self.api
                .item(Request::get(self.target_pool(pool).await?), "", "name")
                .await?
                .ok_or_else(missing)?;
        }
        let mut existing = Vec::new();
        for at in (0..properties.disks.len()).filter(|at| properties.disks[*at].reuse_existing) {
            let path =
                self.in_zone(&format!("disks/{}", instance::disk_name(order, &properties, at)?)).await?;
            existing.extend(unless_missing(self.api.json(Request::get(path)).await)?.map(|_| at));
        }
        let body = instance::request(order, &properties, &self.place().await?.1, &existing)?;
        let request =
            Request::post(self.in_zone("instances").await?).query("requestId", order.uuid()).json(&body);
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
        if !operation.is_empty() {
            match self.operation(operation).await? {
                Progress::Done => {}
                other => return Ok(other),
            }
        }
        let pools = order.properties::<InstanceProperties>()?.target_pools;
        let Some(machine) = machine.filter(|it| it.phase != Phase::Starting || pools.is_empty()) else {
            return Ok(Progress::Pending);
        };
        for pool in pools {
            let request = Request::post(self.target_pool(&pool).await? + "/addInstance");
            let added = self
                .api
                .json(request.json(&json!({"instances": [{"instance": machine.raw["selfLink"]}]})))
                .await;
            if let failed @ Progress::Failed(_) = Progress::after(added)? {
                return Ok(failed);
            }
        }
        Ok(Progress::Done)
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
        // An instance that is being deleted has the same status as one that is being stopped, and both will change.
        if machine.phase != Phase::Stopping {
            self.api.json(Request::delete(self.of_instance(&machine.id, "").await?)).await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let verb = match change {
            Power::Start if machine.phase == Phase::Paused => "/resume",
            Power::Start => "/start",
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
