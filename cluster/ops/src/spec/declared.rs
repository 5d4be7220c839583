//! Reads what the texts of spec files declare.

use std::collections::BTreeSet;

use api::{Client, PlanFile, proto as pb};
use model::draft::{self, Draft, Spot, Yaml};
use model::objects::ObjectSpec;
use model::objects::cluster::is_cluster;
use model::objects::takeover::Takeover;
use model::{GroupSpec, ObjectKey, Problems, Revision};

use super::file::ClusterFile;
use super::lint::{self, Findings};
use super::origin::{Origin, unplaced};
use crate::failure::Failure;
use crate::managers::requests::{self, request_id};
use crate::plugins::manager_setup;
use crate::{console, exit, wording};

/// The groups and other objects of files.
#[derive(Default)]
pub struct Declared {
    pub specs: Vec<GroupSpec>,
    parts: Parts,
    pub objects: Vec<ObjectSpec>,
    pub(crate) takeovers: Vec<Takeover>,
    /// The file that declares a `cluster`.
    pub cluster_path: String,
}

/// Where the instance and the flavor of each group are: the file, and the spot in it.
type Parts = Vec<(String, [Spot; 2])>;

/// Explains why the output of `get -o yaml` cannot be applied, as kubectl's can.
fn refuse_status(name: &str, bytes: &[u8]) -> Option<Failure> {
    let document: serde_json::Value =
        serde_json::from_str(&draft::to_json(name, bytes, Yaml::V1_2).ok()?.json).ok()?;
    (document["kind"] == "ObjectList").then(|| {
        Failure::new(format!("{name} is a status report of `infrakit get`, not a spec file"))
            .remedy("print the spec alone with `infrakit get OBJECT --spec`, or use `infrakit edit OBJECT`; nothing was changed")
            .exit(exit::INVALID_FILE)
    })
}

/// The name of a file, for messages, and its bytes.
pub type Text = (String, Vec<u8>);

impl Declared {
    /// The groups of all files, whose problems are reported together.
    pub fn in_texts(texts: &[Text], version: Yaml) -> Result<Self, Failure> {
        let mut declared = Self::default();
        let mut problems: Option<Failure> = None;
        for (name, bytes) in texts {
            if PlanFile::is_meant(bytes) {
                return Err(Failure::new(format!("{name} is a saved plan, not a spec file"))
                    .remedy(format!(
                        "apply the plan with `infrakit apply --plan {}`; nothing was changed",
                        wording::argument(name)
                    ))
                    .exit(exit::INVALID_FILE));
            }
            match draft::read_with(name, bytes, version, builtin::SCHEMAS) {
                Ok(Draft { specs, parts, objects, takeovers, warnings }) => {
                    console::warn_of(&warnings);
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
    pub fn cluster(&self) -> Result<Option<ClusterFile>, Failure> {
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
    pub fn check_cluster(&self) -> Result<(), Failure> {
        for spec in self.objects.iter().filter(|it| is_cluster(&it.key)) {
            let mut file = ClusterFile::new(&self.cluster_path, spec)?;
            file.check_policies()?;
            file.check_available_keys()?;
            file.check_node_settings()?;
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
            let warnings = manager_setup::manager_setup(&spec.template).map_err(|it| {
                api::Error::new(api::Code::Invalid, placed(&it.what)).cause(it.cause).remedy(it.remedy)
            })?;
            warnings.iter().for_each(|it| console::warn(&placed(it)));
        }
        Ok(())
    }

    /// What the checks that need no cluster find in each group.
    pub fn findings(&self) -> impl Iterator<Item = Findings> {
        self.specs.iter().zip(&self.parts).map(|(spec, (file, spots))| lint::group(spec, file, spots))
    }

    /// The file that declares each group.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(file, _)| file.as_str())
    }

    pub fn request(&self, allow_missing_plugins: bool, if_revision: Option<u64>) -> pb::ApplyObjectsRequest {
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

    pub fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.objects
            .iter()
            .map(|it| it.key.clone())
            .chain(self.specs.iter().map(|it| ObjectKey::group(&it.id)))
    }

    /// The names of the groups, and KIND/NAME of the other objects.
    pub fn names(&self) -> Vec<String> {
        self.specs
            .iter()
            .map(|it| it.id.to_string())
            .chain(self.objects.iter().map(|it| it.key.path()))
            .collect()
    }

    /// The same without these [names](Self::names).
    pub fn without(&self, names: &BTreeSet<&str>) -> Self {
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
    pub fn placed(&self, error: api::Error) -> Failure {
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
        let tip = crate::plugins::tips::for_plugin_names(absent);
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

    /// Applies specs of which none may exist yet, without printing anything.
    pub async fn create(&self, client: &Client) -> Result<(), Failure> {
        requests::apply(client, &self.request(false, Some(0))).await.map(drop).map_err(|it| self.placed(it))
    }

    /// Applies specs to an apply set, without pruning or printing anything.
    pub(crate) async fn apply_in(&self, apply_set: &str, client: &Client) -> Result<(), Failure> {
        let asked = pb::ApplyObjectsRequest { apply_set: apply_set.to_owned(), ..self.request(false, None) };
        requests::apply(client, &asked).await.map(drop).map_err(|it| self.placed(it))
    }
}
