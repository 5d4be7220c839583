//! Containers and virtual machines of Incus.
//!
//! An instance is named after its token, and Incus has no two of one name (class A). Its tags are set when it is created.

mod api;
mod events;
mod properties;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::boot;
use kit::http::Method;
use kit::operations::{self, CALL_TIMEOUT};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use spi::{
    Call, Class, Error, Events, InstanceSpec, Instances, Kind, KindOption, NotMade, Plugin, Schema, Setup,
};
use tokio::time::Instant;
use types::tags::Tags;
use types::{Description, InstanceId, InstanceState, LogicalId, Opaque, RunStatus};

use api::Incus;
use properties::{TAGS, Written};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "incus",
    summary: "runs instances as containers or virtual machines, using the Incus API",
    options: &[
        KindOption {
            key: "socket",
            summary: "path of the Incus Unix socket [default: /run/incus/unix.socket if it exists, else \
                      /var/lib/incus/unix.socket]",
            variable: Some("INCUS_SOCKET"),
        },
        KindOption {
            key: "project",
            summary: "Incus project in which instances are created [default: default]",
            variable: Some("INCUS_PROJECT"),
        },
    ],
    schema: Schema::of::<Written>("1.0.0").with_check(|it, _| properties::read(it).map(|_| Vec::new())),
    make: |setup| Box::pin(async move { Ok::<_, NotMade>(make(&setup)) }),
};

fn make(setup: &Setup) -> Plugin {
    let option = |key: &str, default: &str| setup.options.get(key).map_or(default, String::as_str).to_owned();
    let sockets = match setup.options.get("socket") {
        Some(socket) => vec![socket.into()],
        None => DEFAULT_SOCKETS.map(PathBuf::from).into(),
    };
    plugin(Arc::new(Incus { sockets, project: option("project", "default") }))
}

/// Fedora and openSUSE have the first, Debian has the second.
const DEFAULT_SOCKETS: [&str; 2] = ["/run/incus/unix.socket", "/var/lib/incus/unix.socket"];

fn plugin(incus: Arc<Incus>) -> Plugin {
    let events = Events::new(events::TOPICS);
    tokio::spawn(events::publish(Arc::downgrade(&incus), events.clone()));
    Plugin::default()
        .with_events(events)
        .with_instances("", Arc::new(Containers { incus }))
        .knowing_tokens()
        .starting()
        .restarting()
        .stopping()
        .with_logs()
}

struct Containers {
    incus: Arc<Incus>,
}

const LOOKS_EVERY: Duration = Duration::from_millis(200);
/// How long `Stop` waits for the guest to shut down. The rest of the call is left for stopping it by force.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);
/// Where cloud-init looks for a boot script.
const USER_DATA: &str = "cloud-init.user-data";
/// How often a change is tried that others come before.
const TRIES: usize = 5;

/// What is kept with an instance.
#[derive(Serialize, Deserialize, Default)]
struct Kept {
    tags: Tags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    logical_id: Option<String>,
}

/// An instance as Incus lists it.
#[derive(Deserialize)]
struct Listed {
    name: String,
    status: String,
    /// None of what Incus cannot read.
    #[serde(default)]
    config: Option<BTreeMap<String, String>>,
    #[serde(default)]
    last_used_at: String,
    #[serde(default)]
    state: Value,
    /// The cluster member that it runs on; `none` on a single server.
    #[serde(default)]
    location: String,
}

impl Listed {
    /// Interfaces without a counterpart on the host, such as a Docker bridge in the guest, come last.
    fn addresses_and_zone(&self) -> spi::Location {
        let mut interfaces: Vec<&Value> =
            self.state["network"].as_object().into_iter().flat_map(|it| it.values()).collect();
        interfaces.sort_by_key(|it| it["host_name"].as_str().is_none_or(str::is_empty));
        let addresses = interfaces.iter().filter_map(|it| it["addresses"].as_array()).flatten();
        let zone = if self.location == "none" { "" } else { &self.location };
        spi::Location::of_interfaces(addresses.filter_map(|it| it["address"].as_str()), zone)
    }

