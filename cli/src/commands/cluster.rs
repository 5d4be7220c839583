//! `infrakit cluster` and `infrakit ssh`: a whole Kubernetes cluster or Swarm from one file.

mod adoption;
mod backups;
mod drill;
mod init;
mod lifecycle;
mod login;
mod people;
pub(crate) mod shell;
mod source;
mod versions;

use clap::Subcommand;
use cluster_ops::access::home::Record;
use cluster_ops::spec::update::client_of;

use super::named_host;
use crate::global::Global;
use crate::output;
use crate::report::Failure;
pub(crate) use login::refresh;
use source::Source;

#[derive(Subcommand)]
pub(crate) enum ClusterVerb {
    /// Write the file for a new cluster, or for one that runs already
    Init(init::InitArgs),
    /// List the versions of Kubernetes, with their end of life and the components that match them
    ///
    /// `Version: "1.36"` in a cluster's file gets the newest patch release, which may be later than the known one. VERIFIED is
    /// `run` if InfraKit's tests run that version, and `read` if InfraKit was only checked against its release notes.
    Versions,
    /// Create the cluster that a file declares, and log in to it
    ///
    /// Checks the file with the provider, shows the plan, and asks for confirmation. The command ends when a test workload has
    /// reached another node. It leaves an InfraKit context, and a kubeconfig entry or a Docker context. If it
    /// fails or is interrupted, run it again. To change the cluster later, use `infrakit apply FILE`.
    Create(lifecycle::CreateArgs),
    /// Take a running Swarm or kubeadm cluster under management, without restarting a workload
    ///
    /// First write its file with `cluster init FILE --from-cluster ssh://USER@HOST`. The command compares the file with the cluster,
    /// shows a plan, installs the managers and the agents, and takes a backup. The managers then only observe, until you apply the
    /// file with `Adopted.Observe: false`. If the command fails or is interrupted, run it again, or run `cluster release`.
    Adopt(adoption::AdoptionArgs),
    /// Remove InfraKit from a cluster, which keeps running
    ///
    /// This works for an adopted cluster, and for one that InfraKit has created. The plan lists what stops working. The machines,
    /// their firewall, their mesh and their API proxy stay. Your kubeconfig entry or Docker context keeps working, without
    /// InfraKit. If the command fails or is interrupted, run it again.
    Release(adoption::AdoptionArgs),
    /// Print the groups and other objects that a cluster's file expands to
    Render(Source),
    /// Get access to an existing cluster, with the provider's credentials and an admin's SSH key
    Login(login::LoginArgs),
    /// Print the string with which a user in the cluster's file gets access
    ///
    /// First add the user to Access.Users, and apply the file. To end the access, remove the entry and apply the file again.
    Invite(people::InviteArgs),
    /// Get access to a cluster with an invitation
    ///
    /// Leaves an InfraKit context, and a kubeconfig entry or, for an admin, a Docker context. With an invitation for OIDC, the
    /// command logs you in through your browser, unless INFRAKIT_OIDC_TOKEN has an ID token. --host replaces the invitation's addresses.
    Join(people::JoinArgs),
    /// List the people who have access to a cluster, and the logins that have no owner
    Users,
    /// Accept SSH host keys that you have verified
    ///
    /// The commands verify a machine by the fingerprint in its tag. Use this command for a machine that InfraKit 0.5.0 has
    /// created, or whose key you have replaced. It connects to nothing, and changes only your own configuration.
    Trust(login::TrustArgs),
    /// Forward local ports to a cluster's APIs and private nodes over SSH, until you press Ctrl-C
    Tunnel(shell::TunnelArgs),
    /// Give the managers your current credentials for the provider and the backups, without replacing a machine
    UpdateCredentials(Source),
    /// Back up a cluster now, to Backups.To or else on each control-plane machine
    Backup(Source),
    /// List a cluster's backups; this works without its managers
    Backups(Source),
    /// Rebuild a cluster from a backup, after the loss of its whole control plane
    ///
    /// Verifies the backup, creates and reaches a new control-plane machine, and only then destroys what remains of the old
    /// control plane. Workers and their volumes stay. An old machine that holds volumes is stopped and kept. On `ssh`
    /// without a spare host, the old hosts are reset first, and keep their volumes. If the command fails or is interrupted,
    /// run it again.
    Restore(lifecycle::RestoreArgs),
    /// Repair a cluster that has lost its quorum, from one surviving control-plane machine
    ///
    /// That machine becomes the only voter of etcd or the Swarm, and of the managers, and then creates the others again.
    /// The command needs no backup, and repairs nothing while the cluster has its quorums.
    Recover(lifecycle::RecoverArgs),
    /// Install this release of InfraKit on a cluster's managers, without replacing a machine
    ///
    /// Restarts one manager at a time. A manager that does not come back gets its old program again, and the command
    /// stops. To upgrade Kubernetes or Docker, change the version in the file, and run `infrakit apply`.
    Upgrade(lifecycle::UpgradeArgs),
    /// Replace the cluster's keys, such as after an admin has left or a backup has leaked
    ///
    /// Replaces the backup key; InfraKit's CA, which ends every login and token; and the orchestrator's keys. For Kubernetes, these
    /// are its CAs, the service-account key and the key for Secrets, and each machine is drained three times. For a Swarm, they are
    /// its CA and its join tokens. No machine is replaced. If the command fails or is interrupted, run it again.
    Rotate(lifecycle::RotateArgs),
    /// Prove on a throwaway copy that a cluster survives failures, a rollout and a restore
    ///
    /// Shows what it will create, and asks for confirmation. While it writes to the copy, it breaks a worker, destroys the leader's
    /// machine, applies a bad change, replaces every machine, destroys the control plane, and restores it. It deletes the
    /// copy in the end, also after a failure or Ctrl-C. The file's own cluster is not touched, and need not exist.
    Drill(drill::DrillArgs),
    /// Take a backup on this control-plane machine; systemd starts this command
    #[command(hide = true)]
    TakeBackup {
        /// With `check`, compare the storage with the last backup, and take only a local backup that is due
        #[arg(value_parser = ["take", "check"])]
        request: String,
    },
    /// Delete a cluster with its machines and its network
    ///
    /// Lists what will be deleted, and asks for the cluster's name. The command needs only the provider's credentials, so it
    /// also deletes a dead or half-created cluster. It refuses while anything in the cluster is protected. The data on the
    /// machines' disks is lost, except on the hosts of `ssh`. If the command is interrupted, the managers start again.
    Delete(lifecycle::DeleteArgs),
    /// Renew the credentials and the address that kubectl or Docker uses; they start this command
    #[command(hide = true)]
    Refresh {
        /// The cluster's name
        name: String,
    },
}

