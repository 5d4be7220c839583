//! The API calls of `digitalocean/firewall`, whose rules change in place.

use std::sync::Arc;
use std::time::Duration;

use cloud::json::text;
use cloud::paging::Numbered;
use cloud::{Api, Created, Machine, Order, Phase, Profile, Progress, Properties, Provider, Request};
use cloud::{async_trait, retryable, segment, within};
use kit::memo::Memo;
use kit::operations::deadline;
use kit::tags::has_all;
use serde_json::{Value, json};
use spi::{
    Call, ChangeMethod, Class, Error, Finding, InstanceSpec, NotMade, Plugin, Preflight, Reconfigure, Setup,
};
use types::InstanceId;
use types::plugin::PluginClass;
use types::tags::{self, Tags};

use crate::droplets::TAGS;
use crate::firewall_rules::{FirewallProperties, effects, named_tags, own_tags};

pub(crate) const SUBTYPE: &str = "firewall";
/// With a fifth of the rate limit, firewalls are listed as rarely as 500 Droplets, for which the plugin declares its lag.
const PROFILE: Profile = Profile {
    has_power: false,
    reports_start: false,
    ..Profile::new(PluginClass::C, 10, 1000.0 / 3600.0, 1)
};
const FIREWALLS: Numbered = Numbered { size: 200, items: "/firewalls", total: Some("/meta/total"), id: "id" };

/// Adds the type to a plugin, whose checks so far are `droplets`.
pub(crate) fn add_to(
    plugin: Plugin,
    droplets: Arc<dyn Preflight>,
    api: Api,
    setup: &Setup,
) -> Result<Plugin, NotMade> {
    let firewalls = Firewalls {
        api: Arc::new(api),
        namespace: kit::tags::namespace(setup)?,
        created_tags: Arc::new(Memo::new(Duration::from_secs(120))),
    };
    let driver = cloud::further_type(setup, &PROFILE, firewalls.clone())?;
    Ok(plugin
        .with_instances(SUBTYPE, driver.clone())
        .with_reconfigure(Arc::new(firewalls))
        .with_preflight(Arc::new(Checks { droplets, firewalls: driver })))
}

#[derive(Clone)]
struct Firewalls {
    api: Arc<Api>,
    namespace: Tags,
    /// Each tag takes a request, so a call that has run out of time must not start from the beginning.
    created_tags: Arc<Memo<()>>,
}

fn path(id: &str) -> String {
    format!("/v2/firewalls/{}", segment(id))
}

/// The status is `waiting` whenever a Droplet is being added, so it says nothing about the firewall's existence.
fn listed(firewall: Value) -> Machine {
    Machine {
        id: text(&firewall["id"]),
        tags: TAGS.decode(&own_tags(&firewall)),
        phase: Phase::Running,
        addresses: Vec::new(),
        zone: String::new(),
        // The managers look for drift when these change.
        details: json!({"Name": firewall["name"], "Status": firewall["status"], "Rules": effects(&firewall)}),
        raw: firewall,
    }
}

fn document(order: &Order) -> Result<Value, Error> {
    Ok(order.properties::<FirewallProperties>()?.document(&order.name(""), &TAGS.encode(&order.tags)?))
}

impl Firewalls {
    /// The API refuses a firewall that refers to a tag which does not exist.
    async fn create_tags(&self, document: &Value) -> Result<(), Error> {
        for tag in named_tags(document).iter().filter(|it| self.created_tags.get(it).is_none()) {
            let result = self.api.send(Request::post("/v2/tags").json(&json!({"name": tag}))).await;
            // No firewall was changed, whatever has become of the tag.
            result.map_err(|it| {
                if it.class == Class::Unsure { Error::new(Class::Unavailable, it.message) } else { it }
            })?;
            self.created_tags.insert(tag, ());
        }
        Ok(())
    }

    async fn replace(&self, id: &str, document: &Value) -> Result<(), Error> {
        self.create_tags(document).await?;
        self.api.send(Request::put(path(id)).json(document)).await.map(drop)
    }

    async fn own(&self, id: &InstanceId) -> Result<Machine, Error> {
        let found = self.get(id.as_str()).await?.filter(|it| has_all(&it.tags, &self.namespace));
        found.ok_or_else(|| {
            Error::not_found(format!("there is no firewall `{id}` with the tags of the option `namespace`"))
        })
    }

    /// The document of a firewall after its change from one spec to another.
    fn changed(&self, firewall: &Machine, from: &InstanceSpec, to: &InstanceSpec) -> Result<Value, Error> {
        let mut tags = firewall.tags.clone();
        tags.retain(|key, _| !from.tags.contains_key(key));
        tags.extend(to.tags.clone());
        tags.extend(self.namespace.clone());
        Ok(FirewallProperties::read(&to.properties)?
            .document(&text(&firewall.raw["name"]), &TAGS.encode(&tags)?))
    }
}

