//! The calls of `Preflight/0.1.0`: before a commit or a plan, and for `infrakit doctor`.

use std::time::Duration;

use api::{Code, proto as pb};
use model::problem::excerpt;
use model::remediation::Effect;
use model::tags::{self, Tags};
use model::{Allocation, Generation, GroupSpec, Slot};
use spi::boot::BootService;
use spi::{Class, Error, Finding, Flavors, Index, InstanceSpec, Preflight, interface};
use tokio::sync::Semaphore;

use super::boot_service::{encode, replace_by_stub};
use super::scope_types::Purpose;
use super::validate::rejection;
use super::{PluginSession, Plugins};
use crate::spec_template::NO_VALUE;
use crate::world::{Rejection, World};

impl Plugins {
    async fn with_preflight(&self, spec: &GroupSpec) -> Option<PluginSession> {
        let plugin = self.plugin(&spec.template.instance.plugin, interface::INSTANCE).await.ok()?;
        plugin.hello.serves(interface::PREFLIGHT, "").then_some(plugin)
    }

    /// Lets the instance plugin replace references in its properties. A plugin that cannot be reached is left to the validation.
    pub(crate) async fn resolve_references(&self, spec: &mut GroupSpec) -> Option<Rejection> {
        let plugin = self.with_preflight(spec).await?;
        let part = &mut spec.template.instance;
        // The result is stored, so the references to secrets stay as they are.
        match plugin.client.resolve(part.plugin.subtype(), &part.properties).await {
            Ok(resolved) => part.properties = resolved,
            Err(error) => return Some(rejection(part, false, self.redact_error(error))),
        }
        None
    }

    /// Checks the property `BootService`, which needs no plugin.
    pub(crate) fn check_boot_settings(&self, spec: &GroupSpec) -> Option<Rejection> {
        self.check_boot_service(&spec.template).err().map(|it| rejection(&spec.template.flavor, true, it))
    }

    /// Checks a prepared instance against the provider's limits, if its plugin supports that. Only a definite objection counts.
    pub(crate) async fn check_prepared(&self, spec: &GroupSpec) -> Option<Rejection> {
        let (instances, part) = (self.with_preflight(spec).await, &spec.template.instance);
        let boot_service = self.check_boot_service(&spec.template).ok()?;
        if instances.is_none() && boot_service.is_none() {
            return None;
        }
        let mut prepared = self.dry_run(spec, &[]).await.ok()?;
        if let Some(settings) = boot_service
            && let Err(error) = replace_by_stub(&self.state(), &spec.template, settings, &mut prepared)
                .and_then(|(_, it)| encode(&it))
        {
            return Some(rejection(&spec.template.flavor, true, error));
        }
        let error = instances?.client.check(part.plugin.subtype(), &prepared).await.err()?;
        (error.class == Class::InvalidSpec).then(|| rejection(part, false, self.redact_error(error)))
    }

    /// Before a spec replaces members, lets the instance plugin try it on the machines that it would reuse. Without a spare machine,
    /// a member is destroyed before its successor shows whether it can boot.
    pub(crate) async fn probe_replacement(&self, spec: &GroupSpec) -> Option<Rejection> {
        let instances = self.with_preflight(spec).await?;
        if !self.replaces_members(spec).await {
            return None;
        }
        let mut prepared = self.dry_run(spec, &[spi::PROBE_TAG]).await.ok()?;
        let mut script = prepared.tags.remove(spi::PROBE_TAG).unwrap_or_default();
        if !script.is_empty() {
            let settings = BootService::of(&self.properties(&spec.template.flavor).ok()?).ok()?;
            for (name, value) in settings.iter().flat_map(|it| &it.environment) {
                script.insert_str(0, &format!("export {name}={}\n", template::shell_quote(value)));
            }
        }
        let part = &spec.template.instance;
        let error = instances.client.probe(part.plugin.subtype(), &prepared, &script).await.err()?;
        matches!(error.class, Class::InvalidSpec | Class::Unsure | Class::Unavailable)
            .then(|| rejection(part, false, self.redact_error(error)))
    }

    /// A return to the template of a member does not count, so that an unreachable machine cannot block a rollback.
    async fn replaces_members(&self, spec: &GroupSpec) -> bool {
        let state = self.state();
        let Some(group) = state.group(&spec.id).filter(|it| it.members().next().is_some()) else {
            return false;
        };
        let stored = &group.spec.template;
        if *stored == spec.template
            || group.roster.templates().any(|it| group.template_of(it).template == spec.template)
        {
            return false;
        }
        !stored.has_instance_of(&spec.template)
            || stored.flavor.plugin != spec.template.flavor.plugin
            || !self
                .can_update(&spec.id, &stored.flavor, &spec.template.flavor)
                .await
                .is_ok_and(|it| it != Effect::Replace)
    }

