//! Reads what spec files declare.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::{Client, PlanFile, proto as pb};
use clap::Args;
use model::draft::{self, Draft, Spot};
use model::objects::ObjectSpec;
use model::objects::cluster::is_cluster;
use model::objects::takeover::Takeover;
use model::{GroupSpec, ObjectKey, Problems, Revision};

use super::prune::ApplySet;
use crate::commands::cluster_spec::file::ClusterFile;
use crate::commands::cluster_spec::update::{ClusterUpdate, client_of};
use crate::commands::{boot, client, request_id};
use crate::files::{self, Reading};
use crate::global::Global;
use crate::lint::{self, Findings};
use crate::origin::{Origin, unplaced};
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
    /// The managers store such a spec, and roll it out once its plugins have started and validated it.
    #[arg(long)]
    pub(crate) allow_missing_plugins: bool,
    /// Fail unless each object's current revision is N; use 0 to require that it does not exist
    #[arg(long, value_name = "N")]
    pub(crate) if_revision: Option<u64>,
    #[command(flatten)]
    pub(super) set: ApplySet,
    #[command(flatten)]
    reading: Reading,
}

/// What files declare, the request that applies it, and the managers that it is for.
pub(super) struct Submission {
    pub(super) declared: Declared,
    pub(super) asked: pb::ApplyObjectsRequest,
    pub(super) client: Client,
    pub(super) cluster: Option<ClusterUpdate>,
}

impl Files {
    pub(super) async fn read(&self, global: &Global) -> Result<Submission, Failure> {
        let declared =
            Declared::in_texts(&self.named.texts_for(&self.reading, self.set.prune).await?, &self.reading)?;
        if let Some(file) = declared.cluster()? {
            return Box::pin(self.expand(file, global)).await;
        }
        let mut asked = declared.request(self.allow_missing_plugins, self.if_revision);
        (asked.apply_set, asked.prune) = (self.set.name(), self.set.prune);
        let client = client(global).await?;
        let cluster = Box::pin(ClusterUpdate::in_request(&asked, &declared.cluster_path, &client)).await?;
        Ok(Submission { declared, asked, client, cluster })
    }

    /// A cluster has an apply set of its own, so a removed pool is pruned.
    async fn expand(&self, file: ClusterFile, global: &Global) -> Result<Submission, Failure> {
        if !self.set.name().is_empty() {
            return Err(
                Failure::usage("a cluster has its own apply set").remedy("leave out --applyset and --prune; pools that you remove from the file are pruned automatically")
            );
        }
        let client = client_of(&file.name, global).await?;
        let update = ClusterUpdate::new(file, &client).await?;
        let expansion = update.file.expand()?;
        expansion.warnings.iter().for_each(|it| report::warn(it));
        let declared = Declared::in_texts(&[expansion.text], &Reading::default())?;
        let mut asked = declared.request(self.allow_missing_plugins, None);
        (asked.apply_set, asked.prune) = (update.file.apply_set(), true);
        asked
            .if_revisions
            .insert(declared.objects[0].key.path(), self.if_revision.unwrap_or(update.revision));
        Ok(Submission { declared, asked, client, cluster: Some(update) })
    }
}

/// The groups and other objects of files.
#[derive(Default)]
pub(crate) struct Declared {
    pub(crate) specs: Vec<GroupSpec>,
    parts: Parts,
    pub(crate) objects: Vec<ObjectSpec>,
    takeovers: Vec<Takeover>,
    /// The file that declares a `cluster`.
    cluster_path: String,
}

/// Where the instance and the flavor of each group are: the file, and the spot in it.
type Parts = Vec<(String, [Spot; 2])>;

impl Named {
    pub(crate) fn of(files: Vec<PathBuf>) -> Self {
        Self { paths: Paths { files, file: Vec::new() }, recursive: false }
    }

