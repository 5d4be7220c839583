//! The specs of a random stack.

use model::command::{Declaration, Origin};
use model::draft::{self, Yaml};
use model::objects::change::{ObjectDeclaration, PruneRequest};
use model::objects::takeover::Renames;
use model::objects::{ObjectSpec, owned};
use model::spec::{Healing, SizeLimits, Window, Windows};
use model::{Allocation, Change, GroupSpec, Millis};

use super::files::key;
use super::shape::MAX_SIZE;
use super::{Stack, dependents};
use crate::provider::{Behaviour, SELECTOR, template, zone_name};

const SECOND: &str = "second";

/// What an apply does besides storing the specs.
#[derive(Default)]
pub(super) struct Options {
    pub(super) renames: Renames,
    pub(super) prune: Option<PruneRequest>,
    pub(super) allow_data_loss: bool,
}

/// A window of one minute in the week.
pub(super) fn closed_windows() -> Windows {
    Windows::new(&[Window::new(1, 0, 1).expect("a window")]).expect("one window")
}

impl Stack {
    pub(super) fn new_version(&mut self, behaviour: Behaviour) -> usize {
        self.site(|it| it.ports.push(self.port));
        let mut provider = self.cluster.provider();
        let version = provider.versions.len();
        provider.versions.push(behaviour);
        // A group may create a working version freely, such as when it grows from zero. A broken version must stay within the surge.
        provider.limits.trusted.extend((behaviour == Behaviour::Works).then_some(version));
        self.story.tell(format!("version {version} ({behaviour:?}) has the port {}", self.port));
        version
    }

    fn plugin_of(&self, group: &str) -> String {
        if self.shape.has_fallback { zone_name(usize::from(group == SECOND)) } else { SELECTOR.to_owned() }
    }

    pub(super) fn group(&self, name: &str, version: usize) -> GroupSpec {
        let reference =
            if self.shape.has_dependents { self.files.reference(&self.files.network) } else { String::new() };
        let template = template(&self.plugin_of(name), version, &reference);
        let size = if self.shape.is_autoscaled { 0 } else { self.site(|it| it.demand()) as u32 };
        GroupSpec {
            id: name.into(),
            allocation: Allocation::Size(size),
            template,
            size_limits: SizeLimits {
                min: Some(0),
                max: Some(MAX_SIZE),
                keeps_size: self.shape.is_autoscaled,
            },
            majors: Default::default(),
            discards_data: false,
            updating: self.shape.updating(),
            healing: Healing {
                unhealthy_for: Some(Millis::seconds(30)),
                boot_deadline: Some(Millis::seconds(200)),
                check_every: Some(Millis::seconds(5)),
                ..Healing::default()
            },
        }
    }

    /// Applies the whole stack as one file, with new versions. Only that of the first group may be broken.
    pub(super) async fn apply(&mut self, behaviour: Behaviour) {
        let version = self.new_version(behaviour);
        let mut groups = vec![Declaration::of(self.group(&self.files.group, version))];
        if self.shape.has_fallback {
            let version = self.new_version(Behaviour::Works);
            groups.push(Declaration::of(self.group(SECOND, version)));
        }
        self.apply_objects(groups).await;
    }

    pub(super) async fn apply_objects(&mut self, groups: Vec<Declaration>) {
        self.apply_with(groups, Options::default()).await;
    }

    pub(super) async fn apply_with(&mut self, groups: Vec<Declaration>, options: Options) {
        let change = self.change(groups, options);
        self.story.propose(&mut self.cluster, change).await;
    }

    /// Declares all objects together with these groups. Of the two ingresses, only `route_owner` has routes.
    pub(super) fn change(&self, mut groups: Vec<Declaration>, options: Options) -> Change {
        let (first, Options { renames, prune, allow_data_loss }) = (&self.files.group, options);
        let names = if self.shape.has_fallback { format!("{first}, {SECOND}") } else { first.clone() };
        let entry = |at: usize| {
            format!(
                "{{L4Plugin: lb-{at}, Backends: {{Groups: [{names}]}},
                  Routes: [{{LoadBalancerPort: 80, LoadBalancerProtocol: tcp, Port: {}, Protocol: tcp}}]}}",
                self.port
            )
        };
        let entries = Vec::from_iter((0..self.shape.balancers).map(entry)).join(", ");
        let ingress = |number: usize, entries: &str| {
            format!("---\n{{kind: ingress, metadata: {{name: site-{number}}}, properties: [{entries}]}}\n")
        };
        let mut text =
            ingress(self.route_owner, &entries) + &ingress(1 - self.route_owner, "{L4Plugin: lb-0}");
        if self.shape.has_dependents {
            text += &dependents::specs(&self.files, &self.plugin_of(first));
        }
        if self.shape.is_autoscaled {
            text += &format!(
                "---\n{{kind: autoscaler, metadata: {{name: site}}, properties: {{Groups: [{names}], Min: 1, Max: 12,
                  WarmPool: {}, ScaleDownDelay: 20s, CapacityBackoff: 40s,
                  Prometheus: [{{URL: 'http://prometheus', Query: load, TargetPerMember: 1}}]}}}}\n",
                self.shape.warm_pool
            );
        }
        let draft = draft::read("stack", text.as_bytes(), Yaml::Unsaid)
            .unwrap_or_else(|problems| panic!("{problems}"));
        let declare = |spec: ObjectSpec| {
            let imported =
                self.files.imported.clone().filter(|_| spec.key == key("resource", &self.files.base));
            let imports = Vec::from_iter(imported.map(|it| (owned::group_id(&spec.key, "imported"), it)));
            let lost_parts = Vec::from_iter(allow_data_loss.then(|| self.files.volume.clone()));
            ObjectDeclaration { allow_data_loss, lost_parts, imports, ..spec.into() }
        };
        let origin = Origin { apply_set: "site".to_owned(), ..Origin::default() };
        groups.iter_mut().for_each(|it| it.origin = origin.clone());
        Change::DeclareObjects {
            objects: draft.objects.into_iter().map(declare).collect(),
            groups,
            origin,
            prune,
            renames,
        }
    }

    pub(super) async fn commit(&mut self, item: Declaration) {
        self.story.propose(&mut self.cluster, Change::Declare { items: vec![item] }).await;
    }
}
