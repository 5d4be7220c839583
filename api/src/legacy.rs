//! `infrakit.v1.Manager`, the API of release 0.2.0. Deprecated: use the services in [`crate::proto`].
//!
//! Managers serve each of its methods by calling the method's successor. The messages of the two are wire-compatible, except for
//! the waits and conditions of a group and the name of one event.

use prost::Message;
use tonic::Status;

use crate::error::{Code, Error};
use crate::proto as pb;

/// The generated messages, client and server of 0.2.0.
#[allow(clippy::all, unreachable_pub, missing_docs)]
pub mod proto {
    include!(concat!(env!("OUT_DIR"), "/legacy/infrakit.v1.rs"));
}

/// The only route that a follower answers itself. It forwards the others unchanged, so that a leader that still runs 0.2.0
/// understands them.
pub(crate) const EVENTS: &str = "/infrakit.v1.Manager/Events";

/// The path of the method that replaces a route of 0.2.0; `None` for any other path.
pub fn successor(path: &str) -> Option<&'static str> {
    Some(match path.strip_prefix("/infrakit.v1.Manager/")? {
        "Commit" => "/infrakit.v1.Groups/Commit",
        "Plan" => "/infrakit.v1.Groups/Plan",
        "Scale" => "/infrakit.v1.Groups/Scale",
        "Free" => "/infrakit.v1.Groups/Free",
        "Destroy" => "/infrakit.v1.Groups/Destroy",
        "Settle" => "/infrakit.v1.Groups/Resolve",
        "ListGroups" => "/infrakit.v1.Groups/List",
        "DescribeGroup" => "/infrakit.v1.Groups/Describe",
        "InspectGroup" => "/infrakit.v1.Groups/Inspect",
        "WatchGroup" => "/infrakit.v1.Groups/Watch",
        "Status" => "/infrakit.v1.Cluster/Status",
        "Events" => "/infrakit.v1.Cluster/Events",
        "Backup" => "/infrakit.v1.Cluster/Backup",
        "Stand" => "/infrakit.v1.Nodes/SetRole",
        "TransferLeadership" => "/infrakit.v1.Nodes/TransferLeadership",
        "CreateToken" => "/infrakit.v1.Access/CreateToken",
        "ListTokens" => "/infrakit.v1.Access/ListTokens",
        "RevokeToken" => "/infrakit.v1.Access/RevokeToken",
        "Login" => "/infrakit.v1.Access/Login",
        "RotateAuthority" => "/infrakit.v1.Access/RotateAuthority",
        "GetAuthority" => "/infrakit.v1.Access/GetAuthority",
        "SetSecret" => "/infrakit.v1.Secrets/Set",
        "RemoveSecret" => "/infrakit.v1.Secrets/Remove",
        "ListSecrets" => "/infrakit.v1.Secrets/List",
        "SetVariable" => "/infrakit.v1.Variables/Set",
        "GetVariable" => "/infrakit.v1.Variables/Get",
        _ => return None,
    })
}

/// Converts a message to its wire-compatible counterpart in the other API. Fields that the counterpart lacks are dropped.
pub fn transcode<T: Message + Default>(message: impl Message) -> Result<T, Error> {
    T::decode(&message.encode_to_vec()[..]).map_err(|error| {
        Error::new(Code::Internal, "a message cannot be converted for the API of 0.2.0 (a bug)")
            .cause(error.to_string())
    })
}

/// What a group waits for, one sentence each, as 0.2.0 reported it.
pub fn waiting(group: &pb::Group) -> Vec<String> {
    let more = (group.more_waits > 0).then(|| format!("and {} more like these", group.more_waits));
    group.waits.iter().map(|wait| wait.message.clone()).chain(more).collect()
}

/// A group as 0.2.0 reported it.
pub fn group(group: pb::Group) -> Result<proto::Group, Error> {
    // Clients of 0.2.0 treat every condition as a problem, and know only unexpected instances.
    let unexpected = group.conditions.iter().filter(|it| it.r#type == "UnexpectedInstance");
    let conditions = unexpected
        .map(|it| proto::Condition { kind: it.reason.clone(), message: it.message.clone() })
        .collect();
    Ok(proto::Group { waiting: waiting(&group), conditions, ..transcode(group)? })
}

/// A list of groups as 0.2.0 reported it.
pub fn group_list(list: pb::GroupList) -> Result<proto::GroupList, Error> {
    Ok(proto::GroupList { groups: list.groups.into_iter().map(group).collect::<Result<_, _>>()? })
}

/// The status of the cluster as 0.2.0 reported it.
pub fn status(mut status: pb::ClusterStatus) -> Result<proto::ClusterStatus, Error> {
    let groups = std::mem::take(&mut status.groups).into_iter().map(group).collect::<Result<_, _>>()?;
    Ok(proto::ClusterStatus { groups, ..transcode(status)? })
}

/// An event as 0.2.0 reported it.
pub fn event(mut event: pb::Event) -> Result<proto::Event, Error> {
    if event.kind == model::event::Kind::ClusterBootstrapped.as_str() {
        event.kind = "ClusterFounded".into();
    }
    transcode(event)
}

/// A failure as 0.2.0 reported it, with the path of a rejected property in the cause of each objection.
pub fn failure(status: Status) -> Status {
    let mut error = Error::from(status.clone());
    if error.objections.is_empty() {
        return status;
    }
    for objection in error.objections.iter_mut().filter(|it| !it.path.is_empty()) {
        objection.cause = format!("{}: {}", std::mem::take(&mut objection.path), objection.cause);
    }
    error.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_keeps_its_waits_and_only_the_conditions_that_0_2_0_had() {
        let condition = |kind: &str, reason: &str| pb::Condition {
            r#type: kind.into(),
            reason: reason.into(),
            message: "details".into(),
            ..Default::default()
        };
        let today = pb::Group {
            lifecycle: "Managed".into(),
            desired: 5,
            running: 4,
            slots: vec![pb::Slot { message: "refused".into(), ..Default::default() }],
            waits: vec![pb::Wait { message: "for 1 call under way".into(), ..Default::default() }],
            more_waits: 2,
            conditions: vec![
                condition("Converged", "InProgress"),
                condition("UnexpectedInstance", "SharedToken"),
            ],
            ..Default::default()
        };
        let expected = proto::Group {
            life: "Managed".into(),
            wanted: 5,
            living: 4,
            slots: vec![proto::Slot { because: "refused".into(), ..Default::default() }],
            waiting: vec!["for 1 call under way".into(), "and 2 more like these".into()],
            conditions: vec![proto::Condition { kind: "SharedToken".into(), message: "details".into() }],
            ..Default::default()
        };
        assert_eq!(group(today), Ok(expected));
    }
}
