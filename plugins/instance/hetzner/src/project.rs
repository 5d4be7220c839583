//! The requests that all collections of the API have in common.

use std::time::Duration;

use cloud::auth::Fixed;
use cloud::json::{items, text};
use cloud::paging::{Numbered, array};
use cloud::{Api, Profile, Progress, Request, Settings, refused};
use kit::memo::Memo;
use serde_json::Value;
use spi::{Class, Error, NotMade};
use tokio::time::{Instant, sleep};
use types::plugin::PluginClass;

use crate::errors::DIALECT;

pub(crate) const PROFILE: Profile =
    Profile { attachment_type: Some("volume"), ..Profile::new(PluginClass::B, 5, 1.0, 11) };
pub(crate) const PAGE_SIZE: u64 = 50;

const FIRST_PAUSE: Duration = Duration::from_millis(300);
/// The part of a call's time that one more request needs.
const REQUEST_TIME: Duration = Duration::from_secs(3);
/// The managers repeat a call within this time.
const RESUME_TIME: Duration = Duration::from_secs(60);

/// The path of a collection, such as `/networks`. It is also the JSON pointer to the items of a page.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Collection(pub(crate) &'static str);

pub(crate) const IMAGES: Collection = Collection("/images");
pub(crate) const LOAD_BALANCERS: Collection = Collection("/load_balancers");
pub(crate) const LOCATIONS: Collection = Collection("/locations");
pub(crate) const NETWORKS: Collection = Collection("/networks");
pub(crate) const SERVERS: Collection = Collection("/servers");
pub(crate) const SERVER_TYPES: Collection = Collection("/server_types");
pub(crate) const SSH_KEYS: Collection = Collection("/ssh_keys");

impl Collection {
    /// The field of a reply that has a single item, such as `load_balancer`.
    pub(crate) fn singular(self) -> &'static str {
        &self.0[1..self.0.len() - 1]
    }

    /// What messages call an item.
    pub(crate) fn noun(self) -> String {
        self.singular().replace('_', " ")
    }

    pub(crate) fn path_of(self, item: &Value) -> String {
        format!("{}/{}", self.0, text(&item["id"]))
    }
}

/// The combined progress of some actions.
pub(crate) fn progress(actions: &[Value]) -> Progress {
    if actions.iter().any(|it| it["status"] == "running") {
        return Progress::Pending;
    }
    actions.iter().find(|it| it["status"] == "error").map_or(Progress::Done, |it| {
        let what = format!("the action {}", text(&it["command"]));
        Progress::Failed(DIALECT.failure(&what, &text(&it["error"]["code"]), &text(&it["error"]["message"])))
    })
}

/// Pauses that double, for as long as the current call has time.
pub(crate) struct Backoff(spi::Backoff);

impl Backoff {
    pub(crate) fn new() -> Self {
        Self(spi::Backoff::new(FIRST_PAUSE, Duration::MAX))
    }

    /// Returns whether there is time for another request.
    pub(crate) async fn pause(&mut self) -> bool {
        let pause = self.0.next_pause();
        let has_time = Instant::now() + pause + REQUEST_TIME <= cloud::current_deadline();
        if has_time {
            sleep(pause).await;
        }
        has_time
    }
}

/// The client of one project. All types share it, because they share the rate limit.
pub(crate) struct Project {
    pub(crate) api: Api,
    /// By the path of a resource: its latest request with that request's actions, unless they were seen to end.
    unfinished: Memo<(String, Vec<Value>)>,
}

impl Project {
    pub(crate) fn new(settings: &Settings) -> Result<Self, NotMade> {
        let auth = Fixed::bearer(settings.require("token"));
        let api = settings.api(Ok("https://api.hetzner.cloud/v1".into()), auth, &DIALECT, &PROFILE)?;
        Ok(Self { api, unfinished: Memo::new(RESUME_TIME) })
    }

    /// All pages. A parameter with an empty value is left out.
    pub(crate) async fn list(&self, of: Collection, query: &[(&str, &str)]) -> Result<Vec<Value>, Error> {
        let mut request = Request::get(of.0);
        for (key, value) in query.iter().filter(|(_, value)| !value.is_empty()) {
            request = request.query(key, value);
        }
        let total = Some("/meta/pagination/total_entries");
        let page = |number: u64| request.clone().query("per_page", PAGE_SIZE).query("page", number + 1);
        Numbered { size: PAGE_SIZE, items: of.0, total, id: "id" }.read(&self.api, page).await
    }

