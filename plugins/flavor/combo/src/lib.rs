//! Combines several flavors into one: each prepares its own copy, and the additions are merged.
//!
//! The result has the base `Init` once, followed by the additions in order (see [`kit::boot`]). Later tags win, and
//! attachments are collected.

use std::sync::Arc;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use spi::steps::Step;
use spi::volumes::{VolumeQuery, VolumeReport};
use spi::workloads::Snapshot;
use spi::{
    Class, Client, Context, CredentialsRequest, Directory, Error, Flavors, Index, InstanceSpec, Kind, Plugin,
    Review, Schema, Scope, Source, Verdict,
};
use types::{Allocation, Description, Health, Opaque, PluginName};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "combo",
    summary: "combines several flavors into one",
    options: &[],
    schema: Schema::of::<Written>("1.0.0"),
    make: |setup| Box::pin(async move { Ok(plugin(Directory::new(setup.directory))) }),
};

/// The plugin; its children are looked up in `directory`.
pub fn plugin(directory: Directory) -> Plugin {
    Plugin::default()
        .with_flavor("", Arc::new(Combo { directory, context: None }))
        .wrapping(spi::interface::FLAVOR)
}

struct Combo {
    directory: Directory,
    /// Passed on to the children.
    context: Option<Arc<Context>>,
}

/// The flavors to combine, in the order in which they prepare an instance. Their boot data, tags and
/// attachments are merged. At least one flavor is required.
#[derive(JsonSchema)]
#[schemars(untagged)]
enum Written<'a> {
    List(Vec<Child<'a>>),
    Older(Older<'a>),
}

/// An alternative form, with the list of flavors under the key `Flavors`.
#[derive(Deserialize, JsonSchema)]
struct Older<'a> {
    /// The flavors to combine, in the order in which they add their boot scripts and tags to a new instance.
    #[serde(rename = "Flavors", borrow)]
    flavors: Vec<Child<'a>>,
}

/// A flavor plugin and its properties.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("x-infrakit-plugin" = "Flavor"))]
struct Child<'a> {
    /// The name of the flavor plugin, as `NAME` or `NAME/TYPE`. Append a major version, as in `NAME@1`, to
    /// require that version.
    #[serde(rename = "Plugin")]
    plugin: String,
    /// The properties for the flavor plugin named in `Plugin`. By default, the plugin gets no properties.
    #[serde(rename = "Properties", default, borrow)]
    properties: Option<&'a RawValue>,
}

/// A child and its client.
struct Ready<F> {
    name: PluginName,
    /// Where its properties are.
    path: String,
    properties: Opaque,
    client: Client,
    /// The major version that it must have.
    major: Option<u32>,
    flavor: F,
}

impl<F> Ready<F> {
    /// Fails unless it has the major version that is required, if one is.
    async fn has_major(&self) -> Result<(), Error> {
        match self.major {
            Some(major) => self.client.has_major(major).await,
            None => Ok(()),
        }
    }
}

impl Combo {
    fn children(&self, properties: &Opaque) -> Result<Vec<Ready<impl Flavors + use<>>>, Error> {
        let written = read(properties.as_json()).map_err(|error| {
            Error::invalid(format!("combo: the properties must be a list of {{Plugin, Properties}}: {error}"))
        })?;
        let (list, children) = match written {
            Written::List(children) => ("", children),
            Written::Older(Older { flavors }) => ("Flavors", flavors),
        };
        if children.is_empty() {
            return Err(Error::invalid("combo: the list is empty; give at least one flavor"));
        }
        children
            .into_iter()
            .enumerate()
            .map(|(at, child)| {
                let (name, major) = PluginName::with_major(&spi::secrets::decode(&child.plugin))
                    .map_err(|why| Error::invalid(format!("combo: {why}")))?;
                let client = self.directory.find(&name)?.client().with_context(self.context.clone());
                let flavor = client.flavors(name.subtype());
                let properties =
                    child.properties.map_or_else(Opaque::null, |raw| Opaque::from_json(raw.get()));
                let path = format!("{list}[{at}].Properties");
                Ok(Ready { name, path, properties, client, major, flavor })
            })
            .collect()
    }
}

fn read(properties: &str) -> serde_json::Result<Written<'_>> {
    if properties.trim_start().starts_with('{') {
        return spi::read_strict(properties).map(Written::Older);
    }
    spi::read_strict(properties).map(Written::List)
}

