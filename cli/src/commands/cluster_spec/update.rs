//! A cluster's file as a change to the running cluster.

use api::{Client, Code};
use blueprint::{Cluster, cloud_controller};
use manager::cluster_backup::location;

use super::expand::SSH_KEY;
use super::file::{ClusterFile, ExistingGroup};
use super::settings::PluginCredentials;
use crate::commands::cluster_access::home::Record;
use crate::commands::cluster_access::members;
use crate::commands::cluster_backup::credentials;
use crate::commands::{client, confirm, named_host};
use crate::global::Global;
use crate::report::{self, Failure};

/// The cluster as its managers store it, and its revision.
pub(crate) async fn stored(client: &Client, name: &str) -> Result<(ClusterFile, u64), Failure> {
    let path = format!("cluster/{name}");
    let object = diagnosis::reads::object(client, &path, false).await.map_err(|error| match error.code {
        Code::NotFound | Code::Invalid => not_logged_in(name)
            .cause("the managers that answered do not manage that cluster; check --host and INFRAKIT_HOST"),
        _ => error.into(),
    })?;
    Ok((ClusterFile::new(&path, &api::object_spec_from(&object.spec.unwrap_or_default())?)?, object.revision))
}

fn not_logged_in(name: &str) -> Failure {
    Failure::new(format!("this machine is not connected to a cluster named `{name}`"))
        .remedy("run `infrakit cluster create FILE` (--dry-run shows its plan), or `infrakit cluster login FILE` if it exists; nothing was changed")
        .exit(report::NOT_FOUND)
}

/// The managers that the user has named, or else those of the cluster's own context.
pub(crate) async fn client_of(name: &str, global: &Global) -> Result<Client, Failure> {
    let host = match named_host(global) {
        Some(host) => host.to_owned(),
        None => Record::load(name)?.context.ok_or_else(|| not_logged_in(name))?,
    };
    client(&Global { host: Some(host), ..global.clone() }).await
}

/// Checks that the file can follow the stored cluster, and gives it the values that were resolved for that.
pub(crate) fn inherit(file: &mut ClusterFile, old: &ClusterFile) -> Result<(), Failure> {
    let had_controller = cloud_controller::is_enabled(&old.cluster);
    let fields = fixed_fields(&old.cluster, had_controller)
        .into_iter()
        .zip(fixed_fields(&file.cluster, had_controller));
    if let Some(((field, was), (_, is))) = fields.into_iter().find(|(was, is)| was != is) {
        let failure = file.invalid(format!("{field} cannot change from `{was}` to `{is}`"));
        return Err(failure.remedy(
            "set the field back to its old value, or create a cluster with another name; nothing was changed",
        ));
    }
    file.cluster.resolved = old.cluster.resolved.clone();
    Ok(())
}

pub(crate) struct ClusterUpdate {
    pub(crate) file: ClusterFile,
    pub(crate) revision: u64,
    /// The managers' plugin has to get the new list.
    pub(crate) changes_hosts: bool,
    old: Cluster,
}

impl ClusterUpdate {
    pub(crate) async fn new(mut file: ClusterFile, client: &Client) -> Result<Self, Failure> {
        let (old, revision) = stored(client, &file.name).await?;
        inherit(&mut file, &old)?;
        for group in old.cluster.images.keys() {
            let request = api::proto::GroupRequest { group: group.to_string(), ..Default::default() };
            let spec = client.call(async |it| it.groups().inspect(request.clone()).await).await?;
            let instance_properties = api::spec_from(Some(spec))?.template.instance.properties;
            let status = diagnosis::reads::group(client, group.as_str()).await?;
            let is_proven = status
                .slots
                .iter()
                .any(|it| it.state == "Ready" && it.template_revision == status.target_revision);
            file.existing_groups.insert(group.to_string(), ExistingGroup { instance_properties, is_proven });
        }
        if file.cluster.access.ssh_key != old.cluster.access.ssh_key {
            file.cluster.resolved.remove(SSH_KEY);
        } else if file.public_key().is_ok_and(|it| Some(&it) != old.cluster.resolved.get(SSH_KEY)) {
            report::warn(
                "the key file in Access.SSHKey differs from the cluster's key, and is ignored; to change the key, set Access.SSHKey to another path",
            );
        }
        let from = &file.cluster.access.from;
        for lost in old.cluster.access.from.iter().filter(|old| !from.iter().any(|it| it.contains(*old))) {
            report::warn(&format!(
                "Access.From no longer includes {lost}, which loses its access; if that locks you out, correct the file and run `infrakit cluster login FILE --update-firewall`"
            ));
        }
        let changes_hosts = file.plugin.files != old.plugin.files;
        for group in old.cluster.groups.iter().filter(|_| changes_hosts) {
            let members = members::of_group(client, group.as_str()).await?;
            if let Some(member) = members.iter().find(|it| file.blueprint.login(&file.cluster, it).is_none())
            {
                let failure = file.invalid(format!(
                    "Provider.Hosts: the host of the member `{}` is missing from the list",
                    member.id
                ));
                return Err(failure.remedy("replace or destroy that member first; nothing was changed"));
            }
        }
        file.resolve().await?;
        Ok(Self { file, revision, changes_hosts, old: old.cluster })
    }

