//! `infrakit`: the manager, the plugins and the client commands, in one binary.
//!
//! This is a library so that it can be compiled before RocksDB is ready to be linked. It is not an API.

mod commands;
mod complete;
mod examples;
mod fields;
mod file_url;
mod files;
mod global;
mod help;
mod hosts;
mod immediate;
mod input;
mod manual;
mod original;
mod output;
#[cfg(all(test, feature = "default"))]
mod previous_release;
mod progress;
#[cfg(all(test, feature = "default"))]
mod reference;
mod report;
mod settings;
mod systemd;
mod terminal;
mod tips;

use cluster_ops::managers::following;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use commands::changes::{Target, Wait, switch};
use commands::{
    backup, boot, bootstrap, ca, changes, cluster, context, dev, doctor, events, explain, flavor, group,
    init, instance, interruptible, inventory, kubeconfig, login, manager, node, objects, operator, playbook,
    plugin, recover, restore, rollout, schema, secret, status, template, tfstate, token, ui, up, validate,
    var, version, watch, whoami, why,
};
use global::{Format, Global, PluginsFlag};
use original::{local, util, x};
use report::Failure;

/// Runs the command that the process arguments name.
pub fn main() -> ExitCode {
    cluster_ops::console::install(&terminal::Terminal);
    // kubectl and Docker run this before each command, and building the parser would take most of its time.
    if let [_, noun, verb, name] = &Vec::from_iter(std::env::args_os())[..]
        && noun == "cluster"
        && verb == "refresh"
        && let Some(name) = name.to_str().filter(|it| !it.starts_with('-'))
    {
        return execute(Format::Table, async { cluster::refresh(name).await.map(|()| 0) });
    }
    manual::complete(command);
    let command = command();
    let arguments = original::aliases::arguments(&command);
    // Also when they cannot be parsed, so it is looked for as a word.
    let words: Vec<&str> = arguments.iter().filter_map(|it| it.to_str()).collect();
    let asks_for_json = words.windows(2).any(|it| matches!(it, ["-o" | "--output", "json"]))
        || words.iter().any(|it| matches!(*it, "-ojson" | "--output=json"));
    if matches!(words[..], [_, "help" | "--help" | "-h", "--all" | "-a"]) {
        return output::raw(help::full(&command).as_bytes())
            .map_or_else(|it| report::print(&it, Format::Table), |()| ExitCode::SUCCESS);
    }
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
    execute(cli.global.output, run(cli))
}

fn execute(format: Format, command: impl Future<Output = Result<u8, Failure>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let failure = Failure::new("cannot start the async runtime").cause(error.to_string());
            return report::print(&failure, format);
        }
    };
    let result = runtime.block_on(following::during(Box::pin(command)));
    cluster_ops::access::connection::close_all();
    // A task that hangs in a call must not hold the program.
    runtime.shutdown_background();
    match result {
        Ok(code) => ExitCode::from(code),
        Err(failure) => report::print(&failure, format),
    }
}

/// The command line, with examples, and with the names of what is there for the completion of a shell.
pub(crate) fn command() -> Command {
    help::add(examples::add(complete::add(immediate::accept_wait(file_url::accept(Cli::command())))))
}

