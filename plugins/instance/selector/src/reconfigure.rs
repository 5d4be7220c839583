//! Forwards `Reconfigure/0.1.0` to the choices.

use async_trait::async_trait;
use futures_util::future::join_all;
use spi::interface::RECONFIGURE;
use spi::{Call, ChangeMethod, Class, Error, InstanceSpec, Reconfigure};
use types::InstanceId;

use crate::options::Choice;
use crate::properties::spec_for;
use crate::selector::{Selector, Selectors, of_choice};

// A default method would hide an extension of the wrapped plugins.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Reconfigure for Selectors {
    /// The request does not name the instance, so a method counts only if all choices agree on it.
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        let selector = self.named(subtype)?;
        let all = &selector.choices.all;
        let results = join_all(all.iter().map(|it| selector.plan_in(it, from, to))).await;
        let mut methods = Vec::new();
        for (choice, result) in all.iter().zip(results) {
            methods.push(match result {
                // The replacement is created in another choice.
                Err(error) if error.class == Class::InvalidSpec && choice.weight == 0 => {
                    ChangeMethod::DestroyFirst
                }
                other => other.map_err(of_choice(choice))?,
            });
        }
        methods.dedup();
        Ok(if let [agreed] = methods[..] { agreed } else { ChangeMethod::DestroyFirst })
    }

    async fn reconfigure(
        &self,
        subtype: &str,
        instance: &InstanceId,
        from: &InstanceSpec,
        to: &InstanceSpec,
        call: &Call,
    ) -> Result<(), Error> {
        let selector = self.named(subtype)?;
        let it = selector.located(instance, call).await?;
        let client = selector.choices.serving(it.choice, RECONFIGURE).await.map_err(of_choice(it.choice))?;
        let client = client.ok_or_else(|| {
            Error::invalid(format!(
                "`{instance}` cannot change in place, because its underlying plugin does not \
                 support in-place updates"
            ))
        })?;
        let (from, to) = (spec_for(it.choice, from)?, spec_for(it.choice, to)?);
        client
            .reconfigure(it.choice.name.subtype(), &it.id, &from, &to, &it.call)
            .await
            .map_err(of_choice(it.choice))
    }

    async fn drift(
        &self,
        subtype: &str,
        instance: &InstanceId,
        spec: &InstanceSpec,
    ) -> Result<Vec<String>, Error> {
        let selector = self.named(subtype)?;
        let it = selector.located(instance, &Call::default()).await?;
        let client = selector.choices.serving(it.choice, RECONFIGURE).await.map_err(of_choice(it.choice))?;
        let Some(client) = client else { return Ok(Vec::new()) };
        client
            .drift(it.choice.name.subtype(), &it.id, &spec_for(it.choice, spec)?)
            .await
            .map_err(of_choice(it.choice))
    }
}

impl Selector {
    async fn plan_in(
        &self,
        choice: &Choice,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        let client = self.choices.serving(choice, RECONFIGURE).await?;
        match (client, spec_for(choice, from), spec_for(choice, to)) {
            (Some(client), Ok(from), Ok(to)) => client.plan_change(choice.name.subtype(), &from, &to).await,
            _ => Ok(ChangeMethod::DestroyFirst),
        }
    }
}