    /// What this plugin keeps with it; none for an instance of somebody else.
    fn kept(&self) -> Option<Result<Kept, String>> {
        let Some(config) = &self.config else {
            let is_ours = self.name.starts_with("instance-");
            return is_ours.then(|| Err("Incus cannot read the configuration of this instance".to_owned()));
        };
        config.get(TAGS).map(|it| serde_json::from_str(it).map_err(|error| format!("{TAGS}: {error}")))
    }

    /// Incus says the beginning of time for what was never started.
    fn was_started(&self) -> bool {
        !(self.last_used_at.is_empty()
            || self.last_used_at.starts_with("19")
            || self.last_used_at.starts_with("00"))
    }

    /// `Ready` is a running guest that has reported the end of its boot.
    fn is_running(&self) -> bool {
        matches!(self.status.as_str(), "Running" | "Ready")
    }
}

fn path(instance: &InstanceId) -> String {
    format!("instances/{}", utf8_percent_encode(instance.as_str(), NON_ALPHANUMERIC))
}

impl Containers {
    /// The instance of this name, if it is one of this plugin.
    async fn find(&self, instance: &InstanceId) -> Result<Option<(Listed, Option<String>)>, Error> {
        let answer = match self.incus.get(&path(instance)).await {
            Err(error) if error.class == Class::NotFound => return Ok(None),
            answer => answer?,
        };
        let found: Listed = serde_json::from_value(answer.said).map_err(Error::internal)?;
        Ok(found.kept().is_some().then_some((found, answer.etag)))
    }

    async fn known(&self, instance: &InstanceId) -> Result<(Listed, Option<String>), Error> {
        let found = self.find(instance).await?;
        found.ok_or_else(|| Error::not_found(format!("incus: there is no instance `{instance}`")))
    }

    /// Starts, stops or restarts it, and waits for that.
    async fn order(&self, instance: &InstanceId, action: &str, until: Instant) -> Result<(), Error> {
        self.change_state(instance, json!({"action": action, "force": true, "timeout": 30}), until).await
    }

    async fn change_state(&self, instance: &InstanceId, body: Value, until: Instant) -> Result<(), Error> {
        let action = body["action"].as_str().unwrap_or_default();
        let path = format!("{}/state", path(instance));
        let asked = self.incus.change(Method::PUT, &path, Some(&body), None).await?;
        match self.incus.done(asked, until).await {
            None => {
                Err(Error::unsure(format!("incus: {instance}: the {action} operation has not finished yet")))
            }
            Some(ended) => {
                ended.map_err(|why| Error::unsure(format!("incus: cannot {action} {instance}: {why}")))
            }
        }
    }

    /// Starts what was created, and never what has stopped since. What cannot be started is deleted: no listing has it.
    async fn begin(&self, instance: &InstanceId, until: Instant) -> Result<InstanceId, Error> {
        let mut failures = Vec::new();
        loop {
            let found = self.find(instance).await.map_err(Error::unsure)?;
            let Some((found, _)) = found else {
                return Err(Error::unsure(format!("incus: {instance} no longer exists")));
            };
            if found.is_running() || found.was_started() {
                return Ok(instance.clone());
            }
            // The first may have come too early.
            if let [_, .., Error { message, .. }] = &failures[..] {
                self.delete(instance, until).await?;
                return Err(Error::new(Class::Exhausted, message));
            }
            match self.order(instance, "start", until).await {
                Err(error) if Instant::now() < until => {
                    // As long as it is being made, or started by another call, it cannot be started.
                    match self.incus.is_busy(instance.as_str()).await.map_err(Error::unsure)? {
                        true => failures.clear(),
                        false => failures.push(error),
                    }
                    tokio::time::sleep(LOOKS_EVERY).await;
                }
                started => return started.map(|()| instance.clone()).map_err(Error::unsure),
            }
        }
    }

    /// Deletes one that is stopped.
    async fn delete(&self, instance: &InstanceId, until: Instant) -> Result<(), Error> {
        let asked = match self.incus.change(Method::DELETE, &path(instance), None, None).await {
            Err(error) if error.class == Class::NotFound => return Ok(()),
            asked => asked.map_err(Error::unsure)?,
        };
        match self.incus.done(asked, until).await {
            None if self.find(instance).await.map_err(Error::unsure)?.is_none() => Ok(()),
            None => Err(Error::unsure(format!("incus: {instance} is still being deleted"))),
            Some(ended) => {
                ended.map_err(|why| Error::unsure(format!("incus: cannot delete {instance}: {why}")))
            }
        }
    }

