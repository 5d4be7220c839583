//! What files declare: planned, committed, and followed until it is there.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use api::proto::apply_request::What;
use api::{Client, PlanFile, proto as pb};
use clap::Args;
use model::command::Origin;
use model::draft::{self, Draft, Spot};
use model::objects::ObjectSpec;
use model::{GroupSpec, Revision};
use serde_json::{Value, json};

use super::planned;
use super::prune::{self, ApplySet, Pruned};
use super::request::{Wait, apply};
use super::saved::Out;
use super::validation::validated;
use super::wait_group::wait_for;
use super::{deletion, objects, wait_object};
use crate::commands::request_id;
use crate::commands::{client, duration};
use crate::files::{self, Reading};
use crate::global::Global;
use crate::lint::{self, Findings};
use crate::output;
use crate::report::{self, Failure};

/// Spec files and directories.
#[derive(Args)]
pub(crate) struct Named {
    #[command(flatten)]
    paths: Paths,
    /// Also read the subdirectories of a directory
    #[arg(short = 'R', long)]
    recursive: bool,
}

/// At least one of these is required, or a saved plan where a command takes one.
#[derive(Args)]
#[group(id = "declared", required = true, multiple = true)]
struct Paths {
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
    /// Once such a group is committed, the managers store it, but do not act on it until its plugins have
    /// started and validated the spec.
    #[arg(long)]
    pub(crate) allow_missing_plugins: bool,
    /// Fail unless the group's current revision is N; use 0 to require that the group does not exist
    #[arg(long, value_name = "N")]
    pub(crate) if_revision: Option<u64>,
    #[command(flatten)]
    pub(super) set: ApplySet,
    #[command(flatten)]
    reading: Reading,
}

impl Files {
    async fn read(&self) -> Result<Declared, Failure> {
        Declared::in_texts(&self.named.texts_for(&self.reading, self.set.prune).await?, &self.reading)
    }
}

/// The groups and other objects of files.
pub(crate) struct Declared {
    pub(crate) specs: Vec<GroupSpec>,
    parts: Parts,
    pub(crate) objects: Vec<ObjectSpec>,
}

/// Where the instance and the flavor of each group are: the file, and the spot in it.
type Parts = Vec<(String, [Spot; 2])>;

impl Named {
    pub(crate) fn of(files: Vec<PathBuf>) -> Self {
        Self { paths: Paths { files, file: Vec::new() }, recursive: false }
    }

    /// The name and the text of every file, templates rendered.
    pub(crate) async fn texts(&self, reading: &Reading) -> Result<Vec<Text>, Failure> {
        self.texts_for(reading, false).await
    }

    async fn texts_for(&self, reading: &Reading, prunes: bool) -> Result<Vec<Text>, Failure> {
        let mut texts = Vec::new();
        for path in self.paths.files.iter().chain(&self.paths.file) {
            for path in files::expanded(path, self.recursive, prunes)? {
                texts.push(reading.read(&path).await?);
            }
        }
        Ok(texts)
    }

    pub(crate) async fn read(&self, reading: &Reading) -> Result<Declared, Failure> {
        Declared::in_texts(&self.texts(reading).await?, reading)
    }
}

/// The name of a file, for messages, and its bytes.
pub(crate) type Text = (String, Vec<u8>);

