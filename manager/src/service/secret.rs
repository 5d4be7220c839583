//! Secrets: set, listed without their values, removed.

use api::proto::secrets_server::Secrets;
use api::{Code, Error, proto as pb};
use model::access::Secret;
use model::secret::{LARGEST, SecretName};
use model::{Actor, Change};
use tonic::{Request, Response};

use super::{Answered, Service, principal};

fn name(text: &str) -> Result<SecretName, Error> {
    SecretName::check(text).map_err(|why| Error::new(Code::Invalid, why).remedy("nothing was changed"))
}

/// A secret is substituted within texts, so its value must be text.
pub(super) fn checked_value(name: &SecretName, value: Vec<u8>) -> Result<Secret, Error> {
    let invalid = |what: String| Error::new(Code::Invalid, what).remedy("nothing was changed");
    let text = std::str::from_utf8(&value);
    let text = text.map_err(|_| invalid(format!("the value of secret `{name}` is not valid UTF-8")))?;
    if text.is_empty() || text.len() > LARGEST || text.contains('\0') {
        return Err(invalid(format!(
            "a secret must be 1 to {LARGEST} bytes long and must not contain NUL bytes"
        )));
    }
    Ok(Secret::new(value))
}

#[tonic::async_trait]
impl Secrets for Service {
    async fn set(&self, request: Request<pb::SetSecretRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        self.set_secret_now(request.into_inner(), &by).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn set_all(&self, request: Request<pb::SetSecretsRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        let request = request.into_inner();
        let id = api::request_id(&request.request_id)?;
        let mut secrets = Vec::new();
        for (text, value) in request.values {
            let name = name(&text)?;
            let value = checked_value(&name, value)?;
            self.refuse_if_owned(&name, Some(&value)).await?;
            secrets.push((name, value));
        }
        if let Some((name, value)) = secrets.pop() {
            self.propose(id, &by, Change::SetSecret { name, value }.with_secrets(secrets)).await?;
        }
        Ok(Response::new(pb::Done {}))
    }

    async fn remove(&self, request: Request<pb::RemoveSecretRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        self.remove_secret_now(request.into_inner(), &by).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn list(&self, _: Request<pb::ListSecretsRequest>) -> Answered<pb::SecretList> {
        Ok(Response::new(self.secrets().await?))
    }
}

impl Service {
    pub(super) async fn set_secret_now(
        &self,
        request: pb::SetSecretRequest,
        by: &Actor,
    ) -> Result<(), Error> {
        let id = api::request_id(&request.request_id)?;
        let name = name(&request.name)?;
        let value = checked_value(&name, request.value)?;
        self.refuse_if_owned(&name, Some(&value)).await?;
        self.propose(id, by, Change::SetSecret { name, value }).await.map(drop)
    }

    pub(super) async fn remove_secret_now(
        &self,
        request: pb::RemoveSecretRequest,
        by: &Actor,
    ) -> Result<(), Error> {
        let id = api::request_id(&request.request_id)?;
        let name = name(&request.name)?;
        self.refuse_if_owned(&name, None).await?;
        self.propose(id, by, Change::RemoveSecret { name }).await.map(drop)
    }

    /// A flavor's secret, such as a certificate authority, cannot be replaced while machines depend on it.
    async fn refuse_if_owned(&self, name: &SecretName, new: Option<&Secret>) -> Result<(), Error> {
        if !name.as_str().contains('.') {
            return Ok(());
        }
        if self.read().await?.state.secrets.get(name).is_none_or(|it| Some(&it.value) == new) {
            return Ok(());
        }
        let Some(why) = self.world.use_by_flavor(name).await else { return Ok(()) };
        Err(Error::new(Code::Conflict, format!("the secret `{name}` cannot be changed or removed"))
            .cause(why)
            .remedy("destroy the groups that use the secret first; nothing was changed"))
    }

    pub(super) async fn secrets(&self) -> Result<pb::SecretList, Error> {
        let state = self.read().await?.state;
        let secrets = state.secrets.iter().map(|(name, it)| pb::Secret {
            name: name.as_str().to_owned(),
            set_ms: it.at.0,
            by: it.by.clone(),
        });
        Ok(pb::SecretList { secrets: secrets.collect() })
    }
}
