//! What files declare: planned, committed, and followed until it is there.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use api::{Client, Code, PlanFile, proto as pb};
use clap::Args;
use model::draft::{self, Draft, Spot};
use model::{GroupSpec, Revision};
use serde_json::{Value, json};
use tokio_stream::StreamExt;

use super::kept::Out;
use super::planned;
use super::request::{Wait, about};
use super::validation::validated;
use crate::commands::request_id;
use crate::commands::{client, duration, watching};
use crate::files::{self, Reading};
use crate::global::Global;
use crate::output;
use crate::progress::Progress;
use crate::report::{self, Failure};

/// What is declared: files, or, where a command takes one, a plan.
#[derive(Args)]
#[group(id = "declared", required = true, multiple = true)]
pub(in crate::commands) struct Named {
    /// Spec files in JSON or YAML, directories of spec files, URLs, or `-` for standard input
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Same as the FILE argument, for kubectl-style usage (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Files {
    #[command(flatten)]
    named: Named,
    /// Accept groups whose plugins are not running
    ///
    /// Such a group is stored, but no action is taken until its plugins have started and validated the spec.
    #[arg(long)]
    pub(crate) allow_missing_plugins: bool,
    /// Fail unless the group's current revision is N; use 0 to require that the group does not exist
    #[arg(long, value_name = "N")]
    pub(crate) if_revision: Option<u64>,
    #[command(flatten)]
    reading: Reading,
}

/// The groups of files.
pub(in crate::commands) struct Declared {
    pub(in crate::commands) specs: Vec<GroupSpec>,
    parts: Parts,
}

/// Where the instance and the flavor of each group are: the file, and the spot in it.
type Parts = Vec<(String, [Spot; 2])>;

impl Named {
    fn all(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().chain(&self.file)
    }

    /// The name and the text of every file, templates rendered.
    pub(in crate::commands) async fn texts(&self, reading: &Reading) -> Result<Vec<Text>, Failure> {
        let mut texts = Vec::new();
        for path in self.all() {
            for path in files::expanded(path)? {
                texts.push(reading.read(&path).await?);
            }
        }
        Ok(texts)
    }

    pub(in crate::commands) async fn read(&self, reading: &Reading) -> Result<Declared, Failure> {
        Declared::in_texts(&self.texts(reading).await?, reading)
    }
}

/// The name of a file, for messages, and its bytes.
pub(in crate::commands) type Text = (String, Vec<u8>);

impl Declared {
    /// The groups of all files, whose problems are reported together.
    pub(in crate::commands) fn in_texts(texts: &[Text], reading: &Reading) -> Result<Self, Failure> {
        let mut declared = Self { specs: Vec::new(), parts: Parts::new() };
        let mut problems: Option<Failure> = None;
        for (name, bytes) in texts {
            if PlanFile::is_meant(bytes) {
                return Err(Failure::new(format!("{name} is a saved plan, not a spec file"))
                    .remedy(format!(
                        "commit the plan with `infrakit group commit --plan {name}`; nothing was changed"
                    ))
                    .exit(report::INVALID_FILE));
            }
            match draft::read(name, bytes, reading.version()) {
                Ok(Draft { specs, parts, warnings }) => {
                    files::warn(&warnings);
                    declared.specs.extend(specs);
                    declared.parts.extend(parts.into_iter().map(|parts| (name.clone(), parts)));
                }
                Err(wrong) => {
                    let failure = Failure::from(wrong);
                    problems = Some(match problems {
                        None => failure,
                        Some(before) => {
                            Failure { what: format!("{}\n{}", before.what, failure.what), ..before }
                        }
                    });
                }
            }
        }
        problems.map_or(Ok(declared), Err)
    }

    fn request(&self, allow_missing_plugins: bool, if_revision: Option<u64>) -> pb::CommitRequest {
        let item = |spec| pb::CommitItem { spec: Some(api::spec(spec, Revision(0))), if_revision };
        let items = self.specs.iter().map(item).collect();
        pb::CommitRequest { request_id: request_id(), items, allow_missing_plugins }
    }

    /// The same without the groups of these names.
    pub(in crate::commands) fn without(&self, names: &BTreeSet<&str>) -> Self {
        let all = self.specs.iter().cloned().zip(self.parts.iter().cloned());
        let (specs, parts) = all.filter(|(spec, _)| !names.contains(spec.id.as_str())).unzip();
        Self { specs, parts }
    }

    /// Declares these groups; with `if_revision` 0, none of them may be there yet.
    pub(in crate::commands) async fn commit(
        &self,
        client: &Client,
        if_revision: Option<u64>,
    ) -> Result<pb::CommitReply, Failure> {
        let request = self.request(false, if_revision);
        let reply =
            validated(async || client.call(async |c| c.groups().commit(request.clone()).await).await).await;
        reply.map_err(|error| placed(error, &self.parts))
    }
}

async fn read(files: &Files) -> Result<(pb::CommitRequest, Parts), Failure> {
    let declared = files.named.read(&files.reading).await?;
    Ok((declared.request(files.allow_missing_plugins, files.if_revision), declared.parts))
}

/// The objections of plugins, each with its place in the files, as problems of a file are reported.
fn placed(error: api::Error, parts: &Parts) -> Failure {
    let line = |it: &pb::Objection| {
        let (file, spots) = parts.get(it.item as usize)?;
        let (place, path) = spots[usize::from(it.flavor)].of_property(&it.path);
        let says = if it.absent { "does not answer" } else { "rejected the properties" };
        Some(kit::escape::line(&format!(
            "{file}:{place}: {path}: plugin `{}` {says}: {}",
            it.plugin, it.cause
        )))
    };
    let lines: Vec<String> = error.objections.iter().filter_map(line).collect();
    let absent = error.objections.iter().filter(|it| it.absent).map(|it| it.plugin.as_str());
    let tip = crate::tips::for_plugin_names(absent);
    let failure = Failure::from(error);
    let failure = Failure { remedy: tip.unwrap_or(failure.remedy), ..failure };
    match lines.len() {
        0 => failure,
        1 => Failure { what: lines.concat(), cause: String::new(), ..failure },
        n => Failure { what: format!("{n} problems\n{}", lines.join("\n")), cause: String::new(), ..failure },
    }
}

pub(super) async fn plan(files: &Files, detailed: bool, out: &Out, global: &Global) -> Result<u8, Failure> {
    out.check()?;
    let (request, parts) = read(files).await?;
    let client = client(global)?;
    let reply = validated(async || client.call(async |c| c.groups().plan(request.clone()).await).await).await;
    let reply = reply.map_err(|error| placed(error, &parts))?;
    if !out.is_all() || reply.planned.iter().any(|planned| planned.refused) {
        planned::print(&reply.planned, global)?;
    }
    if reply.planned.iter().any(|planned| planned.refused) {
        return Ok(report::CONFLICT);
    }
    let changes = reply.planned.iter().any(planned::has_changes);
    out.write(request, reply, global)?;
    Ok(if detailed && changes { report::CHANGES } else { 0 })
}

pub(super) async fn commit(files: &Files, wait: &Wait, global: &Global) -> Result<u8, Failure> {
    let (request, parts) = read(files).await?;
    send(request, &parts, wait, global).await
}

/// Commits the groups of one text.
pub(in crate::commands) async fn commit_text(
    text: Text,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let declared = Declared::in_texts(&[text], &Reading::default())?;
    send(declared.request(false, None), &declared.parts, wait, global).await
}

async fn send(
    request: pb::CommitRequest,
    parts: &Parts,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let deadline = duration(&wait.timeout)?;
    let client = client(global)?;
    let reply =
        validated(async || client.call(async |c| c.groups().commit(request.clone()).await).await).await;
    let reply = reply.map_err(|error| placed(error, parts))?;
    print_committed(&reply, global)?;
    if wait.wait {
        for committed in &reply.committed {
            wait_for(&client, &committed.group, committed.revision, deadline).await?;
        }
    }
    Ok(0)
}

pub(super) fn print_committed(reply: &pb::CommitReply, global: &Global) -> Result<(), Failure> {
    let items: Vec<Value> = reply
        .committed
        .iter()
        .map(|it| {
            json!({
                "group": it.group,
                "revision": it.revision,
                "replaced": it.replaced,
                "unchanged": it.unchanged,
                "plan": it.plan,
                "waits": it.waits,
            })
        })
        .collect();
    if output::object(global.output, "Committed", json!({ "items": items }))? {
        return Ok(());
    }
    for it in &reply.committed {
        let replaced = match it.replaced {
            _ if it.unchanged => "unchanged".to_owned(),
            Some(before) if before == it.revision => format!("resized: {}", it.plan),
            Some(before) => format!("committed revision {}, replacing {before}: {}", it.revision, it.plan),
            None => format!("committed revision {}: {}", it.revision, it.plan),
        };
        output::line(&format!("{}: {replaced}", it.group))?;
        if !it.waits.is_empty() {
            report::warn(&format!("{}: committed, but not started yet: {}", it.group, it.waits));
        }
    }
    Ok(())
}

/// Why waiting for this revision is without success: its rollout has stopped, or was taken back.
fn ended(name: &str, group: &pb::Group, revision: u64) -> Option<Failure> {
    let what = match group.phase.as_str() {
        _ if group.revision < revision => return None,
        "Paused" => "is paused",
        "Failed" => "has failed",
        "RollingBack" | "RolledBack" if group.revision > revision => "was rolled back",
        _ => return None,
    };
    let cause = group.waits.first().map_or_else(|| group.summary.clone(), |first| first.message.clone());
    Some(
        Failure::new(format!("the rollout of `{name}` to revision {revision} {what}"))
            .cause(cause)
            .remedy(format!("run `infrakit rollout status {name}` for details"))
            .exit(report::FAILED),
    )
}

/// Follows a group until it has converged at this revision or a later one.
pub(super) async fn wait_for(
    client: &Client,
    name: &str,
    revision: u64,
    deadline: Duration,
) -> Result<(), Failure> {
    let mut progress = Progress::new(name);
    let mut last = None;
    let follow = async {
        loop {
            let brief = || pb::GroupRequest { brief: true, ..about(name) };
            let mut stream = client.call(async |c| c.groups().watch(brief()).await).await?;
            while let Some(next) = stream.next().await {
                match next {
                    Ok(group) => {
                        progress.show(&group);
                        if group.state == "Paused" {
                            return Err(Failure::new(format!(
                                "group `{name}` is paused, so it cannot converge"
                            ))
                            .cause(group.summary)
                            .remedy(format!(
                                "the change is stored; run `infrakit group resume {name}` to apply it"
                            )));
                        }
                        if let Some(ended) = ended(name, &group, revision) {
                            return Err(ended);
                        }
                        let there = group.converged && group.revision >= revision;
                        last = Some(group);
                        if there {
                            return Ok(());
                        }
                    }
                    // Retrying finds a new leader.
                    Err(status) => match api::Error::from(status) {
                        error if error.code == Code::Unavailable => break,
                        error => return Err(Failure::from(error)),
                    },
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let waited = watching(name, async { Ok(tokio::time::timeout(deadline, follow).await) }).await;
    let waited = waited.map_err(|failure| match last.as_ref().and_then(|group| group.waits.first()) {
        Some(wait) => Failure { cause: format!("{}; pending: {}", failure.cause, wait.message), ..failure },
        None => failure,
    })?;
    match waited {
        Ok(result) => {
            result?;
            progress.done(&last.map(|group| group.summary).unwrap_or_default());
            Ok(())
        }
        Err(_) => {
            let (summary, waits) = last.map(|group| (group.summary, group.waits)).unwrap_or_default();
            progress.done("has not converged");
            Err(Failure::new(format!("group `{name}` has not converged within {deadline:?}: {summary}"))
                .cause(waits.first().map(|first| first.message.clone()).unwrap_or_default())
                .remedy(format!(
                    "the managers keep working on the group; follow it with `infrakit group describe \
                     {name} --watch`"
                ))
                .exit(report::DEADLINE))
        }
    }
}