    /// For `infrakit doctor`: repeats the checks of a commit for a group with `BootService`, because images and credentials expire.
    pub(crate) async fn check_replacement(&self, spec: &GroupSpec) -> Option<Finding> {
        model::boot::settings_in(&spec.template.flavor.properties).pop()?;
        let (rejections, of_boot) = tokio::join!(self.validate_among(spec, &[]), self.check_prepared(spec));
        let first = self.check_boot_settings(spec).into_iter().chain(rejections).chain(of_boot).next();
        Some(match first {
            None => Finding::good("its plugins still accept the spec of a new machine"),
            Some(it) if it.absent => Finding::bad(
                format!("cannot tell whether a new machine could be created: {}", it.message),
                format!("check the plugin `{}` and its access to the provider", it.plugin),
            ),
            Some(it) => Finding::bad(
                format!("a lost machine could not be replaced: {}", it.message),
                "correct the spec, or the provider's credentials",
            ),
        })
    }

    /// A warning if the template of the group's boot script prints `<no value>`.
    pub(crate) async fn check_script(&self, spec: &GroupSpec) -> Option<String> {
        if !spec.template.flavor.properties.as_json().to_ascii_lowercase().contains("templateurl") {
            return None;
        }
        // A script can have 16 MiB. A warning is not worth a long wait for other requests.
        static RENDERING: Semaphore = Semaphore::const_new(4);
        let _permit = tokio::time::timeout(Duration::from_secs(2), RENDERING.acquire()).await.ok()?;
        let script = self.dry_run(spec, &[]).await.ok()?.init;
        let (at, line) = script.lines().enumerate().find(|(_, it)| it.contains(NO_VALUE))?;
        Some(format!(
            "line {} of the boot script renders as `{}`; if the braces there are for another program, write {{{{ \"{{{{\" }}}}, \
             or pass the file unchanged with InitScriptURL or `fetch`",
            at + 1,
            excerpt(&self.redact(line))
        ))
    }

    async fn dry_run(&self, spec: &GroupSpec, empty_tags: &[&str]) -> Result<InstanceSpec, Error> {
        let flavor = &spec.template.flavor;
        let logical_id = match &spec.allocation {
            Allocation::LogicalIds(ids) => ids.first().cloned(),
            Allocation::Size(_) => None,
        };
        let mut own: Tags =
            tags::of_slot(&logical_id.clone().map_or(Slot::Ordinal(0), Slot::Logical), Generation(1));
        let placeholders = [tags::CONFIG_HASH, tags::OWNER, tags::INTENT, spi::DRY_RUN_TAG];
        own.extend(placeholders.map(|key| (key.to_owned(), "true".to_owned())));
        own.extend(empty_tags.iter().map(|key| ((*key).to_owned(), String::new())));
        own.insert(tags::GROUP.to_owned(), spec.id.to_string());
        let properties = self.properties(&spec.template.instance)?;
        let base =
            InstanceSpec { properties, tags: own, init: String::new(), logical_id, attachments: Vec::new() };
        let index = Index { group: spec.id.clone(), sequence: spec.allocation.count() as u32 };
        let by_flavor = async {
            let plugin = self.able(&flavor.plugin, interface::FLAVOR, interface::DRY_RUN).await?;
            let flavors = self
                .flavor(&plugin, flavor, Purpose::reading(spec.id.as_str(), std::slice::from_ref(spec)))
                .await;
            flavors.prepare(&self.encoded_properties(flavor)?, base.clone(), &spec.allocation, &index).await
        };
        // A flavor may be unable to prepare an instance yet, as when its Swarm does not exist. An address can still be checked.
        let has_address =
            base.logical_id.as_ref().is_some_and(|it| it.as_str().parse::<std::net::IpAddr>().is_ok());
        let mut prepared =
            by_flavor.await.or_else(|error| if has_address { Ok(base) } else { Err(error) })?;
        prepared.tags.remove(spi::DRY_RUN_TAG);
        Ok(prepared)
    }

    /// What the plugins of this manager find wrong with their access to their providers.
    pub(crate) async fn diagnoses(&self) -> Result<Vec<pb::PluginFinding>, api::Error> {
        let mut findings = crate::plugin_list::diagnose(&self.directory).await.map_err(|error| {
            api::Error::new(Code::PluginUnavailable, "the manager cannot read its plugin directory")
                .cause(error.to_string())
        })?;
        for it in &mut findings {
            (it.what, it.remedy) = (self.redact(&it.what), self.redact(&it.remedy));
        }
        Ok(findings)
    }
}
