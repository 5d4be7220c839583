//! Flavor calls about a whole group or a former member: reviews, volumes, credentials for users, and the cleanup after an instance.

use model::{Description, GroupId, GroupSpec, Part};
use spi::volumes::{VolumeQuery, VolumeReport};
use spi::{CredentialsRequest, Error, Finding, Flavors, Grants, Review, interface};

use super::Plugins;
use super::scope_types::Purpose;
use crate::lease::Lease;

impl Plugins {
    /// `None` if the flavor does not review the group. Without a lease, the flavor changes nothing.
    pub(crate) async fn review_group(
        &self,
        spec: &GroupSpec,
        lease: Option<&Lease>,
    ) -> Result<Option<Review>, Error> {
        let part = &spec.template.flavor;
        let review = async {
            let has_scope = !self.scopes(part).await?.is_empty();
            // A flavor without a scope may still have findings.
            if !has_scope && (lease.is_some() || !self.has_review(part).await?) {
                return Ok(None);
            }
            let (session, properties) =
                (&self.plugin(&part.plugin, interface::FLAVOR).await?, &self.properties(part)?);
            let call = |context| async move {
                let flavor = session.client.clone().with_context(context).flavors(part.plugin.subtype());
                flavor.review(properties, &spec.allocation).await
            };
            match lease {
                Some(lease) => self.storing(part, &spec.id, lease, call).await.map(Some),
                None => {
                    call(self.context(part, Purpose::reading(spec.id.as_str(), &[])).await?).await.map(Some)
                }
            }
        };
        let mut review = review.await.map_err(|error| self.redact_error(error))?;
        if let Some(Review { hold, findings, add_ons, .. }) = &mut review {
            *hold = self.redact(hold);
            for it in add_ons {
                (it.message, it.remedy) = (self.redact(&it.message), self.redact(&it.remedy));
            }
            findings
                .iter_mut()
                .for_each(|it| *it = Finding::bad(self.redact(&it.what), self.redact(&it.remedy)));
        }
        Ok(review)
    }

    /// What the flavor says about giving this spec to the running members. The spec's validation reports a flavor that fails.
    pub(crate) async fn change_warnings(&self, spec: &GroupSpec) -> Vec<String> {
        let part = &spec.template.flavor;
        let is_changed = self.state().group(&spec.id).is_some_and(|it| it.spec.template.flavor != *part);
        if !is_changed || super::no_flavor::is_none(part) {
            return Vec::new();
        }
        let ask = async {
            let session = self.plugin(&part.plugin, interface::FLAVOR).await?;
            let flavor = self.flavor(&session, part, Purpose::reading(spec.id.as_str(), &[])).await;
            flavor.warnings(&self.properties(part)?).await
        };
        ask.await.unwrap_or_default().iter().map(|it| self.redact(it)).collect()
    }

    pub(super) async fn read_volumes(
        &self,
        group: &GroupId,
        part: &Part,
        instances: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        if super::no_flavor::is_none(part) {
            return Ok(None);
        }
        let session = self.plugin(&part.plugin, interface::FLAVOR).await?;
        if !session.hello.serves(interface::VOLUMES, part.plugin.subtype()) {
            return Ok(None);
        }
        let flavor = self.flavor(&session, part, Purpose::reading(group.as_str(), &[])).await;
        let mut reports = flavor.volumes(&self.properties(part)?, instances).await?;
        for volume in reports.iter_mut().flatten().flat_map(|it| &mut it.volumes) {
            volume.users.iter_mut().chain([&mut volume.name]).for_each(|it| *it = self.redact(it));
        }
        Ok(reports)
    }

    async fn has_review(&self, flavor: &Part) -> Result<bool, Error> {
        if super::no_flavor::is_none(flavor) {
            return Ok(false);
        }
        let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        Ok(session.hello.serves(interface::SCOPES, flavor.plugin.subtype()))
    }

    /// The result is not redacted: it is meant to contain keys.
    pub(crate) async fn credentials(
        &self,
        spec: &GroupSpec,
        request: &CredentialsRequest,
    ) -> Result<Option<String>, Error> {
        let part = &spec.template.flavor;
        let issue = async {
            let session = self.plugin(&part.plugin, interface::FLAVOR).await?;
            let flavor = self.flavor(&session, part, Purpose::reading(spec.id.as_str(), &[])).await;
            flavor.credentials(&self.properties(part)?, request).await
        };
        issue.await.map_err(|error| self.redact_error(error))
    }

    pub(crate) async fn authorize(&self, spec: &GroupSpec, grants: &Grants) -> Result<(), Error> {
        let part = &spec.template.flavor;
        let authorize = async {
            let session = self.plugin(&part.plugin, interface::FLAVOR).await?;
            let flavor = self.flavor(&session, part, Purpose::acting(spec.id.as_str())).await;
            flavor.authorize(&self.properties(part)?, grants).await
        };
        authorize.await.map_err(|error| self.redact_error(error))
    }

    /// Tells the flavor that an instance no longer exists, if the flavor wants to know.
    pub(super) async fn report_lost(
        &self,
        part: &Part,
        group: &str,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), Error> {
        if super::no_flavor::is_none(part) {
            return Ok(());
        }
        let report = async {
            let session = self.plugin(&part.plugin, interface::FLAVOR).await?;
            if !session.hello.serves(interface::LOST, part.plugin.subtype()) {
                return Ok(());
            }
            let _turn = session.pace.turn().await;
            let flavor = self.flavor(&session, part, Purpose::acting(group)).await;
            lease.held().await;
            let result = flavor.lost(&self.properties(part)?, instance).await;
            self.metrics.called(&part.plugin, "Lost", if result.is_ok() { "done" } else { "failed" });
            result
        };
        report.await.map_err(|error| self.redact_error(error))
    }
}