    /// Gives an instance an address: in its first network interface, or in that of its profiles.
    async fn address(&self, written: &mut Written, address: IpAddr) -> Result<(), Error> {
        let is_nic = |device: &BTreeMap<String, String>| device.get("type").is_some_and(|it| it == "nic");
        let mut found =
            written.devices.iter().find(|(_, it)| is_nic(it)).map(|(k, v)| (k.clone(), v.clone()));
        // Of several that have the same device, the last one counts.
        for profile in written.profiles.clone().unwrap_or_else(|| vec!["default".to_owned()]).iter().rev() {
            if found.is_some() {
                break;
            }
            let answer = self.incus.get(&format!("profiles/{profile}")).await?;
            let devices: BTreeMap<String, BTreeMap<String, String>> =
                serde_json::from_value(answer.said["devices"].clone()).map_err(Error::internal)?;
            found = devices.into_iter().find(|(_, it)| is_nic(it));
        }
        let Some((name, mut device)) = found else {
            return Err(Error::invalid(format!(
                "incus: the logical ID {address} is an IP address and needs a network interface; add a \
                 device of type nic"
            )));
        };
        let key = if address.is_ipv4() { "ipv4.address" } else { "ipv6.address" };
        device.insert(key.to_owned(), address.to_string());
        written.devices.insert(name, device);
        Ok(())
    }
}

