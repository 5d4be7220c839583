//! The progress of a new cluster.

use api::proto as pb;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Growth {
    /// `ready: managers 1/3, workers 0/5; 1 of 3 managers voting`.
    pub text: String,
    /// What the first unconverged group waits for.
    pub waits: String,
    pub is_whole: bool,
}

impl Growth {
    /// `managers` is the desired number of managers.
    pub fn of(status: &pb::ClusterStatus, managers: usize) -> Self {
        let groups: Vec<String> =
            status.groups.iter().map(|it| format!("{} {}/{}", it.id, it.ready, it.desired)).collect();
        let votes = |it: &&pb::Node| it.role != "Learner" && it.status == "Reachable";
        let voters = status.nodes.iter().filter(votes).count();
        let unfinished = status.groups.iter().find(|it| !it.converged);
        let waits =
            unfinished.and_then(|it| it.waits.first()).map_or_else(String::new, |it| it.message.clone());
        Self {
            text: format!("ready: {}; {voters} of {managers} managers voting", groups.join(", ")),
            waits,
            is_whole: unfinished.is_none() && voters == managers && status.nodes.len() == managers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_whole_when_every_group_is_there_and_every_manager_votes() {
        let node =
            |role: &str| pb::Node { role: role.into(), status: "Reachable".into(), ..Default::default() };
        let group = |ready| pb::Group {
            id: "managers".into(),
            ready,
            desired: 3,
            converged: ready == 3,
            waits: vec![pb::Wait { message: "slot b boots".into(), ..Default::default() }],
            ..Default::default()
        };
        let of = |nodes: &[&str], ready| {
            let nodes = nodes.iter().map(|role| node(role)).collect();
            Growth::of(&pb::ClusterStatus { nodes, groups: vec![group(ready)], ..Default::default() }, 3)
        };
        let first = of(&["Leader"], 1);
        assert_eq!(first.text, "ready: managers 1/3; 1 of 3 managers voting");
        assert_eq!((first.waits.as_str(), first.is_whole), ("slot b boots", false));
        assert!(!of(&["Leader", "Voter", "Learner"], 3).is_whole);
        assert!(!of(&["Leader", "Voter", "Voter"], 2).is_whole);
        // A manager that has to leave is still a member.
        assert!(!of(&["Leader", "Voter", "Voter", "Learner"], 3).is_whole);
        assert!(of(&["Leader", "Voter", "Voter"], 3).is_whole);
    }
}