impl Declared {
    /// The groups of all files, whose problems are reported together.
    pub(crate) fn in_texts(texts: &[Text], reading: &Reading) -> Result<Self, Failure> {
        let mut declared = Self { specs: Vec::new(), parts: Parts::new(), objects: Vec::new() };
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
                Ok(Draft { specs, parts, objects, warnings }) => {
                    files::warn(&warnings);
                    declared.specs.extend(specs);
                    declared.objects.extend(objects);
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

    /// What the checks that need no cluster find in each group.
    pub(crate) fn findings(&self) -> impl Iterator<Item = Findings> {
        self.specs.iter().zip(&self.parts).map(|(spec, (file, spots))| lint::group(spec, file, spots))
    }

    /// The file that declares each group.
    pub(crate) fn files(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(file, _)| file.as_str())
    }

    fn request(&self, allow_missing_plugins: bool, if_revision: Option<u64>) -> pb::CommitRequest {
        let item = |spec| pb::CommitItem { spec: Some(api::spec(spec, Revision(0))), if_revision };
        let items = self.specs.iter().map(item).collect();
        pb::CommitRequest { request_id: request_id(), items, allow_missing_plugins }
    }

    fn objects_request(
        &self,
        commit: pb::CommitRequest,
        if_revision: Option<u64>,
    ) -> pb::ApplyObjectsRequest {
        let objects = self.objects.iter().map(api::object_spec).collect();
        pb::ApplyObjectsRequest { commit: Some(commit), objects, if_revision, ..Default::default() }
    }

    /// For a command that handles only groups.
    pub(crate) fn refuse_objects(&self, command: &str) -> Result<(), Failure> {
        let Some(first) = self.objects.first() else { return Ok(()) };
        Err(Failure::usage(format!(
            "`{command}` handles only groups, but the files declare {}",
            first.key.path()
        ))
        .remedy("pass those specs to `infrakit apply`; nothing was changed"))
    }

    /// The same without the groups of these names.
    pub(crate) fn without(&self, names: &BTreeSet<&str>) -> Self {
        let all = self.specs.iter().cloned().zip(self.parts.iter().cloned());
        let (specs, parts) = all.filter(|(spec, _)| !names.contains(spec.id.as_str())).unzip();
        Self { specs, parts, objects: self.objects.clone() }
    }

    /// Declares these groups; with `if_revision` 0, none of them may be there yet.
    pub(crate) async fn commit(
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
    out.check(&files.set)?;
    let declared = files.read().await?;
    if out.is_wanted() {
        declared.refuse_objects("infrakit plan --out")?;
    }
    let request = declared.request(files.allow_missing_plugins, files.if_revision);
    let client = client(global).await?;
    let ask = async || {
        if declared.objects.is_empty() {
            return client
                .call(async |c| c.groups().plan(request.clone()).await)
                .await
                .map(|it| (it, Vec::new()));
        }
        let request = declared.objects_request(request.clone(), files.if_revision);
        let plan = client.call(async |c| c.objects().plan(request.clone()).await).await?;
        Ok((plan.groups.unwrap_or_default(), plan.objects))
    };
    let (mut reply, objects) = validated(ask).await.map_err(|error| placed(error, &declared.parts))?;
    for (planned, findings) in reply.planned.iter_mut().zip(declared.findings()) {
        planned.warnings = planned.warnings.iter().map(|it| format!("{}: {it}", planned.group)).collect();
        planned.warnings.extend(findings.warnings);
        if !planned.not_validated.is_empty() {
            planned.warnings.extend(findings.errors);
        }
        planned.warnings.iter().for_each(|it| report::warn(it));
    }
    let pruned = files.set.to_prune(&client, &declared.specs, &declared.objects).await?;
    let is_refused = reply.planned.iter().any(|planned| planned.refused);
    if !out.is_all() || is_refused {
        planned::print(&reply.planned, &objects, &pruned, global)?;
    }
    if is_refused {
        return Ok(report::CONFLICT);
    }
    let changes = reply.planned.iter().any(planned::has_changes)
        || objects.iter().any(|it| !it.unchanged)
        || !pruned.is_empty();
    out.write(request, reply, global)?;
    Ok(if detailed && changes { report::CHANGES } else { 0 })
}

/// What the user has agreed to in advance.
#[derive(Clone, Copy, Default)]
pub(super) struct Consent {
    pub(super) yes: bool,
    pub(super) allow_data_loss: bool,
}

pub(super) async fn commit(
    files: &Files,
    origin: &Origin,
    consent: Consent,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let deadline = duration(&wait.timeout)?;
    let declared = files.read().await?;
    let client = client(global).await?;
    let pruned = files.set.to_prune(&client, &declared.specs, &declared.objects).await?;
    if !consent.allow_data_loss {
        prune::check_data_loss(&client, &pruned).await?;
    }
    prune::confirm(&pruned, origin, consent.yes).await?;
    let request = declared
        .objects_request(declared.request(files.allow_missing_plugins, files.if_revision), files.if_revision);
    let request = pb::ApplyObjectsRequest { allow_data_loss: consent.allow_data_loss, ..request };
    let (reply, objects) = send(&client, &declared, request, origin).await?;
    let wait_until_ready =
        async || if wait.wait { wait_for_all(&client, &reply, &objects, deadline).await } else { Ok(()) };
    let nothing = Pruned::default();
    if pruned.is_empty() {
        print_committed(&reply, &objects, &nothing, global)?;
        return wait_until_ready().await.map(|()| 0);
    }
    // An applied group may replace a pruned one, as after a rename, so it must be ready first.
    let destroyed = match wait_until_ready().await {
        Ok(()) => prune::destroy(&client, &pruned).await,
        Err(failure) => Err(Failure { what: format!("{}; nothing was pruned", failure.what), ..failure }),
    };
    // The commit is printed even if waiting or pruning fails.
    print_committed(&reply, &objects, if destroyed.is_ok() { &pruned } else { &nothing }, global)?;
    destroyed?;
    if wait.wait {
        deletion::until_gone(&client, &pruned.keys(), deadline).await?;
    }
    Ok(0)
}

/// Resources come first, because groups wait for them. The other objects follow the groups.
async fn wait_for_all(
    client: &Client,
    groups: &pb::CommitReply,
    objects: &[pb::ObjectChange],
    deadline: Duration,
) -> Result<(), Failure> {
    let (resources, others): (Vec<_>, Vec<_>) =
        objects.iter().partition(|it| it.name.starts_with("resource/"));
    for it in resources {
        wait_object::until_converged(client, &it.name, it.revision, deadline).await?;
    }
    for it in &groups.committed {
        wait_for(client, &it.group, it.revision, deadline).await?;
    }
    for it in others {
        wait_object::until_converged(client, &it.name, it.revision, deadline).await?;
    }
    Ok(())
}

/// Commits the groups of one text.
pub(crate) async fn commit_text(text: Text, wait: &Wait, global: &Global) -> Result<u8, Failure> {
    commit_declared(&Declared::in_texts(&[text], &Reading::default())?, wait, global).await
}

pub(crate) async fn commit_declared(
    declared: &Declared,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let deadline = duration(&wait.timeout)?;
    let client = client(global).await?;
    let request = declared.objects_request(declared.request(false, None), None);
    let (reply, objects) = send(&client, declared, request, &Origin::default()).await?;
    print_committed(&reply, &objects, &Pruned::default(), global)?;
    if wait.wait {
        wait_for_all(&client, &reply, &objects, deadline).await?;
    }
    Ok(0)
}

/// Groups alone are sent with the calls that the managers of earlier releases know too.
async fn send(
    client: &Client,
    declared: &Declared,
    request: pb::ApplyObjectsRequest,
    origin: &Origin,
) -> Result<(pb::CommitReply, Vec<pb::ObjectChange>), Failure> {
    let reply = if request.objects.is_empty() {
        apply(client, What::Specs(request.commit.unwrap_or_default()), origin)
            .await
            .map(|it| (it, Vec::new()))
    } else {
        let request = pb::ApplyObjectsRequest {
            note: origin.note.clone(),
            apply_set: origin.apply_set.clone(),
            ..request
        };
        let reply =
            validated(async || client.call(async |c| c.objects().apply(request.clone()).await).await).await;
        reply.map(|it| (it.groups.unwrap_or_default(), it.objects))
    };
    let reply = reply.map_err(|error| placed(error, &declared.parts))?;
    declared.findings().flat_map(|it| it.warnings).for_each(|it| report::warn(&it));
    Ok(reply)
}

pub(super) fn print_committed(
    reply: &pb::CommitReply,
    objects: &[pb::ObjectChange],
    pruned: &Pruned,
    global: &Global,
) -> Result<(), Failure> {
    let pruned_objects = pruned.object_names();
    let pruned: Vec<&str> = pruned.groups.iter().map(|it| it.id.as_str()).collect();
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
    let all = json!({ "items": items, "pruned": pruned, "objects": objects::as_json(objects), "prunedObjects": pruned_objects });
    if output::object(global.output, "Committed", all)? {
        return Ok(());
    }
    objects::print(objects)?;
    pruned_objects
        .iter()
        .try_for_each(|name| output::line(&format!("{name}: pruned; it is being deleted")))?;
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
    pruned
        .iter()
        .try_for_each(|name| output::line(&format!("{name}: pruned; its instances are being destroyed")))
}

/// Prints what was committed, and waits for it if that was asked.
pub(crate) async fn finish_commit(
    client: &Client,
    reply: pb::CommitReply,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let deadline = duration(&wait.timeout)?;
    print_committed(&reply, &[], &Pruned::default(), global)?;
    if wait.wait {
        for committed in &reply.committed {
            wait_for(client, &committed.group, committed.revision, deadline).await?;
        }
    }
    Ok(0)
}