#[async_trait]
impl Instances for Containers {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let written = properties::read(properties)?;
        let text = |key: &str| written.source.get(key).and_then(Value::as_str);
        let (Some("image"), Some(alias), None) = (text("type"), text("alias"), text("server")) else {
            return Ok(());
        };
        match self.incus.get(&format!("images/aliases/{alias}")).await {
            Err(error) if error.class == Class::NotFound => Err(Error::invalid(format!(
                "incus: source.alias: there is no image `{alias}`; run `incus image list` to see the \
                 available images"
            ))),
            // What a server that is not there would say is unknown: Provision asks again.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (until, id) = (operations::deadline(call), spec.name(call));
        loop {
            if self.find(&id).await?.is_some() {
                return self.begin(&id, until).await;
            }
            // An earlier call with this token may wait for its image.
            if !self.incus.is_busy(id.as_str()).await? {
                break;
            }
            if Instant::now() >= until {
                return Err(Error::unsure(format!("incus: {id} is still being created")));
            }
            tokio::time::sleep(LOOKS_EVERY).await;
        }
        let mut written = properties::read(&spec.properties)?;
        if let Some(address) = spec.logical_id.as_ref().and_then(|it| it.as_str().parse().ok()) {
            self.address(&mut written, address).await?;
        }
        if !spec.init.is_empty() {
            let own = written.config.get(USER_DATA).map_or("", String::as_str);
            let joined = boot::join(&[(USER_DATA, own), ("the flavor", &spec.init)]);
            let joined = joined.map_err(|why| Error::invalid(format!("incus: {why}")))?;
            written.config.insert(USER_DATA.to_owned(), boot::user_data(&joined));
        }
        let mut tags = spec.tags.clone();
        if let Some(token) = spec.token(call) {
            tags.entry(types::tags::INTENT.to_owned()).or_insert_with(|| token.clone());
        }
        let kept = Kept { tags, logical_id: spec.logical_id.as_ref().map(LogicalId::to_string) };
        let kept = serde_json::to_string(&kept).map_err(Error::internal)?;
        written.config.insert(TAGS.to_owned(), kept);
        let mut body = serde_json::to_value(&written).map_err(Error::internal)?;
        body["name"] = json!(id.as_str());
        let asked = self.incus.change(Method::POST, "instances", Some(&body), None).await?;
        match self.incus.done(asked, until).await {
            None => Err(Error::unsure(format!("incus: {id} is still being created"))),
            Some(Ok(())) => self.begin(&id, until).await,
            // Another call with this token may have been first.
            Some(Err(_)) if self.find(&id).await.map_err(Error::unsure)?.is_some() => {
                self.begin(&id, until).await
            }
            Some(Err(why)) => Err(Error::new(Class::Exhausted, format!("incus: {why}"))),
        }
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        for _ in 0..TRIES {
            let (found, version) = self.known(instance).await?;
            let mut kept = found.kept().unwrap_or_else(|| Ok(Kept::default())).map_err(Error::internal)?;
            kept.tags.extend(labels.clone());
            let kept = serde_json::to_string(&kept).map_err(Error::internal)?;
            let body = json!({"config": {TAGS: kept}});
            let asked =
                self.incus.change(Method::PATCH, &path(instance), Some(&body), version.as_deref()).await;
            match asked {
                // Somebody else has changed it.
                Err(error) if error.class == Class::Conflict => {}
                asked => return asked.map(drop),
            }
        }
        Err(Error::new(
            Class::Exhausted,
            format!(
                "incus: cannot update the tags of {instance}: another client keeps changing the instance"
            ),
        ))
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, call: &Call) -> Result<(), Error> {
        let until = operations::deadline(call);
        let Some((found, _)) = self.find(instance).await? else {
            return match self.incus.is_busy(instance.as_str()).await? {
                true => Err(Error::unsure(format!("incus: {instance} is still being created"))),
                false => Ok(()),
            };
        };
        if found.status != "Stopped" {
            // It may stop by itself meanwhile.
            let _ = self.order(instance, "stop", until).await;
        }
        self.delete(instance, until).await
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let (found, _) = self.known(instance).await?;
        if found.is_running() {
            return Ok(());
        }
        let action = if found.status == "Frozen" { "unfreeze" } else { "start" };
        self.order(instance, action, Instant::now() + CALL_TIMEOUT).await
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let (found, _) = self.known(instance).await?;
        let action = if found.is_running() { "restart" } else { "start" };
        self.order(instance, action, Instant::now() + CALL_TIMEOUT).await
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        if self.known(instance).await?.0.status == "Stopped" {
            return Ok(());
        }
        let shutdown = json!({"action": "stop", "timeout": SHUTDOWN_TIMEOUT.as_secs()});
        match self.change_state(instance, shutdown, until).await {
            Ok(()) => Ok(()),
            Err(_) => self.order(instance, "stop", until).await,
        }
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<spi::LogChunk, Error> {
        self.known(instance).await?;
        let console = self.incus.get_raw(&format!("{}/console", path(instance))).await?;
        Ok(kit::instance_log::of_buffer(&console, cursor))
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let depth = if properties { 2 } else { 1 };
        let all = self.incus.get(&format!("instances?recursion={depth}")).await?;
        let all: Vec<Listed> = serde_json::from_value(all.said).map_err(Error::internal)?;
        let described = all.into_iter().filter_map(|it| describe(it, properties));
        let matches = |it: &Description| wanted.iter().all(|(key, value)| it.tags.get(key) == Some(value));
        Ok(described.filter(matches).collect())
    }
}

fn describe(listed: Listed, properties: bool) -> Option<Description> {
    let (kept, why) = match listed.kept()? {
        Ok(kept) => (kept, None),
        Err(why) => (Kept::default(), Some(why)),
    };
    let status = match listed.status.as_str() {
        _ if why.is_some() => RunStatus::Unknown,
        _ if listed.is_running() => RunStatus::Running,
        "Frozen" | "Freezing" => RunStatus::Paused,
        "Error" => RunStatus::Failed,
        "Stopped" if listed.was_started() => RunStatus::Stopped,
        // Whoever is listed counts as made: what was never started is still being made.
        "Stopped" => return None,
        _ => RunStatus::Starting,
    };
    let shown = properties.then(|| {
        let mut config = listed.config.clone().unwrap_or_default();
        // The boot script has tokens.
        config.retain(|key, _| ![TAGS, USER_DATA].contains(&key.as_str()) && !key.starts_with("volatile."));
        let mut shown = json!({"config": config, "network": listed.state["network"]});
        listed.addresses_and_zone().add_to(&mut shown);
        Opaque::from_json(shown.to_string())
    });
    let message = why.unwrap_or_default();
    Some(Description {
        id: InstanceId::new(&listed.name),
        logical_id: kept.logical_id.map(LogicalId::from),
        tags: kept.tags,
        properties: shown,
        state: Some(InstanceState { status, ended: false, exit_code: None, since: None, message }),
    })
}

#[cfg(test)]
mod tests;