/// Create Kubernetes clusters, Swarms and groups of machines, and keep them running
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
    /// Create, upgrade, restore or delete a Kubernetes cluster or a Swarm
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    /// Open a shell, or run a command, on one of a cluster's machines
    Ssh(cluster::shell::SshArgs),
    /// Write an example spec file for a group or another object
    Init(init::InitArgs),
    /// Check spec files without a cluster
    ///
    /// Checks the syntax, the group's fields, and the properties of built-in plugins. Checks that need the provider, such as
    /// whether an image exists, are left to `infrakit plan`.
    Validate(validate::ValidateArgs),
    /// Print the documentation of a spec field or a plugin property
    Explain(explain::ExplainArgs),
    /// Preview what applying spec files would do
    Plan(changes::PlanArgs),
    /// Create or update objects from spec files, or change a cluster
    ///
    /// A file may mix all kinds, except that a `cluster` is applied alone. If any spec is invalid, nothing is
    /// changed.
    Apply(changes::CommitArgs),
    /// Compare stored specs with spec files, or two revisions of an object
    ///
    /// Prints a unified diff. Unlike `kubectl diff`, it exits with 0 if there are differences, unless you pass --detailed-exitcode.
    /// `infrakit plan` also shows what the differences would do.
    Diff(group::diff::DiffArgs),
    /// Change an object's stored spec in your editor
    ///
    /// Runs $VISUAL, $EDITOR or vi, and applies the saved file. If the spec is invalid, the editor opens again with the errors at the end
    /// of the file. If the object has changed meanwhile, nothing is applied. An edit that was not applied is kept in a temporary file.
    Edit(changes::edit::EditArgs),
    /// Change the number of members in a group
    ///
    /// SIZE must be between Allocation.Min and Allocation.Max in the group's spec. Scaling a group creates no new revision.
    ///
    /// If you later apply a spec that sets Allocation.Size, the group returns to that size. Applying a spec that sets only Min and
    /// Max keeps the size that you chose here.
    Scale(changes::scale::ScaleArgs),
    /// Wait until objects match their specs, or are deleted
    ///
    /// Exits with code 1 as soon as an object cannot converge, because it is paused or its latest rollout has failed or was rolled back
    /// automatically. To accept a completed rollback, use --for=condition=Converged.
    Wait(changes::wait::WaitArgs),
    /// Print a member's log: its container output, or its boot console
    ///
    /// Cluster secrets and join tokens are redacted.
    Logs(instance::logs::LogsArgs),
    /// Show your user name and role, as the managers see them
    Whoami,
    /// List objects of any kind with their state
    Get(objects::GetArgs),
    /// Show an object with its members, routes or resources
    Describe(Target),
    /// Delete objects of any kind, and what they have created
    ///
    /// The command is refused if an object that stays uses one of them. Objects that are deleted together are
    /// taken down in the order of their references.
    Delete(changes::delete::DeleteArgs),
    /// Suspend all actions on an object and on its instances
    Pause(Target),
    /// Resume an object that was paused, or that is held after a restore
    Resume {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        wait: Wait,
    },
    /// Protect an object of any kind from being deleted or pruned
    ///
    /// A change that destroys the data of its resources is refused too, even with --allow-data-loss. Members
    /// are still replaced and scaled; `instance protect` prevents that.
    Protect(Target),
    /// Remove the deletion protection of an object
    Unprotect(Target),
    /// Print members' addresses for Ansible, Prometheus, SSH or /etc/hosts
    Inventory(inventory::InventoryArgs),
    /// Run a temporary single-manager cluster for experiments
    ///
    /// Runs one manager, the `simulator` instance plugin and the `vanilla` flavor plugin in this process. All
    /// data is stored in a temporary directory, which is deleted on exit.
    Dev(dev::DevArgs),
    /// Start a self-managing cluster from group specs that you wrote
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
    /// Apply the managers' changes to this machine while it runs; its boot starts this command
    #[command(hide = true)]
    Agent(commands::agent::AgentArgs),
    /// Run one manager and its plugins, and apply spec files
    ///
    /// Everything runs in this process, in the foreground. The manager stores its state in
    /// $INFRAKIT_HOME/manager and reuses it at the next start, like `infrakit plugin start manager`.
    ///
    /// Only the plugins named in the given files are started. If a group from an earlier run needs another
    /// plugin, that group waits until you start the plugin.
    Up(up::UpArgs),
    /// Start, list, promote and remove managers
    #[command(subcommand, alias = "managers")]
    Manager(manager::ManagerVerb),
    /// Start, stop, list and test plugins
    #[command(subcommand, alias = "plugins")]
    Plugin(plugin::PluginVerb),
    /// Print the JSON Schema of a plugin's properties or of a spec file
    #[command(subcommand)]
    Schema(schema::SchemaVerb),
    /// Adopt or destroy stray instances, and resolve unanswered creations
    #[command(subcommand, visible_alias = "groups")]
    Group(original::group::GroupVerb),
    /// Replace, restart, drain or protect single members of a group
    ///
    /// A member is an instance that belongs to a group. Most subcommands ask the managers to act on a member,
    /// which you name as GROUP/SLOT (such as web/3) or by its instance ID.
    ///
    /// `ls`, `describe`, `provision` and `validate` call an instance plugin instead, so they also work for
    /// instances outside any group. `destroy` also calls the plugin directly, unless you pass --keep-size or
    /// --shrink.
    #[command(subcommand, alias = "instances")]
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
    /// List, promote, demote and remove managers (same as `manager`)
    #[command(subcommand)]
    Node(node::NodeVerb),
    /// Show the managers, and the state of every object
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
    /// Follow one object live in the terminal
    ///
    /// Shows member counts over time, each member's state, and what the group is waiting for. In a terminal
    /// you can control the rollout from the keyboard; press `?` to list the keys. When the output is not a
    /// terminal, prints one line per change, or one object per change with `-o json`.
    Watch(Target),
    /// Follow all groups live in the terminal, with problems first
    ///
    /// In a terminal, press Enter to open the selected group. When the output is not a terminal, the command
    /// prints one line whenever a group changes. With `-o json`, it prints an object that contains all groups
    /// instead.
    Top,
    /// Explain the state of an object or a member, such as a failed boot
    ///
    /// Prints a timeline: the latest revision and what it changed, the rollout, related events, and what the
    /// group is waiting for. Also shows whether you need to act, and which command to run next.
    Why(why::WhyArgs),
    /// Check everything for problems, and suggest fixes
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
    /// named `default`, unless you select another with `infrakit context use` or --host.
    ///
    /// The login is valid for 90 days, unless the admin chose a shorter time when creating the token.
    /// Revoking the token also ends the login.
    Login(login::Login),
    /// List saved logins (contexts), and switch between them
    #[command(subcommand, aliases = ["remote", "contexts"])]
    Context(context::ContextVerb),
    /// Show or rotate the cluster's certificate authority
    #[command(subcommand)]
    Ca(ca::CaVerb),
    /// Manage the secrets that specs reference as `secret://NAME`
    ///
    /// Values are stored encrypted, passed to the plugin whose properties reference them, and never printed.
    #[command(subcommand, visible_alias = "secrets")]
    Secret(secret::SecretVerb),
    /// Print a kubeconfig for a Kubernetes cluster
    ///
    /// For a `cluster`, the kubeconfig has your own rights, and stops working when your login is revoked. For other groups, and
    /// through a manager's local socket, it needs the admin role, has a certificate in the Kubernetes group
    /// `kubeadm:cluster-admins`, and cannot be revoked before it expires.
    Kubeconfig(kubeconfig::KubeconfigArgs),
    /// Manage the Terraform states that the managers store
    #[command(subcommand)]
    Tfstate(tfstate::TfstateVerb),
    /// Back up the managers' state to an encrypted file
    ///
    /// The backup contains the cluster's whole state, including group specs and secrets. It does not contain
    /// data stored on the instances. Taking a backup requires the admin role. To include Kubernetes or
    /// the Swarm, use `infrakit cluster backup` instead.
    ///
    /// To restore the backup you also need its encryption key. A backup and its key together give full access
    /// to the cluster, so store them in different places.
    Backup(backup::BackupArgs),
    /// Restore the managers' state from a file that `backup` wrote
    ///
    /// For a cluster from `cluster create`, use `infrakit cluster restore` instead.
    ///
    /// Writes the backup's contents to a new data directory for one manager. Changes made after the backup
    /// was taken are lost.
    ///
    /// Afterwards, start that manager with `infrakit manager start`, and add more managers with --join. Each
    /// added manager needs an empty data directory, because the restored cluster rejects managers that still
    /// have data from before the restore.
    Restore(restore::RestoreArgs),
    /// Recover the managers' quorum from a survivor's data directory
    ///
    /// For a cluster from `cluster create`, use `infrakit cluster recover` instead.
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
    /// Manage and run playbooks: scripts that prompt for their options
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
        // After Ctrl-C, a drill has to delete its copy, and a deletion has to start the managers again.
        Verb::Cluster(verb @ (cluster::ClusterVerb::Drill(_) | cluster::ClusterVerb::Delete(_))) => {
            cluster::run(verb, &global).await
        }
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
        Verb::Diff(args) => interruptible(group::diff::run(args, &global)).await,
        // Ctrl-C belongs to the editor.
        Verb::Edit(args) => changes::edit::run(args, &global).await,
        Verb::Scale(args) => interruptible(changes::scale::run(args, &global)).await,
        Verb::Wait(args) => interruptible(changes::wait::run(args, &global)).await,
        Verb::Logs(args) => interruptible(instance::logs::run(args, &global)).await,
        Verb::Whoami => interruptible(whoami::run(&global)).await,
        Verb::Pause(target) => {
            interruptible(switch::set_paused(&target, true, &Wait::default(), &global)).await
        }
        Verb::Resume { target, wait } => {
            interruptible(switch::set_paused(&target, false, &wait, &global)).await
        }
        Verb::Protect(target) => interruptible(switch::set_protected(&target, true, &global)).await,
        Verb::Unprotect(target) => interruptible(switch::set_protected(&target, false, &global)).await,
        Verb::Inventory(args) => interruptible(inventory::run(args, &global)).await,
        Verb::Dev(args) => dev::run(args, &global).await,
        Verb::Up(args) => up::run(args, &global).await,
        Verb::Template(args) => interruptible(template::run(args, &global)).await,
        Verb::Boot(args) => boot::run(args).await,
        Verb::Agent(args) => commands::agent::run(args).await,
        Verb::Bootstrap(args) => interruptible(bootstrap::run(*args, &global)).await,
        Verb::Manager(verb) => manager::run(verb, &global).await,
        Verb::Plugin(verb) => plugin::run(verb, &global).await,
        Verb::Schema(verb) => interruptible(schema::run(verb, &global)).await,
        Verb::Group(verb) => interruptible(original::group::run(verb, &global)).await,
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
