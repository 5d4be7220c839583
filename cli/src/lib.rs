//! `infrakit`: the manager, the plugins and the client commands, in one binary.
//!
//! This is a library so that it can be compiled before RocksDB is ready to be linked. It is not an API.

mod commands;
#[cfg(all(test, feature = "default"))]
mod compatibility;
mod complete;
mod contexts;
mod examples;
mod fields;
mod file_url;
mod files;
mod following;
mod global;
mod hosts;
mod input;
mod legacy;
mod lint;
mod manual;
mod output;
mod progress;
#[cfg(all(test, feature = "default"))]
mod reference;
mod report;
mod settings;
mod systemd;
mod tips;
mod token_login;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use commands::{
    backup, boot, bootstrap, ca, changes, cluster, context, dev, doctor, events, explain, flavor, group,
    init, instance, interruptible, inventory, kubeconfig, login, manager, node, objects, operator, playbook,
    plugin, recover, restore, rollout, schema, secret, status, template, tfstate, token, ui, up, validate,
    var, version, watch, why,
};
use global::{Format, Global, PluginsFlag};
use legacy::{local, util, x};
use report::Failure;

/// Runs the command that the process arguments name.
pub fn main() -> ExitCode {
    manual::complete(command);
    let command = command();
    let arguments = legacy::aliases::arguments(&command);
    // Also when they cannot be parsed, so it is looked for as a word.
    let words: Vec<&str> = arguments.iter().filter_map(|it| it.to_str()).collect();
    let asks_for_json = words.windows(2).any(|it| matches!(it, ["-o" | "--output", "json"]))
        || words.iter().any(|it| matches!(*it, "-ojson" | "--output=json"));
    let command = match settings::configured(command, &arguments) {
        Ok(command) => command,
        Err(failure) => {
            return report::print(&failure, if asks_for_json { Format::Json } else { Format::Table });
        }
    };
    let parsed = command.clone().try_get_matches_from(&arguments);
    let parsed = parsed.map_err(|error| tips::without_environment(error, command, &arguments));
    let parsed = parsed.and_then(|matches| {
        let mut cli = Cli::from_arg_matches(&matches)?;
        cli.global.flag_for_plugins = PluginsFlag::given_in(&matches);
        Ok(cli)
    });
    let cli = match parsed {
        Ok(cli) => cli,
        // Help and version are answers; anything else is wrong usage (exit code 64).
        Err(mut error) => {
            tips::mend(&mut error);
            let code = if error.use_stderr() { report::USAGE } else { 0 };
            if code != 0 && asks_for_json {
                let text = error.to_string();
                // Without the tips and the usage that follow.
                let text = text.split("\n\n").next().unwrap_or_default();
                let text = text.strip_prefix("error: ").unwrap_or(text).trim_end();
                return report::print(&Failure::usage(text), Format::Json);
            }
            // A closed pipe is the reader's choice.
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    let format = cli.global.output;
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let failure = Failure::new("cannot start the async runtime").cause(error.to_string());
            return report::print(&failure, format);
        }
    };
    let result = runtime.block_on(following::during(Box::pin(run(cli))));
    // A task that hangs in a call must not hold the program.
    runtime.shutdown_background();
    match result {
        Ok(code) => ExitCode::from(code),
        Err(failure) => report::print(&failure, format),
    }
}

/// The command line, with examples, and with the names of what is there for the completion of a shell.
pub(crate) fn command() -> Command {
    examples::add(complete::add(file_url::accept(Cli::command())))
}