    pub(crate) fn recursive(self, recursive: bool) -> Self {
        Self { recursive, ..self }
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

/// Explains why the output of `get -o yaml` cannot be applied, as kubectl's can.
fn refuse_status(name: &str, bytes: &[u8]) -> Option<Failure> {
    let document: serde_json::Value =
        serde_json::from_str(&draft::to_json(name, bytes, draft::Yaml::V1_2).ok()?.json).ok()?;
    (document["kind"] == "ObjectList").then(|| {
        Failure::new(format!("{name} is a status report of `infrakit get`, not a spec file"))
            .remedy("print the spec alone with `infrakit get OBJECT --spec`, or use `infrakit edit OBJECT`; nothing was changed")
            .exit(report::INVALID_FILE)
    })
}

/// The name of a file, for messages, and its bytes.
pub(crate) type Text = (String, Vec<u8>);

impl Declared {
    /// The groups of all files, whose problems are reported together.
    pub(crate) fn in_texts(texts: &[Text], reading: &Reading) -> Result<Self, Failure> {
        let mut declared = Self::default();
        let mut problems: Option<Failure> = None;
        for (name, bytes) in texts {
            if PlanFile::is_meant(bytes) {
                return Err(Failure::new(format!("{name} is a saved plan, not a spec file"))
                    .remedy(format!(
                        "apply the plan with `infrakit apply --plan {}`; nothing was changed",
                        report::argument(name)
                    ))
                    .exit(report::INVALID_FILE));
            }
            match draft::read_with(name, bytes, reading.version(), builtin::SCHEMAS) {
                Ok(Draft { specs, parts, objects, takeovers, warnings }) => {
                    files::warn(&warnings);
                    if objects.iter().any(|it| is_cluster(&it.key)) {
                        declared.cluster_path.clone_from(name);
                    }
                    declared.specs.extend(specs);
                    declared.objects.extend(objects);
                    declared.takeovers.extend(takeovers);
                    declared.parts.extend(parts.into_iter().map(|parts| (name.clone(), parts)));
                }
                Err(wrong) => {
                    let failure = refuse_status(name, bytes).unwrap_or_else(|| wrong.into());
                    problems = Some(match problems {
                        None => failure,
                        Some(before) => {
                            Failure { what: format!("{}\n{}", before.what, failure.what), ..before }
                        }
                    });
                }
            }
        }
        problems.map_or_else(|| declared.check_managers(), Err)?;
        Ok(declared)
    }

    /// The `cluster` that has to be expanded. The output of `cluster render` has none.
    pub(crate) fn cluster(&self) -> Result<Option<ClusterFile>, Failure> {
        let Some(spec) = self.objects.iter().find(|it| is_cluster(&it.key)) else { return Ok(None) };
        let file = ClusterFile::new(&self.cluster_path, spec)?;
        match self.names().len() {
            _ if self.takeovers.iter().any(|it| it.key == spec.key) => {
                Err(file.invalid("a cluster cannot be renamed or imported"))
            }
            1 => Ok(Some(file)),
            _ if !file.cluster.groups.is_empty() => Ok(None),
            _ => Err(file
                .invalid("a cluster is applied alone: the input must not declare other objects")
                .remedy("apply the other objects with a second command; nothing was changed")),
        }
    }

    /// Checks a `cluster` as far as that is possible without calling its provider.
    pub(crate) fn check_cluster(&self) -> Result<(), Failure> {
        for spec in self.objects.iter().filter(|it| is_cluster(&it.key)) {
            let mut file = ClusterFile::new(&self.cluster_path, spec)?;
            file.check_policies()?;
            file.check_available_keys()?;
            // The output of `cluster render` has the manifests in its groups.
            if file.cluster.groups.is_empty() {
                file.read_manifests()?;
            }
        }
        Ok(())
    }

    fn check_managers(&self) -> Result<(), Failure> {
        for (spec, (file, spots)) in self.specs.iter().zip(&self.parts) {
            let origin = Origin { file, group: &spec.id, spots, is_flavor: true };
            let placed = |text: &str| format!("{}: {text}", origin.line_of(model::boot::PROPERTY));
            let warnings = boot::check::manager_setup(&spec.template).map_err(|it| {
                api::Error::new(api::Code::Invalid, placed(&it.what)).cause(it.cause).remedy(it.remedy)
            })?;
            warnings.iter().for_each(|it| report::warn(&placed(it)));
        }
        Ok(())
    }

    /// What the checks that need no cluster find in each group.
    pub(crate) fn findings(&self) -> impl Iterator<Item = Findings> {
        self.specs.iter().zip(&self.parts).map(|(spec, (file, spots))| lint::group(spec, file, spots))
    }

    /// The file that declares each group.
    pub(crate) fn files(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(file, _)| file.as_str())
    }

    pub(super) fn request(
        &self,
        allow_missing_plugins: bool,
        if_revision: Option<u64>,
    ) -> pb::ApplyObjectsRequest {
        let item = |spec| pb::CommitItem { spec: Some(api::spec(spec, Revision(0))), if_revision };
        let items = self.specs.iter().map(item).collect();
        let groups = pb::CommitRequest { request_id: request_id(), items, allow_missing_plugins };
        pb::ApplyObjectsRequest {
            objects: self.objects.iter().map(api::object_spec).collect(),
            takeovers: api::takeovers(&self.takeovers),
            if_revision,
            ..groups.into()
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.objects
            .iter()
            .map(|it| it.key.clone())
            .chain(self.specs.iter().map(|it| ObjectKey::group(&it.id)))
    }

    /// The names of the groups, and KIND/NAME of the other objects.
    pub(crate) fn names(&self) -> Vec<String> {
        self.specs
            .iter()
            .map(|it| it.id.to_string())
            .chain(self.objects.iter().map(|it| it.key.path()))
            .collect()
    }

    /// The same without these [names](Self::names).
    pub(crate) fn without(&self, names: &BTreeSet<&str>) -> Self {
        let all = self.specs.iter().cloned().zip(self.parts.iter().cloned());
        let (specs, parts) = all.filter(|(spec, _)| !names.contains(spec.id.as_str())).unzip();
        Self {
            specs,
            parts,
            cluster_path: self.cluster_path.clone(),
            takeovers: self
                .takeovers
                .iter()
                .filter(|it| !names.contains(it.key.path().trim_start_matches("group/")))
                .cloned()
                .collect(),
            objects: self.objects.iter().filter(|it| !names.contains(&*it.key.path())).cloned().collect(),
        }
    }

    /// What a flavor objects to in the group with this index.
    pub(crate) fn rejected_by_flavor(&self, index: usize, error: spi::Error) -> Failure {
        let (file, spots) = &self.parts[index];
        let origin = Origin { file, group: &self.specs[index].id, spots, is_flavor: true };
        let list = origin.describe_rejection("", error).into_iter().map(unplaced).collect();
        Problems { file: String::new(), list }.into()
    }

    /// The objections of plugins, each with its place in the files, as problems of a file are reported.
    pub(super) fn placed(&self, error: api::Error) -> Failure {
        let line = |it: &pb::Objection| {
            let (file, spots) = self.parts.get(it.item as usize)?;
            let origin =
                Origin { file, group: &self.specs[it.item as usize].id, spots, is_flavor: it.flavor };
            let verdict = match (it.absent, origin.is_cluster_file()) {
                (true, _) => format!("plugin `{}` does not answer: ", it.plugin),
                (false, true) => String::new(),
                (false, false) => format!("plugin `{}` rejected the properties: ", it.plugin),
            };
            Some(kit::escape::line(&format!("{}: {verdict}{}", origin.of_property(&it.path), it.cause)))
        };
        let lines: Vec<String> = error.objections.iter().filter_map(line).collect();
        let absent = error.objections.iter().filter(|it| it.absent).map(|it| it.plugin.as_str());
        let tip = crate::tips::for_plugin_names(absent);
        let failure = Failure::from(error);
        let failure = Failure { remedy: tip.unwrap_or(failure.remedy), ..failure };
        match lines.len() {
            0 => failure,
            1 => Failure { what: lines.concat(), cause: String::new(), ..failure },
            n => Failure {
                what: format!("{n} problems\n{}", lines.join("\n")),
                cause: String::new(),
                ..failure
            },
        }
    }
}
