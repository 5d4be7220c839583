//! Whether the managers of a Swarm can go on without one of them.

use crate::engine::Node;

/// Whether Raft keeps a majority that can be reached when this node is no manager any more; if not, why.
pub(crate) fn can_lose(nodes: &[Node], leaving: &str) -> Result<(), String> {
    let managers = || nodes.iter().filter_map(|node| Some((node, node.manager.as_ref()?)));
    if !managers().any(|(node, _)| node.id == leaving) {
        return Ok(());
    }
    let left: Vec<_> = managers().filter(|(node, _)| node.id != leaving).collect();
    let reachable = left.iter().filter(|(_, place)| place.reachable == Some(true)).count();
    let needed = left.len() / 2 + 1;
    if left.is_empty() {
        return Err("it is the last manager, and removing it would destroy the Swarm".to_owned());
    }
    if reachable < needed {
        return Err(format!(
            "without this manager the Swarm would have {} managers and need {needed} for a quorum, but only \
             {reachable} can be reached",
            left.len()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Manager;
    use crate::fake;

    /// Every Swarm of up to seven managers, whoever of them can be reached.
    #[test]
    fn a_swarm_that_loses_a_manager_can_still_decide() {
        for count in 1..=7usize {
            for reached in 0..1u32 << count {
                let node = |at: usize| {
                    let reachable = Some(reached & (1 << at) != 0);
                    let manager = Some(Manager { reachable, address: format!("10.0.0.{at}:2377") });
                    Node { manager, ..fake::node(&at.to_string(), "x") }
                };
                let mut nodes: Vec<Node> = (0..count).map(node).collect();
                nodes.push(fake::node("worker", "w"));
                for leaving in 0..count {
                    let others = (0..count).filter(|at| *at != leaving);
                    let others = others.filter(|at| reached & (1 << at) != 0).count();
                    let works = others * 2 > count - 1;
                    let can = can_lose(&nodes, &leaving.to_string());
                    assert_eq!(can.is_ok(), works, "{leaving} of {count}, {reached:b} reachable: {can:?}");
                }
                assert_eq!(can_lose(&nodes, "worker"), Ok(()));
            }
        }
    }
}
