//! Plans and applies spec files as text, and shows stored specs as text.

use api::proto::spec_files_server::SpecFiles;
use api::{Code, Error, PlanFile, proto as pb};
use model::draft::{self, Draft, PluginSchemas, Yaml};
use model::objects::cluster::ConfirmedBy;
use model::problem::{Place, excerpt};
use model::{GroupId, Problem, Problems, Revision, Role, State};
use serde_json::{Value, json};
use similar::TextDiff;
use tonic::{Request, Response};

use super::answers::{is_done, no_group};
use super::changes::documents::{self, shown_spec};
use super::changes::{confirmations, masks, set_specs};
use super::object::key;
use super::rollout::kept;
use super::{Answered, Service, principal, role};

/// An error travels in a header, whose size is limited.
const MAX_PROBLEMS_IN_ERROR: usize = 10;
/// A plan has no text diffs for further specs.
const MAX_DIFF_BYTES: usize = 8 << 20;
/// A group's spec has two sets of properties, and its other fields.
const MAX_MASKED_BYTES: usize = 3 * model::GroupSpec::LARGEST;
/// Bounds the work of one call.
const MAX_MASKED_LITERALS: usize = 500;
/// After this, a diff is completed coarsely.
const DIFF_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(100);

#[tonic::async_trait]
impl SpecFiles for Service {
    async fn plan(&self, request: Request<pb::PlanSpecFileRequest>) -> Answered<pb::SpecFilePlan> {
        let role = role(&request);
        let (_, extensions, request) = request.into_parts();
        let pb::PlanSpecFileRequest { text, allow_missing_plugins, apply_set, prune } = request;
        let rejected = |problems| Ok(Response::new(pb::SpecFilePlan { problems, ..Default::default() }));
        let draft = match parse(text, self.about.plugin_schemas).await? {
            Ok(draft) => draft,
            Err(problems) => return rejected(problems.list.iter().map(problem).collect()),
        };
        let mut request =
            pb::ApplyObjectsRequest { apply_set, prune, ..objects_request(&draft, allow_missing_plugins) };
        let plan = async {
            let asks_plugins = self.limit_to_caller(&mut request, extensions.get(), false).await?;
            self.plan_request(&mut request, asks_plugins).await
        };
        let plan = match Box::pin(plan).await {
            Ok(plan) => plan,
            Err(error) if matches!(error.code, Code::Unavailable | Code::Busy | Code::Internal) => {
                return Err(error.into());
            }
            Err(error) => return rejected(placed(error, &draft)),
        };
        let pinned = pin(request, &plan);
        let (state, plan_digest) = (self.replica.published().state, digest(&pinned, &plan));
        let groups = plan.groups.unwrap_or_default().planned;
        let diffs =
            tokio::task::spawn_blocking(move || diffs(&state, pinned, role)).await.unwrap_or_default();
        Ok(Response::new(pb::SpecFilePlan {
            problems: Vec::new(),
            warnings: draft.warnings.list.iter().map(problem).collect(),
            plan_digest: if groups.iter().any(|it| it.refused) { String::new() } else { plan_digest },
            groups,
            objects: plan.objects,
            pruned: plan.pruned,
            takeovers: plan.takeovers,
            needs: plan.needs,
            diffs,
        }))
    }

    async fn apply(&self, request: Request<pb::ApplySpecFileRequest>) -> Answered<pb::ObjectsApplied> {
        let by = principal(&request);
        let (_, extensions, asked) = request.into_parts();
        let id = api::request_id(&asked.request_id)?;
        confirmations(&asked.confirm, &[ConfirmedBy::User])?;
        let draft = parse(asked.text, self.about.plugin_schemas).await?.map_err(|problems| {
            let first =
                problems.to_string().lines().take(MAX_PROBLEMS_IN_ERROR).map(excerpt).collect::<Vec<_>>();
            Error::new(Code::Invalid, "the spec file is not valid")
                .cause(first.join("\n"))
                .remedy("fix the file; nothing was changed")
        })?;
        let mut request = pb::ApplyObjectsRequest {
            apply_set: asked.apply_set,
            prune: asked.prune,
            ..objects_request(&draft, asked.allow_missing_plugins)
        };
        self.limit_to_caller(&mut request, extensions.get(), true).await?;
        // A repeated request is not checked again, because its own commit has changed the plan.
        if !asked.plan_digest.is_empty() && !is_done(&self.read().await?.state, id)? {
            let plan = self.plan_request(&mut request, true).await?;
            request = pin(request, &plan);
            if digest(&request, &plan) != asked.plan_digest {
                return Err(Error::new(Code::Conflict, "the plan is out of date")
                    .cause(
                        "the spec file, a stored spec or a group's members have changed since it was planned",
                    )
                    .remedy("review a new plan; nothing was changed")
                    .into());
            }
        }
        request.commit.get_or_insert_default().request_id = api::request_id_bytes(id);
        (request.note, request.allow_data_loss) = (asked.note, asked.allow_data_loss);
        request.confirm = asked.confirm;
        Ok(Response::new(self.apply_request(request, &by).await?))
    }

