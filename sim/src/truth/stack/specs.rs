//! The specs of a random stack.

use model::command::{Declaration, Origin};
use model::draft::{self, Yaml};
use model::spec::{Amount, Healing, OnFailure, SizeLimits, Window, Windows};
use model::{Allocation, Change, GroupSpec, Millis, Updating};

use super::Stack;
use super::shape::FIRST;
use crate::truth::provider::{Behaviour, template, zone_name};

const SECOND: &str = "second";

/// A window of one minute in the week.
pub(super) fn closed_windows() -> Windows {
    Windows::new(&[Window::new(1, 0, 1).expect("a window")]).expect("one window")
}

impl Stack {
    pub(super) fn new_version(&mut self, behaviour: Behaviour) -> usize {
        self.site(|it| it.ports.push(self.port));
        let mut provider = self.plugins.provider();
        provider.versions.push(behaviour);
        self.story.tell(format!(
            "version {} ({behaviour:?}) has the port {}",
            provider.versions.len() - 1,
            self.port
        ));
        provider.versions.len() - 1
    }

    pub(super) fn group(&self, name: &str, version: usize) -> GroupSpec {
        let mut template = template(version);
        if self.shape.has_fallback {
            template.instance.plugin = zone_name(usize::from(name == SECOND)).into();
        }
        let size = if self.shape.is_autoscaled { 0 } else { self.site(|it| it.demand()) as u32 };
        GroupSpec {
            id: name.into(),
            allocation: Allocation::Size(size),
            template,
            size_limits: SizeLimits { min: Some(0), max: Some(30), keeps_size: self.shape.is_autoscaled },
            majors: Default::default(),
            updating: Updating {
                max_surge: Some(Amount::Members(self.shape.surge)),
                max_unavailable: Some(Amount::Members(self.shape.unavailable)),
                healthy_deadline: Some(Millis::seconds(150)),
                on_failure: OnFailure::Rollback,
                ..Updating::default()
            },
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
        let (mut groups, mut names) = (vec![Declaration::of(self.group(FIRST, version))], FIRST.to_owned());
        if self.shape.has_fallback {
            let version = self.new_version(Behaviour::Works);
            groups.push(Declaration::of(self.group(SECOND, version)));
            names += &format!(", {SECOND}");
        }
        let entry = |at: usize| {
            format!(
                "{{L4Plugin: lb-{at}, Backends: {{Groups: [{names}]}},
                  Routes: [{{LoadBalancerPort: 80, LoadBalancerProtocol: tcp, Port: {}, Protocol: tcp}}]}}",
                self.port
            )
        };
        let entries = Vec::from_iter((0..self.shape.balancers).map(entry)).join(", ");
        let mut text = format!("---\n{{kind: ingress, metadata: {{name: site}}, properties: [{entries}]}}\n");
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
        let objects = draft.objects.into_iter().map(Into::into).collect();
        let change = Change::DeclareObjects { objects, groups, origin: Origin::default() };
        self.story.propose(&mut self.cluster, change).await;
    }

    pub(super) async fn commit(&mut self, item: Declaration) {
        self.story.propose(&mut self.cluster, Change::Declare { items: vec![item] }).await;
    }
}
