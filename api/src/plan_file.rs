//! A plan in a file: specs, what their groups would do, and what that rests on.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{Code, Error};
use crate::proto::{self as pb, CommitRequest, KeptPlan, PlanReply};

/// What a file says first, whatever else a later format has.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[derive(Default)]
struct Head {
    kind: String,
    format: u32,
    program: String,
}

/// A plan that is kept in a file, to be committed as it was shown.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanFile {
    api_version: String,
    kind: String,
    format: u32,
    /// The version of the program that wrote it.
    pub program: String,
    /// The cluster that it was made for, and the number of its history.
    pub cluster: String,
    /// A recovery begins a new one.
    pub lineage: u32,
    /// As it was said when the plan was made.
    pub allow_missing_plugins: bool,
    /// One for each group.
    pub plans: Vec<KeptPlan>,
    /// The objects of other kinds. This and the next three fields need format 2.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    objects: Vec<(pb::ObjectSpec, pb::ObjectChange)>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    apply_set: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pruned: Option<pb::PrunePlan>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    takeovers: Vec<pb::Takeover>,
    /// Of all else: what was damaged or edited is noticed. It is no signature.
    digest: String,
}

const API_VERSION: &str = "infrakit/v1";
const KIND: &str = "PlanFile";
/// Raised when older programs would misunderstand what is new.
const FORMAT: u32 = 2;

impl PlanFile {
    /// What was asked, and what is planned for it.
    pub fn of(asked: CommitRequest, planned: PlanReply) -> Self {
        let plans = asked.items.into_iter().zip(planned.planned).map(|(item, planned)| KeptPlan {
            spec: planned.resolved.or(item.spec),
            stored_revision: planned.stored_revision,
            actions: planned.actions,
            volumes: planned.volumes,
        });
        PlanFile {
            cluster: planned.cluster,
            lineage: planned.lineage,
            allow_missing_plugins: asked.allow_missing_plugins,
            plans: plans.collect(),
            ..PlanFile::default()
        }
    }

    /// Like [`PlanFile::of`], for every kind, and with the apply set and what is pruned from it.
    pub fn of_objects(asked: pb::ApplyObjectsRequest, planned: pb::ObjectsPlan) -> Self {
        PlanFile {
            objects: asked.objects.into_iter().zip(planned.objects).collect(),
            apply_set: asked.apply_set,
            pruned: planned.pruned,
            takeovers: planned.takeovers.unwrap_or_default().items,
            ..Self::of(asked.commit.unwrap_or_default(), planned.groups.unwrap_or_default())
        }
    }

    /// Whether `plans` is the whole plan, which format 1 can hold.
    fn has_only_groups(&self) -> bool {
        self.objects.is_empty()
            && self.apply_set.is_empty()
            && self.pruned.is_none()
            && self.takeovers.is_empty()
    }

    /// The request for `Objects.Apply` that applies exactly this plan.
    pub fn into_request(self, request_id: Vec<u8>) -> pb::ApplyObjectsRequest {
        let Self {
            cluster,
            lineage,
            plans,
            allow_missing_plugins,
            objects,
            apply_set,
            pruned,
            takeovers,
            ..
        } = self;
        let groups = pb::ApplyObjectsRequest::from(pb::CommitPlanRequest {
            request_id,
            cluster,
            lineage,
            plans,
            allow_missing_plugins,
        });
        let (objects, changes): (Vec<_>, Vec<_>) = objects.into_iter().unzip();
        pb::ApplyObjectsRequest {
            objects,
            if_revisions: changes.iter().map(|it| (it.name.clone(), it.stored_revision)).collect(),
            apply_set,
            prune: pruned.is_some(),
            if_pruned: pruned,
            // Those of single resources are in their specs.
            takeovers: takeovers.iter().filter(|it| model::objects::key(&it.name).is_ok()).cloned().collect(),
            if_plan: groups.if_plan.map(|it| pb::ObjectsPlan {
                objects: changes,
                takeovers: Some(pb::TakeoverPlan { items: takeovers, warnings: Vec::new() }),
                ..it
            }),
            ..groups
        }
    }

    /// The bytes of the file.
    pub fn write(mut self) -> Vec<u8> {
        (self.api_version, self.kind) = (API_VERSION.to_owned(), KIND.to_owned());
        self.format = if self.has_only_groups() { 1 } else { FORMAT };
        self.program = env!("CARGO_PKG_VERSION").to_owned();
        self.digest = self.digest_of_all_else();
        let mut bytes = serde_json::to_vec_pretty(&self).expect("its keys are strings");
        bytes.push(b'\n');
        bytes
    }

    /// Whether these bytes say that they are a plan file.
    pub fn is_meant(bytes: &[u8]) -> bool {
        serde_json::from_slice(bytes).is_ok_and(|head: Head| head.kind == KIND)
    }

