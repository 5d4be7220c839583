//! Maps owned groups, such as `resource.base.net`, to the objects that the user has declared.

use std::collections::BTreeMap;

use api::{Client, proto as pb};

use crate::reads;

/// Each object costs one call. The groups of further objects are reported under their own names.
const MAX_OBJECTS: usize = 20;

pub(super) struct Owner {
    /// Such as `resource/base`.
    pub(super) object: String,
    /// Such as `resource/base (net)`.
    pub(super) subject: String,
}

pub(super) struct Owners(BTreeMap<String, Owner>);

impl Owners {
    /// Reads only the objects whose groups have something to report.
    pub(super) async fn read(client: &Client, groups: &[pb::Group], objects: &[pb::Object]) -> Self {
        let reported: Vec<&pb::Group> = groups.iter().filter(|it| has_findings(it)).collect();
        let mut calls = Vec::new();
        for object in objects {
            let prefix = object.name.replace('/', ".");
            if calls.len() < MAX_OBJECTS && reported.iter().any(|it| it.id.starts_with(&prefix)) {
                calls.push(reads::object(client, &object.name, false));
            }
        }
        let replies = futures_util::future::join_all(calls).await;
        let mut owners = BTreeMap::new();
        for object in replies.into_iter().flatten() {
            for item in object.items {
                let subject = format!("{} ({})", object.name, item.name);
                owners.insert(item.group, Owner { object: object.name.clone(), subject });
            }
        }
        Self(owners)
    }

    pub(super) fn of(&self, group: &str) -> Option<&Owner> {
        self.0.get(group)
    }
}

fn has_findings(group: &pb::Group) -> bool {
    !group.converged
        || group.state == "Paused"
        || !group.strays.is_empty()
        || group.conditions.iter().any(|it| it.is_trouble())
}
