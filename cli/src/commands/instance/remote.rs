//! Instances as the managers' plugins list them.

use api::proto as pb;
use model::Description;
use model::tags::Tags;

use crate::commands::client;
use crate::global::Global;
use crate::report::{self, Failure};

/// Instances, each with its plugin, and the failures of plugins that cannot be listed.
pub(super) type Listed = (Vec<(String, Description)>, Vec<Failure>);

pub(super) async fn list(global: &Global, plugins: Vec<String>, tags: Tags) -> Result<Listed, Failure> {
    let names_plugins = !plugins.is_empty();
    let request =
        pb::ListInstancesRequest { plugins, tags: tags.into_iter().collect(), ..Default::default() };
    let reply = client(global).await?.call(async |c| c.members().list(request.clone()).await).await?;
    let mut errors: Vec<_> = reply.errors.into_iter().collect();
    errors.sort();
    let failure = |(plugin, why)| {
        Failure::new(kit::escape::line(&format!("{plugin}: {why}")))
            .remedy("run `infrakit plugin ls` to check the leader's plugins")
            .exit(if names_plugins { report::NOT_FOUND } else { report::FAILED })
    };
    let instances = reply.instances.into_iter().map(read).collect::<Result<_, _>>()?;
    Ok((instances, errors.into_iter().map(failure).collect()))
}

pub(super) async fn find(
    global: &Global,
    plugin: String,
    id: &str,
) -> Result<(String, Description), Failure> {
    let (listed, mut failed) = list(global, vec![plugin.clone()], Tags::new()).await?;
    let missing = || {
        Failure::new(format!("plugin `{plugin}` has no instance `{id}`"))
            .remedy(format!("run `infrakit instance ls {plugin}` to list its instances"))
            .exit(report::NOT_FOUND)
    };
    listed
        .into_iter()
        .find(|(_, it)| it.id.as_str() == id)
        .ok_or_else(|| failed.pop().unwrap_or_else(missing))
}

pub(super) async fn member(global: &Global, member: String) -> Result<(String, Description), Failure> {
    let request = pb::DescribeMemberRequest { member };
    read(client(global).await?.call(async |c| c.members().describe(request.clone()).await).await?)
}

fn read(instance: pb::Instance) -> Result<(String, Description), Failure> {
    Ok((instance.plugin, spi::descriptions_from_json(&[instance.description])?.remove(0)))
}