/// Declare groups of instances, and let a cluster of managers create, heal and update them
#[derive(Parser)]
#[command(name = "infrakit", version, propagate_version = true, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create, reach and delete a Kubernetes cluster or a Swarm that one short file declares
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    /// Open a shell, or run a command, on a member of a cluster from `cluster create`
    Ssh(cluster::shell::SshArgs),
    /// Write an example spec file, with comments, as a starting point for a new group
    Init(init::InitArgs),
    /// Check spec files without a cluster
    ///
    /// Checks the syntax, the group's fields, and the properties of built-in plugins. Checks that need the provider, such as
    /// whether an image exists, are left to `infrakit plan`.
    Validate(validate::ValidateArgs),
    /// Print the documentation of a spec field or a plugin property
    Explain(explain::ExplainArgs),
    /// Preview what applying spec files would do (same as `group plan`)
    Plan(changes::PlanArgs),
    /// Create or update groups and other objects from spec files (same as `group commit`)
    ///
    /// A file may mix all kinds, except that a `cluster` is applied alone. If any spec is invalid, nothing is
    /// changed.
    Apply(changes::CommitArgs),
    /// List objects of any kind with their state
    Get(objects::GetArgs),
    /// Show an object with its parts, such as routes, backends or resources
    Describe(objects::DescribeArgs),
    /// Delete objects of any kind, and what they have created
    ///
    /// The command is refused if an object that stays uses one of them. Objects that are deleted together are
    /// taken down in the order of their references.
    Delete(changes::delete::DeleteArgs),
    /// Suspend all actions on an object of any kind, and on the instances that it owns
    Pause(changes::switch::SwitchArgs),
    /// Resume an object that was paused, or that is held after a restore
    Resume(changes::switch::SwitchArgs),
    /// Protect an object of any kind from being deleted or pruned
    ///
    /// A change that destroys the data of its resources is refused too, even with --allow-data-loss. Members
    /// are still replaced and scaled; `instance protect` prevents that.
    Protect(changes::switch::SwitchArgs),
    /// Remove the deletion protection of an object
    Unprotect(changes::switch::SwitchArgs),
    /// Print the addresses of group members for Ansible, Prometheus, SSH or a hosts file
    Inventory(inventory::InventoryArgs),
    /// Run a temporary single-manager cluster for experiments
    ///
    /// Runs one manager, the `simulator` instance plugin and the `vanilla` flavor plugin in this process. All
    /// data is stored in a temporary directory, which is deleted on exit.
    Dev(dev::DevArgs),
    /// Start a self-managing cluster with this machine as its first manager
    ///
    /// In a self-managing cluster, the managers run on the members of one of the cluster's own groups, called
    /// the manager group. The spec files must declare that group.
    ///
    /// The command runs the manager group's boot script on this machine, which starts the first manager. It
    /// then adds this machine to the manager group, applies all groups in the files, and waits until every
    /// member is ready. You can safely run the command again: it skips completed steps.
    Bootstrap(Box<bootstrap::BootstrapArgs>),
    /// Fetch and run the boot steps of this machine; its user data starts this command
    #[command(hide = true)]
    Boot(boot::BootArgs),
    /// Run a single manager and the plugins that the spec files need, then apply the files
    ///
    /// Everything runs in this process, in the foreground. The manager stores its state in
    /// $INFRAKIT_HOME/manager and reuses it at the next start, like `infrakit plugin start manager`.
    ///
    /// Only the plugins named in the given files are started. If a group from an earlier run needs another
    /// plugin, that group waits until you start the plugin.
    Up(up::UpArgs),
    /// Run a manager, or lock and unlock its data directory
    #[command(subcommand)]
    Manager(manager::ManagerVerb),
    /// Start, stop, list and test plugins
    #[command(subcommand)]
    Plugin(plugin::PluginVerb),
    /// Print the JSON Schema of a plugin's properties or of a spec file
    #[command(subcommand)]
    Schema(schema::SchemaVerb),
    /// Create, inspect, scale and destroy groups
    #[command(subcommand, visible_alias = "groups")]
    Group(group::GroupVerb),
    /// Manage individual group members
    ///
    /// A member is an instance that belongs to a group. Most subcommands ask the managers to act on a member,
    /// which you name as GROUP/SLOT (such as web/3) or by its instance ID.
    ///
    /// `ls`, `describe`, `provision` and `validate` call an instance plugin instead, so they also work for
    /// instances outside any group. `destroy` also calls the plugin directly, unless you pass --keep-size or
    /// --shrink.
    #[command(subcommand)]
    Instance(instance::InstanceVerb),
    /// Call a flavor plugin directly, without the managers
    ///
    /// A flavor plugin, such as `vanilla` or `swarm`, supplies the boot script and the health check for a
    /// group's members. Use these commands to test a flavor's properties.
    #[command(subcommand)]
    Flavor(flavor::FlavorVerb),
    /// Call a plugin with the command syntax of Docker's InfraKit
    ///
    /// Use this command for scripts that were written for Docker's InfraKit, the predecessor of this program.
    /// OBJECT is a plugin, or a named part of a plugin such as `simulator/compute`. VERB is the operation to
    /// call, such as `describe`.
    ///
    /// Run `infrakit local` to list the objects, and `infrakit local OBJECT --help` to list an object's
    /// verbs. No verb asks for confirmation.
    Local(local::LocalArgs),
    /// List, promote, demote and remove the cluster's managers
    #[command(subcommand)]
    Node(node::NodeVerb),
    /// Show the cluster's leader, managers and groups
    Status,
    /// Manage the cluster's managers with the `operator raft` commands known from Consul and Nomad
    #[command(subcommand)]
    Operator(operator::OperatorVerb),
    /// Show the cluster's event log
    #[command(visible_alias = "history")]
    Events(events::EventsArgs),
    /// Open the web dashboard in a browser
    ///
    /// Prints a link that logs you in once, and opens it if the output is a terminal. The session ends when
    /// your token is revoked.
    Ui(ui::UiArgs),
    /// Show a live dashboard for one group
    ///
    /// Shows member counts over time, each member's state, and what the group is waiting for. In a terminal
    /// you can control the rollout from the keyboard; press `?` to list the keys. When the output is not a
    /// terminal, prints one line per change, or one object per change with `-o json`.
    Watch(watch::WatchArgs),
    /// Show a live dashboard for all groups, with problems first
    ///
    /// In a terminal, press Enter to open the selected group. When the output is not a terminal, the command
    /// prints one line whenever a group changes. With `-o json`, it prints an object that contains all groups
    /// instead.
    Top,
    /// Explain the current state of a group, slot, instance or other object
    ///
    /// Prints a timeline: the latest revision and what it changed, the rollout, related events, and what the
    /// group is waiting for. Also shows whether you need to act, and which command to run next.
    Why(why::WhyArgs),
    /// Check the managers, groups and plugins for problems and suggest fixes
    ///
    /// Exits with code 1 if any check fails. Warnings do not affect the exit code.
    Doctor,
    /// Manage the tokens that let managers join and users log in
    #[command(subcommand, visible_alias = "tokens")]
    Token(token::TokenVerb),
    /// Log in to a remote cluster with a token
    ///
    /// Exchanges a token, which you get from a cluster admin, for a client certificate. The certificate and
    /// the managers' addresses are saved on this machine as a named context. Later commands use the context
    /// named `default`, unless you select another context with --host.
    ///
    /// The login is valid for 90 days, unless the admin chose a shorter time when creating the token.
    /// Revoking the token also ends the login.
    Login(login::Login),
    /// Manage saved cluster logins (contexts)
    #[command(subcommand, alias = "remote")]
    Context(context::ContextVerb),
    /// Show or rotate the cluster's certificate authority
    #[command(subcommand)]
    Ca(ca::CaVerb),
    /// Manage the secrets that specs reference as `secret://NAME`
    ///
    /// Values are stored encrypted, passed to the plugin whose properties reference them, and never printed.
    #[command(subcommand, visible_alias = "secrets")]
    Secret(secret::SecretVerb),
    /// Print a short-lived admin kubeconfig for a Kubernetes cluster
    ///
    /// The kubeconfig has a client certificate in the Kubernetes group `kubeadm:cluster-admins`. The certificate
    /// cannot be revoked before it expires. The command requires the admin role.
    Kubeconfig(kubeconfig::KubeconfigArgs),
    /// Manage Terraform states stored in the cluster through Terraform's `http` backend
    #[command(subcommand)]
    Tfstate(tfstate::TfstateVerb),
    /// Back up the cluster state to an encrypted file
    ///
    /// The backup contains the cluster's whole state, including group specs and secrets. It does not contain
    /// data stored on the instances. Taking a backup requires the admin role.
    ///
    /// To restore the backup you also need its encryption key. A backup and its key together give full access
    /// to the cluster, so store them in different places.
    Backup(backup::BackupArgs),
    /// Restore a cluster from a backup after losing all managers
    ///
    /// Writes the backup's contents to a new data directory for one manager. Changes made after the backup
    /// was taken are lost.
    ///
    /// Afterwards, start that manager with `infrakit manager start`, and add more managers with --join. Each
    /// added manager needs an empty data directory, because the restored cluster rejects managers that still
    /// have data from before the restore.
    Restore(restore::RestoreArgs),
    /// Recover a cluster from a surviving manager's data after permanently losing quorum
    ///
    /// Use this command when a majority of the managers is lost for good. Stop all surviving managers first,
    /// then recover from the data directory with the newest data. If you pass --data-dir several times, the
    /// command picks the newest directory. To compare directories on different machines, run the command with
    /// --dry-run on each machine.
    ///
    /// The recovered manager becomes the cluster's only manager. Start that manager with its usual command,
    /// and add more managers with --join. Each added manager needs an empty data directory, because the
    /// recovered cluster rejects managers that still have data from before the recovery.
    Recover(recover::RecoverArgs),
    /// Monitor, control and roll back rolling updates
    #[command(subcommand)]
    Rollout(rollout::RolloutVerb),
    /// Render a text template, such as a spec file with variables
    ///
    /// Templates use the syntax of Go's text/template and the functions of Docker's InfraKit. By default, a
    /// reference to an unset variable is left unchanged in the output, so that you can render the output
    /// again later with that variable set.
    Template(template::TemplateArgs),
    /// Manage and run playbooks: collections of scripts that prompt for missing options
    #[command(subcommand, visible_alias = "playbooks")]
    Playbook(playbook::PlaybookVerb),
    /// Run a playbook script (the name of `playbook run` in Docker's InfraKit)
    #[command(hide = true)]
    Use(playbook::RunArgs),
    /// Manage replicated key-value variables and cluster settings
    #[command(subcommand)]
    Var(var::VarVerb),
    /// Run utilities for scripts and for the tools of Docker's InfraKit
    #[command(subcommand)]
    Util(util::UtilVerb),
    /// Run the experimental commands inherited from Docker's InfraKit
    #[command(subcommand)]
    X(x::XVerb),
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
        /// Also complete the names of groups, managers, secrets and other objects by querying the cluster
        #[arg(long)]
        dynamic: bool,
    },
    /// Generate a man page for every command
    Man {
        /// Output directory; created if it does not exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Print the version of infrakit
    Version,
}