    /// Reads a file that [`PlanFile::write`] made; `file` only names it in messages.
    ///
    /// # Errors
    ///
    /// It is something else, of a later format, damaged, or edited.
    pub fn read(file: &str, bytes: &[u8]) -> Result<Self, Error> {
        let again = "create a new plan with `infrakit plan FILE --out PLAN`; nothing was changed";
        let wrong = |what: String| Error::new(Code::Invalid, format!("{file}{what}")).remedy(again);
        let place = |error: &serde_json::Error| match error.line() {
            0 => String::new(),
            line => format!(":{line}:{}", error.column()),
        };
        let unreadable = |error: serde_json::Error| {
            wrong(format!("{}: not a plan file, or a damaged one", place(&error))).cause(error.to_string())
        };
        let head: Head = serde_json::from_slice(bytes).map_err(unreadable)?;
        if head.kind != KIND {
            let cause = match head.kind.as_str() {
                "" => format!("it has no `kind: {KIND}`"),
                kind => format!("its kind is `{kind}`"),
            };
            return Err(wrong(": not a plan file".to_owned()).cause(cause));
        }
        if head.format > FORMAT {
            return Err(wrong(": written by a newer version of infrakit".to_owned())
                .cause(format!(
                    "the file has format {}; this version supports formats up to {FORMAT}",
                    head.format
                ))
                .remedy(format!("apply it with infrakit {}; nothing was changed", head.program)));
        }
        let read: PlanFile = serde_json::from_slice(bytes).map_err(unreadable)?;
        if read.digest != read.digest_of_all_else() {
            return Err(wrong(": damaged or edited since it was written".to_owned()).cause(
                "the file's checksum does not match its content; only an unmodified plan can be \
                     committed",
            ));
        }
        Ok(read)
    }

    fn digest_of_all_else(&self) -> String {
        let bare = PlanFile { digest: String::new(), ..self.clone() };
        let bytes = serde_json::to_vec(&bare).expect("its keys are strings");
        data_encoding::HEXLOWER.encode(&Sha256::digest(&bytes))
    }
}

impl From<CommitRequest> for pb::ApplyObjectsRequest {
    fn from(commit: CommitRequest) -> Self {
        Self { commit: Some(commit), ..Self::default() }
    }
}

impl From<pb::CommitPlanRequest> for pb::ApplyObjectsRequest {
    fn from(saved: pb::CommitPlanRequest) -> Self {
        let pb::CommitPlanRequest { request_id, cluster, lineage, plans, allow_missing_plugins } = saved;
        let split = |KeptPlan { spec, stored_revision, actions, volumes }| {
            let group = spec.as_ref().map(|it| it.id.clone()).unwrap_or_default();
            let planned = pb::Planned { group, stored_revision, actions, volumes, ..Default::default() };
            (pb::CommitItem { spec, if_revision: Some(stored_revision) }, planned)
        };
        let (items, planned) = plans.into_iter().map(split).unzip();
        let groups = Some(PlanReply { planned, cluster, lineage, ..Default::default() });
        Self {
            if_plan: Some(pb::ObjectsPlan { groups, ..Default::default() }),
            ..CommitRequest { request_id, items, allow_missing_plugins }.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto as pb;

    fn file() -> PlanFile {
        let part = |plugin: &str, properties: &str| {
            Some(pb::Part { plugin: plugin.into(), properties: properties.into() })
        };
        let spec = pb::Spec {
            id: "web".into(),
            size: Some(2),
            instance: part("simulator/compute", "{\"b\":1.10,  \"a\":12345678901234567890123}"),
            flavor: part("vanilla", "null"),
            canary: Some(pb::Canary { count: 1, bake_ms: 5, manual: true }),
            ..pb::Spec::default()
        };
        let action =
            pb::PlannedAction { verb: "create".into(), slot: "0".into(), batch: 1, ..Default::default() };
        let plan =
            KeptPlan { spec: Some(spec), stored_revision: 3, actions: vec![action], volumes: Vec::new() };
        PlanFile { cluster: "0123".into(), lineage: 1, plans: vec![plan], ..PlanFile::default() }
    }

    #[test]
    fn what_is_read_is_what_was_written_byte_for_byte_for_the_plugins() {
        let read = PlanFile::read("p", &file().write()).expect("it was written so");
        assert_eq!((read.plans, read.cluster.as_str(), read.lineage), (file().plans, "0123", 1));
    }

    #[test]
    fn every_edit_and_every_cut_is_noticed() {
        let written = String::from_utf8(file().write()).expect("it is text");
        for (from, to) in
            [("\"size\": 2", "\"size\": 3"), ("0123", "0124"), ("create", "adopt"), ("1.10", "1.1")]
        {
            assert!(written.contains(from), "{from} is not in {written}");
            let error = PlanFile::read("p", written.replacen(from, to, 1).as_bytes()).expect_err(from);
            assert!(error.what.starts_with("p: damaged or edited"), "{from}: {error:?}");
        }
        let text = written.trim_end();
        for end in (0..text.len()).filter(|end| text.is_char_boundary(*end)) {
            let error = PlanFile::read("p", &text.as_bytes()[..end]).expect_err("it is cut short");
            assert!(error.code == Code::Invalid && !error.remedy.is_empty(), "{error:?}");
        }
        // Another layout is the same plan.
        let value: serde_json::Value = serde_json::from_str(&written).expect("JSON");
        assert!(PlanFile::read("p", value.to_string().as_bytes()).is_ok());
    }

    #[test]
    fn what_is_something_else_or_of_a_later_format_says_so() {
        let written = String::from_utf8(file().write()).expect("it is text");
        for (bytes, what) in [
            (written.replace("\"format\": 1", "\"format\": 3"), "written by a newer version"),
            ("{\"kind\": \"group\"}".to_owned(), "not a plan file"),
            ("kind: group".to_owned(), "p:1:1: not a plan file"),
            (written.replace("\"lineage\"", "\"lineages\""), "not a plan file"),
        ] {
            let error = PlanFile::read("p", bytes.as_bytes()).expect_err(what);
            assert!(error.what.contains(what), "{what}: {error:?}");
        }
    }
}