pub(crate) async fn run(verb: ClusterVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        ClusterVerb::Init(args) => init::run(args, global).await,
        ClusterVerb::Versions => versions::run(global),
        ClusterVerb::Create(args) => Box::pin(lifecycle::create(args, global)).await,
        ClusterVerb::Adopt(args) => Box::pin(adoption::adopt(args, global)).await,
        ClusterVerb::Release(args) => Box::pin(adoption::release(args, global)).await,
        ClusterVerb::Render(source) => render(&source, global).await,
        ClusterVerb::Login(args) => Box::pin(login::run(args, global)).await,
        ClusterVerb::Invite(args) => Box::pin(people::invite(args, global)).await,
        ClusterVerb::Join(args) => Box::pin(people::join(args, global)).await,
        ClusterVerb::Users => Box::pin(people::users(global)).await,
        ClusterVerb::Trust(args) => login::trust(args, global).await,
        ClusterVerb::Tunnel(args) => Box::pin(shell::tunnel(args)).await,
        ClusterVerb::UpdateCredentials(source) => Box::pin(login::update_credentials(&source, global)).await,
        ClusterVerb::Backup(source) => Box::pin(backups::take(&source, global)).await,
        ClusterVerb::Backups(source) => Box::pin(backups::list(&source, global)).await,
        ClusterVerb::Restore(args) => Box::pin(lifecycle::restore(args, global)).await,
        ClusterVerb::Recover(args) => Box::pin(lifecycle::recover(args, global)).await,
        ClusterVerb::Upgrade(args) => Box::pin(lifecycle::upgrade(args, global)).await,
        ClusterVerb::Rotate(args) => Box::pin(lifecycle::rotate(args, global)).await,
        ClusterVerb::Drill(args) => return Box::pin(drill::run(args, global)).await,
        ClusterVerb::TakeBackup { request } => Box::pin(super::cluster_backup::take(&request)).await,
        ClusterVerb::Delete(args) => Box::pin(lifecycle::delete(args, global)).await,
        ClusterVerb::Refresh { name } => refresh(&name).await,
    }
    .map(|()| 0)
}

async fn render(source: &Source, global: &Global) -> Result<(), Failure> {
    let mut file = source.read().await?;
    if Record::load(&file.name)?.context.is_some() || named_host(global).is_some() {
        let client = client_of(&file.name, global.host()).await?;
        return output::raw(&file.expand_at(&client).await?.1);
    }
    file.resolve().await?;
    output::raw(&file.expand()?.text.1)
}
