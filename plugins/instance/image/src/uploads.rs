//! The images in the bucket: `infrakit/files/ID/NAME` are the files of one, and `infrakit/records/ID` has its tags.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bucket::{Bucket, MAX_FILE_SIZE};
use cloud::json::{text, texts};
use cloud::tags::pack;
use cloud::{
    Created, Machine, Order, Phase, Progress, Properties, Provider, async_trait, refused, unless_missing,
};
use images::{Disk, Images};
use kit::memo::Memo;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use spi::{Class, Error};
use tokio::task::JoinHandle;
use types::Opaque;
use types::tags::Tags;

use crate::properties::{ImageProperties, of_source};
use crate::registry::{Import, Registry, Upload};

const RECORDS: &str = "infrakit/records/";
const MAX_TAGS: usize = 16 << 10;
/// Longer than the pause between two steps.
pub(crate) const ERROR_TIME: Duration = Duration::from_secs(60);

/// The uploads of this process, by the key of their object.
type Running = BTreeMap<String, JoinHandle<Result<(), Error>>>;

pub(crate) struct Uploads {
    pub(crate) store: String,
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) registry: Box<dyn Registry>,
    pub(crate) images: Images,
    pub(crate) running: Mutex<Running>,
    /// The latest error of each image. A listing takes steps too, and the caller of the creation must still learn the cause.
    pub(crate) errors: Memo<Error>,
    /// Held while a record is changed or deleted.
    pub(crate) editing: tokio::sync::Mutex<()>,
    /// Held during a step of an upload or a deletion, so that no step brings back what was deleted.
    pub(crate) stepping: tokio::sync::Mutex<()>,
    pub(crate) namespace: Tags,
}

fn file_key(id: &str, name: &str) -> String {
    format!("infrakit/files/{id}/{name}")
}