async fn run(cli: Cli) -> Result<u8, Failure> {
    let global = cli.global;
    match cli.verb {
        // It has to delete its copy after Ctrl-C.
        Verb::Cluster(verb @ cluster::ClusterVerb::Drill(_)) => cluster::run(verb, &global).await,
        Verb::Cluster(verb) => interruptible(cluster::run(verb, &global)).await,
        Verb::Ssh(args) => interruptible(cluster::shell::ssh(args, &global)).await,
        Verb::Init(args) => init::run(args, &global),
        Verb::Validate(args) => interruptible(validate::run(args, &global)).await,
        Verb::Explain(args) => explain::run(&args, &global),
        Verb::Plan(args) => interruptible(args.run(&global)).await,
        Verb::Apply(args) => interruptible(args.run(&global)).await,
        Verb::Get(args) => interruptible(objects::run_get(args, &global)).await,
        Verb::Describe(args) => interruptible(objects::run_describe(args, &global)).await,
        Verb::Delete(args) => interruptible(changes::delete::run(args, &global)).await,
        Verb::Pause(args) => interruptible(args.set_paused(true, &global)).await,
        Verb::Resume(args) => interruptible(args.set_paused(false, &global)).await,
        Verb::Protect(args) => interruptible(args.set_protected(true, &global)).await,
        Verb::Unprotect(args) => interruptible(args.set_protected(false, &global)).await,
        Verb::Inventory(args) => interruptible(inventory::run(args, &global)).await,
        Verb::Dev(args) => dev::run(args, &global).await,
        Verb::Up(args) => up::run(args, &global).await,
        Verb::Template(args) => interruptible(template::run(args, &global)).await,
        Verb::Boot(args) => boot::run(args).await,
        Verb::Bootstrap(args) => interruptible(bootstrap::run(*args, &global)).await,
        Verb::Manager(verb) => manager::run(verb, &global).await,
        Verb::Plugin(verb) => plugin::run(verb, &global).await,
        Verb::Schema(verb) => interruptible(schema::run(verb, &global)).await,
        Verb::Group(verb) => interruptible(group::run(verb, &global)).await,
        Verb::Instance(verb) => interruptible(instance::run(verb, &global)).await,
        Verb::Flavor(verb) => interruptible(flavor::run(verb, &global)).await,
        Verb::Local(args) => interruptible(local::run(args, &global)).await,
        Verb::Node(verb) => interruptible(node::run(verb, &global)).await,
        Verb::Status => interruptible(status::run(&global)).await,
        Verb::Operator(verb) => interruptible(operator::run(verb, &global)).await,
        Verb::Events(args) => interruptible(events::run(args, &global)).await,
        Verb::Watch(args) => interruptible(watch::watch(args, &global)).await,
        Verb::Ui(args) => interruptible(ui::run(args, &global)).await,
        Verb::Top => interruptible(watch::top(&global)).await,
        Verb::Why(args) => interruptible(why::run(args, &global)).await,
        Verb::Doctor => interruptible(doctor::run(&global)).await,
        Verb::Token(verb) => interruptible(token::run(verb, &global)).await,
        Verb::Login(args) => interruptible(login::run(args, &global)).await,
        Verb::Context(verb) => interruptible(context::run(verb, &global)).await,
        Verb::Ca(verb) => interruptible(ca::run(verb, &global)).await,
        Verb::Secret(verb) => interruptible(secret::run(verb, &global)).await,
        Verb::Kubeconfig(args) => interruptible(kubeconfig::run(args, &global)).await,
        Verb::Tfstate(verb) => interruptible(tfstate::run(verb, &global)).await,
        Verb::Backup(args) => interruptible(backup::run(args, &global)).await,
        Verb::Restore(args) => restore::run(args, &global).await,
        Verb::Recover(args) => recover::run(args, &global).await,
        Verb::Rollout(verb) => interruptible(rollout::run(verb, &global)).await,
        Verb::Playbook(verb) => interruptible(playbook::run(verb, global)).await,
        Verb::Use(args) => interruptible(playbook::run_script(args, global)).await,
        Verb::Var(verb) => interruptible(var::run(verb, &global)).await,
        Verb::Util(verb) => interruptible(util::run(verb, &global)).await,
        Verb::X(verb) => interruptible(x::run(verb, &global)).await,
        Verb::Completion { shell, dynamic } => manual::completion(command(), shell, dynamic),
        Verb::Man { directory } => manual::pages(command(), &directory),
        Verb::Version => version(&global),
    }
}