    async fn get(&self, request: Request<pb::GetSpecFileRequest>) -> Answered<pb::SpecFile> {
        let (name, state) = (request.into_inner().name, self.read().await?.state);
        let (revision, document) = stored(&state, &name)?;
        Ok(Response::new(pb::SpecFile { text: api::yaml::write(&document), revision }))
    }

    async fn get_json(&self, request: Request<pb::GetSpecFileRequest>) -> Answered<pb::JsonDocument> {
        let (name, state) = (request.into_inner().name, self.read().await?.state);
        Ok(Response::new(pb::JsonDocument { json: stored(&state, &name)?.1.to_string() }))
    }

    async fn mask(&self, request: Request<pb::MaskRequest>) -> Answered<pb::JsonDocument> {
        let role = role(&request);
        let json = request.into_inner().json;
        let invalid = |cause: String| Error::new(Code::Invalid, "cannot read the spec").cause(cause);
        if json.len() > MAX_MASKED_BYTES {
            return Err(invalid(format!("it exceeds the limit of {MAX_MASKED_BYTES} bytes")).into());
        }
        super::queue::take_turn_if(json.len() > super::queue::SMALL_REQUEST).await?;
        let state = self.read().await?.state;
        let mut spec: Value = serde_json::from_str(&json).map_err(|it| invalid(it.to_string()))?;
        let mut count = 0;
        api::literals::replace(&mut spec, &mut |_| {
            count += 1;
            None
        });
        if count > 0 && role < Role::Operator {
            return Err(masks::cannot_compare("the spec").into());
        }
        if count > MAX_MASKED_LITERALS {
            return Err(invalid(format!(
                "it has more than the limit of {MAX_MASKED_LITERALS} literal credentials"
            ))
            .into());
        }
        masks::hide(&state, &mut spec);
        Ok(Response::new(pb::JsonDocument { json: spec.to_string() }))
    }

    async fn diff(&self, request: Request<pb::DiffRequest>) -> Answered<pb::SpecDiff> {
        let (request, state) = (request.into_inner(), self.read().await?.state);
        let group = state.group(&GroupId::new(&request.group)).ok_or_else(|| no_group(&request.group))?;
        super::queue::take_turn_if(super::queue::have_large_specs([group])).await?;
        let to = request.to.unwrap_or(group.revision.0);
        let from = request.from.or_else(|| group.revisions.keys().map(|it| it.0).filter(|it| *it < to).max());
        let document = |revision| {
            kept(group, revision)
                .map(|it| api::written_spec(shown_spec(&state, &it.spec, Revision(revision))))
        };
        let diff = diff(from.map(document).transpose()?.as_ref(), &document(to)?);
        let name = format!("group/{}", request.group);
        Ok(Response::new(pb::SpecDiff { name, from: from.unwrap_or_default(), to, diff }))
    }
}

async fn parse(text: String, plugins: PluginSchemas) -> Result<Result<Draft, Problems>, Error> {
    // YAML aliases can expand a short file to the largest size.
    super::queue::take_turn_if(text.contains('&') && text.contains('*')).await?;
    let parsed =
        tokio::task::spawn_blocking(move || draft::read_with("", text.as_bytes(), Yaml::Unsaid, plugins));
    parsed
        .await
        .map_err(|error| Error::new(Code::Internal, "cannot read the spec file").cause(error.to_string()))
}

fn objects_request(draft: &Draft, allow_missing_plugins: bool) -> pb::ApplyObjectsRequest {
    let mut request = pb::CommitRequest { allow_missing_plugins, ..Default::default() }.into();
    set_specs(&mut request, draft);
    request
}

/// The request with the specs that the plugins resolved, and conditional on the plan.
fn pin(request: pb::ApplyObjectsRequest, plan: &pb::ObjectsPlan) -> pb::ApplyObjectsRequest {
    PlanFile::of_objects(request, plan.clone()).into_request(Vec::new())
}