fn of_child(name: &PluginName) -> impl Fn(Error) -> Error + '_ {
    move |error| Error::new(error.class, error.message_from(name))
}

impl Combo {
    /// Each child that can; an error if none can.
    async fn maintain(&self, properties: &Opaque, instance: &Description, begins: bool) -> Result<(), Error> {
        let mut last = Error::invalid("combo: no flavors are configured");
        let mut some_can = false;
        for child in self.children(properties)? {
            let done = match begins {
                true => child.flavor.enter_maintenance(&child.properties, instance).await,
                false => child.flavor.leave_maintenance(&child.properties, instance).await,
            };
            match done.map_err(of_child(&child.name)) {
                Ok(()) => some_can = true,
                Err(error) if error.class == Class::InvalidSpec => last = error,
                Err(error) => return Err(error),
            }
        }
        if some_can { Ok(()) } else { Err(last) }
    }
}

// A default method would hide an extension of the wrapped plugins.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Flavors for Combo {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        for child in self.children(properties)? {
            child.has_major().await.map_err(of_child(&child.name))?;
            let valid = child.flavor.validate(&child.properties, allocation).await;
            valid.map_err(|error| error.of(format!("combo: {}", child.name), &child.path))?;
        }
        Ok(())
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let mut whole = spec.clone();
        // The base could not be taken out of an archive that a child has put it in.
        let without_init = InstanceSpec { init: String::new(), ..spec.clone() };
        let mut added_by = Vec::new();
        for child in self.children(properties)? {
            child.has_major().await.map_err(of_child(&child.name))?;
            let is_dry_run = spec.tags.contains_key(spi::DRY_RUN_TAG);
            if is_dry_run
                && !child.client.hello().await?.serves(spi::interface::DRY_RUN, child.name.subtype())
            {
                continue;
            }
            let part = match child
                .flavor
                .prepare(&child.properties, without_init.clone(), allocation, index)
                .await
            {
                // A dry run checks limits, and what the other flavors add may exceed them already.
                Err(_) if is_dry_run => continue,
                part => part.map_err(of_child(&child.name))?,
            };
            added_by.push((child.name.to_string(), part.init));
            whole.tags.extend(part.tags.into_iter().filter(|(key, value)| spec.tags.get(key) != Some(value)));
            whole
                .attachments
                .extend(part.attachments.into_iter().filter(|it| !spec.attachments.contains(it)));
        }
        let base = std::iter::once(("the instance spec", spec.init.as_str()));
        let added = added_by.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        let parts: Vec<(&str, &str)> = base.chain(added).collect();
        whole.init = kit::boot::join(&parts).map_err(|why| Error::invalid(format!("combo: {why}")))?;
        Ok(whole)
    }

    /// The first verdict that is not healthy.
    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let mut whole = Verdict::healthy();
        for child in self.children(properties)? {
            let verdict =
                child.flavor.healthy(&child.properties, instance).await.map_err(of_child(&child.name))?;
            if verdict.health != Health::Healthy {
                return Ok(Verdict { message: format!("{}: {}", child.name, verdict.message), ..verdict });
            }
            whole.leads |= verdict.leads;
            if verdict.impairment().is_some() {
                whole.message = verdict.message;
            }
        }
        Ok(whole)
    }

    /// Drains all of them, even if one fails; all failures are reported.
    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let (mut failures, mut class) = (Vec::new(), Class::Internal);
        for child in self.children(properties)? {
            if let Err(error) = child.flavor.drain(&child.properties, instance).await {
                // That the others need the member keeps it, whatever else fails.
                if error.class == Class::Conflict {
                    class = Class::Conflict;
                }
                // A drain that has begun must not look like one that has done nothing.
                if error.class == Class::Unsure && class != Class::Conflict {
                    class = Class::Unsure;
                }
                failures.push(error.message_from(&child.name));
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(Error::new(class, failures.join(", "))) }
    }

    /// Whether each child that changes can.
    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        let (from, to) = (self.children(from)?, self.children(to)?);
        if !from.iter().map(|it| &it.name).eq(to.iter().map(|it| &it.name)) {
            return Ok(false);
        }
        for (from, to) in from.iter().zip(&to) {
            let is_same = from.properties == to.properties;
            let can = is_same
                || to
                    .flavor
                    .can_update(&from.properties, &to.properties)
                    .await
                    .map_err(of_child(&to.name))?;
            if !can {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn steps(&self, properties: &Opaque) -> Result<Vec<Step>, Error> {
        let mut all = Vec::new();
        for child in self.children(properties)? {
            all.extend(child.flavor.steps(&child.properties).await.map_err(of_child(&child.name))?);
        }
        Ok(all)
    }

    async fn warnings(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        let mut all = Vec::new();
        for child in self.children(properties)? {
            all.extend(child.flavor.warnings(&child.properties).await.map_err(of_child(&child.name))?);
        }
        Ok(all)
    }

    async fn upkeep(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        let mut all = Vec::new();
        for child in self.children(properties)? {
            all.extend(child.flavor.upkeep(&child.properties).await.map_err(of_child(&child.name))?);
        }
        Ok(all)
    }

    async fn check_workloads(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        for child in self.children(properties)? {
            child.flavor.check_workloads(&child.properties, instance).await.map_err(of_child(&child.name))?;
        }
        Ok(())
    }

    async fn sources(&self, properties: &Opaque, allocation: &Allocation) -> Result<Vec<Source>, Error> {
        let mut all = Vec::new();
        for child in self.children(properties)? {
            let sources = child.flavor.sources(&child.properties, allocation).await;
            all.extend(sources.map_err(of_child(&child.name))?);
        }
        Ok(all)
    }

    /// Calls all of them, even if one fails.
    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let mut result = Ok(());
        for child in self.children(properties)? {
            result = result
                .and(child.flavor.lost(&child.properties, instance).await.map_err(of_child(&child.name)));
        }
        result
    }

    /// Of the first child that reports workloads.
    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        for child in self.children(properties)? {
            let hello = child.client.hello().await.map_err(of_child(&child.name))?;
            if hello.serves(spi::interface::WORKLOADS, child.name.subtype()) {
                return child
                    .flavor
                    .workloads(&child.properties, members)
                    .await
                    .map_err(of_child(&child.name));
            }
        }
        Err(Error::invalid("combo: none of the flavors reports workloads"))
    }

    /// Of the first child that reports volumes: a machine is a node of one orchestrator.
    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        for child in self.children(properties)? {
            let reports = child.flavor.volumes(&child.properties, members).await;
            if let Some(reports) = reports.map_err(of_child(&child.name))? {
                return Ok(Some(reports));
            }
        }
        Ok(None)
    }

    async fn scopes(&self, properties: &Opaque) -> Result<Vec<Scope>, Error> {
        let mut all = Vec::new();
        for child in self.children(properties)? {
            all.extend(child.flavor.scopes(&child.properties).await.map_err(of_child(&child.name))?);
        }
        Ok(all)
    }

    fn with_context(&self, context: &Arc<Context>) -> Option<Arc<dyn Flavors>> {
        Some(Arc::new(Combo { directory: self.directory.clone(), context: Some(context.clone()) }))
    }

    /// The first hold, the first replacement, and all findings.
    async fn review(&self, properties: &Opaque, allocation: &Allocation) -> Result<Review, Error> {
        let mut whole = Review::default();
        for child in self.children(properties)? {
            let part =
                child.flavor.review(&child.properties, allocation).await.map_err(of_child(&child.name))?;
            if whole.hold.is_empty() {
                whole.hold = part.hold;
            }
            if whole.replace.is_empty() {
                whole.replace = part.replace;
            }
            whole.stage.push_str(&part.stage);
            whole.findings.extend(part.findings);
            whole.add_ons.extend(part.add_ons);
        }
        Ok(whole)
    }

    async fn authorize(&self, properties: &Opaque, grants: &spi::Grants) -> Result<(), Error> {
        for child in self.children(properties)? {
            child.flavor.authorize(&child.properties, grants).await.map_err(of_child(&child.name))?;
        }
        Ok(())
    }

    async fn credentials(
        &self,
        properties: &Opaque,
        request: &CredentialsRequest,
    ) -> Result<Option<String>, Error> {
        for child in self.children(properties)? {
            let text =
                child.flavor.credentials(&child.properties, request).await.map_err(of_child(&child.name))?;
            if text.is_some() {
                return Ok(text);
            }
        }
        Ok(None)
    }

    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain(properties, instance, true).await
    }

    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain(properties, instance, false).await
    }

    /// Each child that can: what the others were given has not changed.
    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        for child in self.children(properties)? {
            let of_child = of_child(&child.name);
            if child.flavor.can_update(&child.properties, &child.properties).await.map_err(&of_child)? {
                child.flavor.update(&child.properties, instance).await.map_err(&of_child)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
