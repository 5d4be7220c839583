//! The types `network` and `volume`. The ID of an instance is its name, which is what a container's properties refer to.
//!
//! The name follows from the properties or from the token, so a repeated call cannot create a second one.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use bollard::Docker;
use bollard::models::{NetworkCreateRequest, VolumeCreateRequest};
use bollard::query_parameters::{ListNetworksOptions, ListVolumesOptions, RemoveVolumeOptions};
use serde_json::{Value, json};
use spi::properties::read_opaque;
use spi::{Call, Class, Error, InstanceSpec, Instances};
use types::tags::{self, Tags};
use types::{Description, InstanceId, Opaque};

use crate::engine::{self, Engine};

/// The label of the networks and volumes that this plugin has created. It lists and removes no others.
const MARKER: &str = "infrakit.docker.resource";

#[derive(Clone, Copy)]
pub(crate) enum Type {
    Network,
    Volume,
}

pub(crate) struct Resources {
    pub(crate) of: Type,
    pub(crate) engine: Arc<Engine>,
    pub(crate) namespace: Tags,
}

/// The engine changes no network or volume in place.
pub(crate) struct Replacements;

#[async_trait]
impl spi::Reconfigure for Replacements {
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<spi::ChangeMethod, Error> {
        let [old, new] =
            [from, to].map(|it| serde_json::from_str::<Value>(it.properties.as_json()).unwrap_or_default());
        let has_own_name = new["Name"].is_null() || new["Name"] != old["Name"];
        // Address ranges, the names of bridges and the ports of containers can be taken.
        let coexist =
            !subtype.is_empty() && has_own_name && new["IPAM"].is_null() && new["Options"].is_null();
        Ok(if coexist { spi::ChangeMethod::CreateFirst } else { spi::ChangeMethod::DestroyFirst })
    }
}

fn to_json(value: impl serde::Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

fn labels_of(resource: &Value) -> Tags {
    serde_json::from_value(resource["Labels"].clone()).unwrap_or_default()
}

impl Resources {
    /// The request to create one, as JSON. Its name may be empty.
    fn request(&self, properties: &Opaque) -> Result<Value, Error> {
        let mut request: Value =
            serde_json::from_str(properties.as_json()).map_err(|it| Error::invalid(it.to_string()))?;
        request = if request.is_null() { json!({}) } else { request };
        request.as_object_mut().into_iter().for_each(|it| _ = it.entry("Name").or_insert(json!("")));
        let properties = Opaque::from_json(request.to_string());
        Ok(match self.of {
            Type::Network => to_json(read_opaque::<NetworkCreateRequest>("docker", &properties)?),
            Type::Volume => to_json(read_opaque::<VolumeCreateRequest>("docker", &properties)?),
        })
    }

    /// All that the engine has, also those of others.
    async fn all(&self, docker: &Docker) -> Result<Vec<Value>, Error> {
        Ok(match self.of {
            Type::Network => docker
                .list_networks(None::<ListNetworksOptions>)
                .await
                .map_err(engine::failed)?
                .into_iter()
                .map(to_json)
                .collect(),
            Type::Volume => {
                let listed = docker.list_volumes(None::<ListVolumesOptions>).await.map_err(engine::failed)?;
                // The volumes of a driver that does not answer are missing, and are not gone.
                if let Some(warning) = listed.warnings.iter().flatten().next() {
                    return Err(Error::new(
                        Class::Unavailable,
                        format!("docker: the list of volumes is incomplete: {warning}"),
                    ));
                }
                listed.volumes.into_iter().flatten().map(to_json).collect()
            }
        })
    }

    async fn find(&self, docker: &Docker, name: &str) -> Result<Option<Tags>, Error> {
        Ok(self.all(docker).await?.iter().find(|it| it["Name"] == name).map(labels_of))
    }

    fn is_ours(&self, labels: &Tags) -> bool {
        labels.contains_key(MARKER) && kit::tags::has_all(labels, &self.namespace)
    }
}

#[async_trait]
impl Instances for Resources {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.request(properties).map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (mut request, docker) = (self.request(&spec.properties)?, self.engine.docker().await?);
        let token =
            spec.token(call).cloned().unwrap_or_else(|| jiff::Timestamp::now().as_nanosecond().to_string());
        let given = request["Name"]
            .as_str()
            .filter(|it| !it.is_empty())
            .or(spec.logical_id.as_ref().map(|it| it.as_str()));
        let name = given.map_or_else(
            || format!("infrakit-{}", token.replace(|it: char| !it.is_ascii_alphanumeric(), "-")),
            str::to_owned,
        );
        let mut labels: HashMap<String, String> =
            labels_of(&request).into_iter().chain(self.namespace.clone()).chain(spec.tags.clone()).collect();
        labels.extend(spec.logical_id.iter().map(|it| (tags::LOGICAL_ID.to_owned(), it.to_string())));
        labels.extend([(MARKER.to_owned(), "true".to_owned()), (tags::INTENT.to_owned(), token.clone())]);
        (request["Name"], request["Labels"]) = (json!(name), json!(labels));
        let created = match self.of {
            // An engine before version 25 would create a second network of the same name.
            _ if self.find(&docker, &name).await.map_err(Error::unsure)?.is_some() => Ok(()),
            Type::Network => docker
                .create_network(serde_json::from_value(request).map_err(Error::internal)?)
                .await
                .map(drop),
            Type::Volume => docker
                .create_volume(
                    serde_json::from_value::<VolumeCreateRequest>(request).map_err(Error::internal)?,
                )
                .await
                .map(drop),
        };
        match (self.find(&docker, &name).await.map_err(Error::unsure)?, created) {
            (Some(labels), _) if labels.get(tags::INTENT) == Some(&token) => Ok(name.into()),
            (Some(_), _) => Err(Error::new(
                Class::Conflict,
                format!(
                    "docker: the name `{name}` is taken; choose another name, or import the existing network or volume"
                ),
            )),
            (None, Err(error)) => Err(engine::unsure(error)),
            (None, Ok(())) => Err(Error::unsure(format!(
                "docker: `{name}` was created, but is not listed by Docker Engine; another \
                 client may have removed the network or volume"
            ))),
        }
    }

    async fn label(&self, _: &InstanceId, _: &Tags, _: &Call) -> Result<(), Error> {
        Err(Error::invalid("docker: the labels of a network or a volume cannot change"))
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        let (docker, name) = (self.engine.docker().await?, instance.as_str());
        if !self.find(&docker, name).await?.is_some_and(|it| self.is_ours(&it)) {
            return Ok(());
        }
        let removed = match self.of {
            Type::Network => docker.remove_network(name).await,
            Type::Volume => docker.remove_volume(name, None::<RemoveVolumeOptions>).await,
        };
        removed.or_else(|it| if engine::status(&it) == Some(404) { Ok(()) } else { Err(engine::unsure(it)) })
    }

    async fn describe(&self, wanted: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let describe = |it: Value| {
            let mut tags =
                Some(labels_of(&it)).filter(|it| self.is_ours(it) && kit::tags::has_all(it, wanted))?;
            tags.remove(MARKER);
            let (id, logical_id) =
                (it["Name"].as_str()?.into(), tags.get(tags::LOGICAL_ID).map(|it| it.as_str().into()));
            Some(Description {
                id,
                logical_id,
                tags,
                properties: Some(Opaque::from_json(it.to_string())),
                state: None,
            })
        };
        Ok(self.all(&self.engine.docker().await?).await?.into_iter().filter_map(describe).collect())
    }
}