#[async_trait]
impl Provider for Firewalls {
    fn check(&self, order: &Order) -> Result<(), Error> {
        document(order).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let document = document(order)?;
        self.create_tags(&document).await?;
        Created::complete(
            &self.api.json(Request::post("/v2/firewalls").json(&document)).await?["firewall"]["id"],
        )
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        Ok(self.list().await?.into_iter().find(|it| it.has_token(&order.token)))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let page = |page: u64| {
            Request::get("/v2/firewalls").query("per_page", FIREWALLS.size).query("page", page + 1)
        };
        match FIREWALLS.read(&self.api, page).await {
            // A cluster that is not hardened needs no scope for firewalls, and a token without those scopes can have created none.
            Err(error) if error.message.to_ascii_lowercase().contains("[forbidden]") => Ok(Vec::new()),
            all => Ok(all?.into_iter().map(listed).collect()),
        }
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(self.api.item(Request::get(path(id)), "/firewall", "id").await?.map(listed))
    }

    async fn label(&self, firewall: &Machine, added: &Tags) -> Result<(), Error> {
        let fields = ["name", "tags", "droplet_ids", "inbound_rules", "outbound_rules"];
        let mut document: Value = fields.into_iter().map(|it| (it, firewall.raw[it].clone())).collect();
        let tags = TAGS.merge(&own_tags(&firewall.raw), added)?;
        let mut rules = document["outbound_rules"].as_array_mut().into_iter().flatten();
        let Some(rule) = rules.find(|it| it["protocol"] == "icmp" && it["destinations"].is_object()) else {
            return Err(Error::invalid(format!(
                "the firewall `{}` has no outbound rule for ICMP, which would hold its tags",
                firewall.id
            )));
        };
        rule["destinations"]["tags"] = json!(tags);
        self.replace(&firewall.id, &document).await
    }

    async fn delete(&self, firewall: &Machine) -> Result<Progress, Error> {
        self.api.send(Request::delete(path(&firewall.id))).await?;
        if let Some(token) = firewall.tags.get(tags::INTENT) {
            let tag = TAGS.encode_one(tags::INTENT, token)?;
            self.created_tags.remove(&tag);
            // An unused tag does no harm, so the deletion does not depend on this.
            let _ = self.api.send(Request::delete(format!("/v2/tags/{}", segment(&tag)))).await;
        }
        Ok(Progress::Done)
    }
}

#[async_trait]
impl Reconfigure for Firewalls {
    async fn plan_change(
        &self,
        subtype: &str,
        _: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        if subtype != SUBTYPE {
            return Ok(ChangeMethod::DestroyFirst);
        }
        FirewallProperties::read(&to.properties).map(|_| ChangeMethod::InPlace)
    }

    async fn reconfigure(
        &self,
        subtype: &str,
        id: &InstanceId,
        from: &InstanceSpec,
        to: &InstanceSpec,
        call: &Call,
    ) -> Result<(), Error> {
        if subtype != SUBTYPE {
            return Err(Error::invalid("a Droplet cannot change in place"));
        }
        within(deadline(call), async {
            let document = self.changed(&self.own(id).await?, from, to)?;
            self.replace(id.as_str(), &document).await.map_err(retryable)
        })
        .await
    }

    async fn drift(&self, subtype: &str, id: &InstanceId, spec: &InstanceSpec) -> Result<Vec<String>, Error> {
        if subtype != SUBTYPE {
            return Ok(Vec::new());
        }
        let firewall = within(deadline(&Call::default()), self.own(id)).await?;
        let wanted = effects(&self.changed(&firewall, spec, spec)?);
        let actual = effects(&firewall.raw);
        let mut differences = Vec::from_iter(wanted.difference(&actual).map(|it| format!("{it} is missing")));
        differences.extend(actual.difference(&wanted).map(|it| format!("{it} is not declared")));
        if firewall.raw["status"] == "failed" {
            differences.push("DigitalOcean has failed to apply it to a Droplet".to_owned());
        }
        Ok(differences)
    }
}

struct Checks {
    droplets: Arc<dyn Preflight>,
    firewalls: Arc<dyn Preflight>,
}

#[async_trait]
impl Preflight for Checks {
    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error> {
        let checks = if subtype == SUBTYPE { &self.firewalls } else { &self.droplets };
        checks.check(subtype, spec).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        self.droplets.diagnose().await
    }
}