    async fn has_newer_hosts(&self, client: &Client) -> Result<bool, Failure> {
        if self.file.plugin.files.is_empty() {
            return Ok(false);
        }
        let applied = diagnosis::reads::object(client, &self.file.apply_set(), true).await?.committed_at_ms;
        let secrets =
            client.call(async |it| it.secrets().list(api::proto::ListSecretsRequest {}).await).await?.secrets;
        Ok(secrets.iter().any(|it| it.name.starts_with("cluster.file.") && it.set_ms > applied))
    }

    /// Does what the managers cannot do themselves. Call it after the plan has succeeded.
    pub(crate) async fn prepare(&self, client: &Client, yes: bool) -> Result<(), Failure> {
        let ClusterFile { name, cluster, .. } = &self.file;
        if cluster.control_plane.size.min() == 1 && self.old.control_plane.size.min() > 1 {
            confirm(
                yes,
                "With one control-plane machine, the loss of that machine is the loss of the cluster",
                name,
            )
            .await?;
        }
        if cluster.access.ssh_key != self.old.access.ssh_key {
            // A wrong key would lock the operator out of every new machine.
            self.file.logins().check_key(&self.file.public_key()?).await?;
            let mut record = Record::load(name)?;
            record.identities.retain(|it| !self.file.identities().contains(it));
            record.identities.splice(0..0, self.file.identities());
            record.enter(name, record.phase)?;
        }
        let backups = cluster.backups.as_ref();
        if backups.map(location) != self.old.backups.as_ref().map(location) {
            credentials::check_storage(name, backups).await?;
            credentials::store_access_key(client, backups).await?;
            if backups.is_some() {
                report::note(&credentials::save_key(client, name).await?);
            }
        }
        self.file.prepare().await?;
        // An apply that failed after this step has left its hosts on the managers.
        if self.changes_hosts || self.has_newer_hosts(client).await? {
            let hosts = PluginCredentials { files: self.file.plugin.files.clone(), ..Default::default() };
            for missed in hosts.distribute(&self.file, client).await? {
                report::warn(&format!(
                    "{missed}; that manager uses the old Provider.Hosts until you run `infrakit cluster update-credentials`"
                ));
            }
        }
        Ok(())
    }
}

/// A change of these would cut the new machines off from the old ones.
fn fixed_fields(cluster: &Cluster, had_controller: bool) -> Vec<(&'static str, String)> {
    let provider = &cluster.provider;
    let is_tuning =
        |key: &str| ["rate-limit", "listing-lag", "listing-interval", "abandon-after"].contains(&key);
    let options = provider
        .options
        .iter()
        .filter(|(key, _)| !is_tuning(key))
        .map(|(key, value)| format!("{key}={value}"));
    let mut fields = vec![
        ("the orchestrator", if cluster.is_kubernetes() { "Kubernetes" } else { "Swarm" }.to_owned()),
        ("Provider.Plugin", provider.plugin.to_string()),
        ("Provider.Location", provider.location.clone().unwrap_or_default()),
        ("Provider.Options", Vec::from_iter(options).join(", ")),
        ("Provider.Network", provider.network().to_string()),
    ];
    fields.extend(cluster.orchestrator.ranges().into_iter().map(|(name, it)| (name, it.to_string())));
    if let blueprint::Orchestrator::Kubernetes { has_cni, .. } = cluster.orchestrator {
        fields.push(("Kubernetes.CNI", if has_cni { "flannel" } else { "none" }.to_owned()));
        fields.push((
            "Kubernetes.CloudController",
            cluster.cloud_controller.unwrap_or(had_controller).to_string(),
        ));
    }
    fields
}