impl Uploads {
    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock()
    }

    fn machine(&self, id: &str, record: Value) -> Machine {
        let address = |name: String| {
            (name.clone(), format!("{}://{}/{}", self.bucket.scheme, self.bucket.name, file_key(id, &name)))
        };
        let files: Tags = texts(&record["digests"]).into_keys().map(address).collect();
        Machine {
            id: id.into(),
            tags: texts(&record["tags"]),
            phase: match record["failure"].as_str() {
                _ if record["deleting"] == true => Phase::Stopping,
                _ if record["ready"] == true => Phase::Running,
                Some(why) => Phase::Failed(why.into()),
                None => Phase::Starting,
            },
            addresses: Vec::new(),
            zone: String::new(),
            details: json!({"Image": record["image"], "Files": files, "Digests": record["digests"]}),
            raw: record,
        }
    }

    /// The plugin's copy of a source, which does not change while it is uploaded, and its digest.
    async fn copy(&self, properties: &ImageProperties, name: &str) -> Result<(Disk, String), Error> {
        let image = self.images.get(&properties.boot(name)).await.map_err(|it| of_source(name, it))?;
        Ok((
            image.disk.ok_or_else(|| {
                Error::internal(format!("the plugin's local copy of the source `{name}` is missing"))
            })?,
            image.digest.to_string(),
        ))
    }

    async fn digests(&self, properties: &ImageProperties) -> Result<Tags, Error> {
        let mut all = Tags::new();
        for name in properties.sources.keys() {
            all.insert(name.clone(), self.copy(properties, name).await?.1);
        }
        Ok(all)
    }

    /// Begins the upload of a file, or returns the result of the one that has ended.
    async fn upload(&self, key: String, disk: Disk) -> Result<(), Error> {
        let ended = {
            let (mut running, bucket, own) = (self.running(), Arc::clone(&self.bucket), key.clone());
            let task = running
                .entry(key.clone())
                .or_insert_with(|| tokio::spawn(async move { bucket.upload(&own, &disk.path).await }));
            if task.is_finished() { running.remove(&key) } else { None }
        };
        match ended {
            Some(task) => task.await.map_err(Error::internal)?,
            None => Ok(()),
        }
    }

    fn end_uploads(&self, id: &str) {
        self.running().retain(|key, task| {
            let is_own = key.starts_with(&file_key(id, ""));
            if is_own {
                task.abort();
            }
            !is_own
        });
    }

    /// Takes the next step, and returns whether the image is ready.
    async fn step(&self, id: &str) -> Result<bool, Error> {
        self.upload_or_register(id).await.inspect_err(|error| {
            if self.errors.get(id).is_none_or(|it| it.message != error.message) {
                tracing::warn!(id, %error, "cannot upload or register the image");
            }
            self.errors.insert(id, error.clone());
        })
    }

    async fn upload_or_register(&self, id: &str) -> Result<bool, Error> {
        let _turn = self.stepping.lock().await;
        let Some(machine) = self.get(id).await?.filter(|it| it.phase == Phase::Starting) else {
            return Ok(false);
        };
        let mut properties =
            ImageProperties::read(&Opaque::from_json(machine.raw["properties"].to_string()))?;
        properties.digests = texts(&machine.raw["digests"]);
        let present = self.bucket.keys(&file_key(id, "")).await?;
        if let Some(name) = properties.sources.keys().find(|it| !present.contains(&file_key(id, it))) {
            return self
                .upload(file_key(id, name), self.copy(&properties, name).await?.0)
                .await
                .map(|()| false);
        }
        self.end_uploads(id);
        let mut image = None;
        if let Some(settings) = &properties.register {
            let (key, format) =
                (file_key(id, &settings.source), self.copy(&properties, &settings.source).await?.0.format);
            let upload =
                Upload { name: id, uuid: text(&machine.raw["uuid"]), bucket: &self.bucket.name, key, format };
            let mut import = Import::of(&machine.raw);
            let registered = self.registry.register(&upload, settings, &mut import).await;
            self.save_import(&machine, import).await?;
            image = registered?;
            if image.is_none() {
                self.errors.remove(id);
                return Ok(false);
            }
        }
        self.update(id, |record| (record["ready"], record["image"]) = (json!(true), json!(image)))
            .await
            .map(|()| true)
    }

    async fn save_import(&self, machine: &Machine, import: Import) -> Result<(), Error> {
        if import == Import::of(&machine.raw) {
            return Ok(());
        }
        self.update(&machine.id, |record| record["import"] = json!(import)).await
    }

    async fn update(&self, id: &str, change: impl FnOnce(&mut Value)) -> Result<(), Error> {
        let (key, _turn) = (format!("{RECORDS}{id}"), self.editing.lock().await);
        let mut record = self
            .bucket
            .read(&key)
            .await?
            .ok_or_else(|| Error::not_found(format!("there is no image `{id}`")))?;
        change(&mut record);
        self.bucket.write(&key, &record, false).await
    }
}

#[async_trait]
impl Provider for Uploads {
    fn check(&self, order: &Order) -> Result<(), Error> {
        let options = order.properties::<ImageProperties>()?.options;
        for (field, given, own) in [
            ("Options.Store", &options.store, &self.store),
            ("Options.Container", &options.container, &self.bucket.name),
        ] {
            if !given.is_empty() && given != own {
                return Err(refused(
                    field,
                    format!("this plugin serves `{own}`, but the spec names `{given}`"),
                    "remove this field, or start another plugin with other values of the options `store` and `container`",
                ));
            }
        }
        order.refuse_user_data("remove the flavor's Init")?;
        pack(&order.tags, MAX_TAGS).map(drop)
    }