    /// `id` may be any text.
    pub(crate) async fn get(&self, of: Collection, id: &str) -> Result<Option<Value>, Error> {
        let Ok(id) = id.parse::<u64>() else { return Ok(None) };
        self.api.item(Request::get(format!("{}/{id}", of.0)), &format!("/{}", of.singular()), "id").await
    }

    /// The item with this ID or name.
    pub(crate) async fn find(&self, of: Collection, name: &str) -> Result<Option<Value>, Error> {
        if name.parse::<u64>().is_ok() {
            return self.get(of, name).await;
        }
        let request = Request::get(of.0)
            .query("name", name)
            .optional_query("include_deprecated", (of == IMAGES).then_some(true));
        Ok(array(&self.api.json(request).await?, of.0)?.pop())
    }

    /// Refuses the field if its value is neither the ID nor the name of an item.
    pub(crate) async fn require(&self, field: &str, of: Collection, value: &str) -> Result<Value, Error> {
        self.find(of, value).await?.ok_or_else(|| {
            let remedy = format!("see `hcloud {} list`", of.singular().replace('_', "-"));
            refused(field, format!("there is no {} `{value}`", of.noun()), &remedy)
        })
    }

    /// Sends a request, and repeats it while another action locks the resource.
    pub(crate) async fn change(&self, request: Request) -> Result<Value, Error> {
        let mut backoff = Backoff::new();
        loop {
            let result = self.api.send(request.clone()).await;
            if !result.as_ref().is_err_and(|it| it.class == Class::Conflict) || !backoff.pause().await {
                return result.map(|it| it.body);
            }
        }
    }

    /// One page of the actions of the resource at `path`.
    pub(crate) async fn actions(&self, path: &str, sort: &str) -> Result<Vec<Value>, Error> {
        let request =
            Request::get(format!("{path}/actions")).query("sort", sort).query("per_page", PAGE_SIZE);
        array(&self.api.json(request).await?, "/actions")
    }

    /// The progress of an action, also after its resource is gone.
    pub(crate) async fn progress(&self, of: Collection, action: u64) -> Result<Progress, Error> {
        let request = Request::get(format!("{}/actions/{action}", of.0));
        Ok(progress(self.api.item(request, "/action", "id").await?.as_slice()))
    }

    pub(crate) async fn wait_for(&self, of: Collection, action: u64) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        while backoff.pause().await {
            match self.progress(of, action).await.map_err(Error::unsure)? {
                Progress::Pending => {}
                Progress::Done => return Ok(()),
                Progress::Failed(error) => return Err(cloud::retryable(error)),
            }
        }
        Err(Error::unsure(format!("the action {action} {}", spi::STILL_RUNNING)))
    }

    /// Runs a command on the resource at `path` to its end. If that outlasts the call, a repeated call continues to wait.
    pub(crate) async fn run(&self, path: &str, command: &str, body: &Value) -> Result<(), Error> {
        let signature = format!("{command} {body}");
        let mut actions = match self.unfinished.get(path).filter(|it| it.0 == signature) {
            Some((_, actions)) => actions,
            None => {
                self.unfinished.remove(path);
                let request = Request::post(format!("{path}/actions/{command}")).json(body);
                let reply = self.change(request).await.map_err(cloud::retryable)?;
                items(&reply["actions"]).iter().chain(reply.get("action")).cloned().collect()
            }
        };
        self.unfinished.insert(path, (signature, actions.clone()));
        let mut backoff = Backoff::new();
        while matches!(progress(&actions), Progress::Pending) {
            if !backoff.pause().await {
                return Err(Error::unsure(format!("the action {command} {}", spi::STILL_RUNNING)));
            }
            let mut latest = self.actions(path, "id:desc").await.map_err(Error::unsure)?;
            for action in &mut actions {
                match latest.iter_mut().find(|it| it["id"] == action["id"]) {
                    Some(listed) => *action = listed.take(),
                    // A firewall has an action for each of its servers, which can be more than a page.
                    None if action["status"] == "running" => {
                        let request = Request::get(format!("/actions/{}", text(&action["id"])));
                        *action = self.api.json(request).await.map_err(Error::unsure)?["action"].clone();
                    }
                    None => {}
                }
            }
        }
        self.unfinished.remove(path);
        match progress(&actions) {
            Progress::Failed(error) => Err(cloud::retryable(error)),
            Progress::Done | Progress::Pending => Ok(()),
        }
    }
}
