//! `infrakit group watch` and `group update`, with which Docker's InfraKit created and changed a group until November 2016.

use std::path::PathBuf;

use api::{Client, Code};
use clap::{Args, Subcommand};
use cluster_ops::spec::declared::Declared;

use crate::commands::changes::{Named, briefly, commit_if_revision, wait_for};
use crate::commands::{client, duration, group};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum GroupVerb {
    #[command(flatten)]
    Current(Box<group::GroupVerb>),
    /// Start managing the group in a spec file, as in Docker's InfraKit
    ///
    /// Like `infrakit apply`, but fails if the group exists. For a live view of a group, use `infrakit watch NAME`.
    Watch(GroupFile),
    /// Update a group from a spec file and wait, as in Docker's InfraKit
    ///
    /// Like `infrakit apply --wait`, but fails if the group does not exist.
    Update {
        #[command(flatten)]
        file: GroupFile,
        /// How long to wait before exiting with code 3, such as 30s or 10m
        // Docker's InfraKit waited without a limit.
        #[arg(long, default_value = "24h", value_name = "TIME")]
        timeout: String,
    },
}

#[derive(Args)]
pub(crate) struct GroupFile {
    /// A spec file with one group, a URL, or `-` for standard input
    #[arg(value_name = "FILE")]
    path: PathBuf,
    #[command(flatten)]
    reading: Reading,
}

impl GroupFile {
    /// The group's name and its declaration.
    async fn read(&self) -> Result<(String, Declared), Failure> {
        let declared = Named::of(vec![self.path.clone()]).read(&self.reading).await?;
        match (&declared.specs[..], &declared.objects[..]) {
            ([spec], []) => Ok((spec.id.to_string(), declared)),
            _ => Err(Failure::new("the file must declare exactly one group, and no other objects")
                .remedy("use `infrakit apply FILE` for other files; nothing was changed")
                .exit(report::INVALID_FILE)),
        }
    }

    /// The argument, if it looks like the name of a group and no such file exists.
    fn mistaken_name(&self) -> Option<&str> {
        self.path.to_str().filter(|word| *word != "-" && !word.contains(['.', '/']) && !self.path.is_file())
    }
}

pub(crate) async fn run(verb: GroupVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        GroupVerb::Current(verb) => group::run(*verb, global).await,
        GroupVerb::Watch(file) => watch(&file, global).await,
        GroupVerb::Update { file, timeout } => update(&file, &timeout, global).await,
    }
}

async fn watch(file: &GroupFile, global: &Global) -> Result<u8, Failure> {
    let (name, declared) = file.read().await.map_err(|failure| match file.mistaken_name() {
        Some(name) => failure
            .remedy(format!("pass a spec file; for a live view of a group, use `infrakit watch {name}`")),
        None => failure,
    })?;
    let client = client(global).await?;
    if current_revision(&client, &name).await?.is_some() {
        return Err(Failure::new(format!("already watching group `{name}`"))
            .remedy("use `infrakit group update FILE` to change the group; nothing was changed")
            .exit(report::CONFLICT));
    }
    commit_if_revision(&declared, &client, 0).await?;
    output::done(global.output, &format!("watching {name}"))?;
    Ok(0)
}

async fn update(file: &GroupFile, timeout: &str, global: &Global) -> Result<u8, Failure> {
    let timeout = duration(timeout)?;
    let (name, declared) = file.read().await?;
    let client = client(global).await?;
    let Some(revision) = current_revision(&client, &name).await? else {
        return Err(Failure::new(format!("group `{name}` is not being watched"))
            .remedy("use `infrakit group watch FILE` to create the group; nothing was changed")
            .exit(report::NOT_FOUND));
    };
    let applied = commit_if_revision(&declared, &client, revision).await?;
    for committed in applied.groups.iter().flat_map(|reply| &reply.committed) {
        wait_for(&client, &committed.group, committed.revision, timeout).await?;
    }
    output::done(global.output, &format!("update {name} completed"))?;
    Ok(0)
}

/// `None` if the group does not exist.
async fn current_revision(client: &Client, name: &str) -> Result<Option<u64>, Failure> {
    match client.call(async |managers| managers.groups().describe(briefly(name)).await).await {
        Ok(group) => Ok(Some(group.revision)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}