/// Covers what is stored and what is done, but not the order or the timing of the actions.
fn digest(pinned: &pb::ApplyObjectsRequest, plan: &pb::ObjectsPlan) -> String {
    let mut facts = Vec::new();
    if let Some(groups) = &plan.groups {
        facts.push(json!([groups.cluster, groups.lineage]).to_string());
        for planned in &groups.planned {
            facts.extend(
                planned.volumes.iter().map(|it| json!([planned.group, it.instance, it.name]).to_string()),
            );
            let action =
                |it: &pb::PlannedAction| json!([planned.group, it.verb, it.slot, it.instance]).to_string();
            facts
                .push(json!([planned.group, planned.warnings, planned.not_validated.is_empty()]).to_string());
            facts.extend(planned.actions.iter().map(action));
        }
    }
    let items = pinned.commit.iter().flat_map(|it| &it.items);
    facts.extend(items.map(|it| json!([it.spec, it.if_revision]).to_string()));
    facts.extend(pinned.objects.iter().map(|it| api::object_document(it).to_string()));
    facts.extend(
        plan.objects
            .iter()
            .map(|it| json!([it.name, it.stored_revision, it.actions, it.data_loss]).to_string()),
    );
    facts.extend((!pinned.apply_set.is_empty()).then(|| pinned.apply_set.clone()));
    let pruned = plan.pruned.iter().flat_map(|it| &it.items);
    facts.extend(pruned.map(|it| json!([it.name, it.revision, it.data_loss]).to_string()));
    facts.extend(plan.takeovers.iter().flat_map(|it| &it.items).map(|it| json!(it).to_string()));
    facts.sort();
    api::token_id(facts.join("\n").as_bytes()).as_str().to_owned()
}

fn problem(it: &Problem) -> pb::SpecProblem {
    let Place { line, column } = it.place.unwrap_or_default();
    let (path, what, remedy) = (it.path.clone(), it.what.clone(), it.remedy.clone());
    pb::SpecProblem { line: line as u32, column: column as u32, path, what, remedy }
}

/// The objections of plugins at their places in the file. Any other error has no place.
fn placed(error: Error, draft: &Draft) -> Vec<pb::SpecProblem> {
    let of_objection = |it: &pb::Objection| {
        let (place, path) = draft.parts.get(it.item as usize)?[usize::from(it.flavor)].of_property(&it.path);
        let verb = if it.absent { "does not answer" } else { "rejected the properties" };
        let what = format!("plugin `{}` {verb}: {}", it.plugin, it.cause);
        Some(problem(&Problem { place: Some(place), path, what, remedy: String::new() }))
    };
    let mut problems: Vec<_> = error.objections.iter().filter_map(of_objection).collect();
    if problems.is_empty() {
        problems.push(pb::SpecProblem {
            what: error.to_string(),
            remedy: error.remedy,
            ..Default::default()
        });
    }
    problems
}

/// The revision and the spec of `KIND/NAME`.
fn stored(state: &State, name: &str) -> Result<(u64, Value), Error> {
    let key = key(name)?;
    let missing = || match key.as_group() {
        Some(id) => no_group(id.as_str()),
        None => Error::new(Code::NotFound, format!("{name} not found")),
    };
    documents::stored(state, &key).map(|(revision, it)| (revision.0, it)).ok_or_else(missing)
}

fn diffs(state: &State, request: pb::ApplyObjectsRequest, role: Role) -> Vec<pb::SpecDiff> {
    let groups = request.commit.into_iter().flat_map(|it| it.items).filter_map(|it| it.spec);
    let groups = groups.map(|it| (format!("group/{}", it.id), api::written_spec(it)));
    let objects = request.objects.iter().map(|it| (it.name.clone(), api::object_document(it)));
    let mut bytes = 0;
    let compare = |(name, mut after): (String, Value)| {
        // This is a viewer's own text. A mask for a guess in any field, such as a logical ID, could be compared with the stored masks.
        if role >= Role::Operator {
            masks::hide(state, &mut after);
        }
        let (from, before) = stored(state, &name).ok().unzip();
        let diff = match bytes > MAX_DIFF_BYTES && before.as_ref() != Some(&after) {
            true => format!("(omitted: the diffs exceed the limit of {} MiB)\n", MAX_DIFF_BYTES >> 20),
            false => diff(before.as_ref(), &after),
        };
        bytes += diff.len();
        pb::SpecDiff { name, from: from.unwrap_or_default(), to: 0, diff }
    };
    groups.chain(objects).map(compare).filter(|it| !it.diff.is_empty()).collect()
}

fn diff(before: Option<&Value>, after: &Value) -> String {
    let (before, after) = (before.map(api::yaml::write).unwrap_or_default(), api::yaml::write(after));
    TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&before, &after).unified_diff().to_string()
}