    async fn check_sources(&self, order: &Order) -> Result<(), Error> {
        let properties: ImageProperties = order.properties()?;
        for name in properties.sources.keys() {
            let (disk, mut header) = (self.copy(&properties, name).await?.0, Vec::new());
            let read = std::fs::File::open(&disk.path)
                .and_then(|it| (&it).take(512).read_to_end(&mut header).and(it.metadata()));
            if read.map_err(|it| kit::state::failed(&disk.path, it))?.len() > MAX_FILE_SIZE {
                return Err(refused(
                    &format!("Sources.{name}"),
                    "the file is too large: the limit is 48 GiB",
                    "use a compressed format, such as stream-optimized VMDK",
                ));
            }
            if properties.register.as_ref().is_some_and(|it| it.source == *name) {
                self.registry.check(disk.format, &header)?;
            }
        }
        Ok(())
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: ImageProperties = order.properties()?;
        let id = order.name(&properties.name_prefix);
        let record = json!({"tags": order.tags, "digests": self.digests(&properties).await?, "uuid": order.uuid(""), "properties": properties});
        self.bucket.write(&format!("{RECORDS}{id}"), &record, true).await.map(|()| Created::with_steps(id))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        self.get(&order.name(&order.properties::<ImageProperties>()?.name_prefix)).await
    }

    async fn advance(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine.filter(|it| it.phase != Phase::Running) else {
            return Ok(Progress::Done);
        };
        if let Phase::Failed(why) = &machine.phase {
            let typed = self.errors.get(&machine.id).filter(|it| it.message == *why);
            return Ok(Progress::Failed(typed.unwrap_or_else(|| Error::internal(why))));
        }
        match self.step(&machine.id).await {
            Ok(true) => Ok(Progress::Done),
            // An upload that keeps failing is running again at most steps.
            Ok(false) => self.errors.get(&machine.id).map_or(Ok(Progress::Pending), Err),
            other => Progress::after(other),
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let mut all = Vec::new();
        for key in self.bucket.keys(RECORDS).await? {
            all.extend(self.get(key.trim_start_matches(RECORDS)).await?);
        }
        // The process that began an upload may have ended, and a caller without `Creation/0.1.0` does not repeat a call
        // whose instance is listed.
        for machine in all
            .iter()
            .filter(|it| it.phase == Phase::Starting && kit::tags::has_all(&it.tags, &self.namespace))
        {
            // A source that this host lacks may be on the host that began the upload.
            if let Ok(Progress::Failed(error)) = Progress::after(self.step(&machine.id).await)
                && error.class != Class::InvalidSpec
            {
                unless_missing(
                    self.update(&machine.id, |record| record["failure"] = json!(error.message)).await,
                )?;
            }
        }
        Ok(all)
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        if !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Ok(None);
        }
        Ok(self.bucket.read(&format!("{RECORDS}{id}")).await?.map(|it| self.machine(id, it)))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let tags = machine.tags_with(added);
        pack(&tags, MAX_TAGS)?;
        self.update(&machine.id, |record| record["tags"] = json!(tags)).await
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let _stepping = self.stepping.lock().await;
        self.end_uploads(&machine.id);
        // A listing may have begun the import since the record was read.
        let Some(machine) = self.get(&machine.id).await? else { return Ok(Progress::Done) };
        if machine.phase != Phase::Stopping {
            self.update(&machine.id, |record| record["deleting"] = json!(true)).await?;
        }
        if machine.raw["properties"]["Register"].is_object() {
            let mut import = Import::of(&machine.raw);
            let is_gone = self.registry.deregister(&machine.id, &mut import).await;
            self.save_import(&machine, import).await?;
            if !is_gone? {
                return Ok(Progress::Pending);
            }
        }
        for key in self.bucket.keys(&file_key(&machine.id, "")).await? {
            self.bucket.delete(&key).await?;
        }
        let _turn = self.editing.lock().await;
        self.bucket.delete(&format!("{RECORDS}{}", machine.id)).await.map(|()| Progress::Done)
    }

    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        // Properties that cannot be read are left to the validation, and digests that are set belong to a rollback or a saved plan.
        let Some(read) = ImageProperties::read(properties).ok().filter(|it| it.digests.is_empty()) else {
            return Ok(properties.clone());
        };
        let mut fields: serde_json::Map<String, Value> =
            serde_json::from_str(properties.as_json()).map_err(Error::internal)?;
        fields.retain(|name, _| !name.eq_ignore_ascii_case("Digests"));
        fields.insert("Digests".into(), json!(self.digests(&read).await?));
        Ok(Opaque::from_json(Value::from(fields).to_string()))
    }
}
